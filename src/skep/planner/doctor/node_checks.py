"""Judges the report of a node's job: its certificates, disks, clock, logs, IPVS, memory and stale copies of volumes."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from skep.model.disks.disks import FULL_PERCENT
from skep.model.docker.engine import Node
from skep.model.doctor.doctor import Check, CheckResult, Finding, Ipvs, NodeReport, NoReport, Obstacle
from skep.model.formats.durations import age_text
from skep.model.formats.sizes import size_text
from skep.planner.explain.object_problems import listing

DAY_S = 86_400

DISK_FAILED_PERCENT = 95
CLOCK_WARNING_S = 5.0
CLOCK_FAILED_S = 60.0
LOG_WARNING_BYTES = 2**30
ROOT_WARNING_S = 90 * DAY_S
ROOT_FAILED_S = 14 * DAY_S

RENEWED_SHARE = 0.9
"""The share of its lifetime after which a certificate should have been renewed.

Swarm renews a node's certificate between 50 and 80 % of its lifetime.
"""

_ADVICE = {
    Obstacle.ABSENT: "",
    Obstacle.NO_IMAGE: "set backup_image to an image with busybox that each node has or can pull",
    Obstacle.NO_SPACE: "free space on the node's disk",
    Obstacle.UPDATE: "complete that update or roll it back, and check again",
    Obstacle.OTHER: "check again. If this stays, read Docker's log on the node",
}


@dataclass(frozen=True, slots=True)
class Home:
    """The node on which a volume lives. `old_copies` are the IDs of the nodes on which skep has left a copy."""

    node_id: str
    node: str
    old_copies: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class Context:
    """The facts about the whole Swarm that the checks of a node need.

    homes: the node of each volume, by its name. balanced: the services that need IPVS on each node, by its ID.
    """

    cluster: str
    now_s: float
    homes: Mapping[str, Home]
    balanced: Mapping[str, Sequence[str]]


_Verdict = tuple[CheckResult, str, str]
"""A result with its detail and advice."""


def on_node(check: Check, node: Node, result: CheckResult, detail: str, advice: str = "") -> Finding:
    """A finding about this node."""
    return Finding(check, result, detail, advice, node.name, node.id)


def unreported(check: Check, node: Node, why: NoReport) -> Finding:
    """The finding of a node without a report. A disk on which no container can be created is full."""
    result = CheckResult.NOT_CHECKED if why.obstacle is Obstacle.ABSENT else CheckResult.UNKNOWN
    if why.obstacle is Obstacle.NO_SPACE and check is Check.DISK:
        result = CheckResult.FAILED
    return on_node(check, node, result, why.message, _ADVICE[why.obstacle])


def node_findings(node: Node, report: NodeReport | NoReport, context: Context) -> Iterator[Finding]:
    """One finding of each check."""
    for check, judge in _JUDGES.items():
        if isinstance(report, NoReport):
            yield unreported(check, node, report)
        else:
            yield on_node(check, node, *(judge(node, report, context) or _UNREADABLE))


_UNREADABLE: _Verdict = (
    CheckResult.UNKNOWN,
    "the job could not read this on the node",
    "check that SELinux or user namespaces let a container read Docker's data directory",
)


def _ok(detail: str) -> _Verdict:
    return CheckResult.OK, detail, ""


def _trouble(has_failed: bool) -> CheckResult:
    return CheckResult.FAILED if has_failed else CheckResult.WARNING


def _certificates(node: Node, report: NodeReport, context: Context) -> _Verdict | None:
    own = report.certificate
    root = report.root_certificate
    now_s = context.now_s
    if own is None or root is None:
        return None
    if now_s > own.from_s + RENEWED_SHARE * (own.until_s - own.from_s):
        advice = "restart Docker on the node. Once the certificate has expired, the node must join again"
        return CheckResult.FAILED, f"its certificate was not renewed, and {_expires(own.until_s - now_s)}", advice
    if (left_s := root.until_s - now_s) < ROOT_WARNING_S:
        advice = "run `docker swarm ca --rotate` on a manager"
        return _trouble(left_s < ROOT_FAILED_S), f"the Swarm's root certificate {_expires(left_s)}", advice
    return _ok("no certificate expires soon")


def _expires(left_s: float) -> str:
    return f"expires in {age_text(left_s)}" if left_s > 0 else "has expired"


def _disk(node: Node, report: NodeReport, context: Context) -> _Verdict | None:
    disk = max(report.disks, key=lambda one: one.percent, default=None)
    return _use(disk.percent, size_text(disk.free_bytes), report.disks[0].percent, context) if disk else None


def _inodes(node: Node, report: NodeReport, context: Context) -> _Verdict | None:
    disk = max(report.disks, key=lambda one: one.inode_percent, default=None)
    return _use(disk.inode_percent, str(disk.inodes_free), report.disks[0].inode_percent, context) if disk else None


def _use(percent: int, free: str, images_percent: int, context: Context) -> _Verdict:
    """Judge the use of a disk's space or inodes. `images_percent` is that of the disk with the images."""
    if percent < FULL_PERCENT:
        return _ok(f"less than {FULL_PERCENT} % used")
    advice = f"remove unused images with `skep cluster clean {context.cluster}`, or enlarge the disk"
    if images_percent < FULL_PERCENT:
        advice = "enlarge the disk of Docker's volumes and logs, or free space on it"
    return _trouble(percent >= DISK_FAILED_PERCENT), f"{percent} % used, {free} free", advice


def _clock(node: Node, report: NodeReport, context: Context) -> _Verdict:
    if report.clock_s is None:
        return CheckResult.UNKNOWN, "the node responded too slowly to compare its clock", _ADVICE[Obstacle.OTHER]
    if abs(report.clock_s) <= CLOCK_WARNING_S:
        return _ok(f"within {CLOCK_WARNING_S:g} s of skep's clock")
    detail = f"at least {age_text(abs(report.clock_s))} {'ahead of' if report.clock_s > 0 else 'behind'} skep's clock"
    advice = "run `timedatectl set-ntp true` on the node, and on skep's host"
    return _trouble(abs(report.clock_s) >= CLOCK_FAILED_S), detail, advice


def _logs(node: Node, report: NodeReport, context: Context) -> _Verdict | None:
    if report.logs is None:
        return None
    if large := [f"{size_text(size)} of {name}" for name, size in report.logs if size >= LOG_WARNING_BYTES]:
        advice = "set the logging option max-size on the service, or in the node's daemon.json"
        return CheckResult.WARNING, f"the largest logs: {', '.join(large)}", advice
    return _ok(f"each container's log is below {size_text(LOG_WARNING_BYTES)}")


def _ipvs(node: Node, report: NodeReport, context: Context) -> _Verdict | None:
    """Check that the kernel has IPVS. Docker loads the module when the first service needs it."""
    if report.ipvs is None:
        return None
    users = list(context.balanced.get(node.id, ()))
    if report.ipvs is Ipvs.LOADED or (report.ipvs is Ipvs.LOADABLE and not users):
        return _ok("the kernel has IPVS")
    is_loadable = report.ipvs is Ipvs.LOADABLE
    lack = "IPVS is not loaded" if is_loadable else "the kernel has no IPVS"
    cure = "run `modprobe ip_vs`" if is_loadable else "install the kernel module ip_vs"
    if users:
        advice = (
            f"{cure} and restart Docker. If you cannot, use ports in host mode and endpoint mode dnsrr. With dnsrr, "
            "clients that keep an address, such as nginx, fail after the service's next release"
        )
        return CheckResult.FAILED, f"{lack}, so the virtual IPs and routing mesh of {listing(users)} fail", advice
    return CheckResult.WARNING, f"{lack}, which no service needs yet", f"{cure} before you use virtual IPs or the mesh"


def _memory(node: Node, report: NodeReport, context: Context) -> _Verdict | None:
    """Check that the kernel enforces memory limits. Without the controller, Docker drops them in silence."""
    if report.limits_memory is None:
        return None
    if report.limits_memory:
        return _ok("the kernel enforces memory limits")
    detail = "the kernel ignores memory limits, so one container can take all of the node's memory"
    advice = (
        "add `cgroup_enable=memory` to the kernel's command line, and reboot. On Raspberry Pi OS, that is the one "
        "line of /boot/firmware/cmdline.txt"
    )
    return CheckResult.WARNING, detail, advice


def _volumes(node: Node, report: NodeReport, context: Context) -> _Verdict | None:
    """Check for copies of volumes that live on another node."""
    if report.volumes is None:
        return None
    stale = {name: home for name, home in context.homes.items() if name in report.volumes and home.node_id != node.id}
    if not stale:
        return _ok("no stale copy of a volume")
    unknown = sorted(name for name, home in stale.items() if node.id not in home.old_copies)
    copies = listing([f"{name} (in use on {stale[name].node})" for name in unknown or sorted(stale)])
    if unknown:
        advice = f"if its data is not needed, run `docker volume rm {unknown[0]}` on the node"
        return CheckResult.WARNING, f"has a stale copy of {copies}", advice
    advice = f"if its data is not needed, run `skep volume rm {min(stale)} --node {node.name}`"
    return CheckResult.OK, f"skep has left a copy of {copies}", advice


_JUDGES: Mapping[Check, Callable[[Node, NodeReport, Context], _Verdict | None]] = {
    Check.CERTIFICATES: _certificates,
    Check.DISK: _disk,
    Check.INODES: _inodes,
    Check.CLOCK: _clock,
    Check.LOGS: _logs,
    Check.IPVS: _ipvs,
    Check.MEMORY: _memory,
    Check.VOLUMES: _volumes,
}
"""The function for each check. It returns None if the report lacks its facts."""
