"""Releases, a backup and a restore of a Django application: skep, against a bare script over SSH.

Run with `.venv/bin/python -m bench.builds [ROUNDS] [--only TASK…] [--checkout FOLDER] [--timeline]`. Three managers
with their data on this machine's disk run the application once for each side, behind the same proxies. The sides take
turns, and each turn begins with the hosts at rest. docs/internals/benchmarks.md has the method.

Exits 1 when a limit is missed.
"""

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path
from statistics import median

from tests.e2e.laptop import Laptop
from tests.e2e.site.django_project import DjangoProject, django_project

from bench import site
from bench.album.installation import set_up, use_checkout
from bench.album.sides import Script, Skep
from bench.album.tasks import Figure, Tasks
from bench.install import HOSTS
from bench.rebuild import peak_mb
from bench.rest import await_rest
from bench.table import Row

ROUNDS = 3
TASKS = ("release", "migration", "backup", "restore")
RATIOS_MAX = {
    Figure.RELEASE: 0.5 * 3.23,
    Figure.MIGRATION: 0.55 * 1.71,
    Figure.BACKUP: 0.5 * 5.49,
    Figure.RESTORE: 0.6 * 6.63,
    Figure.OUTAGE: 0.6 * 2.59,
}
"""Each limit is a share of the ratio that skep 0.7.0 has."""
COUNTS_MAX = {Figure.BACKUP_REQUESTS: 0.5 * 118, Figure.BACKUP_JOBS: None, Figure.RESTORE_JOBS: None}
MEMORY_MAX_MB = 165
"""The peak of skep 0.7.0, with 1 % for noise."""


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rounds", nargs="?", type=int, default=ROUNDS)
    parser.add_argument("--only", nargs="+", choices=TASKS, default=TASKS, help="time only these tasks")
    parser.add_argument("--checkout", type=Path, default=Path(__file__).parents[1], help="run the skep in its .venv")
    parser.add_argument("--timeline", action="store_true", help="print each command's output and events with times")
    return parser.parse_args(arguments)


def take_turns(project: DjangoProject, task: str, sides: Sequence[Tasks]) -> None:
    """Let each side do the task once. Both release the same commit."""
    if task in ("release", "migration"):
        project.commit_release(migrates=True)
    for side in sides:
        if task == "backup":
            side.back_up()
        elif task == "restore":
            side.restore()
        else:
            side.release(has_backup=task == "release")


def measure(project: DjangoProject, options: argparse.Namespace) -> list[Row]:
    """The medians of the chosen tasks, on a site that is set up."""
    skep, script = (Tasks(side(project), prints_timeline=options.timeline) for side in (Skep, Script))
    await_rest(project.laptop)
    # A task's rounds follow each other. After a restore, the next backup would have to read all files.
    for task in options.only:
        for _ in range(options.rounds):
            take_turns(project, task, (skep, script))
    times = [
        Row(figure, "s", median(skep.figures[figure]), median(script.figures[figure]), limit)
        for figure, limit in RATIOS_MAX.items()
        if figure in skep.figures
    ]
    counts = [
        Row(figure, "", median(skep.figures[figure]), limit=limit)
        for figure, limit in COUNTS_MAX.items()
        if figure in skep.figures
    ]
    return [
        *times,
        *counts,
        Row("highest peak of a server's memory", "MB", peak_mb(project.laptop), limit=MEMORY_MAX_MB),
    ]


def main() -> int:
    options = parse(sys.argv[1:])

    def set_up_and_measure(laptop: Laptop) -> list[Row]:
        use_checkout(laptop, options.checkout)
        with django_project(laptop, HOSTS) as project:
            set_up(project)
            return measure(project, options)

    return site.report(set_up_and_measure, disk_size="")


if __name__ == "__main__":
    sys.exit(main())
