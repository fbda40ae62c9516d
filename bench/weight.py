"""Start-up time, CPU and memory of the programs, compared with commit 48aacfd in one run.

Run with `.venv/bin/python -m bench.weight [--rounds N] [PART ...]`. Exits 1 when a median is above its limit.

The targets were set on one host, where that commit was measured too. Limits on time are therefore ratios: the target
divided by that measurement. Limits on memory and calls hold on every host.
"""

import argparse
import statistics
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

from bench.lab import until
from bench.manager_engine import manager_engine
from bench.releases import Host, Release, host, releases
from bench.rpc import GROUP, INSTANCE, MANY, PROGRAMS, PROPERTIES
from bench.table import Row, told

EARLIER = "48aacfd"
ROUNDS = 5
PLUGIN_THEN_S = 0.62
"""The start of that commit's file plugin, on the host where the targets were set."""
IDLE_S, SWARM_IDLE_S, SETTLE_S = 30.0, 40.0, 5.0
WORKERS = 200

PLUGINS = (
    *(f"instance-{name}" for name in ("file", "docker", "vagrant", "terraform", "cloud")),
    *(f"flavor-{name}" for name in ("vanilla", "swarm", "combo", "zookeeper")),
)
CLOUD = {"SKEP_CLOUD_EC2_KEY": "unused", "SKEP_CLOUD_EC2_SECRET": "unused"}

Pair = tuple[Release, Release]
Figures = Sequence[float]


def medians(measure: Callable[[Release], Figures], pair: Pair, rounds: int) -> list[tuple[float, float]]:
    """Both releases' median of each figure. The releases take turns, and the first of a round alternates."""
    taken: dict[Release, list[Figures]] = {release: [] for release in pair}
    for number in range(rounds):
        for release in reversed(pair) if number % 2 else pair:
            taken[release].append(measure(release))
    today, earlier = (map(statistics.median, zip(*taken[release], strict=True)) for release in pair)
    return list(zip(today, earlier, strict=True))


def start(place: Host, plugin: str) -> None:
    """Starts a plugin with its default settings, except that it uses only the host's own files and engine."""
    flags = {
        INSTANCE: ["--dir", str(place.home / "machines")],
        "instance-vagrant": ["--dir", str(place.home / "machines")],
        "flavor-swarm": ["--host", f"unix://{place.home}/engine.sock"],
    }
    (place.home / "machines").mkdir(exist_ok=True)
    environ = {"TMPDIR": str(place.home), **CLOUD}
    place.start(PROGRAMS.get(plugin, f"infrakit-{plugin}"), *flags.get(plugin, ()), environ=environ)


def answering(place: Host, plugins: Sequence[str]) -> float:
    """Starts the plugins together. Returns the seconds until all have answered."""
    began_s = time.monotonic()
    for plugin in plugins:
        start(place, plugin)
    for plugin in plugins:
        place.call(plugin, "Plugin.Implements")
    return time.monotonic() - began_s


def starting(plugins: Sequence[str], release: Release) -> Figures:
    """Seconds until the plugins answer, and their CPU time."""
    with host(release) as place, manager_engine(place.home / "engine.sock"):
        for tool in ("vagrant", "terraform"):  # looked for, but not run
            (place.home / tool).symlink_to("/bin/false")
        return answering(place, plugins), place.cpu_s()


def start_rows(what: str, plugins: Sequence[str], limit: float, pair: Pair, rounds: int) -> list[Row]:
    """The CPU time is shown too, because it changes less on a busy host."""
    took, cpu = medians(partial(starting, plugins), pair, rounds)
    return [Row(f"{what} from start to answering", "s", *took, limit), Row("  CPU of that", "s", *cpu)]


def other_plugin_rows(pair: Pair, rounds: int) -> list[Row]:
    """These have the file plugin's target, scaled to this host, unless they need the Docker client to start."""
    took = {plugin: medians(partial(starting, [plugin]), pair, rounds)[0] for plugin in PLUGINS}
    limit_s = 0.2 * took[INSTANCE][1] / PLUGIN_THEN_S
    limits = {one: None if one == "instance-docker" else limit_s / took[one][1] for one in PLUGINS[1:]}
    return [Row(f"{one} from start to answering", "s", *took[one], limit) for one, limit in limits.items()]


def serving(release: Release) -> Figures:
    """Seconds until `skep serve` answers, its CPU time, and the file plugin's start as a measure of the host."""
    with host(release) as place, manager_engine(place.home / "engine.sock"):
        began_s = time.monotonic()
        place.start("skep", "serve", environ={"SKEP_STATE_DIR": str(place.home / "state")})
        place.request(place.home / "state/skep.sock", "GET", "/healthz")
        figures = time.monotonic() - began_s, place.cpu_s()
    return *figures, starting([INSTANCE], release)[0]


def serve_rows(pair: Pair, rounds: int) -> list[Row]:
    """The target of 0.6 s is scaled to this host."""
    took, cpu, (_, plugin_s) = medians(serving, pair, rounds)
    limit = 0.6 * plugin_s / PLUGIN_THEN_S / took[1]
    return [Row("skep serve from start to its first answer", "s", *took, limit), Row("  CPU of that", "s", *cpu)]


def commit(place: Host, properties: object) -> None:
    """Commits the group `many`."""
    place.call(GROUP, "Group.CommitGroup", {"Spec": {"ID": "many", "Properties": properties}, "Pretend": False})


def is_described(place: Host, size: int) -> bool:
    """Whether the group lists all machines. It is asked only once their files exist, because asking costs CPU."""
    if sum(file.name.startswith("instance-") for file in (place.home / "machines").iterdir()) < size:
        return False
    return len(place.call(GROUP, "Group.DescribeGroup", {"ID": "many"})["Description"]["Instances"]) == size


@contextmanager
def large_group(release: Release) -> Iterator[tuple[Host, Figures]]:
    """Three programs with a group of 500. Gives the seconds and CPU time of its creation, and the memory after it."""
    with host(release) as place:
        answering(place, list(PROGRAMS))
        began_s, cpu_s = time.monotonic(), place.cpu_s()
        commit(place, PROPERTIES)
        until(lambda: is_described(place, MANY), f"{MANY} machines")
        yield place, (time.monotonic() - began_s, place.cpu_s() - cpu_s, place.resident_mb())


def creating(release: Release) -> Figures:
    """The figures of `large_group`."""
    with large_group(release) as (_, figures):
        return figures


def creation_rows(pair: Pair, rounds: int) -> list[Row]:
    """Time, CPU and memory for 500 machines."""
    took, cpu, memory = medians(creating, pair, rounds)
    return [
        Row(f"{MANY} machines, commit until all are described", "s", *took, 0.35 / 0.54),
        Row("  CPU of that", "s", *cpu, 0.5 / 0.8),
        Row("memory of the three programs after that", "MB", *memory, 110 / memory[1]),
    ]


def idling(release: Release) -> Figures:
    """CPU time of the three programs while the group is idle, and their memory after it."""
    with large_group(release) as (place, _):
        time.sleep(SETTLE_S)
        cpu_s = place.cpu_s()
        time.sleep(IDLE_S)
        return place.cpu_s() - cpu_s, place.resident_mb()


def idling_in_swarm(release: Release) -> Figures:
    """Requests to the manager's engine while a group of workers is idle."""
    with host(release) as place, manager_engine(place.home / "engine.sock") as engine:

        def has_joined() -> bool:
            machines = place.call(INSTANCE, "Instance.DescribeInstances")["Descriptions"]
            engine.join(machine["Tags"]["swarm-association-id"] for machine in machines)
            description = place.call(GROUP, "Group.DescribeGroup", {"ID": "many"})["Description"]
            return len(machines) == WORKERS and bool(description["Converged"])

        answering(place, [GROUP, INSTANCE, "flavor-swarm"])
        flavor = {"Plugin": "flavor-swarm", "Properties": {"Type": "worker"}}
        commit(place, PROPERTIES | {"Allocation": {"Size": WORKERS}, "Flavor": flavor})
        until(has_joined, f"{WORKERS} workers", timeout_s=300)
        time.sleep(3 * SETTLE_S)  # longer than a poll, which finds the last workers healthy
        engine.requests.clear()
        time.sleep(SWARM_IDLE_S)
        return (len(engine.requests),)


def side_by_side(measure: Callable[[Release], Figures], pair: Pair, rounds: int) -> list[tuple[float, float]]:
    """As `medians`, but both releases run at once. For measurements that mostly wait."""
    with ThreadPoolExecutor(len(pair)) as pool:
        taken = [dict(zip(pair, pool.map(measure, pair), strict=True)) for _ in range(rounds)]
    turns = {release: iter([one[release] for one in taken]) for release in pair}
    return medians(lambda release: next(turns[release]), pair, rounds)


def idle_rows(pair: Pair, rounds: int) -> list[Row]:
    """Takes 40 s a round, so it runs half as many."""
    cpu, memory = side_by_side(idling, pair, (rounds + 1) // 2)
    return [
        Row(f"idle group of {MANY}, CPU in {IDLE_S:.0f} s", "s", *cpu, 0.12 / 0.92),
        Row("memory of the three programs after that", "MB", *memory, 110 / memory[1]),
    ]


def swarm_rows(pair: Pair, rounds: int) -> list[Row]:
    """A count needs only one round."""
    (calls,) = side_by_side(idling_in_swarm, pair, 1)
    return [Row(f"idle Swarm group of {WORKERS}, engine calls in {SWARM_IDLE_S:.0f} s", "calls", *calls, 12 / calls[1])]


PARTS: dict[str, Callable[[Pair, int], list[Row]]] = {
    "three": partial(start_rows, "three programs", list(PROGRAMS), 0.4 / 1.26),
    "plugin": partial(start_rows, INSTANCE, [INSTANCE], 0.2 / PLUGIN_THEN_S),
    "plugins": other_plugin_rows,
    "serve": serve_rows,
    "create": creation_rows,
    "idle": idle_rows,
    "swarm": swarm_rows,
}


def main() -> int:
    """Measures the chosen parts and prints the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"any of {', '.join(PARTS)}; all by default")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    chosen = parser.parse_args()
    if chosen.rounds < 1 or not set(chosen.parts) <= set(PARTS):
        parser.error(f"give at least one round, and parts among {', '.join(PARTS)}")
    with releases(EARLIER) as pair:
        rows = [row for part in chosen.parts or PARTS for row in PARTS[part](pair, chosen.rounds)]
    print(f"skep: the working tree; other: commit {EARLIER}\n{told(rows)}")
    return 0 if all(row.held for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
