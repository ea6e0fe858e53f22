"""A busy consumer by confluent-kafka or kafka-python, with the default settings. See ../../README.md."""

import sys
import time

from confluent_kafka import Consumer
from kafka import KafkaConsumer

import member


def handle(partition, offset):
    member.say("got", partition, offset)
    time.sleep(0.005)


client, bootstrap, name, *settings = sys.argv[1:]
closing = member.closing()

if client == "kafka_python":
    for record in KafkaConsumer(name, bootstrap_servers=bootstrap.split(","), group_id=name):
        handle(record.partition, record.offset)
else:
    overrides = dict(setting.split("=") for setting in settings)
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": name} | overrides)
    consumer.subscribe([name])
    while not closing.is_set():
        message = consumer.poll(0.1)
        if message is None:
            continue
        if message.error():
            member.say("error", message.error())
        else:
            handle(message.partition(), message.offset())
