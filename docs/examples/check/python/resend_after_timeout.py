"""Writes 30 invoices in one transaction, and repeats them if the commit times out."""

import json
import os

from confluent_kafka import KafkaException, Producer


def begin_and_send() -> Producer:
    bootstrap = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "billing"})
    producer.init_transactions()
    producer.begin_transaction()
    for number in range(1, 31):
        key = f"o{number}"
        producer.produce("invoices", key=key, value=json.dumps({"id": key}))
    producer.flush()
    return producer


while True:
    # MISTAKE: A commit that timed out may have succeeded, so this sends them twice.
    producer = begin_and_send()
    try:
        producer.commit_transaction(1)
        break
    except KafkaException as error:
        if not error.args[0].retriable():
            raise
