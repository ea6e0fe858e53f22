"""Reads, transforms and writes in transactions with librdkafka. See ../../README.md."""

import os
import sys
import threading

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

import member

# Seconds that a transactional call may take, and after which it counts as blocked.
TIMEOUT = 30
BLOCKED = TIMEOUT + 5

bootstrap, source, target, group, name = sys.argv[1:]
closing = member.closing()


def restart():
    """librdkafka can block beyond a call's timeout (its issue 5511), and nothing interrupts that call."""
    member.say("again", f"a call was blocked for {BLOCKED} s")
    if closing.is_set():
        member.say("closed")
        os._exit(0)
    os.execv(sys.executable, [sys.executable, "-B", *sys.argv])


def until_done(call):
    """Repeats a call while its error is retriable."""
    while True:
        watchdog = threading.Timer(BLOCKED, restart)
        watchdog.start()
        try:
            return call()
        except KafkaException as error:
            if not error.args[0].retriable():
                raise
            member.say("retried", error)
        finally:
            watchdog.cancel()


def rewind(consumer):
    """Back to where the group is: what was read since belongs to no transaction any more."""
    for place in consumer.committed(consumer.assignment(), TIMEOUT):
        start = place.offset if place.offset >= 0 else 0
        consumer.seek(TopicPartition(place.topic, place.partition, start))


def run(producer, consumer):
    until_done(lambda: producer.init_transactions(TIMEOUT))
    consumer.subscribe([source])
    while not closing.is_set():
        messages = [message for message in consumer.consume(500, 0.1) if not message.error()]
        if not messages:
            continue
        try:
            producer.begin_transaction()
            for message in messages:
                producer.produce(target, message.value(), message.key(), partition=message.partition())
            ends = {message.partition(): message.offset() + 1 for message in messages}
            ends = [TopicPartition(source, partition, offset) for partition, offset in ends.items()]
            until_done(lambda: producer.send_offsets_to_transaction(ends, consumer.consumer_group_metadata(), TIMEOUT))
            until_done(lambda: producer.commit_transaction(TIMEOUT))
            member.say("committed", len(messages))
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            member.say("aborted", error)
            until_done(lambda: producer.abort_transaction(TIMEOUT))
            rewind(consumer)


while not closing.is_set():
    producer = Producer({
        "bootstrap.servers": bootstrap,
        "transactional.id": name,
        "transaction.timeout.ms": 10000,
    })
    consumer = Consumer({
        "bootstrap.servers": bootstrap,
        "group.id": group,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "isolation.level": "read_committed",
        "session.timeout.ms": 6000,
        "heartbeat.interval.ms": 500,
    })
    try:
        run(producer, consumer)
    except KafkaException as error:  # a program that cannot go on is started again
        member.say("again", error)
    consumer.close()
member.say("closed")
