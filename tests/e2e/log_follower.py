"""A program that writes numbered lines at a steady rate, and a client that checks them. The benchmark uses both."""

import json
import re
import signal
import subprocess
import tempfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path

from tests.e2e.skep import Skep
from tests.e2e.waiting import WITHIN_S


def spec(name: str, script: str, count: int = 1, **more: object) -> str:
    """A workload that runs a shell script."""
    fields = {"Name": name, "Image": "skep/web:1", "Count": count, "Command": ["sh", "-c", script], "StopGrace": "1s"}
    return json.dumps(fields | more)


@contextmanager
def applied(skep: Skep, text: str) -> Iterator[None]:
    """Apply a spec without waiting, and delete it afterwards."""
    skep.changes(text)
    try:
        yield
    finally:
        skep.run("delete", "-f", "-", "--wait", text=text)


def counter(seconds: int) -> str:
    """A script that prints line 1, waits for the file /go, and then prints 10,000 lines of 100 bytes a second."""
    return (
        "echo 1; until [ -e /go ]; do sleep 0.1; done; "
        f"for i in $(seq 0 {seconds * 10 - 1}); do sleep 0.098 & "
        """awk -v i=$i 'BEGIN { for (n = 2; n < 1002; n++) printf "%099d\\n", i * 1000 + n }'; wait; done; sleep 3600"""
    )


def memory_mib(pid: int) -> float:
    """The resident memory of a process."""
    return int(re.findall(r"VmRSS:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


class Follower:
    """Runs a command and collects its lines. It reads only while `reading` is set."""

    def __init__(self, command: Sequence[str | Path], environment: Mapping[str, str] | None = None) -> None:
        self.lines: list[bytes] = []
        self.reading = threading.Event()
        self.reading.set()
        self._errors = tempfile.NamedTemporaryFile()  # noqa: SIM115 - closed in __exit__
        self.process = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=self._errors)
        self._thread = threading.Thread(target=self._read)
        self._thread.start()

    def __enter__(self) -> "Follower":
        return self

    def __exit__(self, *_: object) -> None:
        with self.process, self._errors:
            self.process.kill()
            self.reading.set()
            self._thread.join()

    def _read(self) -> None:
        for line in self.process.stdout or ():
            self.lines.append(line)
            self.reading.wait()

    def last_number(self) -> int:
        return int(self.lines[-1]) if self.lines else 0

    def jumps(self) -> list[tuple[int, int]]:
        """Pairs of consecutive lines whose numbers are not consecutive."""
        numbers = [0, *map(int, self.lines)]
        return [(before, after) for before, after in pairwise(numbers) if after != before + 1]

    def errors(self) -> str:
        return Path(self._errors.name).read_text()

    def interrupt(self) -> int:
        """Press Ctrl-C, and return the exit code."""
        self.process.send_signal(signal.SIGINT)
        return self.process.wait(WITHIN_S)
