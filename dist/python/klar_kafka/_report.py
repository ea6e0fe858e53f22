"""Describes the cluster of a failed test. A part that cannot be collected never hides the test's own failure."""

import re
import secrets
import shlex
import shutil
from pathlib import Path

from ._process import KlarError, ServerProcess, parse_json_lines

MAX_FAILED_REQUESTS = 20
MAX_FILE_STEM_CHARS = 100
CONTROL_CHARACTERS = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")


def failure_report(server: ServerProcess, test_name: str, directory: Path) -> str:
    def problems() -> list[str]:
        status = parse_json_lines(server.ctl("--json", "status"))[0]
        down = [f"Broker {one['id']}: {one['state']}" for one in status["brokers"] if one["state"] != "running"]
        return down + [f"{problem['title']}: {problem['text']}" for problem in status["problems"]]

    def failed_requests() -> list[str]:
        return server.ctl("traffic", "--errors", f"--limit={MAX_FAILED_REQUESTS}").decode().splitlines()

    def recording() -> list[str]:
        stem = re.sub(r"[^A-Za-z0-9_]+", "-", test_name)[:MAX_FILE_STEM_CHARS].strip("-")
        file = directory / f"{stem}-{secrets.token_hex(4)}.klar"
        directory.mkdir(parents=True, exist_ok=True)
        server.ctl("recording", "save", str(file))
        program = "klar" if shutil.which("klar") == server.program else server.program
        return [shlex.join([program, "--replay", str(file)])]

    parts = {"Problems": problems, "Failed requests": failed_requests, "Recording": recording}
    if not server.is_running():
        parts = {"klar ended during the test. The end of its log": lambda: server.log_tail().splitlines()}
    lines = []
    for heading, part in parts.items():
        try:
            content = part() or ["none"]
        except (KlarError, OSError, ValueError, LookupError) as error:
            content = [f"not available: {error}"]
        lines += [f"{heading}:", *(f"  {line}" for line in content)]
    return CONTROL_CHARACTERS.sub("\ufffd", "\n".join(lines))
