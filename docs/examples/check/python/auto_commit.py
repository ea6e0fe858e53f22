"""Writes an invoice for each order, and loses some in a crash."""

import os

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer


def raise_on_error(error: KafkaError | None, _invoice: Message) -> None:
    if error:
        raise KafkaException(error)


bootstrap = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
producer = Producer({"bootstrap.servers": bootstrap, "on_delivery": raise_on_error})
consumer = Consumer(
    {
        "bootstrap.servers": bootstrap,
        "group.id": "billing",
        "auto.offset.reset": "earliest",
        # MISTAKE: Auto-commit does not wait for the invoices in the producer's buffer.
        "enable.auto.commit": True,
        "auto.commit.interval.ms": 1000,
    }
)

with consumer:
    consumer.subscribe(["orders"])
    while True:
        orders = consumer.consume(10, timeout=0.1)
        if not orders:
            continue
        for order in orders:
            if order.error():
                raise KafkaException(order.error())
            producer.produce("invoices", key=order.key(), value=order.value())
        producer.poll(0)
