"""A busy consumer by confluent-kafka, kafka-python or aiokafka, as in their READMEs. See ../../README.md.

Each function imports its own library, because they are not all installed in one environment.
"""

import asyncio
import sys
import time

import member

client, bootstrap, name, commits, *settings = sys.argv[1:]
is_manual = commits == "manual"


def run_confluent() -> None:
    from confluent_kafka import Consumer

    overrides = dict(setting.split("=") for setting in settings)
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": name, "enable.auto.commit": not is_manual} | overrides)
    consumer.subscribe([name])
    try:
        while True:
            message = consumer.poll(1.0)
            if message is None:
                continue
            if message.error():
                member.say("error", message.error())
                continue

            member.say("got", message.partition(), message.offset())
            time.sleep(int(message.value() or 0) / 1000)
            if is_manual:
                consumer.commit(message=message, asynchronous=False)
    finally:
        consumer.close()


def run_kafka_python() -> None:
    from kafka import KafkaConsumer  # type: ignore[import-untyped]

    consumer = KafkaConsumer(name, bootstrap_servers=bootstrap.split(","), group_id=name, enable_auto_commit=not is_manual)
    for record in consumer:
        member.say("got", record.partition, record.offset)
        time.sleep(int(record.value) / 1000)
        if is_manual:
            consumer.commit()


async def run_aiokafka() -> None:
    from aiokafka import AIOKafkaConsumer  # type: ignore[import-untyped]

    consumer = AIOKafkaConsumer(name, bootstrap_servers=bootstrap, group_id=name, enable_auto_commit=not is_manual)
    await consumer.start()
    try:
        async for record in consumer:
            member.say("got", record.partition, record.offset)
            await asyncio.sleep(int(record.value) / 1000)
            if is_manual:
                await consumer.commit()
    finally:
        await consumer.stop()


member.closing()
if client == "confluent":
    run_confluent()
elif client == "aiokafka":
    asyncio.run(run_aiokafka())
else:
    run_kafka_python()
