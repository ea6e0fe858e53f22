"""A steady producer by librdkafka with its default settings. See ../README.md."""

import os
import select
import sys
import time
from functools import partial

from confluent_kafka import Producer

INTERVAL_S = 0.05


def now_us():
    return time.time_ns() // 1000


def report(sent_us, error, message):
    print(f"error {error}" if error else f"{message.partition()} {sent_us} {now_us()}", flush=True)


if __name__ == "__main__":
    bootstrap, topic, partitions, *settings = sys.argv[1:]
    producer = Producer({"bootstrap.servers": bootstrap} | dict(setting.split("=") for setting in settings))
    paused = False
    while True:
        if select.select([sys.stdin], [], [], 0)[0]:
            # A buffered read could hide a second line from select.
            if not (commands := os.read(sys.stdin.fileno(), 4096)):
                break
            paused = commands.endswith(b"pause\n")
        for partition in range(0 if paused else int(partitions)):
            producer.produce(topic, "steady", partition=partition, on_delivery=partial(report, now_us()))
        until = time.monotonic() + INTERVAL_S
        while (left := until - time.monotonic()) > 0:
            producer.poll(max(left, 0.001))
