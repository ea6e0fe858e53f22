"""A producer or consumer by librdkafka that makes the mistakes of ../../mistakes.toml."""

import itertools
import json
import os
import sys
import threading
import time
from contextlib import closing

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

OPTIONS = dict(argument.partition("=")[::2] for argument in sys.argv[1:])
SETTINGS = {key: value for key, value in OPTIONS.items() if "." in key and key != "max.poll.records"}
TOPIC = OPTIONS["topic"]


def report_delivery(error, _message):
    print(f"error {error}" if error else "sent")


def produce():
    producer = Producer(SETTINGS)
    if "transactional.id" in SETTINGS:
        producer.init_transactions()
        producer.begin_transaction()

    value = json.dumps({"note": "x" * int(OPTIONS.get("bytes", 1))})
    for count in itertools.count():
        timestamp = int(time.time() * (1e6 if "microseconds" in OPTIONS else 1e3))
        key = None if "no-key" in OPTIONS else f"order-{count}"
        producer.produce(TOPIC, value, key, timestamp=timestamp, on_delivery=report_delivery)
        producer.flush(1)
        if "commit" in OPTIONS:
            producer.commit_transaction()
            producer.begin_transaction()
        time.sleep(int(OPTIONS.get("interval-ms", 1000)) / 1000)


def process(message):
    """Returns whether the record could be processed."""
    print("got", message.offset())
    time.sleep(int(OPTIONS.get("work-ms", 0)) / 1000)
    return message.value().startswith(b"{")


def consume():
    if "other-assignor" in OPTIONS:
        SETTINGS["partition.assignment.strategy"] = "cooperative-sticky"
    SETTINGS["enable.auto.commit"] = "no-commit" not in OPTIONS

    with closing(Consumer({"enable.auto.offset.store": False, **SETTINGS})) as consumer:
        consumer.subscribe([TOPIC])
        while True:
            message = consumer.poll()
            if message.error():
                print("error", message.error())
                continue

            place = TopicPartition(TOPIC, message.partition(), message.offset())
            if process(message):
                consumer.store_offsets(message)
                if "commit-own-offset" in OPTIONS:
                    consumer.commit(offsets=[place], asynchronous=False)
                if "pause" in OPTIONS:
                    consumer.pause([place])
            elif "crash" in OPTIONS:
                raise KafkaException("not JSON")
            else:
                time.sleep(1)
                while "retry-in-memory" in OPTIONS and not process(message):
                    time.sleep(1)
                consumer.seek(place)


def exit_when_input_ends():
    sys.stdin.read()
    os._exit(0)


def main():
    sys.stdout.reconfigure(line_buffering=True)
    threading.Thread(target=exit_when_input_ends, daemon=True).start()
    SETTINGS["log_level"] = 0
    print("started")

    while True:
        try:
            (produce if "produce" in OPTIONS else consume)()
        except (KafkaException, SystemError) as error:
            print("error", error)
        time.sleep(5)


if __name__ == "__main__":
    main()
