"""From five SSH hosts with Docker to a ready Swarm: skep, a script of parallel ssh commands, and an Ansible playbook.

Run with `.venv/bin/python -m bench.ssh_hosts [ROUNDS] [--sides skep script ansible]`. The sides take turns. Each turn
gets new hosts, a new user and for skep a new server, so no connection is warm. The time ends when the command has ended
and Docker shows 3 managers and 2 workers as Ready. Exits 1 when a ratio of the medians is over its limit.
"""

import argparse
import contextlib
import json
import statistics
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.e2e.skep import Skep
from tests.engines.host import HostEngine, host_engine
from tests.engines.host_systems import WITH_DOCKER
from tests.engines.ssh_hosts import SshHosts, ssh_hosts

from bench.lab import ROOT, SKEP, ask, run, timed, until
from bench.table import Row, told

ROUNDS = 15
MANAGERS, WORKERS = 3, 2
RATIO_MAX = {"script": 1.5, "ansible": 0.5}
ANSIBLE = "ansible-core==2.19.15"
SCRIPT = ROOT / "bench" / "ssh_hosts.sh"
PLAYBOOK = ROOT / "bench" / "ssh_hosts.yaml"

Side = Callable[[SshHosts], contextlib.AbstractContextManager[Callable[[], object]]]
"""Prepares a turn, and gives the act that is timed."""


def groups(network: SshHosts) -> dict[str, list[str]]:
    """The addresses of each group."""
    addresses = [host.address for host in network.hosts]
    return {"managers": addresses[:MANAGERS], "workers": addresses[MANAGERS:]}


def group_spec(name: str, addresses: list[str]) -> str:
    """One group of skep's spec."""
    properties = {
        "Allocation": {"LogicalIDs": addresses},
        "Instance": {"Plugin": "instance-ssh", "Properties": {"User": "admin", "Install": "none"}},
        "Flavor": {"Plugin": "flavor-swarm", "Properties": {"Type": name.removesuffix("s")}},
    }
    return json.dumps({"ID": name, "Properties": properties})


@contextlib.contextmanager
def with_skep(network: SshHosts) -> Iterator[Callable[[], object]]:
    """`skep apply --wait`, against a server that runs already."""
    file = network.folder / "machines.yaml"
    file.write_text("".join(f"---\n{group_spec(*group)}\n" for group in groups(network).items()))
    skep = Skep(network.engine, network.subnet, enter=network.enter)
    try:
        skep.start()
        yield partial(run, *network.enter, SKEP, "apply", "-f", file, "--wait", env=skep.environment)
    finally:
        skep.remove()


@contextlib.contextmanager
def with_script(network: SshHosts) -> Iterator[Callable[[], object]]:
    """bench/ssh_hosts.sh."""
    yield partial(run, *network.enter, SCRIPT, *map(" ".join, groups(network).values()))


@contextlib.contextmanager
def with_ansible(program: Path, network: SshHosts) -> Iterator[Callable[[], object]]:
    """bench/ssh_hosts.yaml, on hosts that have Python."""
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda host: host.run("apt-get install -y python3"), network.hosts))
    inventory = network.folder / "inventory.ini"
    inventory.write_text("".join("\n".join((f"[{name}]", *hosts, "")) for name, hosts in groups(network).items()))
    yield partial(run, *network.enter, "env", "LC_ALL=C.UTF-8", program, "-i", inventory, PLAYBOOK, text="")


def install_ansible(folder: Path) -> Path:
    """Install Ansible into a new virtual environment; the path of ansible-playbook."""
    run(sys.executable, "-m", "venv", folder)
    run(folder / "bin" / "pip", "install", "--quiet", ANSIBLE)
    return folder / "bin" / "ansible-playbook"


def is_ready(manager: Path) -> bool:
    """Whether the engine behind this socket shows all nodes as Ready, and all managers as reachable."""
    ready = [node for node in ask(manager, "/nodes") or [] if node["Status"]["State"] == "ready"]
    roles = [node.get("ManagerStatus", {}).get("Reachability") or node["Spec"]["Role"] for node in ready]
    return sorted(roles) == ["reachable"] * MANAGERS + ["worker"] * WORKERS


def turn(engine: HostEngine, side: Side) -> float:
    """Seconds that one side takes on new hosts."""
    with ssh_hosts(engine) as network:
        hosts = network.create(MANAGERS + WORKERS, WITH_DOCKER)
        pid = engine.docker("inspect", "--format={{.State.Pid}}", hosts[0].container)
        manager = Path("/proc", pid, "root/run/docker.sock")
        with side(network) as act:

            def form() -> None:
                act()
                until(lambda: is_ready(manager), "a ready Swarm")

            seconds = timed(form)
        for host in hosts:
            host.drop_connections()  # otherwise Ansible's ssh processes stay for a minute
        return seconds


def measure(engine: HostEngine, sides: Mapping[str, Side], rounds: int) -> dict[str, list[float]]:
    """The seconds of each side in each round."""
    seconds: dict[str, list[float]] = {name: [] for name in sides}
    for number in range(rounds):
        for name, side in sides.items():
            seconds[name].append(turn(engine, side))
        print(f"round {number + 1}:", ", ".join(f"{name} {seconds[name][-1]:.2f} s" for name in sides), flush=True)
    return seconds


def report(seconds: Mapping[str, Sequence[float]]) -> bool:
    """Print the medians; whether skep is within the limits against the sides that ran."""
    medians = {name: statistics.median(times) for name, times in seconds.items()}
    for name, times in seconds.items():
        print(f"{name}: {medians[name]:.2f} s ({min(times):.2f} to {max(times):.2f}, n = {len(times)})")
    rows = [
        Row(f"five hosts, against {name}", "s", medians["skep"], medians[name], limit)
        for name, limit in RATIO_MAX.items()
        if {"skep", name} <= medians.keys()
    ]
    print(told(rows) if rows else "No limit was checked: that needs skep and another side.")
    return all(row.held for row in rows)


def main() -> int:
    """Measure the chosen sides and say whether the limits hold."""
    names = ("skep", *RATIO_MAX)
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rounds", nargs="?", type=int, default=ROUNDS)
    parser.add_argument("--sides", nargs="+", choices=names, default=names)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, host_engine() as engine:
        sides: dict[str, Side] = {"skep": with_skep, "script": with_script}
        if "ansible" in options.sides:
            sides["ansible"] = partial(with_ansible, install_ansible(Path(folder)))
        seconds = measure(engine, {name: sides[name] for name in options.sides}, options.rounds)
    return 0 if report(seconds) else 1


if __name__ == "__main__":
    sys.exit(main())
