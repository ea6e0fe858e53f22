"""Logs in with SCRAM, and produces one record or copies one in a transaction. Exits with the first error that it gets."""

import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

TIMEOUT = 30

bootstrap, user, password = sys.argv[1:]
LOGIN = {
    "bootstrap.servers": bootstrap,
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "SCRAM-SHA-512",
    "sasl.username": user,
    "sasl.password": password,
}


def send(producer: Producer, topic: str, value: bytes | None) -> None:
    errors: list[str] = []
    producer.produce(topic, value, on_delivery=lambda error, _: errors.append(str(error)))
    producer.flush(TIMEOUT)
    if errors != ["None"]:
        sys.exit(f"not delivered: {errors}")


def copy(consumer: Consumer) -> None:
    producer = Producer({**LOGIN, "transactional.id": "copier-1"})
    producer.init_transactions(TIMEOUT)
    consumer.subscribe(["orders"])
    deadline = time.monotonic() + TIMEOUT
    while (message := consumer.poll(0.1)) is None:
        if time.monotonic() > deadline:
            sys.exit("no record")
    offset = message.offset()
    if message.error() or offset is None:
        raise KafkaException(message.error())
    producer.begin_transaction()
    send(producer, "invoices", message.value())
    position = [TopicPartition("orders", 0, offset + 1)]
    producer.send_offsets_to_transaction(position, consumer.consumer_group_metadata(), TIMEOUT)
    producer.commit_transaction(TIMEOUT)


if user == "shop":
    send(Producer({**LOGIN, "enable.idempotence": True}), "orders", b"bike")
else:
    member = Consumer({**LOGIN, "group.id": "copiers", "auto.offset.reset": "earliest", "enable.auto.commit": False})
    try:
        copy(member)
    finally:
        member.close()
