"""A stack's backup and restore with this checkout's skep, against those with a release.

Run with `.venv/bin/python -m bench.transfers [--rounds 5] [--release 0.9.0]`. The Swarm, the stack and the data are
those of `backup.py`. The two versions take turns as the server of one state directory, and each uses its own command
line. Both run on this checkout's dependencies. A first round creates the repository, and does not count.

A turn starts the server, adds data, and times `skep stack backup --wait`. It then adds a row, and times
`skep stack restore --wait`, which must undo that row. Each command begins with all jobs ended. The server's requests to
Engines and its CPU time count from the start of a command to its end.

Exits 1 when a limit is not held.
"""

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from unittest import mock

from tests.upgrades.recorded import told_by

from bench.backup import Shop, add_data, await_rest, check, deployed
from bench.containers import cpu_s
from bench.lab import ROOT, MeasurementError, timed
from bench.table import Row, told

RATIO_MAX = 1.0
COMMANDS = ("backup", "restore")


@dataclass(frozen=True)
class Cost:
    """The wall time of one command, and the server's work meanwhile."""

    seconds: float
    calls: int
    cpu_s: float


def unpack(release: str, folder: Path) -> Path:
    """Put a release's source into the folder, and return the path from which Python imports it."""
    archive = subprocess.check_output(["git", "archive", told_by(release)["commit"], "src"], cwd=ROOT)
    subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
    return folder / "src"


def measured(shop: Shop, counter: Path, *command: str) -> Cost:
    """Run a command of `skep stack` on a server at rest. `counter` has a byte for each of that server's calls."""
    assert shop.skep.server is not None
    pid = shop.skep.server.pid
    await_rest(shop)
    calls = counter.stat().st_size
    spent_s = cpu_s(pid)
    seconds = timed(lambda: shop.skep.run("stack", *command, "shop", "--wait"))
    return Cost(seconds, counter.stat().st_size - calls, cpu_s(pid) - spent_s)


def take_turn(shop: Shop, source: Path, counter: Path) -> dict[str, Cost]:
    """Back up and restore with the skep in `source`. Returns the cost of each command."""
    await_rest(shop)
    shop.skep.stop()
    shop.skep.enter = (sys.executable, str(ROOT / "bench/counted_server.py"), str(counter))
    with mock.patch.dict(os.environ, PYTHONPATH=str(source)):
        shop.skep.start()
        shop.skep.await_converged()
        add_data(shop)
        backup = measured(shop, counter, "backup")
        check(shop, "/dumps/shop_data", "/volumes/shop_uploads")
        rows = shop.sql("SELECT count(*) FROM orders")
        shop.sql("INSERT INTO orders VALUES ('late')")
        restore = measured(shop, counter, "restore", "--yes")
    if shop.sql("SELECT count(*) FROM orders") != rows:
        raise MeasurementError("the restore has not brought the backup's rows back")
    return {"backup": backup, "restore": restore}


def rows_of(command: str, ours: Sequence[Cost], theirs: Sequence[Cost]) -> list[Row]:
    """The medians of one command."""

    def row(what: str, unit: str, figure: str, limit: float | None = None) -> Row:
        medians = (statistics.median(getattr(cost, figure) for cost in costs) for costs in (ours, theirs))
        return Row(f"{command}: {what}", unit, next(medians), next(medians), limit)

    return [
        row("from the command to its end", "s", "seconds", RATIO_MAX),
        row("the server's calls to Engines", "calls", "calls"),
        row("the server's CPU time", "s", "cpu_s"),
    ]


def main() -> int:
    """Measure both versions in turns, and say whether the limits hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--release", default="0.9.0")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, deployed() as shop:
        sources = {"this checkout": ROOT / "src", options.release: unpack(options.release, Path(folder))}
        turns: dict[str, list[dict[str, Cost]]] = {version: [] for version in sources}
        for number in range(options.rounds + 1):
            for version in reversed(sources) if number % 2 else sources:  # the repository grows with each turn
                costs = take_turn(shop, sources[version], Path(folder, "calls"))
                turns[version].append(costs)
                figures = (f"{name} {cost.seconds:.2f} s with {cost.calls} calls" for name, cost in costs.items())
                print(f"{number or 'not counted'}, {version}: {', '.join(figures)}", flush=True)
    rows = []
    for command in COMMANDS:
        rows += rows_of(command, *([costs[command] for costs in own[1:]] for own in turns.values()))
    print(told(rows))
    return 0 if all(row.held for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
