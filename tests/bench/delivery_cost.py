"""Prints what deliveries cost: the CPU time of two builds of klar for the same load, and the memory of 1,000 groups.

    python3 tests/bench/delivery_cost.py cpu OLD_KLAR NEW_KLAR
    python3 tests/bench/delivery_cost.py memory KLAR

It needs Linux and confluent-kafka.
"""

import argparse
import contextlib
import json
import os
import re
import socket
import struct
import subprocess
import tempfile
from collections.abc import Iterator

from confluent_kafka import Consumer, Producer, TopicPartition

TOPIC = "events"
FETCH, OFFSET_COMMIT, OFFSET_FETCH = 1, 8, 9


class Cluster:
    def __init__(self, klar: str, directory: str) -> None:
        self.klar, self.directory = klar, directory
        serve = [klar, "serve", "--data-dir", directory, "--port", "0", "--brokers", "1"]
        self.process = subprocess.Popen(serve, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        assert self.process.stdout
        self.bootstrap: str = json.loads(self.process.stdout.readline())["bootstrap"]

    def ctl(self, *words: str) -> str:
        command = [self.klar, "ctl", "--data-dir", self.directory, *words]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout

    def cpu_seconds(self) -> float:
        with open(f"/proc/{self.process.pid}/stat") as stat:
            fields = stat.read().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def mebibytes(self) -> int:
        with open(f"/proc/{self.process.pid}/status") as status:
            return int(re.findall(r"RssAnon:\s+(\d+)", status.read())[0]) // 1024


@contextlib.contextmanager
def running(klar: str, partitions: int) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as directory:
        cluster = Cluster(klar, directory)
        try:
            cluster.ctl("topics", "create", TOPIC, "--partitions", str(partitions))
            yield cluster
        finally:
            cluster.process.terminate()
            cluster.process.wait()


def produce_and_consume(klar: str, records: int) -> float:
    """Batches of 16 KiB, as Java's producer makes them."""
    with running(klar, 3) as cluster:
        servers = {"bootstrap.servers": cluster.bootstrap}
        producer = Producer({**servers, "batch.size": 16384, "queue.buffering.max.messages": 0})
        consumer = Consumer({**servers, "group.id": "bench", "auto.offset.reset": "earliest"})
        consumer.subscribe([TOPIC])
        while not consumer.assignment():
            consumer.poll(0.1)

        before = cluster.cpu_seconds()
        for number in range(records):
            producer.produce(TOPIC, b"x" * 1000, partition=number % 3)
        producer.flush()
        while records:
            records -= len(consumer.consume(min(records, 1000), 1))

        used = cluster.cpu_seconds() - before
        consumer.close()
        return used


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


class GroupConsumer:
    """Speaks the protocol itself, because a thousand real consumers would need thousands of threads."""

    def __init__(self, bootstrap: str, group: str) -> None:
        host, port = bootstrap.rsplit(":", 1)
        self.group, self.socket = group, socket.create_connection((host, int(port)))
        self.request(OFFSET_FETCH, 1, string(group), b"")

    def request(self, api: int, version: int, head: bytes, partition: bytes) -> None:
        topics = struct.pack(">i", 1) + string(TOPIC) + struct.pack(">ii", 1, 0) + partition
        frame = struct.pack(">hhi", api, version, 0) + string(self.group) + head + topics
        self.socket.sendall(struct.pack(">i", len(frame)) + frame)
        (size,) = struct.unpack(">i", self.socket.recv(4, socket.MSG_WAITALL))
        self.socket.recv(size, socket.MSG_WAITALL)

    def read(self, offset: int) -> None:
        self.request(FETCH, 4, struct.pack(">iiiib", -1, 0, 0, 1 << 20, 0), struct.pack(">qi", offset, 1 << 20))
        head = string(self.group) + struct.pack(">i", -1) + string("") + struct.pack(">q", -1)
        self.request(OFFSET_COMMIT, 2, head, struct.pack(">q", offset + 1) + string(""))


def follow_groups(klar: str, groups: int, records: int) -> None:
    with running(klar, 1) as cluster:
        producer = Producer({"bootstrap.servers": cluster.bootstrap})
        # A lookup creates the topic of the offsets.
        first = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "first"})
        first.committed([TopicPartition(TOPIC, 0)], timeout=60)
        first.close()
        consumers = [GroupConsumer(cluster.bootstrap, f"group-{number}") for number in range(groups)]

        for offset in range(records):
            producer.produce(TOPIC, b"x")
            producer.flush()
            for consumer in consumers:
                consumer.read(offset)
            if (offset + 1) % (records // 5) == 0:
                print(f"{offset + 1} records for each of {groups} groups: {cluster.mebibytes()} MiB", flush=True)
        print(cluster.ctl("groups", "describe", f"group-{groups - 1}"), end="")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("what", choices=["cpu", "memory"])
    parser.add_argument("klar", nargs="+")
    parser.add_argument("--records", type=int)
    options = parser.parse_args()

    if options.what == "memory":
        follow_groups(options.klar[0], 1000, options.records or 500)
        return

    # Taking turns spreads the machine's noise over both.
    runs = [[produce_and_consume(klar, options.records or 200_000) for klar in options.klar] for _ in range(3)]
    old, new = (sum(seconds) for seconds in zip(*runs))
    print(f"{old:.2f} s and {new:.2f} s of CPU time: a ratio of {new / old:.3f}; each run: {runs}")


if __name__ == "__main__":
    main()
