"""Writes invoices from four threads, at least once."""

import os
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

bootstrap = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
producer = Producer({"bootstrap.servers": bootstrap})
consumer = Consumer(
    {
        "bootstrap.servers": bootstrap,
        "group.id": "billing",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
    }
)


def write_invoice(order: Message) -> Message:
    if order.error():
        raise KafkaException(order.error())
    results: list[KafkaError | None] = []
    producer.produce(
        "invoices",
        key=order.key(),
        value=order.value(),
        on_delivery=lambda error, _invoice: results.append(error),
    )
    while not results:
        producer.poll(0.01)
    if results[0]:
        raise KafkaException(results[0])
    return order


with consumer, ThreadPoolExecutor(4) as pool:
    consumer.subscribe(["orders"])
    while True:
        orders = consumer.consume(10, timeout=0.1)
        # `map` keeps the input's order, so no commit passes an unfinished record.
        for order in pool.map(write_invoice, orders):
            consumer.commit(message=order, asynchronous=False)
