"""A member of a share group by confluent-kafka. See ../README.md."""

import sys
import time

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

import member


def decide(offset: int, delivery_count: int) -> AcknowledgeType:
    if offset % 100 == 7:
        return AcknowledgeType.REJECT
    fails = offset % 500 == 13 or (offset % 10 == 3 and delivery_count == 1)
    return AcknowledgeType.RELEASE if fails else AcknowledgeType.ACCEPT


def report(what: str, partition: int, offset: int, delivery_count: int) -> None:
    member.say(what, partition, offset, delivery_count, time.time_ns() // 1000)


def poll_and_acknowledge(consumer: ShareConsumer) -> None:
    records: list[tuple[int, int, int]] = []
    for message in consumer.poll(0.1):
        if message.error():
            member.say("error", message.error())
            continue
        partition, offset = message.partition(), message.offset()
        count = message.delivery_count()
        assert partition is not None and offset is not None and count is not None
        report("got", partition, offset, count)
        consumer.acknowledge(message, decide(offset, count))
        records.append((partition, offset, count))
    for result, error in consumer.commit_sync().items():
        if error is not None:
            member.say("error", error)
            continue
        for partition, offset, count in records:
            if partition == result.partition:
                report(decide(offset, count).name.lower(), partition, offset, count)


def main(bootstrap: str, topic: str, group: str) -> None:
    closing = member.closing()
    settings = {
        "bootstrap.servers": bootstrap,
        "group.id": group,
        "share.acknowledgement.mode": "explicit",
    }
    with ShareConsumer(settings) as consumer:
        consumer.subscribe([topic])
        while not closing.is_set():
            try:
                poll_and_acknowledge(consumer)
            except KafkaException as error:
                member.say("error", error)
    member.say("closed")


if __name__ == "__main__":
    main(*sys.argv[1:])
