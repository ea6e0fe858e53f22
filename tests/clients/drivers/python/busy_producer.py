"""The producer of all busy consumers. A record's value is the milliseconds of work in it. See ../../README.md."""

import os
import sys
import threading
import time

from confluent_kafka import Producer

INTERVAL_S = 0.4
STEADY_WORK_MS = "80"
BACKLOG_WORK_MS = "10"
BACKLOG_PER_PARTITION = 300

producer = Producer({"bootstrap.servers": sys.argv[1], "enable.idempotence": True, "linger.ms": 20})
topics: set[str] = set()


def produce(topic: str, work_ms: str) -> None:
    for partition in range(int(sys.argv[2])):
        producer.produce(topic, work_ms, partition=partition)


def follow_orders() -> None:
    for line in sys.stdin:
        order, topic = line.split()
        if order == "first":
            produce(topic, STEADY_WORK_MS)
        elif order == "start":
            topics.add(topic)
        elif order == "stop":
            topics.discard(topic)
        else:
            for _ in range(BACKLOG_PER_PARTITION):
                produce(topic, BACKLOG_WORK_MS)
    os._exit(0)


threading.Thread(target=follow_orders).start()
while True:
    for name in topics.copy():
        produce(name, STEADY_WORK_MS)
    producer.poll(0)
    time.sleep(INTERVAL_S)
