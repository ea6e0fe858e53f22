"""Runs `klar serve` and `klar ctl`. A server ends with this process, because its standard input closes then."""

import json
import os
import shutil
import subprocess
import tempfile
import threading
from contextlib import suppress
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Any

COMMAND_TIMEOUT_S = 120.0
STOP_TIMEOUT_S = 10.0
MAX_LOG_TAIL_BYTES = 4096
SERVE = ["serve", "--ephemeral", "--port=0", "--durability=memory", "--registry=0", "--exit-on-stdin-close", "--record"]


class KlarError(Exception):
    """A command failed. `name` is the error's name, such as UNKNOWN_TOPIC_OR_PARTITION or TIMEOUT."""

    def __init__(self, name: str, message: str) -> None:
        super().__init__(name, message)
        self.name = name
        self.message = message

    def __str__(self) -> str:
        return self.message if self.message.startswith(self.name) else f"{self.name}: {self.message}"


@dataclass(frozen=True)
class ClusterOptions:
    brokers: int | None
    start_file: Path | None


def find_program() -> str:
    program = os.environ.get("KLAR_BIN") or packaged_program() or "klar"
    if found := shutil.which(program):
        return os.path.abspath(found)
    raise KlarError("START_FAILED", f"Cannot run {program}. Set KLAR_BIN to klar's path, or put klar on the PATH.")


def packaged_program() -> str | None:
    with suppress(metadata.PackageNotFoundError):
        for file in metadata.files("klar-kafka") or []:
            if file.name == "klar":
                return shutil.which(str(file.locate()))
    return None


def parse_json_lines(output: bytes) -> list[dict[str, Any]]:
    return [json.loads(line) for line in output.splitlines() if line]


class ServerProcess:
    def __init__(self, options: ClusterOptions) -> None:
        self.options = options
        # A reset does not bring back the original set of brokers.
        self.has_other_brokers = False
        self.program = find_program()
        # klar reads these variables as broker settings, but here they are meant for the application.
        self._environment = {name: value for name, value in os.environ.items() if not name.startswith("KAFKA_")}
        self._environment.pop("CLUSTER_ID", None)
        command = [self.program, *SERVE]
        if options.brokers is not None:
            command.append(f"--brokers={options.brokers}")
        if options.start_file is not None:
            command.append(f"--start={options.start_file}")
        self.ready: dict[str, Any] = {}
        self._log = tempfile.TemporaryFile("a+b")  # noqa: SIM115 (`stop` closes it.)
        # In a separate session, klar can still delete its directory when the runner's process group is killed.
        self._process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._log,
            env=self._environment,
            start_new_session=True,
        )
        try:
            self._read_ready_line()
        except BaseException:
            self.stop()
            raise

    def _read_ready_line(self) -> None:
        assert self._process.stdout is not None
        timer = threading.Timer(COMMAND_TIMEOUT_S, self._process.kill)
        timer.start()
        try:
            self.ready = json.loads(self._process.stdout.readline())
        except ValueError:
            raise KlarError("START_FAILED", f"{self.program} did not become ready.\n{self.log_tail()}") from None
        finally:
            timer.cancel()

    def is_running(self) -> bool:
        return self._process.poll() is None

    def log_tail(self) -> str:
        self._log.seek(max(0, self._log.seek(0, os.SEEK_END) - MAX_LOG_TAIL_BYTES))
        return self._log.read(MAX_LOG_TAIL_BYTES).decode(errors="replace")

    def ctl(self, *arguments: str, stdin: bytes = b"", timeout: float = COMMAND_TIMEOUT_S) -> bytes:
        __tracebackhide__ = True
        self.has_other_brokers |= "add-broker" in arguments or "remove-broker" in arguments
        command = [self.program, "ctl", f"--data-dir={self.ready['data_dir']}", *arguments]
        try:
            result = subprocess.run(
                command, input=stdin, capture_output=True, env=self._environment, timeout=timeout, check=False
            )
        except subprocess.TimeoutExpired:
            raise KlarError("TIMEOUT", f"klar ctl {' '.join(arguments)} did not end in {timeout:g} s.") from None
        if result.returncode == 0:
            return result.stdout
        name = "COMMAND_FAILED"
        message = result.stderr.decode(errors="replace").strip() or f"klar ctl ended with status {result.returncode}."
        with suppress(ValueError, LookupError, TypeError):
            error = json.loads(result.stdout.splitlines()[-1])["error"]
            name, message = error["name"].split()[0], error["message"]
        raise KlarError(name, message)

    def reset(self) -> None:
        self.ctl("--json", "reset", "--yes", str(self.options.start_file or "--empty"))

    def stop(self) -> None:
        # Closing standard input would not be enough while a forked child of a test holds it open.
        with self._log, self._process:
            self._process.terminate()
            try:
                self._process.wait(STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                self._process.kill()
        # A klar that was killed could not delete its directory.
        if "data_dir" in self.ready:
            shutil.rmtree(self.ready["data_dir"], ignore_errors=True)
