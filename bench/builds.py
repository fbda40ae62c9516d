"""Deploys, a backup and a restore of a Django application: this checkout's skep, against another checkout's.

Run with `.venv/bin/python -m bench.builds [ROUNDS] --checkout FOLDER`, where the folder has skep 0.9.0. Each checkout
gets a site of its own. The sites take turns, and each turn begins with all hosts at rest. The other options shorten
the run. docs/internals/benchmarks.md has the method.

Exits 1 when a limit is missed.
"""

import argparse
import sys
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, redirect_stdout
from pathlib import Path

from tests.engines.restic_keys import key_costs

from bench.album.figures import Case, Figure, compare
from bench.album.installation import Site, bare_site
from bench.album.tasks import Tasks
from bench.lab import ROOT
from bench.rebuild import peak_mb
from bench.table import told

DEPLOYS = {
    "migration": Tasks.migration,
    "rollback": Tasks.rollback,
    "release": Tasks.release,
    "variable": Tasks.variable,
}
"""In this order, each task prepares the next."""
OTHERS = {"status": Tasks.status, "install": Tasks.install, "backup": Tasks.backup, "restore": Tasks.restore}
"""A restore comes last, because the next backup would have to read all files."""
TURNS = {"status": 10, "install": 3}
"""The turns of a short task in each round."""


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    tasks = [*DEPLOYS, *OTHERS]
    parser.add_argument("rounds", nargs="?", type=int, default=1)
    parser.add_argument("--checkout", type=Path, help="compare with the skep in this folder's .venv")
    parser.add_argument("--hosts", type=int, choices=(1, 3), default=1, help="the managers of each site")
    parser.add_argument("--only", nargs="+", choices=tasks, default=tasks, help="time only these tasks")
    parser.add_argument("--sizes", nargs="+", type=int, default=(1, 10), help="the data, as multiples of 250 MB")
    parser.add_argument("--timeline", action="store_true", help="print each command's output and events with times")
    return parser.parse_args(arguments)


def prepare(sides: Sequence[Tasks], step: Callable[[Site], None]) -> None:
    """Take an untimed step on all sites at once."""
    with ThreadPoolExecutor() as threads:
        list(threads.map(step, (side.site for side in sides)))


def take_turns(sides: Sequence[Tasks], options: argparse.Namespace) -> None:
    """Time the chosen tasks at the sites' present size."""
    names = [*DEPLOYS] * options.rounds
    names += (name for name in OTHERS for _ in range(options.rounds * TURNS.get(name, 1)))
    for name in filter(options.only.__contains__, names):
        for side in sides:
            (DEPLOYS | OTHERS)[name](side)


def measure(sides: Sequence[Tasks], options: argparse.Namespace) -> None:
    """Install the sites, and collect their figures."""
    prepare(sides, Site.install)
    for size in sorted(options.sizes):
        prepare(sides, lambda site, size=size: site.grow_to(size))
        take_turns(sides, options)
    for side in sides:
        site = side.site
        side.figures[Case(Figure.MEMORY, site.data.size)].append(peak_mb(site.laptop))
        print(f"{site.name}: costs of the keys:", *(f"{cost:.2f}" for cost in key_costs(site.project.outside.bucket)))


def main() -> int:
    options = parse(sys.argv[1:])
    checkouts = {"skep": ROOT} | ({"other": options.checkout} if options.checkout else {})
    with redirect_stdout(sys.stderr), ExitStack() as stack:
        sites = [stack.enter_context(bare_site(*named, options.hosts)) for named in checkouts.items()]
        sides = [Tasks(site, prints_timeline=options.timeline) for site in sites]
        measure(sides, options)
    rows = list(compare(sides[0].figures, sides[1].figures if options.checkout else {}, options.hosts))
    print(told(rows))
    return 0 if all(row.held for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
