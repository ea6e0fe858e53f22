"""What a test can do with its cluster. Each method runs one `klar ctl --json` command."""

import json
from base64 import b64decode, b64encode
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ._process import COMMAND_TIMEOUT_S, ServerProcess, parse_json_lines

WAIT_TIMEOUT_S = 30.0

Payload = str | bytes | None
OptionValue = str | float | bool | Sequence[str] | Mapping[str, str | int] | None


@dataclass(frozen=True)
class KlarRecord:
    """A record of a topic. Its timestamp is in ISO 8601."""

    partition: int
    offset: int
    timestamp: str
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]


@dataclass(frozen=True)
class InjectionRule:
    id: int


class Klar:
    """A running cluster. Keyword options are those of `klar ctl`: `drop_response=True` is `--drop-response`."""

    def __init__(self, server: ServerProcess) -> None:
        self._server = server
        self.bootstrap: str = server.ready["bootstrap"]
        self.registry_url: str = server.ready["registry"]
        self.data_dir = Path(server.ready["data_dir"])
        self.pid: int = server.ready["pid"]

    def __repr__(self) -> str:
        return f"Klar({self.bootstrap!r})"

    def ctl(
        self, *arguments: str | int | Path, stdin: bytes = b"", timeout: float = COMMAND_TIMEOUT_S
    ) -> list[dict[str, Any]]:
        """Runs any command and returns the objects that it printed, or raises `KlarError`."""
        __tracebackhide__ = True
        return parse_json_lines(self._server.ctl("--json", *map(str, arguments), stdin=stdin, timeout=timeout))

    def create_topic(self, topic: str, partitions: int = 1, **options: OptionValue) -> None:
        self.ctl("topics", "create", *to_flags(partitions=partitions, **options), "--", topic)

    def produce(
        self,
        topic: str,
        value: Payload,
        *,
        key: Payload = None,
        headers: Mapping[str, Payload] | Iterable[tuple[str, Payload]] = (),
        **options: OptionValue,
    ) -> None:
        """Writes one record and waits for its acknowledgement. Text is sent as UTF-8, and None as null."""
        pairs = headers.items() if isinstance(headers, Mapping) else headers
        record = {
            "key_base64": to_base64(key),
            "value_base64": to_base64(value),
            "headers_base64": [[to_base64(name), to_base64(content)] for name, content in pairs],
        }
        flags = to_flags(file="-", format="jsonl", **options)
        self.ctl("produce", *flags, "--", topic, stdin=json.dumps(record).encode())

    def records(self, topic: str, **options: OptionValue) -> list[KlarRecord]:
        """Returns what the topic holds now, without joining a group."""
        return [parse_record(line) for line in self.ctl("consume", *to_flags(**options), "--", topic)]

    def inject(self, **options: OptionValue) -> InjectionRule:
        """Makes requests fail, as in `inject(api="Produce", error="NOT_ENOUGH_REPLICAS", for_="5s")`."""
        return InjectionRule(self.ctl("inject", *to_flags(**options))[0]["injection"])

    def kill(self, broker: int) -> None:
        self.ctl("kill", broker)

    def restart(self, broker: int) -> None:
        self.ctl("restart", broker)

    def wait_for_leaders(self, topic: str | None = None, *, timeout: float = WAIT_TIMEOUT_S) -> None:
        self._wait(timeout, "leaders", *([] if topic is None else ["--", topic]))

    def wait_for_assignment(self, group: str, members: int | None = None, *, timeout: float = WAIT_TIMEOUT_S) -> None:
        self._wait(timeout, "assignment", *to_flags(members=members), "--", group)

    def wait_for_zero_lag(self, group: str, *, timeout: float = WAIT_TIMEOUT_S) -> None:
        self._wait(timeout, "lag", "--", group)

    def wait_for_records(self, topic: str, count: int, *, timeout: float = WAIT_TIMEOUT_S) -> None:
        self._wait(timeout, "records", "--", topic, count)

    def wait_for_hit(self, rule: InjectionRule, count: int = 1, *, timeout: float = WAIT_TIMEOUT_S) -> None:
        self._wait(timeout, "hit", rule.id, f"--count={count}")

    def _wait(self, timeout_s: float, *condition: str | int) -> None:
        __tracebackhide__ = True
        self.ctl("wait", f"--timeout={round(timeout_s * 1000)}ms", *condition, timeout=timeout_s + COMMAND_TIMEOUT_S)


def to_flags(**options: OptionValue) -> list[str]:
    flags = []
    for name, value in options.items():
        flag = "--" + name.rstrip("_").replace("_", "-")
        if value is True:
            flags.append(flag)
        elif isinstance(value, Mapping):
            flags += [f"{flag}={key}={item}" for key, item in value.items()]
        elif isinstance(value, Sequence) and not isinstance(value, str):
            flags += [f"{flag}={item}" for item in value]
        elif value is not None and value is not False:
            flags.append(f"{flag}={value}")
    return flags


def to_base64(payload: Payload) -> str | None:
    if payload is None:
        return None
    return b64encode(payload.encode() if isinstance(payload, str) else payload).decode()


def to_bytes(text: object, base64: str | None = None) -> bytes | None:
    if base64 is not None:
        return b64decode(base64)
    if text is None:
        return None
    # With `decode=True`, keys and values are nested JSON.
    return (text if isinstance(text, str) else json.dumps(text)).encode()


def parse_record(line: dict[str, Any]) -> KlarRecord:
    texts = line.get("headers", [])
    headers = [(name, to_bytes(text)) for name, text in (texts.items() if isinstance(texts, dict) else texts)]
    for name, base64 in line.get("headers_base64", []):
        headers.append((b64decode(name).decode(errors="replace"), to_bytes(None, base64)))
    key, value = (to_bytes(line.get(part), line.get(f"{part}_base64")) for part in ("key", "value"))
    return KlarRecord(line["partition"], line["offset"], line["timestamp"], key, value, headers)
