"""A member of a consumer group by kcat, which commits in the background and so never prints `done`. See ../README.md."""

import subprocess
import sys
import threading
from collections.abc import Iterable

import member


def report_errors(stderr: Iterable[str]) -> None:
    """librdkafka logs a commit that it gives up as COMMITFAIL. kcat also prints errors that it recovers from."""
    for line in stderr:
        if "|COMMITFAIL|" in line or "FATAL" in line:
            member.say("error", line.strip())


bootstrap, topic, group, name, _, _ = sys.argv[1:]
arguments = ["kcat", "-b", bootstrap, "-G", group, "-u", "-f", "got %p %o\n"]
arguments += ["-X", f"client.id={name}", "-X", "auto.offset.reset=earliest", topic]
with subprocess.Popen(arguments, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as kcat:
    threading.Thread(target=report_errors, args=[kcat.stderr], daemon=True).start()
    # The end of stdin must stop kcat, too.
    sys.stdin.readline()
    kcat.terminate()
member.say("closed")
