"""Writes 30 invoices, and mixes up their order when it retries."""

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
        # MISTAKE: Without idempotence, other requests in flight overtake a retry.
        "enable.idempotence": False,
    }
)

for number in range(1, 31):
    time.sleep(0.02)  # This stands for the work of preparing an invoice.
    customer = f"c{number % 3 + 1}"
    invoice = {"id": f"o{number}", "customer": customer}
    producer.produce("invoices", key=customer, value=json.dumps(invoice))
producer.flush()
