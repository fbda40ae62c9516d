"""What the server and the plugins cost: the time to start, CPU and memory.

Run with `.venv/bin/python -m bench.weight [--rounds N] [PART ...]`. Exits 1 when an idle group is above its limits.
"""

import argparse
import http.client
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

from bench.lab import MeasurementError, UnixConnection, until
from bench.manager_engine import manager_engine
from bench.rpc import GROUP, INSTANCE, MANY, PROGRAMS, PROPERTIES
from bench.table import Row, told

ROUNDS = 5
POLL_S, TIMEOUT_S = 0.003, 120.0
IDLE_S, SWARM_IDLE_S, SETTLE_S = 30.0, 40.0, 5.0
WORKERS = 200

IDLE_CPU_S_MAX = IDLE_S / 100
"""One percent of a core."""
SWARM_CALLS_MAX = 12
"""A few calls for each poll of the group, and none for each machine."""

PLUGINS = (
    *(f"instance-{name}" for name in ("file", "docker", "vagrant", "terraform", "cloud")),
    *(f"flavor-{name}" for name in ("vanilla", "swarm", "combo", "zookeeper")),
)
CLOUD = {"SKEP_CLOUD_EC2_KEY": "unused", "SKEP_CLOUD_EC2_SECRET": "unused"}


@dataclass
class Host:
    """A home directory, and the processes that run in it."""

    home: Path
    processes: list[subprocess.Popen[bytes]] = field(default_factory=list)

    def start(self, program: str, *arguments: str, environ: Mapping[str, str]) -> None:
        """Starts a program of this Python's environment without waiting for it."""
        own = {
            "HOME": str(self.home),
            "PATH": f"{self.home}:{os.defpath}",
            "DOCKER_HOST": f"unix://{self.home}/engine.sock",
        }
        command = [Path(sys.executable).with_name(program), *arguments]
        with (self.home / "log").open("ab") as log:
            self.processes.append(subprocess.Popen(command, env={**own, **environ}, stdout=log, stderr=log))

    def request(self, socket: Path, method: str, path: str, body: bytes | None = None) -> bytes:
        """The body of a response. Waits until the socket accepts connections."""
        end_s = time.monotonic() + TIMEOUT_S
        while time.monotonic() < end_s and all(process.poll() is None for process in self.processes):
            with closing(UnixConnection(socket)) as connection:
                try:
                    connection.connect()
                except (FileNotFoundError, ConnectionRefusedError):
                    time.sleep(POLL_S)
                    continue
                connection.sock.settimeout(TIMEOUT_S)
                with suppress(ConnectionError):
                    connection.request(method, path, body, {"Content-Type": "application/json"})
                    response = connection.getresponse()
                    if response.status == http.client.OK:
                        return response.read()
                break
        self.stop()
        raise MeasurementError(f"{socket.name} did not answer:\n{(self.home / 'log').read_text()[-2000:]}")

    def call(self, plugin: str, method: str, params: object = None) -> Any:
        """The result of a plugin's method."""
        body = json.dumps({"jsonrpc": "2.0", "method": method, "params": params or {}, "id": 1}).encode()
        answer = json.loads(self.request(self.home / ".infrakit/plugins" / plugin, "POST", "/", body))
        if "error" in answer:
            raise MeasurementError(f"{method} of {plugin}: {answer['error']['message']}")
        return answer["result"]

    def stop(self) -> None:
        """Ends all processes."""
        for process in self.processes:
            process.terminate()
        for process in self.processes:
            process.wait(TIMEOUT_S)

    def cpu_s(self) -> float:
        """The CPU time of all processes so far, from the clocks that clock_getcpuclockid(3) names."""
        return sum(time.clock_gettime(~process.pid << 3 | 2) for process in self.processes)

    def resident_mb(self) -> float:
        """The resident memory of all processes. Shared pages count in each, as `ps` shows them."""
        pages = sum(int(Path(f"/proc/{process.pid}/statm").read_text().split()[1]) for process in self.processes)
        return pages * os.sysconf("SC_PAGE_SIZE") / 2**20


@contextmanager
def new_host() -> Iterator[Host]:
    """Its processes are stopped at the end."""
    with tempfile.TemporaryDirectory() as name:
        host = Host(Path(name))
        try:
            yield host
        finally:
            host.stop()


def start(host: Host, plugin: str) -> None:
    """Starts a plugin with its default settings, except that it uses only the host's own files and engine."""
    flags = {
        INSTANCE: ["--dir", str(host.home / "machines")],
        "instance-vagrant": ["--dir", str(host.home / "machines")],
        "flavor-swarm": ["--host", f"unix://{host.home}/engine.sock"],
    }
    (host.home / "machines").mkdir(exist_ok=True)
    environ = {"TMPDIR": str(host.home), **CLOUD}
    host.start(PROGRAMS.get(plugin, f"infrakit-{plugin}"), *flags.get(plugin, ()), environ=environ)


def answering(host: Host, plugins: Sequence[str]) -> float:
    """Starts the plugins together. Returns the seconds until all have answered."""
    began_s = time.monotonic()
    for plugin in plugins:
        start(host, plugin)
    for plugin in plugins:
        host.call(plugin, "Plugin.Implements")
    return time.monotonic() - began_s


def cost(what: str, took_s: float, cpu_s: float, host: Host) -> list[Row]:
    """The CPU time changes less than the elapsed time on a busy host."""
    return [
        Row(what, "s", took_s),
        Row("  CPU of that", "s", cpu_s),
        Row("  memory after that", "MB", host.resident_mb()),
    ]


def starting(*plugins: str) -> list[Row]:
    """The plugins start together."""
    with new_host() as host, manager_engine(host.home / "engine.sock"):
        for tool in ("vagrant", "terraform"):  # looked for, but not run
            (host.home / tool).symlink_to("/bin/false")
        return cost(f"start {', '.join(plugins)}", answering(host, plugins), host.cpu_s(), host)


def serving() -> list[Row]:
    """`skep serve` starts and gives its first answer."""
    with new_host() as host, manager_engine(host.home / "engine.sock"):
        began_s = time.monotonic()
        host.start("skep", "serve", environ={"SKEP_STATE_DIR": str(host.home / "state")})
        host.request(host.home / "state/skep.sock", "GET", "/healthz")
        return cost("start skep serve", time.monotonic() - began_s, host.cpu_s(), host)


def commit(host: Host, properties: object) -> None:
    """Commits the group `many`."""
    host.call(GROUP, "Group.CommitGroup", {"Spec": {"ID": "many", "Properties": properties}, "Pretend": False})


def is_described(host: Host, size: int) -> bool:
    """Whether the group lists all machines. It is asked only once their files exist, because asking costs CPU."""
    if sum(file.name.startswith("instance-") for file in (host.home / "machines").iterdir()) < size:
        return False
    return len(host.call(GROUP, "Group.DescribeGroup", {"ID": "many"})["Description"]["Instances"]) == size


@contextmanager
def large_group() -> Iterator[tuple[Host, list[Row]]]:
    """Three programs with a group of 500, and the cost of its creation."""
    with new_host() as host:
        answering(host, list(PROGRAMS))
        began_s, cpu_s = time.monotonic(), host.cpu_s()
        commit(host, PROPERTIES)
        until(lambda: is_described(host, MANY), f"{MANY} machines")
        took_s = time.monotonic() - began_s
        yield host, cost(f"create and describe {MANY} machines", took_s, host.cpu_s() - cpu_s, host)


def creating() -> list[Row]:
    """The cost of `large_group`."""
    with large_group() as (_, rows):
        return rows


def idling() -> list[Row]:
    """CPU time of the three programs while the group is idle, and their memory after it."""
    with large_group() as (host, _):
        time.sleep(SETTLE_S)
        cpu_s = host.cpu_s()
        time.sleep(IDLE_S)
        return [
            Row(f"idle group of {MANY}, CPU in {IDLE_S:.0f} s", "s", host.cpu_s() - cpu_s, limit=IDLE_CPU_S_MAX),
            Row("  memory after that", "MB", host.resident_mb()),
        ]


def idling_in_swarm() -> list[Row]:
    """Requests to the manager's engine while a group of workers is idle."""
    with new_host() as host, manager_engine(host.home / "engine.sock") as engine:

        def has_joined() -> bool:
            machines = host.call(INSTANCE, "Instance.DescribeInstances")["Descriptions"]
            engine.join(machine["Tags"]["swarm-association-id"] for machine in machines)
            description = host.call(GROUP, "Group.DescribeGroup", {"ID": "many"})["Description"]
            return len(machines) == WORKERS and bool(description["Converged"])

        answering(host, [GROUP, INSTANCE, "flavor-swarm"])
        flavor = {"Plugin": "flavor-swarm", "Properties": {"Type": "worker"}}
        commit(host, PROPERTIES | {"Allocation": {"Size": WORKERS}, "Flavor": flavor})
        until(has_joined, f"{WORKERS} workers", timeout_s=300)
        time.sleep(3 * SETTLE_S)  # longer than a poll, which finds the last workers healthy
        engine.requests.clear()
        time.sleep(SWARM_IDLE_S)
        return [
            Row(
                f"idle Swarm group of {WORKERS}, engine calls in {SWARM_IDLE_S:.0f} s",
                "calls",
                len(engine.requests),
                limit=SWARM_CALLS_MAX,
            )
        ]


def medians(measure: Callable[[], list[Row]], rounds: int) -> list[Row]:
    """The median of each row. A first round is not counted: it compiles the modules, as installing does."""
    measure()
    taken = zip(*(measure() for _ in range(rounds)), strict=True)
    return [replace(rows[0], skep=statistics.median(row.skep for row in rows)) for rows in taken]


PARTS: dict[str, Callable[[int], list[Row]]] = {
    "serve": partial(medians, serving),
    "three": partial(medians, partial(starting, *PROGRAMS)),
    **{plugin: partial(medians, partial(starting, plugin)) for plugin in PLUGINS},
    "create": partial(medians, creating),
    "idle": lambda rounds: idling(),
    "swarm": lambda rounds: idling_in_swarm(),
}


def main() -> int:
    """Measures the chosen parts and prints the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"any of {', '.join(PARTS)}; all by default")
    parser.add_argument("--rounds", type=int, default=ROUNDS, help="idle and swarm run once")
    chosen = parser.parse_args()
    if chosen.rounds < 1 or not set(chosen.parts) <= set(PARTS):
        parser.error(f"give at least one round, and parts among {', '.join(PARTS)}")
    rows = [row for part in chosen.parts or PARTS for row in PARTS[part](chosen.rounds)]
    print(told(rows))
    return 0 if all(row.held for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
