"""Uses the installed fixture as an application's tests do."""

import pytest
from confluent_kafka import Consumer, Producer

from klar_kafka import Klar, KlarError


def test_a_real_client_survives_a_lost_response(klar: Klar) -> None:
    klar.create_topic("orders", config={"retention.ms": -1})
    rule = klar.inject(api=["Produce"], client="shop", drop_response=True, times=1)
    producer = Producer({"bootstrap.servers": klar.bootstrap, "client.id": "shop", "enable.idempotence": True})
    producer.produce("orders", b"bike")
    assert producer.flush(60) == 0
    klar.wait_for_hit(rule)
    klar.wait_for_records("orders", 1)
    assert [record.value for record in klar.records("orders")] == [b"bike"]

    consumer = Consumer({"bootstrap.servers": klar.bootstrap, "group.id": "billing", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert [message.value() for message in consumer.consume(1, 60)] == [b"bike"]
    klar.wait_for_assignment("billing", members=1)
    consumer.close()
    klar.wait_for_zero_lag("billing")


def test_records_keep_their_bytes(klar: Klar) -> None:
    klar.create_topic("-odd")
    payloads = [None, b"", b'{"a": 1.50}', "--é\n\u2028$(x)".encode(), bytes(range(256)) * 800]
    expected = [(payload, payload, [("a", payload), ("a", None)]) for payload in payloads]
    for key, value, headers in expected:
        klar.produce("-odd", value, key=key, headers=headers)
    klar.produce("-odd", "é", headers={"a": "b"})
    expected.append((None, "é".encode(), [("a", b"b")]))
    klar.wait_for_records("-odd", len(expected))
    assert [(record.key, record.value, record.headers) for record in klar.records("-odd")] == expected


def test_errors_have_names(klar: Klar) -> None:
    klar.create_topic("orders")
    with pytest.raises(KlarError, match=r"^TOPIC_ALREADY_EXISTS: "):
        klar.create_topic("orders")
    with pytest.raises(KlarError, match=r"^TIMEOUT"):
        klar.wait_for_records("orders", 1, timeout=0.05)
    with pytest.raises(KlarError, match="--no-such-option"):
        klar.inject(no_such_option=True)


PIDS: set[int] = set()


@pytest.mark.klar(start_file="start.toml")
@pytest.mark.parametrize("value", ["a", "b"])
def test_one_cluster_is_reset_to_its_start_file(klar: Klar, value: str) -> None:
    PIDS.add(klar.pid)
    assert len(PIDS) == 1
    klar.produce("orders", value)
    klar.wait_for_records("orders", 2)
    assert [record.value for record in klar.records("orders")] == [b"first", value.encode()]
    klar.kill(1)
    klar.restart(1)
    klar.wait_for_leaders("orders")


@pytest.mark.klar(brokers=1)
@pytest.mark.parametrize("run", [1, 2])
def test_an_added_broker_does_not_reach_the_next_test(klar: Klar, run: int) -> None:
    assert len(klar.ctl("status")[0]["brokers"]) == 1, run
    klar.ctl("add-broker")
