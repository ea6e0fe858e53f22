"""Writes an invoice for each order, exactly once."""

import faulthandler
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
        # The next call can hang after a broker restart (librdkafka issue 5511).
        faulthandler.dump_traceback_later(5, exit=True)
        producer.send_offsets_to_transaction(
            consumer.position(consumer.assignment()), consumer.consumer_group_metadata()
        )
        faulthandler.cancel_dump_traceback_later()
        producer.commit_transaction()
