"""Stores the id of each order in a file, and loses some in a crash."""

import os
from pathlib import Path

from confluent_kafka import Consumer, KafkaException

stored = Path(os.environ["KLAR_CHECK_DIR"], "stored")
stored.touch()
consumer = Consumer(
    {
        "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
        "group.id": "archive",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
    }
)

with consumer:
    consumer.subscribe(["orders"])
    while True:
        orders = consumer.consume(10, timeout=0.1)
        if not orders:
            continue
        # MISTAKE: The offsets are committed before the orders are stored.
        consumer.commit(asynchronous=False)
        with stored.open("ab") as file:
            for order in orders:
                if order.error():
                    raise KafkaException(order.error())
                file.write(b"%s\n" % order.key())
