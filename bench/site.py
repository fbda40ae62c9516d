"""The `main` of the benchmarks that use one laptop and its hosts for all their rounds."""

import argparse
import contextlib
import sys
from collections.abc import Callable, Sequence

from tests.e2e.laptop import laptop
from tests.engines.host import host_engine

from bench.table import Row, told


def main(
    description: str | None, measure: Callable[..., Sequence[Row]], rounds: int, disk_size: str = "8g", **defaults: int
) -> int:
    """Print the table of `measure`, and return the exit code. The commands' output goes to standard error.

    `measure` gets a laptop without hosts, the number of rounds, and the value of an option for each of `defaults`.
    The hosts keep Docker's data in memory, or on this machine's disk if `disk_size` is empty.
    """
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("rounds", nargs="?", type=int, default=rounds)
    for name, default in defaults.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    with (
        contextlib.redirect_stdout(sys.stderr),
        host_engine() as engine,
        laptop(engine, disk_size) as computer,
        computer.explaining_failures(),
    ):
        rows = measure(computer, **vars(options))
    print(told(rows))
    return 0 if all(row.held for row in rows) else 1
