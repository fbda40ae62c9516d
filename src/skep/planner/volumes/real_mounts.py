"""Finds the files that running containers keep in anonymous volumes, which Swarm deletes with their tasks.

No spec shows an image's `VOLUME`. `controller/node_facts/mounts.py` reads what the containers really mount.
"""

import posixpath
import re
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

from skep.model.doctor import PROBE_LABEL, AnonymousMount, NoReport
from skep.model.engine import Node, Service, is_job
from skep.model.json import list_at, object_at
from skep.model.overview import Attention, ProblemView
from skep.model.restic import HELPER_LABEL
from skep.model.risks import Risk, RiskKind
from skep.model.runs import RUN_LABEL
from skep.model.spec import Mount, WorkloadSpec
from skep.model.stack import NAMESPACE_LABEL
from skep.model.views import DrainEffectView
from skep.model.volumes import mount_of
from skep.planner.render.anonymous_volumes import clean_path
from skep.planner.volumes.sites import SwarmData


@dataclass(frozen=True)
class LiveContainer:
    """The running container of a task. `declared` are the mounts of its workload, which say what is disposable."""

    id: str
    service: Service
    node: Node
    declared: Sequence[Mount] = ()

    @cached_property
    def _mounts(self) -> list[Mount]:
        sent = list_at(self.service.spec, "TaskTemplate", "ContainerSpec", "Mounts")
        mounts = (mount_of(object_at(mount)) for mount in sent)
        return [replace(mount, disposable=is_disposable(self.declared, mount.target)) for mount in mounts]

    @property
    def has_data(self) -> bool:
        """Whether it writes a named volume. The files of other services are likely to be a cache."""
        return any(map(is_kept, self._mounts))

    def at_stake(self, mounts: Iterable[AnonymousMount]) -> list[AnonymousMount]:
        """The anonymous mounts whose files matter, and would be deleted with the container.

        Docker keeps a volume that a spec mounts by its random name.
        """
        unnamed = (mount for mount in mounts if all(mount.volume != sent.source for sent in self._mounts))
        return [mount for mount in unnamed if not is_disposable(self.declared, mount.path)]

    def covered_by(self, path: str) -> str:
        """The named volume that would have the files at this path, if no other volume were mounted there. Or ""."""
        above = (mount for mount in self._mounts if path.startswith(f"{clean_path(mount.target)}/"))
        nearest = max(above, key=lambda mount: len(clean_path(mount.target)), default=None)
        return nearest.source if nearest and is_kept(nearest) else ""


def is_kept(mount: Mount) -> bool:
    """Whether it is a named volume that is written, and whose data must not be lost."""
    return mount.type == "volume" and bool(mount.source) and not (mount.read_only or mount.disposable)


def is_disposable(mounts: Iterable[Mount], path: str) -> bool:
    """Whether one of the mounts declares that the files at this path may be lost."""
    return any(mount.disposable and clean_path(mount.target) == clean_path(path) for mount in mounts)


def _ends_by_itself(service: Service) -> bool:
    return not {RUN_LABEL, PROBE_LABEL, HELPER_LABEL}.isdisjoint(service.labels) or is_job(service.spec)


def live_containers(swarm: SwarmData, specs: Iterable[WorkloadSpec]) -> list[LiveContainer]:
    """The containers of the Swarm's services, on the nodes that are up.

    Runs and jobs are left out, since they end by themselves. A task is `starting` until it is healthy.
    """
    declared = {spec.name: spec.mounts for spec in specs}
    nodes = {node.id: node for node in swarm.nodes if node.state != "down"}
    services = {service.id: service for service in swarm.services if not _ends_by_itself(service)}
    tasks = (task for task in swarm.tasks if task.desired_state == "running" and task.state in ("starting", "running"))
    found = [
        LiveContainer(task.container_id, service, nodes[task.node_id], declared.get(service.name, ()))
        for task in tasks
        if task.container_id and task.node_id in nodes and (service := services.get(task.service_id))
    ]
    return sorted(found, key=lambda container: (container.service.name, container.node.name, container.id))


@dataclass(frozen=True, slots=True)
class UnsavedFiles:
    """The files that a container has written to the anonymous volume at `path`."""

    container: LiveContainer
    path: str

    @property
    def service(self) -> str:
        return self.container.service.name

    @property
    def covered(self) -> str:
        """The named volume that the anonymous one is mounted inside, or ""."""
        return self.container.covered_by(self.path)

    @property
    def place(self) -> str:
        """The path as messages name it, such as `/data, which is an anonymous volume`."""
        outside = f" and no part of volume {self.covered}" if self.covered else ""
        return f"{self.path}, which is an anonymous volume{outside}"

    @property
    def cause(self) -> str:
        return f"each new container of {self.service} loses the files in {self.place}"

    @property
    def remedy(self) -> str:
        """How to save the files, the mount to add, and how to declare them disposable."""
        container = self.container
        stack = self.container.service.labels.get(NAMESPACE_LABEL)
        name = re.sub(r"[^a-zA-Z0-9_.-]+", "-", f"{self.service}-{posixpath.basename(self.path)}")
        copy = shlex.join(["docker", "cp", "-a", f"{container.id[:12]}:{self.path}", name])
        if stack:
            mount = f"{name.removeprefix(f'{stack}_')}:{self.path}"
            mark = "x-skep: {disposable: true}"
        else:
            mount = f"{{Type: volume, Source: {name}, Target: {self.path}}}"
            mark = "Disposable: true"
        return (
            f"first save them, with `{copy}` on node {container.node.name} or as a database's dump. Then add the mount "
            f"`{mount}`, and put them back. If they may be lost, add that mount, and give its volume `{mark}`"
        )

    @property
    def note(self) -> str:
        return f"{self.cause}: {self.remedy}" if self.container.has_data else self.cause


@dataclass(frozen=True, slots=True)
class MountReport:
    """The result of a look at `containers`.

    unseen: why containers were not read, by their ID.
    unlisted: why the containers of services with data are unknown, by the service's name.
    """

    containers: Sequence[LiveContainer] = ()
    files: Sequence[UnsavedFiles] = ()
    unseen: Mapping[str, NoReport] = field(default_factory=dict)
    unlisted: Mapping[str, NoReport] = field(default_factory=dict)

    def of(self, service: str) -> "MountReport":
        """The part of the report about one service."""
        containers = [container for container in self.containers if container.service.name == service]
        unlisted = {name: why for name, why in self.unlisted.items() if name == service}
        return MountReport(containers, [f for f in self.files if f.service == service], self.unseen, unlisted)

    def on(self, node_ids: Collection[str]) -> "MountReport":
        """The part of the report about these nodes."""
        containers = [container for container in self.containers if container.node.id in node_ids]
        return replace(self, containers=containers, files=[f for f in self.files if f.container.node.id in node_ids])

    @property
    def refusals(self) -> list[str]:
        """Why skep must not stop the services."""
        return [
            f"stopping {files.service} would delete the files in {files.place}: {files.remedy}. To give them up just "
            f"once, run `skep workload scale {files.service} 0`"
            for files in self.files
            if files.container.has_data
        ]

    @property
    def warnings(self) -> list[str]:
        """Name the services with data that skep could not look at."""
        found = {**self.unlisted} | {
            container.service.name: why
            for container in self.containers
            if container.has_data and (why := self.unseen.get(container.id))
        }
        return [
            f"skep has not checked {name} for files in anonymous volumes: {why.message}" for name, why in found.items()
        ]

    @property
    def cautions(self) -> list[str]:
        """The notes, without those that `refusals` has."""
        return replace(self, files=[files for files in self.files if not files.container.has_data]).notes

    @property
    def notes(self) -> list[str]:
        """All findings and warnings, for the plan of a command that replaces the containers."""
        return [*dict.fromkeys(files.note for files in self.files), *self.warnings]


def mount_report(
    containers: Sequence[LiveContainer], known: Mapping[str, Sequence[AnonymousMount]], unseen: Mapping[str, NoReport]
) -> MountReport:
    """Judge the anonymous mounts that are `known`, by container ID.

    Files that an earlier look has found count until a later one finds none.
    """
    files = [
        UnsavedFiles(container, mount.path)
        for container in containers
        for mount in container.at_stake(known.get(container.id, ()))
        if mount.is_written
    ]
    judged = {found.container.id for found in files}
    return MountReport(containers, files, {id: why for id, why in unseen.items() if id not in judged})


def file_risks(report: MountReport, spec: WorkloadSpec, *, is_replaced: bool) -> Iterator[Risk]:
    """The risks of giving a service this spec. `is_replaced`: that is known to end one of its containers."""
    own = report.of(spec.name)
    for files in own.files:
        if not is_disposable(spec.mounts, files.path):
            is_lost = is_replaced and files.container.has_data
            yield Risk(RiskKind.ANONYMOUS_FILES_LOST if is_lost else RiskKind.ANONYMOUS_FILES, files.note)
    yield from (Risk(RiskKind.ANONYMOUS_FILES_UNCHECKED, text) for text in own.warnings)


def with_files(effect: DrainEffectView, node: Node, report: MountReport) -> DrainEffectView:
    """Add the files that a drain of the node takes from the service."""
    own = report.of(effect.service).on([node.id])
    here = {files.path: files for files in own.files}.values()
    remedies = [f"to keep the files, {files.remedy}" for files in here if files.container.has_data]
    losses = (f"it would lose the files in {files.place}" for files in here)
    detail = "; ".join((*losses, effect.detail, *remedies, *own.warnings))
    return replace(effect, detail=detail, needs_force=effect.needs_force or bool(remedies), loses_files=bool(remedies))


def covered_problem(cluster: str, files: UnsavedFiles) -> ProblemView:
    """The problem of a named volume that an anonymous one covers."""
    subject = f"{cluster}/{files.covered}"
    return ProblemView(
        id=f"volume/{subject}/Covered",
        attention=Attention.NEEDS_YOU,
        kind="volume",
        subject=subject,
        name=files.covered,
        reason="VolumeCovered",
        cause=files.cause,
        cluster=cluster,
        advice=f"To keep the files, {files.remedy}.",
        command=f"skep doctor {cluster}",
    )
