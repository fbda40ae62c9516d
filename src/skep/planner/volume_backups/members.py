"""Finds the volumes that belong to a stack's set, which is one backup of the whole stack, and the data outside."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from skep.model.backup_policy import BackupPolicy, StackPolicy, While
from skep.model.domains.domains import PROXY_NETWORK
from skep.model.spec import Mount, WorkloadSpec
from skep.model.stacks.open_ports import PROXY_PORTS, open_ports
from skep.model.volumes.volumes import Pin, backup_policies, is_local
from skep.planner.volumes.checks import data_mounts
from skep.planner.volumes.pins import pinned_by
from skep.planner.volumes.replicas import is_of_replicas


class Exclusion(StrEnum):
    """The reason why a set lacks a mount's data."""

    OWN_POLICY = "own-policy"
    DISPOSABLE = "disposable"
    BIND = "bind"
    ANONYMOUS = "anonymous"
    DRIVER = "driver"
    TEMPLATE = "template"
    REMOTE = "remote"
    SCATTERED = "scattered"
    BORROWED = "borrowed"
    PROXY = "proxy"

    @property
    def text(self) -> str:
        return _TEXTS[self]


_TEXTS = {
    Exclusion.OWN_POLICY: "it has its own backup policy",
    Exclusion.DISPOSABLE: "it is marked as disposable",
    Exclusion.BIND: "it is a path on the node",
    Exclusion.ANONYMOUS: "it has no name, so each container gets a new one",
    Exclusion.DRIVER: "it has a driver or driver options. Back up its data where that is stored",
    Exclusion.TEMPLATE: "its name is a template, so each replica has its own",
    Exclusion.REMOTE: "its data is not on a node's disk",
    Exclusion.SCATTERED: "its services have several replicas, and no pin keeps them on one node",
    Exclusion.BORROWED: "the stack only reads it, and a service outside the stack writes it",
    Exclusion.PROXY: "only a written policy covers the volumes of the proxy",
}


@dataclass(frozen=True, slots=True)
class Member:
    """A volume of a set, by its full name.

    dumped_by: the short name of the service whose dump replaces its files, if any. `while_` is then `running`.
    """

    volume: str
    while_: While = "stopped"
    dumped_by: str = ""


@dataclass(frozen=True, slots=True)
class ExcludedMount:
    """A mount whose data a set lacks.

    source: a volume's full name, a path on the node, or an anonymous volume's target.
    service: the short name of the first service that mounts it.
    """

    source: str
    reason: Exclusion
    service: str

    @property
    def title(self) -> str:
        if self.reason is Exclusion.ANONYMOUS:
            return f"the volume of {self.service} at {self.source}"
        return f"{'bind mount' if self.reason is Exclusion.BIND else 'volume'} {self.source}"


@dataclass(frozen=True, slots=True)
class Membership:
    """The data of a stack: the volumes in its set, and the mounts outside. Both are sorted by name."""

    members: tuple[Member, ...] = ()
    outside: tuple[ExcludedMount, ...] = ()


@dataclass(frozen=True, slots=True)
class CoveredStack:
    """A stack with its backup policy and its volumes. `changed_s` is the wall time of its current revision.

    policy: has the defaults, and no repository, if the stack declares none.
    services: the workloads that the members come from, by short name: `db` for `shop_db`.
    """

    cluster: str
    name: str
    policy: StackPolicy
    members: tuple[Member, ...]
    outside: tuple[ExcludedMount, ...]
    services: Mapping[str, WorkloadSpec]
    changed_s: float = 0.0


def services_of(stack: str, specs: Iterable[WorkloadSpec]) -> dict[str, WorkloadSpec]:
    """The stack's workloads, keyed and sorted by their short names."""
    found = {spec.stack.service: spec for spec in specs if spec.stack and spec.stack.stack == stack}
    return dict(sorted(found.items()))


def members_of(
    stack: str, policy: BackupPolicy | None, specs: Sequence[WorkloadSpec], pins: Mapping[str, Pin]
) -> Membership:
    """Divide the stack's data into members and the rest. Without a policy, the members are those that one would cover.

    `specs` and `pins` are those of the whole cluster, as far as they are known.
    """
    services = services_of(stack, specs)
    own_policies = backup_policies(specs)
    options = {name: spec.stack.options for name, spec in services.items() if spec.stack}
    dumpers = {option.dump_of: name for name, option in options.items() if option.is_dumped}
    default_while = policy.while_ if policy else "stopped"
    whiles = dict(pair for option in options.values() for pair in option.whiles)
    whiles |= dict.fromkeys(dumpers, _RUNNING)  # a dump needs its service running
    of_proxy = proxy_volumes(services.values()) if isinstance(policy, StackPolicy) and policy.implied else set()
    members: dict[str, Member] = {}
    outside: dict[str, ExcludedMount] = {}
    for name, spec in services.items():
        for mount in (mount for mount in spec.mounts if mount.type == "volume" or mount in data_mounts(spec)):
            volume = mount.source
            reason = Exclusion.OWN_POLICY if volume in own_policies else unsuited(mount)
            while_ = whiles.get(volume) or default_while
            reason = reason or _exclusion_by_use(volume, stack, specs, pins.get(volume))
            reason = reason or _exclusion_by_stop(specs, pins.get(volume), while_ if policy else None)
            reason = reason or (Exclusion.PROXY if volume in of_proxy else None)
            if reason:
                key = volume or f"{name}:{mount.target}"
                outside.setdefault(key, ExcludedMount(volume or mount.target, reason, name))
            else:
                members[volume] = Member(volume, while_, dumpers.get(volume, ""))
    return Membership(
        tuple(members[volume] for volume in sorted(members.keys() - outside)),  # one excluded mount is enough
        tuple(outside[source] for source in sorted(outside)),
    )


_RUNNING: While = "running"


def proxy_volumes(services: Iterable[WorkloadSpec]) -> set[str]:
    """The volumes that only the site's proxy mounts. It orders new certificates, and a freeze would halt every site."""
    own: set[str] = set()
    others: set[str] = set()
    for spec in services:
        (own if _is_proxy(spec) else others).update(mount.source for mount in spec.mounts)
    return own - others


def _is_proxy(spec: WorkloadSpec) -> bool:
    """Whether a service takes the web's ports for others. An application that publishes them itself has real data."""
    ports = open_ports(spec.stack.body) if spec.stack else ()
    is_router = PROXY_NETWORK in spec.networks or "traefik" in spec.image
    return is_router and any(port.number in PROXY_PORTS for port in ports)


def unsuited(mount: Mount) -> Exclusion | None:
    """Why skep copies no data from or into this mount, if so."""
    if mount.disposable:
        return Exclusion.DISPOSABLE
    if mount.type == "bind":
        return Exclusion.BIND
    if not mount.source:
        return Exclusion.ANONYMOUS
    if mount.options or mount.driver not in ("", "local"):
        return Exclusion.DRIVER
    return None if is_local(mount) else Exclusion.TEMPLATE


def _exclusion_by_use(volume: str, stack: str, specs: Sequence[WorkloadSpec], pin: Pin | None) -> Exclusion | None:
    """Why a volume stays outside the set because of its pin or the workloads that mount it, if so."""
    if pin and pin.exempt:
        return Exclusion.REMOTE if pin.exempt == "remote" else Exclusion.SCATTERED
    users = [spec for spec in specs if any(mount.source == volume for mount in spec.mounts)]
    writers = [spec for spec in users if any(mount.source == volume for mount in data_mounts(spec))]
    if writers and not services_of(stack, writers):
        return Exclusion.BORROWED  # its restore would roll back another application's data
    is_pinned = bool(pin and pin.labelled) or any(volume in pinned_by(spec) for spec in writers)
    is_spread = any(spec.mode == "global" or (spec.count > 1 and not is_pinned) for spec in writers or users)
    return Exclusion.SCATTERED if is_spread else None


def _exclusion_by_stop(specs: Sequence[WorkloadSpec], pin: Pin | None, while_: While | None) -> Exclusion | None:
    """Leave out a volume whose backup would stop replicas that skep has only found on one node, as after an upgrade."""
    is_found = pin is not None and not pin.labelled and is_of_replicas(pin.volume, specs)
    return Exclusion.SCATTERED if is_found and while_ == "stopped" else None
