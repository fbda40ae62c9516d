"""Reads what the scripts of `requests.py` print, and why a node's job has printed nothing."""

import math
from base64 import b64decode
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from cryptography import x509

from skep.model.disks.disks import DiskUse, NodeDisks, disk_of_stat
from skep.model.disks.memory_kills import KillCount
from skep.model.docker.engine import Node
from skep.model.docker.swarm_errors import is_failed_pull, is_out_of_space
from skep.model.doctor.doctor import HostNetwork, Ipvs, NodeReport, NoReport, Obstacle, Validity
from skep.model.doctor.forwarding import read_forwarding
from skep.model.hosts.host_networks import own_addresses, ranges, routed
from skep.model.logs.logs import SECOND_NS, LogLine
from skep.model.runs.runs import JobPart, RunState
from skep.model.swarm.nodes import availability_of
from skep.planner.doctor.node_checks import CLOCK_WARNING_S
from skep.planner.doctor.overlay import Reach

CLOCK_EXACT_S = 2.0
"""Bounds this close end the measurement of a clock. Ticks are a second apart, so more would not help much."""


def absence(node: Node) -> NoReport | None:
    """Why the node takes no job, if so. After an election, all nodes are `unknown` for a while: their jobs wait."""
    if node.state == "down" or not node.hostname:
        return NoReport(Obstacle.ABSENT, "the node is down" if node.hostname else "the node has never reported")
    if node.availability != "active":
        return NoReport(Obstacle.ABSENT, f"the node is {availability_of(node)}")
    return NoReport(Obstacle.ABSENT, "the node does not run Linux") if node.os_type not in ("", "linux") else None


def failure(part: JobPart) -> NoReport | None:
    """Why a node's container has ended without success, if so."""
    if part.end is None or part.end.state is RunState.SUCCEEDED:
        return None
    error = part.task.error if part.task else ""
    if is_out_of_space(error):
        return NoReport(Obstacle.NO_SPACE, "no container starts: no space left on device")
    if is_failed_pull(error):
        return NoReport(Obstacle.NO_IMAGE, f"the node cannot get the image {part.image.partition('@')[0]}")
    return NoReport(Obstacle.OTHER, f"the probe failed: {part.end.message}")


def _words_after(log: Sequence[LogLine], word: str) -> Iterator[list[str]]:
    """The other words of the whole lines that begin with this one."""
    lines = (line.text.split() for line in log if not (line.stderr or line.unfinished))
    return (words[1:] for words in lines if words[:1] == [word])


def _has_line(log: Sequence[LogLine], word: str) -> bool:
    """Whether a whole line consists of this word."""
    return [] in _words_after(log, word)


def _texts(log: Sequence[LogLine], word: str) -> list[str]:
    """The rest of each whole line that begins with this word."""
    return [" ".join(words) for words in _words_after(log, word)]


def _numbers(words: Sequence[str], count: int) -> list[int] | None:
    """Parse exactly `count` integers; None for anything else."""
    try:
        return [int(word) for word in words] if len(words) == count else None
    except ValueError:
        return None


# --- Nodes


def _file_systems(log: Sequence[LogLine]) -> tuple[DiskUse, ...]:
    rows = filter(None, (_numbers(words, 6) for words in _words_after(log, "disk")))
    return tuple(map(disk_of_stat, rows))


def _kills(log: Sequence[LogLine]) -> KillCount | None:
    match next(_words_after(log, "oom_kill"), None):
        case [total, boot_id] if total.isdecimal():
            return KillCount(boot_id, int(total))
    return None


def disks(log: Sequence[LogLine]) -> NodeDisks | None:
    """The result of `disk_job`. None until it is complete."""
    if not _has_line(log, "measured"):
        return None
    found = _file_systems(log)
    if not found:
        return None
    others = (disk for disk in found if not _is_same(disk, found[0]))
    return NodeDisks(found[0], max(others, key=lambda disk: disk.level, default=None), _kills(log))


def volumes_disk(log: Sequence[LogLine]) -> DiskUse | None:
    """The file system of the volumes, which `disk_job` prints last. None until its result is complete."""
    found = _file_systems(log)
    return found[-1] if found and _has_line(log, "measured") else None


def _is_same(disk: DiskUse, other: DiskUse) -> bool:
    """Whether two readings are of the same file system.

    An overlay hides the ID of the file system below it. Its use may change between two calls.
    """
    return disk.size_bytes == other.size_bytes and abs(disk.level - other.level) <= 1


def flushed(log: Sequence[LogLine]) -> bool | None:
    """True once `flush_job` has succeeded."""
    return any(line.text == "flushed" for line in log) or None


def host_network(log: Sequence[LogLine]) -> HostNetwork | None:
    """The result of `network_job`. None until it is complete."""
    if not _has_line(log, "end"):
        return None
    forwarding = read_forwarding([line.text for line in log if not (line.stderr or line.unfinished)])
    own = own_addresses(_texts(log, "address"))
    routes = _texts(log, "route")
    gateway = next(iter(own_addresses(_texts(log, "gateway"))), "")
    return HostNetwork(own, (*ranges(own), *routed(routes)), forwarding, gateway)


def node_report(log: Sequence[LogLine]) -> NodeReport | None:
    """The report without its clock. None until it is complete."""
    if not _ticks_s(log):
        return None
    logs = tuple(
        (" ".join(words[1:]), 1024 * kib[0]) for words in _words_after(log, "log") if (kib := _numbers(words[:1], 1))
    )
    return NodeReport(
        disks=_file_systems(log),
        logs=logs or None,
        ipvs=next((state for state in Ipvs if [state.value] in _words_after(log, "ipvs")), None),
        volumes=next(map(frozenset, _words_after(log, "volumes")), None),
        certificate=_validity(log, "node"),
        root_certificate=_validity(log, "root-ca"),
        limits_memory=next((text == "limited" for text in _texts(log, "memory")), None),
    )


def _validity(log: Sequence[LogLine], name: str) -> Validity | None:
    try:
        certificate = x509.load_der_x509_certificate(b64decode("".join(next(_words_after(log, name), ()))))
    except (ValueError, x509.InvalidVersion):
        return None
    return Validity(certificate.not_valid_before_utc.timestamp(), certificate.not_valid_after_utc.timestamp())


def _ticks_s(log: Sequence[LogLine]) -> list[float]:
    """The node's own times of the `tick` lines, which end the report."""
    return [line.time_ns / SECOND_NS for line in log if line.text == "tick"]


@dataclass(frozen=True, slots=True)
class ClockBounds:
    """The least and the most by which a node's clock is ahead of skep's. No delay makes them wrong.

    Each tick after the first `ticks` was printed after skep's wall time `since_s`.
    """

    since_s: float
    ticks: int = 0
    least_s: float = -math.inf
    most_s: float = math.inf

    def narrowed(self, log: Sequence[LogLine], asked_s: float, answered_s: float) -> "ClockBounds":
        """The bounds after a reading of the whole log between these wall times."""
        ticks_s = _ticks_s(log)
        if len(ticks_s) <= self.ticks:
            return replace(self, since_s=asked_s)
        least_s = ticks_s[-1] - answered_s
        most_s = ticks_s[self.ticks] - self.since_s
        return ClockBounds(asked_s, len(ticks_s), max(self.least_s, least_s), min(self.most_s, most_s))

    @property
    def ahead_s(self) -> float | None:
        """The error that is certain, or None while the clock may be either right or wrong."""
        certain_s = min(max(0.0, self.least_s), self.most_s)
        is_right = self.least_s >= -CLOCK_WARNING_S and self.most_s <= CLOCK_WARNING_S
        is_decided = is_right or abs(certain_s) > CLOCK_WARNING_S or self.most_s - self.least_s <= CLOCK_EXACT_S
        return certain_s if is_decided else None


# --- Probes


def reaches(log: Sequence[LogLine]) -> dict[str, Reach]:
    """The best that a probe has achieved with each peer."""
    found: dict[str, Reach] = {}
    for words in _words_after(log, "peer"):
        if numbers := _numbers(words[1:], 2):
            size, mtu = numbers
            before = found.get(words[0], Reach(size, mtu, 0))
            found[words[0]] = Reach(max(size, before.size), mtu, before.attempts + 1)
    return found
