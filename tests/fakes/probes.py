"""The jobs of `skep doctor` in the simulated world. It is `World.probes`.

It reads the arguments that skep sends, and prints what the scripts print. Tests set the faults by the host's name.
"""

import posixpath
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

from skep.model.disks.disks import DiskUse
from skep.model.logs.logs import SECOND_NS, LogLine
from skep.model.unsaved import Listing
from skep.planner.doctor.mounts import MOUNTS_SCRIPT
from skep.planner.doctor.requests import DISK_SCRIPT, FLUSH_SCRIPT, LIFE_S, NETWORK_SCRIPT, NODE_SCRIPT
from skep.planner.unsaved import engine_search
from tests.fakes.container_files import TaskFiles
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

    `files` are those of the tasks' containers.
    """

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self.hosts: defaultdict[str, Condition] = defaultdict(Condition)
        self.logs: dict[str, tuple[Host, list[LogLine]]] = {}
        self.pairs: set[tuple[str, str]] = set()
        self.files = TaskFiles(kernel)
        self.image_volumes = self.files.image_volumes
        self.image_databases = self.files.image_databases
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
            seconds = iter([[*self._mounts(node.host, container["Args"])]])
        elif script == FLUSH_SCRIPT:
            seconds = iter([["flushed"]])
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

    def search(self, id: str, host: "Host", containers: list[str]) -> None:
        """Run the search script in a plain container. A host that rejects probes prints nothing."""
        lines = () if self.hosts[host.name].error else self._mounts(host, containers)
        self.logs[id] = host, [LogLine(0, False, text) for text in lines]

    def _mounts(self, host: "Host", containers: list[str]) -> Iterator[str]:
        files = self.files
        for id in containers:
            container = files.containers.get(id)
            if container is None or container.host is not host or not container.runs:
                continue
            shown = files.shown(container)
            places = {mount.path: mount.volume for mount in engine_search.anonymous_mounts(shown)}
            volumes = {path: Listing(tuple(files.listed(container, path))) for path in places}
            layer = [*files.listed(container, "/", places)]
            found = engine_search.container_files(shown, files.changes(container), layer, (), volumes)
            for mount in found.mounts:
                yield f'mount {id} {mount.volume} {"written" if mount.is_written else "unused"} "{mount.path}"'
            places["/"] = "layer"
            for file in found.databases:
                depth = file.own_folder.removeprefix(file.root.rstrip("/")).count("/") if file.own_folder else "-"
                yield f"database {id} {places[file.root]} {depth} {posixpath.relpath(file.path, file.root)}"
            for folder in found.uploads:
                yield f"uploads {id} {places[folder.root]} .{folder.path.removeprefix(folder.root.rstrip('/'))}"
            yield f"layer {id}"
        yield "end"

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
