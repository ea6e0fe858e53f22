"""Writes 30 invoices, each once and in order for each customer."""

import json
import os
import time

from confluent_kafka import KafkaError, KafkaException, Message, Producer


def raise_on_error(error: KafkaError | None, _invoice: Message) -> None:
    if error:
        raise KafkaException(error)


producer = Producer(
    {
        "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
        "on_delivery": raise_on_error,
        "enable.idempotence": True,
    }
)

for number in range(1, 31):
    time.sleep(0.02)  # This stands for the work of preparing an invoice.
    customer = f"c{number % 3 + 1}"
    invoice = {"id": f"o{number}", "customer": customer}
    producer.produce("invoices", key=customer, value=json.dumps(invoice))
producer.flush()
