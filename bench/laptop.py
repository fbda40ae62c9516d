"""What people wait for at the laptop: `skep deploy`, `install` and `status`, against Docker's client over SSH.

Run with `.venv/bin/python -m bench.laptop [ROUNDS]`. Three managers run two copies of a stack with three services: one
from the folder, and one from `docker stack deploy`. The sides take turns, and the first turn is not counted.

- Status: `skep status` in the folder, against `docker -H ssh://… service ls`, each to its exit. There are four turns in
  each round. A pause before each makes skep's server observe all objects anew.
- Release: a variable of one service changes. The time runs from the start of `skep deploy shop --yes`, of
  `skep install --yes`, or of `docker -H ssh://… stack deploy`, until the new container answers over HTTP. Docker gets
  `--resolve-image=changed`, since skep looks up no unchanged tag either. The next turn waits for the command, and for
  Swarm to end the update.

`--tasks 1` times only `skep deploy`, and `--tasks 2` also `skep install`.

Both sides log in to the first manager as the same user, who is in the group `docker`. The user's ssh configuration is
empty, so no command finds a connection open. skep's modules are compiled, as after `pip install`. The time to enter the
laptop's namespaces is taken off both sides. Exits 1 when a limit is missed.
"""

import compileall
import contextlib
import http.client
import statistics
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from tests.e2e.laptop import Laptop
from tests.engines.ssh_hosts import SshHost

from bench import site
from bench.install import HOSTS
from bench.lab import MeasurementError, timed, until
from bench.table import Row
from skep.docker.node_image import EXAMPLE_IMAGE
from skep.installation.program import PACKAGE

ROUNDS = 5
SKEP_PORT, HAND_PORT = 8081, 8082
TASKS = ("deploy", "install", "status")
RELEASES = {"deploy": ("skep", "deploy", "shop", "--yes"), "install": ("skep", "install", "--yes")}
STATUS_TURNS = 4
STATUS_RATIO_MAX = 1.5
RELEASE_RATIO_MAX = 1.3
PAUSE_S = 2.0
"""Longer than the second for which the server reuses an observation."""

STACK = """\
services:
  web:
    image: {image}
    command: [sh, -c, 'trap "exit 0" TERM; printf $$VERSION >/www/index.html; httpd -f -p 8080 -h /www & wait']
    environment: {{VERSION: {version}}}
    ports: [{{target: 8080, published: {port}, mode: host}}]
    deploy: {{endpoint_mode: dnsrr, placement: {{constraints: [node.hostname == {host}]}}}}
  worker:
    image: {image}
    deploy: {{endpoint_mode: dnsrr}}
  cache:
    image: {image}
    deploy: {{endpoint_mode: dnsrr}}
"""


def set_up(computer: Laptop) -> None:
    """Install three hosts, and let Docker's client reach the first."""
    compileall.compile_dir(PACKAGE, quiet=1)
    computer.boot(HOSTS)
    computer.hosts[0].run("usermod --append --groups docker admin")
    computer.init()
    computer.install()


def run(computer: Laptop, *command: str) -> None:
    """Run a command that has to succeed."""
    if (done := computer.call(*command)).returncode:
        raise MeasurementError(f"{' '.join(command)} has failed:\n{done.stderr}")


def docker(computer: Laptop, *arguments: str) -> tuple[str, ...]:
    """The command line of Docker's client for the first manager."""
    return ("docker", "-H", f"ssh://admin@{computer.hosts[0].address}", *arguments)


def answer(host: SshHost, port: int) -> str:
    """The version that the host serves, or an empty text."""
    with host.network.engine.network(), contextlib.closing(http.client.HTTPConnection(host.address, port, 1)) as client:
        try:
            client.request("GET", "/")
            return client.getresponse().read().decode()
        except (OSError, http.client.HTTPException):
            return ""


def time_to_exit(computer: Laptop, *command: str) -> float:
    """The seconds that a command takes on a site at rest."""
    time.sleep(PAUSE_S)
    return timed(partial(run, computer, *command))


def time_to_answer(computer: Laptop, file: str, port: int, *command: str) -> float:
    """Change the stack in `file`, and return the seconds from the command's start to the new container's answer."""
    host = computer.hosts[-1]
    version = f"v{time.time_ns()}"
    computer.write(file, STACK.format(image=EXAMPLE_IMAGE, version=version, port=port, host=host.name))
    time.sleep(PAUSE_S)
    with ThreadPoolExecutor(1) as thread:
        answered = thread.submit(timed, partial(until, lambda: answer(host, port) == version, f"{version} answers"))
        run(computer, *command)
    updates = "docker service inspect --format '{{json .UpdateStatus}}' $(docker service ls --quiet)"
    until(lambda: '"updating"' not in host.run(updates), "Swarm ends the update")
    return answered.result()


def medians(turns: int, *sides: Callable[[], float]) -> list[float]:
    """The median of each side, after a first turn that is not counted."""
    _, *counted = ([side() for side in sides] for _ in range(1 + turns))
    for times_s in zip(*counted, strict=True):
        print("seconds:", *(f"{time_s:.2f}" for time_s in times_s), flush=True)
    return [statistics.median(times_s) for times_s in zip(*counted, strict=True)]


def compare_releases(computer: Laptop, rounds: int, tasks: Sequence[str], entry_s: float) -> list[Row]:
    """Time these commands of skep, and Docker's. The first turn creates the stacks."""
    by_hand = docker(computer, "stack", "deploy", "--detach", "--resolve-image=changed", "-c", "../hand.yaml", "hand")
    *own_s, docker_s = medians(
        rounds,
        *(partial(time_to_answer, computer, "stacks/shop/compose.yaml", SKEP_PORT, *RELEASES[task]) for task in tasks),
        partial(time_to_answer, computer, "../hand.yaml", HAND_PORT, *by_hand),
    )
    return [
        Row(f"{task}, against stack deploy", "s", time_s - entry_s, docker_s - entry_s, RELEASE_RATIO_MAX)
        for task, time_s in zip(tasks, own_s, strict=True)
    ]


def compare_status(computer: Laptop, rounds: int, entry_s: float) -> Row:
    """Time both listings of the stacks that the releases have left."""
    status_s, list_s = medians(
        rounds * STATUS_TURNS,
        partial(time_to_exit, computer, "skep", "status"),
        partial(time_to_exit, computer, *docker(computer, "service", "ls")),
    )
    return Row("status, against service ls", "s", status_s - entry_s, list_s - entry_s, STATUS_RATIO_MAX)


def measure(computer: Laptop, rounds: int, tasks: int) -> Sequence[Row]:
    """Time the first `tasks` of TASKS. The sides take turns."""
    set_up(computer)
    chosen = TASKS[:tasks]
    [entry_s] = medians(rounds * STATUS_TURNS, partial(timed, partial(run, computer, "true")))
    rows = compare_releases(computer, rounds, [task for task in chosen if task in RELEASES], entry_s)
    return [*rows, compare_status(computer, rounds, entry_s)] if "status" in chosen else rows


if __name__ == "__main__":
    sys.exit(site.main(__doc__, measure, ROUNDS, tasks=len(TASKS)))
