"""One service of the shop in the screenshots. It reads a topic, writes one, or both.

Usage: screenshot_service.py NAME INPUT OUTPUT [SETTING=VALUE ...], where an empty topic means none.
"""

import contextlib
import itertools
import json
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer

LIFETIME_S = 300

name, source, target, *settings = sys.argv[1:]
config = {"client.id": name, **dict(setting.split("=", 1) for setting in settings)}


def new_orders():
    for number in itertools.count(1000):
        time.sleep(0.2)
        yield [(f"o-{number}", json.dumps({"order": number}))]


def polled_records():
    consumer = Consumer({**config, "group.id": name, "auto.offset.reset": "earliest", "auto.commit.interval.ms": 1000})
    consumer.subscribe([source])
    while True:
        yield [(record.key(), record.value()) for record in consumer.consume(1, 1) if not record.error()]


producer = Producer({**config, "partitioner": "murmur2_random"}) if target else None
deadline = time.monotonic() + LIFETIME_S
for records in polled_records() if source else new_orders():
    if time.monotonic() > deadline:
        break
    if target:
        for key, value in records:
            # A denied producer keeps trying.
            with contextlib.suppress(KafkaException):
                producer.produce(target, value, key)
        producer.poll(0)
