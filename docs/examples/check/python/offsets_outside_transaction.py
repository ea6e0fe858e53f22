"""Writes an invoice for each order, and a second one after a crash."""

import os

from confluent_kafka import Consumer, KafkaException, Producer

bootstrap = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "billing"})
consumer = Consumer(
    {
        "bootstrap.servers": bootstrap,
        "group.id": "billing",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
    }
)

# Any error ends the program. Its next start aborts the open transaction here.
producer.init_transactions()
with consumer:
    consumer.subscribe(["orders"])
    while True:
        orders = consumer.consume(10, timeout=0.1)
        if not orders:
            continue
        producer.begin_transaction()
        for order in orders:
            if order.error():
                raise KafkaException(order.error())
            producer.produce("invoices", key=order.key(), value=order.value())
        producer.commit_transaction()
        # MISTAKE: The offsets are not part of the transaction.
        consumer.commit(asynchronous=False)
