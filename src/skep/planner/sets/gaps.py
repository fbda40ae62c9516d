"""Lists what will not come back after the loss of all hosts, for `skep doctor` and the plan of a rebuild."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from skep.model.addresses import normal_address
from skep.model.gaps import Gap, GapKind
from skep.model.restic import Repository
from skep.model.spec import Key, Mount, StackSpec, WorkloadSpec
from skep.model.volumes import backup_policies, is_local, is_on_disk
from skep.planner.stacks.objects import declared, external, references
from skep.planner.volumes.checks import NO_DATA

_BUILT_IN = {("network", name) for name in ("host", "bridge", "none", "ingress")}

_HOST = re.compile(r"(?:rest|s3|sftp):(?:https?:)?(?://)?(?:[^/]*@)?(?:\[([^]]+)\]|([^:/]+))")


@dataclass(frozen=True, slots=True)
class Holdings:
    """The contents of one cluster.

    stacks: those that are deployed again. `workloads` are their services, and any workloads without a stack.
    addresses: the addresses and host names of the nodes.
    backed_up: the volumes that have a backup, of their own or in a set.
    local_images: the images, as the workloads name them, that no registry is known to have.
    foreign: the stacks and workloads that are not from the installation's folder.
    """

    stacks: Sequence[StackSpec]
    workloads: Sequence[WorkloadSpec]
    repositories: Collection[Repository]
    addresses: Collection[str] = ()
    backed_up: Collection[str] = ()
    local_images: Collection[str] = ()
    foreign: Collection[Key] = ()


def gaps(holdings: Holdings) -> tuple[Gap, ...]:
    """Each gap once, the worst kinds first."""
    users: defaultdict[Gap, set[str]] = defaultdict(set)
    for gap, service in (*_mounts(holdings), *_objects(holdings), *_images(holdings)):
        users[gap].add(service)
    found = [replace(gap, services=tuple(sorted(services))) for gap, services in users.items()]
    found += [*_repositories(holdings), *map(_foreign, holdings.foreign)]
    return tuple(sorted(found, key=lambda gap: ([*GapKind].index(gap.kind), gap.name)))


def _destinations(holdings: Holdings) -> dict[str, str]:
    """The repository of each volume that has a policy."""
    return {volume: policy.to for volume, policy in backup_policies(holdings.workloads).items()}


def _mounts(holdings: Holdings) -> Iterator[tuple[Gap, str]]:
    covered = _destinations(holdings)
    for workload in holdings.workloads:
        for mount in workload.mounts:
            if gap := _mount_gap(mount, covered, holdings.backed_up):
                yield gap, workload.name


def _mount_gap(mount: Mount, covered: Collection[str], backed_up: Collection[str]) -> Gap | None:
    if mount.type == "bind" and not NO_DATA.fullmatch(mount.source):
        return Gap(GapKind.BIND_MOUNT, mount.source, "skep saves no host path", "turn it into a volume or a config")
    if mount.type != "volume" or mount.disposable or not is_on_disk(mount.driver, mount.options):
        return None
    if not is_local(mount):
        name, advice = mount.source or mount.target, "use a volume with a fixed name and no driver options"
        return Gap(GapKind.VOLUME, name, "it cannot have a backup policy", advice)
    if mount.source not in covered:
        return Gap(GapKind.VOLUME, mount.source, "it has no backup policy", "add one, or mark it as disposable")
    if mount.source not in backed_up:
        return Gap(GapKind.VOLUME, mount.source, "it has no backup yet", "take one")
    return None


def _objects(holdings: Holdings) -> Iterator[tuple[Gap, str]]:
    stacks = [stack for stack in holdings.stacks if stack.key not in holdings.foreign]
    supplied = _BUILT_IN.union(*(declared(stack.contents) for stack in stacks))
    for stack in stacks:
        missing = external(stack.contents) - supplied
        for service in stack.contents.services:
            for kind, name in missing.intersection(references(service.body)):
                gap = Gap(GapKind(kind), name, "it is external", "define it in a stack file")
                yield gap, f"{stack.name}_{service.name}"


def _images(holdings: Holdings) -> Iterator[tuple[Gap, str]]:
    for workload in holdings.workloads:
        if workload.image in holdings.local_images:
            advice = "push it to a registry outside the cluster"
            yield Gap(GapKind.IMAGE, workload.image, "no registry is known to have it", advice), workload.name


def _repositories(holdings: Holdings) -> Iterator[Gap]:
    """A repository that no policy names, such as one for moves, holds nothing that must come back."""
    used = {*_destinations(holdings).values()}
    for repository in holdings.repositories:
        if repository.name in used and (place := _place_inside(repository, holdings.addresses)):
            detail = f"it is {place}, so its backups may be lost with the cluster"
            yield Gap(GapKind.REPOSITORY, repository.name, detail, "back up to a repository outside the cluster")


def _place_inside(repository: Repository, addresses: Collection[str]) -> str:
    if repository.network:
        return f"on network {repository.network}"
    if repository.folder:
        return "a folder of the nodes"
    return f"on node {host}" if (host := host_of(repository)) and _is_node(host, addresses) else ""


def host_of(repository: Repository) -> str:
    """The host in its URL, or "" if that names none."""
    found = _HOST.match(repository.url)
    return found[1] or found[2] if found else ""


def _is_node(host: str, addresses: Collection[str]) -> bool:
    known = (*addresses, "localhost", "127.0.0.1", "::1")
    return normal_address(host.lower()) in [normal_address(address.lower()) for address in known]


def _foreign(key: Key) -> Gap:
    advice = "put it into the folder's stacks/, and run `skep install`"
    return Gap(GapKind(key.kind.value), key.name, "it is not from the installation's folder", advice)
