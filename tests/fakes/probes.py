"""The jobs of `skep doctor` in the simulated world. It is `World.probes`.

It reads the arguments that skep sends, and prints what the scripts print. Tests set the faults by the host's name.
"""

import hashlib
import json
from base64 import b64encode
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache
from itertools import chain, repeat
from typing import TYPE_CHECKING, Any

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding

from skep.model.disks import DiskUse
from skep.model.doctor import AnonymousMount
from skep.model.images import unaliased
from skep.model.logs import SECOND_NS, LogLine
from skep.planner.doctor.mounts import MOUNTS_SCRIPT
from skep.planner.doctor.requests import DISK_SCRIPT, LIFE_S, NETWORK_SCRIPT, NODE_SCRIPT
from tests.fakes.kernel import Kernel

if TYPE_CHECKING:
    from tests.fakes.host import Host
    from tests.fakes.swarm import SimNode, SimSwarm

DAY_S = 86_400
ROOMY = DiskUse(100 * 2**30, 10 * 2**30, 90 * 2**30, 1000, 900)


@dataclass
class Condition:
    """The state of a host. `error` rejects its tasks, and `start_s` delays them. `mtu` is that of its own link."""

    disk: DiskUse = ROOMY
    clock_s: float = 0.0
    ipvs: str = "loaded"
    memory: str = "limited"
    mtu: int = 1500
    blocks_data: bool = False
    blocks_gossip: bool = False
    blocks_esp: bool = False
    error: str = ""
    start_s: float = 0.0
    data_disk: DiskUse | None = None
    forwards: bool = True
    has_rules: bool = True
    addresses: tuple[str, ...] = ()
    routes: tuple[str, ...] = ()
    memory_kills: int = 0


@cache
def certificate(from_s: float, until_s: float) -> str:
    """A certificate as the script prints it."""
    key, name = Ed25519PrivateKey.generate(), x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "node")])
    times = (datetime.fromtimestamp(at_s, UTC).replace(tzinfo=None) for at_s in (from_s, until_s))
    made = x509.CertificateBuilder(name, name, key.public_key(), 1, *times).sign(key, None)  # type: ignore[arg-type]
    return b64encode(made.public_bytes(Encoding.DER)).decode()


class FakeProbes:
    """`pairs` has the node IDs of each probe and peer that were ever tried.

    `image_volumes` has the paths of each image's `VOLUME`s, and whether its containers have written there.
    `image_databases` has the SQLite files that each image's containers write in their layers, beside the code.
    `copies` has the volume into which a user has rescued them, by container ID.
    """

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self.hosts: defaultdict[str, Condition] = defaultdict(Condition)
        self.logs: dict[str, tuple[Host, list[LogLine]]] = {}
        self.pairs: set[tuple[str, str]] = set()
        self.image_volumes: dict[str, dict[str, bool]] = {}
        self.image_databases: dict[str, list[str]] = {}
        self.copies: dict[str, str] = {}
        self._running: dict[tuple[str, str], Callable[[], bool]] = {}

    def start(
        self,
        id: str,
        swarm: "SimSwarm",
        node: "SimNode",
        template: Any,
        runs: Callable[[], bool],
        end: Callable[[], None],
    ) -> None:
        """Run a task. Each second, it prints its next lines."""
        container, own, log = template["ContainerSpec"], self.hosts[node.host.name], list[LogLine]()
        self.logs[id], script = (node.host, log), container["Command"][2]
        if script == DISK_SCRIPT:
            seconds: Iterator[list[str]] = iter([_disks(node.host, own)])
        elif script == NETWORK_SCRIPT:
            seconds = iter([_network(node.host, own)])
        elif script == MOUNTS_SCRIPT:
            seconds = iter([[*self._mounts(node.host, container["Args"]), "end"]])
        elif script == NODE_SCRIPT:
            seconds = chain([self._report(node.host, own, container["Args"])], repeat(["tick"], LIFE_S))
        else:
            (network,) = (one for one in swarm.objects.listed("network") if one.id == template["Networks"][0]["Target"])
            self._running[network.id, node.id] = runs
            seconds = self._probe(swarm, node, network, container["Args"])

        def tick() -> None:
            if runs() and node.host.running:
                if (lines := next(seconds, None)) is None:
                    return end()
                time_ns = round((self._kernel.clock.wall_s() + own.clock_s) * SECOND_NS)
                log.extend(LogLine(time_ns, False, text) for text in lines)
                self._kernel.later(1.0, tick)
            return None

        tick()

    def anonymous_mounts(self, host: "Host") -> dict[str, list[AnonymousMount]]:
        """By the ID of each task's container on the host. Only a mount at the very path replaces a `VOLUME`."""
        found = {}
        for service in host.swarm.services.listed() if host.swarm else ():
            for task in host.swarm.services.named(service.name).tasks if host.swarm else ():
                if task.container_id and task.node_id == host.node_id:
                    mounted = {
                        mount["Target"] for mount in json.loads(task.made_of)["ContainerSpec"].get("Mounts") or ()
                    }
                    found[task.container_id] = [
                        AnonymousMount(hashlib.sha256(f"{task.id}{path}".encode()).hexdigest(), path, is_written)
                        for path, is_written in self.image_volumes.get(
                            unaliased(task.image).partition("@")[0], {}
                        ).items()
                        if path not in mounted
                    ]
        return found

    def _mounts(self, host: "Host", containers: list[str]) -> Iterator[str]:
        for id, mounts in self.anonymous_mounts(host).items():
            if id in containers:
                yield f"container {id}"
                for mount in mounts:
                    yield f'mount {id} {mount.volume} {"written" if mount.is_written else "unused"} "{mount.path}"'
                yield from (f"database {id} layer - {path[1:]}" for path in self._databases(host, id))
                yield from ([f"copy {id} {self.copies[id]} current"] if id in self.copies else ())
                yield f"layer {id}"

    def _databases(self, host: "Host", id: str) -> list[str]:
        """A container with a mount at /database keeps its databases there."""
        services = host.swarm.services if host.swarm else None
        tasks = (
            (task for service in services.listed() for task in services.named(service.name).tasks) if services else ()
        )
        task = next(task for task in tasks if task.container_id == id)
        mounts = json.loads(task.made_of)["ContainerSpec"].get("Mounts") or ()
        is_moved = any(mount["Target"] == "/database" for mount in mounts)
        return [] if is_moved else self.image_databases.get(unaliased(task.image).partition("@")[0], [])

    def _report(self, host: "Host", own: Condition, volumes: list[str]) -> list[str]:
        today_s = self._kernel.clock.wall_s() // DAY_S * DAY_S
        return [
            *_disks(host, own),
            f"ipvs {own.ipvs}",
            f"memory {own.memory}",
            "log 40 web.1.abc",
            " ".join(["volumes", *(name for name in volumes if name in host.volumes)]),
            f"node {certificate(today_s, today_s + 90 * DAY_S)}",
            f"root-ca {certificate(today_s, today_s + 7300 * DAY_S)}",
            "tick",
        ]

    def _probe(self, swarm: "SimSwarm", node: "SimNode", network: Any, words: list[str]) -> Iterator[list[str]]:
        ring, options = words[1:], network.spec["Options"]
        offsets = words[0].split() if node.id in ring else ()
        peers = [ring[(ring.index(node.id) + int(offset)) % len(ring)] for offset in offsets]
        mtu = int(options.get("com.docker.network.driver.mtu", 1500)) - 50
        self.pairs |= {(node.id, peer) for peer in peers}

        def size(peer: str) -> int:
            runs = self._running.get((network.id, peer))
            if runs is None or not runs():
                return -1
            ends = [self.hosts[one.host.name] for one in (node, swarm.nodes[peer])]
            if any(one.blocks_gossip for one in ends):
                return -1
            is_blocked = any(one.blocks_data or (one.blocks_esp and "encrypted" in options) for one in ends)
            return 0 if is_blocked or not swarm.nodes[peer].host.alive else min(mtu, *(one.mtu - 50 for one in ends))

        for _ in range(LIFE_S):
            sizes = {peer: size(peer) for peer in peers}
            yield [f"peer {peer} {passed} {mtu}" for peer, passed in sizes.items()]
            peers = [peer for peer in peers if sizes[peer] != mtu]


def _network(host: "Host", own: Condition) -> list[str]:
    return [
        *(f"address {address}/32" for address in ("127.0.0.1", host.address, *own.addresses)),
        "gateway 172.18.0.1/16",
        *(f"route {route} dev eth0 scope link" for route in own.routes),
        *(f"not-forwarding {name}" for name in ("all", "docker_gwbridge", "eth0") if not own.forwards),
        "read iptables-save",
        *(
            f"rule {rule}"
            for rule in ("FORWARD DOCKER", "POSTROUTING MASQUERADE", "PREROUTING DOCKER")
            if own.has_rules
        ),
        "end",
    ]


def _disks(host: "Host", own: Condition) -> list[str]:
    kills = f"oom_kill {own.memory_kills} boot-{host.started_s}"
    return [kills, _disk(own.disk), *2 * [_disk(own.data_disk or own.disk)], "measured"]


def _disk(disk: DiskUse) -> str:
    unused = disk.size_bytes - disk.used_bytes
    return f"disk 1 {disk.size_bytes} {unused} {disk.free_bytes} {disk.inodes} {disk.inodes_free}"
