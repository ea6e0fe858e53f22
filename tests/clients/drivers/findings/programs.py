"""Small programs that each make one mistake, and one that makes none. See ../../README.md.

Usage: programs.py NAME BOOTSTRAP. NAME is also the topic, the group and the client id. A program runs until stdin closes.
"""

import itertools
import os
import sys
import threading
import time
from collections.abc import Callable

from confluent_kafka import Consumer, Producer

NAME, BOOTSTRAP = sys.argv[1:]

Settings = dict[str, str | int | bool]

SHORT_POLL_INTERVAL: Settings = {
    "max.poll.interval.ms": 6000,
    "session.timeout.ms": 6000,
    "heartbeat.interval.ms": 500,
}


def new_producer(settings: Settings | None = None) -> Producer:
    defaults: Settings = {"bootstrap.servers": BOOTSTRAP, "client.id": NAME, "enable.idempotence": True}
    return Producer(defaults | (settings or {}))


def new_consumer(settings: Settings | None = None) -> Consumer:
    defaults: Settings = {
        "bootstrap.servers": BOOTSTRAP,
        "client.id": NAME,
        "group.id": NAME,
        "auto.offset.reset": "earliest",
    }
    consumer = Consumer(defaults | (settings or {}))
    consumer.subscribe([NAME])
    return consumer


def write_records(producer: Producer, count: int) -> None:
    for number in range(count):
        producer.produce(NAME, b"an order", key=f"customer-{number}")
    producer.flush()


def commit_per_record() -> None:
    write_records(new_producer(), 3000)
    consumer = new_consumer({"enable.auto.commit": False})
    while True:
        if (message := consumer.poll(1)) is not None:
            consumer.commit(message=message, asynchronous=False)


def producer_per_record() -> None:
    while True:
        write_records(new_producer({"enable.idempotence": False}), 1)


def tiny_batches() -> None:
    producer = new_producer({"enable.idempotence": False, "acks": 1, "linger.ms": 0})
    while True:
        for _ in range(300):
            producer.produce(NAME, b"an order", key="customer")
            time.sleep(0.001)
        producer.flush()


def retry_without_idempotence() -> None:
    """The test makes the broker drop a response."""
    write_records(new_producer({"enable.idempotence": False}), 1)


def partitioner_mismatch() -> None:
    write_records(new_producer({"client.id": "like-java", "partitioner": "murmur2_random"}), 100)
    write_records(new_producer({"compression.type": "zstd"}), 100)


def rebalance_loop(protocol: str = "classic") -> None:
    write_records(new_producer(), 1000)
    consumer = new_consumer({"group.protocol": protocol, "enable.auto.commit": False})
    while True:
        consumer.poll(10)
        consumer.unsubscribe()
        consumer.poll(0.2)
        consumer.subscribe([NAME])


def short_lived_consumers() -> None:
    write_records(new_producer(), 1000)
    while True:
        consumer = new_consumer({"enable.auto.commit": False})
        consumer.poll(10)
        consumer.close()


def slow_processing(seconds: float = 4.8, settings: Settings = SHORT_POLL_INTERVAL) -> None:
    write_records(new_producer(), 100)
    consumer = new_consumer(settings | {"enable.auto.commit": False})
    while True:
        message = consumer.poll(1)
        if message is not None and not message.error():
            time.sleep(seconds)
            consumer.commit(message=message)


def tight_polling() -> None:
    consumer = new_consumer({"fetch.wait.max.ms": 0})
    while True:
        consumer.poll(1)


def metadata_storm() -> None:
    producer = new_producer()
    while True:
        producer.list_topics(NAME)


def missing_topic() -> None:
    consumer = new_consumer()
    while True:
        consumer.poll(1)


def well_configured() -> None:
    """Writes about 200 records a second with the default settings, and reads them. Prints the count of every hundredth."""
    producer, consumer = new_producer(), new_consumer()
    received = 0
    for number in itertools.count():
        producer.produce(NAME, b"an order", key=f"customer-{number % 50}")
        producer.poll(0)
        time.sleep(0.005)
        while (message := consumer.poll(0)) is not None:
            if not message.error():
                received += 1
                if received % 100 == 0:
                    print(received, flush=True)


PROGRAMS: dict[str, Callable[[], None]] = {
    "commit-per-record": commit_per_record,
    "producer-per-record": producer_per_record,
    "tiny-batches": tiny_batches,
    "retry-without-idempotence": retry_without_idempotence,
    "partitioner-mismatch": partitioner_mismatch,
    "rebalance-loop": rebalance_loop,
    "rebalance-loop-consumer": lambda: rebalance_loop("consumer"),
    "short-lived-consumers": short_lived_consumers,
    "slow-processing": slow_processing,
    "too-slow-processing": lambda: slow_processing(8),
    "too-slow-processing-consumer": lambda: slow_processing(
        8, {"group.protocol": "consumer", "max.poll.interval.ms": 6000}
    ),
    "tight-polling": tight_polling,
    "metadata-storm": metadata_storm,
    "missing-topic": missing_topic,
    "well-configured": well_configured,
}

threading.Thread(target=PROGRAMS[NAME], daemon=True).start()
sys.stdin.read()
os._exit(0)
