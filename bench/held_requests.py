"""Releases of an application with SQLite under 100 requests a second: with the hold, against `hold: false`.

Run with `.venv/bin/python -m bench.held_requests [ROUNDS] [--rate N] [--sockets N] [--delay SECONDS] [--crash]`. A
Swarm of one node has the proxy of `skep init --https`. Half of the requests are POSTs, and each has a connection of its
own. The WebSockets reconnect at once. Another process times a second domain of the same proxy. `--delay` keeps each new
container from listening for that much longer. `--crash` ends with a release that never listens, and one that cures it.

Exits 1 when a limit is missed.
"""

import argparse
import contextlib
import itertools
import json
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from multiprocessing import get_context
from pathlib import Path
from statistics import median, quantiles

from tests.e2e.stacks.notes.application import CRASHING, PORT
from tests.e2e.stacks.notes.one_node import NotesOnOneNode, notes_on_one_node
from tests.e2e.stacks.notes.steps import await_served, check_writes, summary
from tests.e2e.stacks.notes.visitors import READ, WRITE, Kind, Visit, open_websockets, visit, visiting
from tests.e2e.waiting import eventually
from tests.engines.host import NAME_SERVER, HostEngine

from bench.table import Row, told

NEIGHBOUR = Kind("GET", "/news", domain="news.example.test")
NEIGHBOUR_PAUSE_S = 0.05
WARM_UP_S = 130.0
"""The load runs for this long at first. skep chooses a hold's pace by the requests of whole minutes."""
LEAD_S = 3.0
"""The load runs for this long before each release."""
AFTERMATH_S = 3.0
"""The second domain is timed until this long after the new release's first answer, while the proxy catches up."""
JAMMED_MS = 5000
RATIOS_MAX = {"second domain, 95th percentile": 1.5}


@dataclass(frozen=True)
class Load:
    """The requests per second, the open WebSockets, and the seconds by which each start is prolonged."""

    rate: int
    sockets: int
    delay_s: float

    @property
    def each_second(self) -> Sequence[Kind]:
        return (READ, WRITE) * (self.rate // 2)


@dataclass(frozen=True)
class Turn:
    """One release. Its times count from the start of the command."""

    visits: Sequence[Visit]
    socket_statuses: Sequence[int]
    neighbour_visits: Sequence[Visit]
    answered_s: float
    ended_s: float

    def count(self, is_counted: Callable[[Visit], bool]) -> int:
        return sum(map(is_counted, self.visits))


def deploy_neighbour(notes: NotesOnOneNode) -> None:
    web = {
        "image": notes.image("1"),
        "deploy": {"endpoint_mode": "dnsrr"},
        "x-skep": {"domain": NEIGHBOUR.domain, "port": PORT, "connect_to": NAME_SERVER, "ca_file": "ca.pem"},
    }
    notes.site.deploy("news", json.dumps({"services": {"web": web}}))
    notes.site.skep.run("wait", "stack/news")


def time_neighbour(engine: HostEngine, root: str, stop_file: Path) -> list[Visit]:
    """Ask the second domain until the file exists. This needs a process of its own, whose threads do not delay it."""
    visits = []
    with engine.network():
        while not stop_file.exists():
            visits.append(visit(root, NAME_SERVER, NEIGHBOUR))
            time.sleep(NEIGHBOUR_PAUSE_S)
    return visits


def release(notes: NotesOnOneNode, version: str, delay_s: float) -> None:
    with ThreadPoolExecutor(1) as thread:
        with notes.closed_gate():
            releasing = thread.submit(notes.release, version)
            notes.await_blackout()
            time.sleep(delay_s)
        assert releasing.result().returncode == 0


@contextlib.contextmanager
def timed_neighbour(notes: NotesOnOneNode) -> Iterator[list[Visit]]:
    """Time the second domain throughout the block. The list gets its visits afterwards."""
    visits: list[Visit] = []
    stop_file = notes.site.folder / "stop"
    stop_file.unlink(missing_ok=True)
    with ProcessPoolExecutor(1, get_context("spawn")) as process:
        timing = process.submit(time_neighbour, notes.engine, notes.root, stop_file)
        try:
            yield visits
        finally:
            stop_file.touch()
    visits += timing.result()


def take_turn(notes: NotesOnOneNode, version: str, load: Load, run: Callable[[], None]) -> Turn:
    """Call `run` under the load. It must lead to this version."""
    notes.image(version)
    with (
        timed_neighbour(notes) as neighbour_visits,
        open_websockets(notes, load.sockets) as socket_statuses,
        visiting(notes, load.each_second) as visitors,
    ):
        eventually(lambda: len(socket_statuses) >= load.sockets, True)
        time.sleep(LEAD_S)
        began_s = time.monotonic()
        run()
        ended_s = time.monotonic()
        await_served(notes, version)
    print(summary(visitors))
    check_writes(notes, visitors)
    visits = visitors.visits(READ, WRITE)
    new = (one for one in visits if one.status == 200 and one.answer.release == version)
    answered_s = min(one.began_s + one.took_s for one in new)
    meanwhile = [one for one in neighbour_visits if began_s <= one.began_s <= answered_s + AFTERMATH_S]
    assert {one.status for one in meanwhile} == {200}
    return Turn(visits, socket_statuses, meanwhile, answered_s - began_s, ended_s - began_s)


def crash_rows(notes: NotesOnOneNode, version: str, load: Load) -> list[Row]:
    """Release a program that never listens, and after the hold has given up, a working one."""
    took_s = []

    def crash() -> None:
        assert notes.release(CRASHING).returncode == 1
        eventually(notes.temporary_services, [])
        began_s = time.monotonic()
        assert notes.release(version).returncode == 0
        took_s.append(time.monotonic() - began_s)

    notes.settings = {"hold": True}
    notes.image(CRASHING)
    turn = take_turn(notes, version, load, crash)
    neighbour_ms = [1000 * one.took_s for one in turn.neighbour_visits]
    return [
        Row("crash: second domain, 95th percentile", "ms", quantiles(neighbour_ms, n=20)[-1]),
        Row("crash: second domain, slowest", "ms", max(neighbour_ms), limit=JAMMED_MS),
        Row("crash: the next release", "s", took_s[0]),
    ]


def figures(turns: Sequence[Turn]) -> dict[tuple[str, str], float]:
    """The times of one side, by their names and units."""
    neighbour_ms = [1000 * one.took_s for turn in turns for one in turn.neighbour_visits]
    answered = [one for turn in turns for one in turn.visits if one.status == 200]
    return {
        ("longest wait for an answer", "s"): max(one.took_s for one in answered),
        ("second domain, median", "ms"): median(neighbour_ms),
        ("second domain, 95th percentile", "ms"): quantiles(neighbour_ms, n=20)[-1],
        ("second domain, slowest", "ms"): max(neighbour_ms),
        ("until the new release answers", "s"): median(turn.answered_s for turn in turns),
        ("until the command ends", "s"): median(turn.ended_s for turn in turns),
    }


def has_failed(one: Visit) -> bool:
    return one.status != 200


def gap_s(turn: Turn) -> float:
    """The time in which requests have failed."""
    times = [one.began_s for one in turn.visits if has_failed(one)]
    return max(times) - min(times)


def measure(notes: NotesOnOneNode, rounds: int, load: Load, *, crashes: bool) -> list[Row]:
    deploy_neighbour(notes)
    with visiting(notes, load.each_second):
        time.sleep(WARM_UP_S)
    versions = map(str, itertools.count(2))
    turns: dict[bool, list[Turn]] = {True: [], False: []}
    for _ in range(rounds):
        for holds, side in turns.items():
            notes.settings, version = {"hold": holds}, next(versions)
            side.append(take_turn(notes, version, load, partial(release, notes, version, load.delay_s)))
    held = figures(turns[True])
    unheld = figures(turns[False])
    rows = [Row(name, unit, value, unheld[name, unit], RATIOS_MAX.get(name)) for (name, unit), value in held.items()]
    refused_sockets = max(sum(status != 101 for status in turn.socket_statuses) for turn in turns[True])
    return [
        Row("gap without the hold", "s", median(map(gap_s, turns[False]))),
        Row("sent in a release", "requests", median(len(turn.visits) for turn in turns[True])),
        Row("held and answered", "requests", median(turn.count(lambda one: one.was_held) for turn in turns[True])),
        Row("failed, at most", "requests", max(turn.count(has_failed) for turn in turns[True]), limit=0),
        Row("refused, at most", "WebSockets", refused_sockets, limit=0),
        Row("failed without the hold", "requests", median(turn.count(has_failed) for turn in turns[False])),
        *rows,
        *(crash_rows(notes, next(versions), load) if crashes else ()),
    ]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rounds", nargs="?", type=int, default=3)
    parser.add_argument("--rate", type=int, default=100, help="requests a second")
    parser.add_argument("--sockets", type=int, default=300, help="open WebSockets")
    parser.add_argument("--delay", type=float, default=12, help="seconds by which each start is prolonged")
    parser.add_argument("--crash", action="store_true", help="also release a program that never listens")
    options = parser.parse_args()
    with (
        contextlib.redirect_stdout(sys.stderr),
        tempfile.TemporaryDirectory() as folder,
        notes_on_one_node(Path(folder), [NEIGHBOUR.domain]) as notes,
    ):
        load = Load(options.rate, options.sockets, options.delay)
        rows = measure(notes, options.rounds, load, crashes=options.crash)
    print(told(rows))
    return 0 if all(row.held for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
