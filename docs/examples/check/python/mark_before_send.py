"""Sends the invoices of an outbox table, and loses one in a crash."""

import os
import sqlite3
from pathlib import Path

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

# This stands for the service that fills the outbox. A restart keeps the table.
database = sqlite3.connect(Path(os.environ["KLAR_CHECK_DIR"], "outbox.db"))
with database:
    database.execute("CREATE TABLE IF NOT EXISTS outbox (id TEXT PRIMARY KEY, sent)")
    for number in range(1, 31):
        database.execute("INSERT OR IGNORE INTO outbox VALUES (?, 0)", [f"o{number}"])

for (order,) in database.execute("SELECT id FROM outbox WHERE NOT sent").fetchall():
    # MISTAKE: the row is marked as sent before Kafka has acknowledged it.
    with database:
        database.execute("UPDATE outbox SET sent = 1 WHERE id = ?", [order])
    producer.produce("invoices", key=order, value="due")
    producer.flush()
