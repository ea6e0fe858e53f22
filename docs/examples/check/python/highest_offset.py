"""Writes invoices from four threads, and loses some in a crash."""

import os
from concurrent.futures import ThreadPoolExecutor, as_completed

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
        futures = [pool.submit(write_invoice, order) for order in orders]
        highest: dict[int | None, int] = {}
        for future in as_completed(futures):
            order = future.result()
            offset = order.offset() or 0
            # MISTAKE: This also commits earlier orders that are still being written.
            if offset > highest.get(order.partition(), -1):
                highest[order.partition()] = offset
                consumer.commit(message=order, asynchronous=False)
