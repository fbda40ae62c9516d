"""The outage of `skep volume move`, against the same move by hand: rsync, stop, `rsync -c`, start.

Run with `.venv/bin/python -m bench.move [--megabytes 1000] [--rounds 3]`, on a Swarm of two nodes. It needs rsync.
The volume has 100 files of random data. When the service is told to stop, it overwrites 1 % of each file in one place,
so the second pass has to find these changes. An outage lasts from then until the service runs on the other node, by its
own clock.

skep's repository is `rclone serve restic` outside the Swarm. rsync talks to an rsync daemon, which spares it SSH's
encryption. Both copies are compared after each move.

Exits 1 when the limit is not held.
"""

import argparse
import contextlib
import json
import os
import statistics
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.e2e.machine import docker
from tests.e2e.shop import create_secret
from tests.e2e.skep import Skep
from tests.e2e.specs import changed, document, small
from tests.e2e.world import Seen, World
from tests.engines import restic
from tests.engines.host import host_engine

from bench.lab import ask, run, until
from bench.table import Row, told

RATIO_MAX = 1.5
FILES = 100
IMAGE = "skep/web:1"

SERVICE = """
end() {
    for file in /data/*.bin; do
        dd if=/dev/urandom of=$file bs=$(($(stat -c %s $file) / 100)) count=1 seek=37 conv=notrunc 2>/dev/null
    done
    cut -d' ' -f1 /proc/uptime >>/data/times; exit
}
cut -d' ' -f1 /proc/uptime >>/data/times
[ $(wc -l </data/times) = 1 ] && trap end TERM || trap exit TERM
sleep 99999 & wait
"""
"""`times` gets its first start, its stop and its second start. All nodes have one kernel, and so one uptime."""


@dataclass(frozen=True)
class Node:
    """A machine as this host sees it. `disk` is its /var/lib/docker."""

    name: str
    address: str
    socket: Path
    disk: Path
    enter: tuple[str, ...]

    def folder(self, volume: str) -> Path:
        return self.disk / "volumes" / volume / "_data"

    def times(self, volume: str) -> list[float]:
        path = self.folder(volume) / "times"
        return [float(line) for line in path.read_text().split()] if path.exists() else []


def node_of(world: World, machine: Seen) -> Node:
    [seen] = json.loads(world.skep.engine.docker("inspect", machine.id))
    [network] = seen["NetworkSettings"]["Networks"].values()
    [disk] = [one["Source"] for one in seen["Mounts"] if one["Destination"] == "/var/lib/docker"]
    enter = ("nsenter", "--net", f"--target={seen['State']['Pid']}")
    return Node(seen["Config"]["Hostname"], network["IPAddress"], world.socket(machine), Path(disk), enter)


@contextlib.contextmanager
def swarm() -> Iterator[tuple[Skep, Node, Node]]:
    """A skep with a repository, its manager, and its worker with an rsync daemon."""
    with contextlib.ExitStack() as stack:
        engine = stack.enter_context(host_engine())
        repository = stack.enter_context(restic.rest_server(engine, engine.folder / "repositories"))
        helper, skep = restic.build_restic(engine), Skep(engine, "10.31.0")
        stack.callback(skep.remove)
        secrets = 'secrets = {RESTIC_PASSWORD_FILE = "password"}'
        (skep.state / "skep.toml").write_text(
            f'backup_image = "{helper}"\n[repositories.bench]\nurl = "{repository.url}/bench"\n{secrets}\n'
        )
        skep.start()
        skep.run("image", "example")
        groups = "---\n".join(document(small(skep), f"ID: {name}") for name in ("managers", "workers"))
        skep.apply(changed(groups, f"[{IMAGE}]", f"[{IMAGE}, {helper}]", 2))
        world = World(skep)
        create_secret(world.manager(), "password", restic.PASSWORD)
        source, target = (node_of(world, *world.machines(group)) for group in ("managers", "workers"))
        config = engine.folder / "rsyncd.conf"
        config.write_text(f"[volumes]\npath = {target.disk}/volumes\nread only = no\nuid = 0\ngid = 0\n")
        command = [*target.enter, "rsync", "--daemon", "--no-detach", f"--config={config}"]
        stack.callback(stack.enter_context(subprocess.Popen(command, stdin=subprocess.DEVNULL)).terminate)
        yield skep, source, target


def fill(node: Node, volume: str, megabytes: int) -> None:
    until(lambda: bool(node.times(volume)), "the service runs")
    for number in range(FILES):
        (node.folder(volume) / f"{number}.bin").write_bytes(os.urandom(megabytes * 10**6 // FILES))
    os.sync()


def outage_s(source: Node, target: Node, volume: str) -> float:
    """Wait for the service on the target, compare the copies, and free their space."""
    until(lambda: len(target.times(volume)) == 3, "the service runs on the target")
    _, stopped_s, started_s = target.times(volume)
    run("diff", "-r", "--exclude=times", source.folder(volume), target.folder(volume))
    for path in (path for node in (source, target) for path in node.folder(volume).glob("*.bin")):
        path.unlink()
    return started_s - stopped_s


def with_skep(skep: Skep, source: Node, target: Node, name: str, megabytes: int) -> float:
    mount = {"Type": "volume", "Source": name, "Target": "/data"}
    spec = {"Name": name, "Image": IMAGE, "Count": 1, "Command": ["sh", "-c", SERVICE], "Mounts": [mount]}
    skep.run("volume", "pin", name, source.name)
    skep.apply(json.dumps(spec | {"StopGrace": "60s"}))
    fill(source, name, megabytes)
    skep.run("volume", "move", name, target.name, "--wait")
    return outage_s(source, target, name)


def by_hand(source: Node, target: Node, name: str, megabytes: int) -> float:
    def copy(*options: str) -> None:
        to = f"rsync://{target.address}/volumes/{name}/_data/"
        run(*source.enter, "rsync", "-aHAX", "--numeric-ids", "--delete", *options, f"{source.folder(name)}/", to)

    def service(*arguments: str) -> None:
        docker(source.socket, "service", arguments[0], "--detach", "--no-resolve-image", *arguments[1:])

    def runs() -> bool:
        return any(one["Names"][0].startswith(f"/{name}.") for one in ask(source.socket, "/containers/json"))

    here, there = (f"node.hostname=={node.name}" for node in (source, target))
    options = (f"--constraint={here}", f"--mount=src={name},dst=/data", "--stop-grace-period=60s", "--entrypoint=sh")
    service("create", f"--name={name}", "--endpoint-mode=dnsrr", *options, IMAGE, "-c", SERVICE)
    fill(source, name, megabytes)
    docker(target.socket, "volume", "create", name)
    copy()
    service("update", "--replicas=0", name)
    until(lambda: not runs(), "the service has stopped")
    copy("--checksum")
    service("update", f"--constraint-rm={here}", f"--constraint-add={there}", "--replicas=1", name)
    return outage_s(source, target, name)


def main() -> int:
    """Measure both in turn, and say whether the limit holds."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=3)
    options, ours, theirs = parser.parse_args(), [], []
    with swarm() as (skep, source, target):
        for number in range(1, options.rounds + 1):
            ours.append(with_skep(skep, source, target, f"ours{number}", options.megabytes))
            theirs.append(by_hand(source, target, f"hand{number}", options.megabytes))
            print(f"{number} of {options.rounds}: skep {ours[-1]:.2f} s, by hand {theirs[-1]:.2f} s", flush=True)
    what = f"outage of a move of {options.megabytes} MB"
    row = Row(what, "s", statistics.median(ours), statistics.median(theirs), RATIO_MAX)
    print(told([row]))
    return 0 if row.held else 1


if __name__ == "__main__":
    sys.exit(main())
