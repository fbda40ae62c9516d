"""A first and a second `skep install` on three hosts that have Docker, and the memory of their idle servers.

Run with `.venv/bin/python -m bench.install [ROUNDS]`. Each round gets new hosts, and a new user with an empty cache.
The folder is that of `skep init`, and the wheels are on the disk. The second install follows at once, and must change
nothing. The memory is the largest resident set among the servers, a minute later. Exits 1 when a limit is missed.
"""

import argparse
import contextlib
import io
import statistics
import sys
import time

from tests.e2e.laptop import Laptop, laptop
from tests.engines.host import host_engine
from tests.engines.ssh_hosts import SshHost

from bench.lab import timed
from bench.table import Row, told

ROUNDS, HOSTS, IDLE_S = 3, 3, 60
RATIO_MAX, MEMORY_MAX_MB = 0.25, 150


def memory_mb(host: SshHost, figure: str = "VmRSS") -> float:
    """The resident set of the host's server, or another figure of its status in /proc."""
    line = host.run(f"grep {figure} /proc/$(systemctl show skep --value --property=MainPID)/status")
    return int(line.split()[1]) * 1024 / 1e6


def measure(computer: Laptop) -> tuple[float, float, float]:
    """The seconds of both installs, and the largest server's megabytes."""
    computer.variables["XDG_CACHE_HOME"] = str(computer.network.home / ".cache")
    computer.boot(HOSTS)
    computer.init()
    outputs: list[str] = []
    first_s, second_s = (timed(lambda: outputs.append(computer.install())) for _ in range(2))
    if "No changes" not in outputs[1]:
        sys.exit(f"The second install has changed something:\n{outputs[1]}")
    time.sleep(IDLE_S)
    return first_s, second_s, max(map(memory_mb, computer.hosts))


def main() -> int:
    """Measure, and say whether the limits hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rounds", nargs="?", type=int, default=ROUNDS)
    rounds, results = parser.parse_args().rounds, []
    with host_engine() as engine:
        for number in range(1, rounds + 1):
            with contextlib.redirect_stdout(io.StringIO()), laptop(engine) as computer:
                results.append(measure(computer))
            print("round {}: first {:.1f} s, second {:.1f} s, {:.0f} MB".format(number, *results[-1]), flush=True)
    firsts, seconds, memories = zip(*results, strict=True)
    rows = [
        Row("second install, against the first", "s", statistics.median(seconds), statistics.median(firsts), RATIO_MAX),
        Row("largest idle server", "MB", max(memories), limit=MEMORY_MAX_MB),
    ]
    print(told(rows))
    return 0 if all(row.held for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
