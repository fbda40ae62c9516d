"""The running containers of a Swarm's services, with the mounts and settings that say which of their files matter."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from skep.model.databases.databases import is_within
from skep.model.docker.engine import Node, Service, is_job
from skep.model.doctor.doctor import PROBE_LABEL, AnonymousMount
from skep.model.json import list_at, object_at
from skep.model.restic.restic import HELPER_LABEL
from skep.model.runs.runs import RUN_LABEL
from skep.model.spec import Mount, WorkloadSpec
from skep.model.stack import NAMESPACE_LABEL
from skep.model.suggest import SiteKind
from skep.model.volumes.volumes import is_local, mount_of
from skep.planner.render.anonymous_volumes import clean_path
from skep.planner.volumes.sites import SwarmData


@dataclass(frozen=True)
class LiveContainer:
    """The running container of a task.

    spec: its workload, which says what may be lost. None for a service of another tool.
    site: the way in which its stack is deployed, which advice must fit.
    created_s: the wall time of its task's creation.
    """

    id: str
    service: Service
    node: Node
    spec: WorkloadSpec | None = None
    site: SiteKind = SiteKind.PLAIN
    created_s: float = 0.0

    @property
    def declared(self) -> Sequence[Mount]:
        return self.spec.mounts if self.spec else ()

    def may_lose(self, path: str) -> bool:
        """Whether `unsaved` lists this path, or a folder around it."""
        return self.spec is not None and is_listed(self.spec, path)

    @cached_property
    def mounts(self) -> list[Mount]:
        """The mounts that the Swarm has for its service."""
        sent = list_at(self.service.spec, "TaskTemplate", "ContainerSpec", "Mounts")
        mounts = (mount_of(object_at(mount)) for mount in sent)
        return [replace(mount, disposable=is_disposable(self.declared, mount.target)) for mount in mounts]

    @property
    def stack(self) -> str:
        """The name of its stack, or ""."""
        return self.service.labels.get(NAMESPACE_LABEL, "")

    @property
    def has_data(self) -> bool:
        """Whether it writes a named volume. The files of other services are likely to be a cache."""
        return any(map(is_kept, self.mounts))

    def at_stake(self, mounts: Iterable[AnonymousMount]) -> list[AnonymousMount]:
        """The anonymous mounts whose files matter, and would be deleted with the container.

        Docker keeps a volume that a spec mounts by its random name.
        """
        unnamed = (mount for mount in mounts if all(mount.volume != sent.source for sent in self.mounts))
        return [
            mount for mount in unnamed if not (is_disposable(self.declared, mount.path) or self.may_lose(mount.path))
        ]

    def covered_by(self, path: str) -> str:
        """The named volume that would have the files at this path, if no other volume were mounted there. Or ""."""
        above = (mount for mount in self.mounts if path.startswith(f"{clean_path(mount.target)}/"))
        nearest = max(above, key=lambda mount: len(clean_path(mount.target)), default=None)
        return nearest.source if nearest and is_kept(nearest) else ""

    def mounts_within(self, folder: str) -> list[Mount]:
        """The mounts at this folder, and below it."""
        return [mount for mount in self.mounts if is_within(clean_path(mount.target), folder)]


def is_kept(mount: Mount) -> bool:
    """Whether it is a named volume that is written, and whose data must not be lost."""
    return mount.type == "volume" and bool(mount.source) and not (mount.read_only or mount.disposable)


def is_disposable(mounts: Iterable[Mount], path: str) -> bool:
    """Whether one of the mounts declares that the files at this path may be lost."""
    return any(mount.disposable and clean_path(mount.target) == clean_path(path) for mount in mounts)


def is_listed(spec: WorkloadSpec, path: str) -> bool:
    """Whether the workload's `unsaved` has this path of its containers, or a folder around it."""
    listed = spec.stack.options.unsaved_paths if spec.stack else ()
    return any(is_within(clean_path(path), folder) for folder in listed)


def is_unsaved(spec: WorkloadSpec, mount: Mount) -> bool:
    """Whether `unsaved` gives the mount's files up. A volume inside a listed folder is still saved."""
    if not is_local(mount):
        return is_listed(spec, mount.target)
    listed = spec.stack.options.unsaved_paths if spec.stack else ()
    return clean_path(mount.target) in map(clean_path, listed)


def is_guarded(spec: WorkloadSpec) -> bool:
    """Whether skep looks for the workload's data outside volumes. Only a stack's file can turn that off."""
    return not (spec.stack and spec.stack.options.unsaved == "ignore")


def _ends_by_itself(service: Service) -> bool:
    return not {RUN_LABEL, PROBE_LABEL, HELPER_LABEL}.isdisjoint(service.labels) or is_job(service.spec)


def live_containers(
    swarm: SwarmData, specs: Iterable[WorkloadSpec], sites: Mapping[str, SiteKind] | None = None
) -> list[LiveContainer]:
    """The guarded containers of the Swarm's services, on the nodes that are up. `sites` goes by the names of stacks.

    Runs and jobs are left out, since they end by themselves. A task is `starting` until it is healthy.
    """
    declared = {spec.name: spec for spec in specs}
    nodes = {node.id: node for node in swarm.nodes if node.state != "down"}
    services = {service.id: service for service in swarm.services if not _ends_by_itself(service)}
    found = []
    for task in swarm.tasks:
        is_live = task.desired_state == "running" and task.state in ("starting", "running")
        if not (is_live and task.container_id and task.node_id in nodes and task.service_id in services):
            continue
        service = services[task.service_id]
        spec = declared.get(service.name)
        site = (sites or {}).get(service.labels.get(NAMESPACE_LABEL, ""), SiteKind.PLAIN)
        if spec is None or is_guarded(spec):
            found.append(LiveContainer(task.container_id, service, nodes[task.node_id], spec, site, task.created_s))
    return sorted(found, key=lambda container: (container.service.name, container.node.name, container.id))
