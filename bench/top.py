"""The time from a key to the finished frame of `skep top`, with 1,000 nodes and 30,000 replicas.

Run with `.venv/bin/python -m bench.top`. The real command runs on a pseudo-terminal of 200 × 50, against a scripted
server. A terminal emulator checks that the measured frame shows the key's effect. Exits 1 if a key takes over 100 ms.
"""

import gc
import os
import select
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import cycle
from pathlib import Path

from tests.cli.shell import PROGRAM
from tests.cli.terminal import DOWN, ENTER, ESC, LEFT, PAGE_DOWN, RIGHT, Terminal
from tests.cli.top.overviews import change, troubled
from tests.cli.top.server import ScriptedServer, message

from bench.table import Row, told
from skep.cli.top.terminal import END_FRAME
from skep.model.views.overview import Overview, ReplicaState

LIMIT_MS = 100
ROUNDS = 3
IDLE_S = 10
KEYS = (
    "j",
    "j",
    PAGE_DOWN,
    "k",
    "G",
    ENTER,
    ESC,
    "g",
    RIGHT,
    DOWN,
    PAGE_DOWN,
    ENTER,
    ESC,
    LEFT,
    "/",
    *"er-1 wkr-2",
    ESC,
    "G",
    "g",
)


def press(terminal: Terminal, key: str) -> float:
    """Milliseconds until the end of the first frame with a new selection or bottom line."""

    def view() -> object:
        bottom = terminal.screen.buffer[terminal.screen.lines - 1]
        return terminal.selection, dict(bottom)

    before, start_s = view(), time.perf_counter()
    terminal.type(key)
    while time.perf_counter() < start_s + 30:
        latency_ms = 0.0
        for at_s, frame in record(terminal):
            terminal.feed(frame)
            if not latency_ms and view() != before:
                latency_ms = (at_s - start_s) * 1000
        if latency_ms:
            return latency_ms
    raise AssertionError(f"{key!r} had no effect:\n{terminal.text}")


def record(terminal: Terminal) -> list[tuple[float, bytes]]:
    """Frames and their times, until the output pauses. The emulator is slow, so it runs afterwards."""
    frames, pending = [], b""
    while select.select([terminal.master], [], [], 0.2 if frames and not pending else 5)[0]:
        pending += os.read(terminal.master, 1 << 16)
        if pending.endswith(END_FRAME.encode()):
            frames.append((time.perf_counter(), pending))
            pending = b""
    return frames


def changes(overview: Overview) -> Iterator[bytes]:
    """Each message changes 300 replicas and the use of all nodes."""
    for used, state in enumerate((ReplicaState.OLD, ReplicaState.RUNNING)):
        replicas = tuple(replace(one, state=state) for one in overview.replicas[50::100])
        yield message(change(replicas=replicas, nodes=tuple(replace(one, cpus_used=used) for one in overview.nodes)))


def measure(name: str, terminal: Terminal, send: Callable[[], None], window_s: float) -> list[Row]:
    """Call `send` up to `window_s` before each key, so that keys meet every phase of an update."""
    times = []
    for number, key in enumerate(KEYS * ROUNDS):
        send()
        time.sleep(window_s * (number % 11) / 10)
        times.append(press(terminal, key))
    return [
        Row(f"{name}: median", "ms", statistics.median(times)),
        Row(f"{name}: slowest of {len(times)}", "ms", max(times), limit=LIMIT_MS),
    ]


def idle_cpu(terminal: Terminal) -> Row:
    """CPU use while only the countdowns change."""

    def cpu_s() -> float:
        fields = Path(f"/proc/{terminal.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    before_s, end_s = cpu_s(), time.monotonic() + IDLE_S
    terminal.until(lambda: time.monotonic() > end_s)
    return Row("idle CPU", "%", 100 * (cpu_s() - before_s) / IDLE_S)


def main() -> int:
    """Print the figures, and return 1 if a limit is missed."""
    overview = troubled(workers=997, more_services=1199)
    updates = cycle(list(changes(overview)))
    with (
        tempfile.TemporaryDirectory() as directory,
        ScriptedServer(Path(directory) / "s", overview) as server,
        Terminal([*PROGRAM, "top", "--socket", server.path], os.environ, 200, 50) as terminal,
    ):
        gc.disable()
        terminal.expect("/30000")
        terminal.type("\t")
        rows = [
            idle_cpu(terminal),
            *measure("key", terminal, lambda: None, 0),
            *measure("key during a change", terminal, lambda: server.messages.put(next(updates)), 0.05),
            *measure("key during a snapshot", terminal, lambda: server.messages.put(server.snapshot), 0.3),
        ]
    print(told(rows))
    return 0 if all(row.held for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
