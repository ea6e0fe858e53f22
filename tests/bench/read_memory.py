"""Prints the peak memory of each of klar's readers: how far VmHWM of its process rises above VmRSS before the read.

    python3 tests/bench/read_memory.py target/release/klar --partitions 3000

It needs Linux and confluent-kafka. Each partition gets one batch of 1 KB records, and the timestamps go round the
partitions, so that a merge needs all of them. Every reader gets a newly started cluster.
"""

import argparse
import contextlib
import json
import os
import re
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable
from typing import Any

from confluent_kafka import Producer

RESENT_RECORDS = "20000"
CONSUMER_SECONDS = 8

scratch: str


class Cluster:
    def __init__(self, directory: str) -> None:
        self.directory = directory
        serve = [options.klar, "serve", "--data-dir", directory, "--port", "0", "--brokers", "1"]
        self.process = subprocess.Popen(serve, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        assert self.process.stdout
        self.bootstrap: str = json.loads(self.process.stdout.readline())["bootstrap"]
        self.ctl("wait", "ready", "--timeout", "120s")

    def close(self) -> None:
        self.process.terminate()
        self.process.wait()

    def ctl(self, *words: str) -> None:
        command = [options.klar, "ctl", "--data-dir", self.directory, *words]
        subprocess.run(command, stdout=subprocess.DEVNULL, check=True)

    def request(self, **fields: object) -> Any:
        with socket.socket(socket.AF_UNIX) as control:
            control.connect(f"{self.directory}/ctl.sock")
            control.sendall(json.dumps(fields).encode() + b"\n")
            response = json.loads(control.makefile().readline())
        assert "failed" not in response, response
        return response

    def mebibytes(self, field: str) -> int:
        with open(f"/proc/{self.process.pid}/status") as status:
            return int(re.findall(field + r":\s+(\d+)", status.read())[0]) // 1024


def fill(cluster: Cluster) -> None:
    cluster.ctl("topics", "create", "events", "--partitions", str(options.partitions))
    settings = {"bootstrap.servers": cluster.bootstrap, "compression.type": options.compression, "linger.ms": 1000}
    producer = Producer(settings)
    producer.list_topics("events")
    start_ms = int(time.time() * 1000) - options.partitions * options.records
    for partition in range(options.partitions):
        for offset in range(options.records):
            value = b'{"n":%d,"a":1,"b":2,"c":3,"d":4,"note":"%s"}' % (offset, b"x" * 950)
            timestamp = start_ms + offset * options.partitions + partition
            producer.produce("events", value, partition=partition, timestamp=timestamp)
        if partition % 50 == 49:
            producer.flush()
    producer.flush()


def search(cluster: Cluster, start: str, text: str) -> float:
    query: dict[str, object] = {"topic": "events", "partition": None, "from": start, "filter": text, "limit": 200}
    query |= {"in_key": True, "in_value": True, "in_headers": True}
    cluster.request(ask="run", command={"command": "search", "query": query})
    while (found := cluster.request(ask="snapshot")["snapshot"].get("browse")) is None or found["state"] == "running":
        time.sleep(1)
    return int(found["elapsed_ms"]) / 1000


def consumer(cluster: Cluster, reads: object) -> None:
    cluster.request(ask="run", command={"command": "start_consumers", "plan": {"reads": reads, "rate": 100}, "members": 1})
    time.sleep(CONSUMER_SECONDS)


def group_member(cluster: Cluster) -> None:
    member: dict[str, object] = {
        "group": "g",
        "subscription": {"topics": ["events"]},
        "protocol": {"consumer": {"assignor": None}},
    }
    member |= {"instance": None, "reset": "earliest", "commit": "never", "max_poll_records": 500}
    consumer(cluster, {"group": member})


def share_consumer(cluster: Cluster) -> None:
    cluster.ctl("share-groups", "reset", "s", "--topic", "events", "--to-earliest", "--yes")
    cluster.ctl("share-groups", "start", "s", "--topic", "events", "--max-poll-records", "500")
    time.sleep(CONSUMER_SECONDS)


def resend(cluster: Cluster) -> None:
    cluster.ctl("topics", "create", "again")
    cluster.ctl("resend", "events", "--to", "again", "--limit", RESENT_RECORDS)


# A search returns the seconds that klar has reported for it.
READERS: dict[str, Callable[[Cluster], float | None]] = {
    "consume": lambda cluster: cluster.ctl("consume", "events", "--limit", "1"),
    "export": lambda cluster: cluster.ctl("consume", "events", "--file", f"{scratch}/out.jsonl"),
    "resend": resend,
    "start-file": lambda cluster: cluster.ctl("export", f"{scratch}/start.toml", "--records", "1000"),
    "newest": lambda cluster: search(cluster, "newest", ""),
    "search": lambda cluster: search(cluster, "earliest", "needle"),
    "standalone": lambda cluster: consumer(cluster, {"standalone": {"topic": "events", "from": "earliest"}}),
    "group": group_member,
    "share": share_consumer,
}


def measure(name: str, cluster: Cluster) -> tuple[int, float | None]:
    with open(f"/proc/{cluster.process.pid}/clear_refs", "w") as references:
        references.write("5")
    before = cluster.mebibytes("VmRSS")
    seconds = READERS[name](cluster)
    return cluster.mebibytes("VmHWM") - before, seconds


def measure_copy(cluster: Cluster) -> tuple[int, None]:
    """A copy has a process of its own, so this is its whole peak."""
    with contextlib.closing(Cluster(f"{scratch}/target")) as target:
        command = [options.klar, "copy", "events", "--yes", "--data-dir", cluster.directory, "--to", target.bootstrap]
        _, status, usage = os.wait4(subprocess.Popen(command, stdout=subprocess.DEVNULL).pid, 0)
    assert status == 0
    return usage.ru_maxrss // 1024, None


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("klar")
parser.add_argument("--partitions", type=int, default=300)
parser.add_argument("--records", type=int, default=200, help="in each partition")
parser.add_argument("--compression", default="none")
parser.add_argument("--readers", nargs="+", choices=[*READERS, "copy"], default=[*READERS, "copy"])
options = parser.parse_args()

with tempfile.TemporaryDirectory() as scratch:
    os.environ["KLAR_DISCOVERY_DIR"] = os.environ["XDG_STATE_HOME"] = scratch
    with contextlib.closing(Cluster(f"{scratch}/data")) as source:
        fill(source)

    for reader in options.readers:
        with contextlib.closing(Cluster(f"{scratch}/data")) as source:
            began = time.monotonic()
            peak, reported = measure_copy(source) if reader == "copy" else measure(reader, source)
            print(f"{reader:12}{peak:6} MiB{reported or time.monotonic() - began:8.1f} s", flush=True)
