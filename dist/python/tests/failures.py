"""Tests that fail on purpose; `check` reads their reports."""

import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import Producer

from klar_kafka import Klar

pytestmark = pytest.mark.klar(brokers=1)


@pytest.mark.klar(brokers=3)
def test_order_is_written(klar: Klar) -> None:
    klar.create_topic("orders")
    klar.produce("orders", "helmet", key="order-1")
    klar.inject(api="Produce", client="shop", error="INVALID_RECORD")
    producer = Producer({"bootstrap.servers": klar.bootstrap, "client.id": "shop"})
    producer.produce("orders", b"bike", b"order-2")
    producer.flush(60)
    records = klar.records("orders")
    klar.kill(3)
    assert len(records) == 2


def test_cluster_dies(klar: Klar) -> None:
    os.kill(klar.pid, signal.SIGKILL)
    os.waitpid(klar.pid, 0)


@pytest.mark.xfail(raises=AssertionError)
def test_expected_failure_on_the_replacement(klar: Klar) -> None:
    klar.create_topic("orders")
    assert klar.records("orders")


@pytest.fixture(params=["setup", "teardown"], ids=lambda phase: f"{phase}/../{'x' * 300}")
def application(klar: Klar, request: pytest.FixtureRequest) -> Iterator[None]:
    assert request.param != "setup"
    yield
    assert request.param != "teardown"


def test_fixture(application: None) -> None:
    pass


def test_sigkill(klar: Klar) -> None:
    Path("cluster").write_text(f"{klar.pid} {klar.data_dir}\n")
    os.kill(os.getpid(), signal.SIGKILL)
