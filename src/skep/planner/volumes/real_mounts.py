"""Judges the files that running containers keep in anonymous volumes or in their own layers.

Swarm deletes both with a task. No spec shows an image's `VOLUME`, or where a program writes, so
`controller/node_facts/mounts.py` reads what the containers really have.

Such files are *guarded* if skep refuses to delete them: those in an anonymous volume of a service that also writes a
named one, and the databases of a service with `unsaved: block`. skep only names the others.
"""

import posixpath
import re
import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.model.doctor import ContainerFiles, NoReport
from skep.model.engine import Node, is_global
from skep.model.overview import Attention, ProblemView
from skep.model.remarks import Remark
from skep.model.risks import Risk, RiskKind
from skep.model.spec import Mount, WorkloadSpec
from skep.model.views import DrainEffectView
from skep.planner.explain.object_problems import listing
from skep.planner.volumes.live_containers import LiveContainer, is_disposable, is_kept, is_listed, unsaved_of
from skep.planner.volumes.rescues import last_steps, rescue_steps, to_give_up
from skep.planner.volumes.unsaved_databases import DatabaseFolder, database_folders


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
    def is_guarded(self) -> bool:
        return self.container.has_data

    @property
    def place(self) -> str:
        """The path as messages name it, such as `/data, which is an anonymous volume`."""
        outside = f" and no part of volume {self.covered}" if self.covered else ""
        return f"{self.path}, which is an anonymous volume{outside}"

    @property
    def subject(self) -> str:
        """The files as messages name them."""
        return f"the files in {self.place}"

    @property
    def cause(self) -> str:
        return f"each new container of {self.service} loses {self.subject}"

    @property
    def remedy(self) -> str:
        """How to save the files, the mount to add, and how to declare them disposable."""
        container = self.container
        stack = container.stack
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
        return f"{self.cause}: {self.remedy}" if self.is_guarded else self.cause

    @property
    def refusal(self) -> str:
        """Why skep must not stop the service."""
        once = f"To give them up just once, run `skep workload scale {self.service} 0`"
        return f"stopping {self.service} would delete {self.subject}: {self.remedy}. {once}"


@dataclass(frozen=True, slots=True)
class UnsavedDatabases:
    """The databases that a container has written outside its volumes. One rescue takes all of them.

    It has the properties of `UnsavedFiles`. `copies` are as in `ContainerFiles`.
    """

    container: LiveContainer
    folders: Sequence[DatabaseFolder]
    copies: Collection[str] = ()

    @property
    def service(self) -> str:
        return self.container.service.name

    @property
    def paths(self) -> list[str]:
        return [path for folder in self.folders for path in folder.databases]

    @property
    def covered(self) -> str:
        volumes = (self.container.covered_by(folder.anonymous) for folder in self.folders if folder.anonymous)
        return next(filter(None, volumes), "")

    @property
    def has_guarded_volume(self) -> bool:
        """Whether one of them lies in an anonymous volume whose files are guarded, databases or not."""
        return self.container.has_data and any(folder.anonymous for folder in self.folders)

    @property
    def is_guarded(self) -> bool:
        return self.container.unsaved == "block" or self.has_guarded_volume

    @property
    def is_copied(self) -> bool:
        """Whether a rescue has halted the container, and has copied all of them."""
        return all(folder.volume in self.copies for folder in self.folders)

    def are_volumes_in(self, mounts: Sequence[Mount]) -> bool:
        """Whether these mounts have all volumes of the rescue."""
        return {folder.volume for folder in self.folders} <= {mount.source for mount in mounts if is_kept(mount)}

    def is_rescued_by(self, spec: WorkloadSpec) -> bool:
        """Whether this spec finishes the rescue. A new mount alone saves nothing, since its volume starts empty."""
        return self.is_copied and self.are_volumes_in(spec.mounts)

    @property
    def place(self) -> str:
        verb = "is" if len(self.paths) == 1 else "are"
        where = "an anonymous volume" if all(folder.anonymous for folder in self.folders) else "no named volume"
        outside = f" and no part of volume {self.covered}" if self.covered else ""
        return f"{listing(self.paths)}, which {verb} in {where}{outside}"

    @property
    def subject(self) -> str:
        return f"the {'database' if len(self.paths) == 1 else 'databases'} {self.place}"

    @property
    def cause(self) -> str:
        return f"each new container of {self.service} loses {self.subject}"

    @property
    def remedy(self) -> str:
        """The steps of the rescue that remain, and how to declare that the databases may be lost."""
        if self.is_copied:
            steps = last_steps(self.container, self.folders)
            return f"finish the rescue, which has halted the service and copied the data. {steps}"
        steps = rescue_steps(self.container, self.folders)
        giving_up = to_give_up(self.container, is_disposed=self.has_guarded_volume)
        return f"follow these steps. {steps}. If the data may be lost, {giving_up}"

    @property
    def note(self) -> str:
        return f"{self.cause}. To keep the data, {self.remedy}"

    @property
    def ways_out(self) -> str:
        """The sentences of a refusal that say how to keep the data, and how to give it up."""
        keep = f"To keep the data, {self.remedy}"
        if is_global(self.container.service.spec):
            return keep
        return f"{keep}. To give it up just once, run `skep workload scale {self.service} 0`"

    @property
    def refusal(self) -> str:
        return f"stopping {self.service} would delete {self.subject}. {self.ways_out}"


Endangered = UnsavedFiles | UnsavedDatabases
"""Files that would be deleted with their container."""


@dataclass(frozen=True, slots=True)
class MountReport:
    """The result of a look at `containers`.

    unseen: why containers were not read, by their ID.
    unlisted: why the containers of services with data are unknown, by the service's name.
    """

    containers: Sequence[LiveContainer] = ()
    files: Sequence[Endangered] = ()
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
    def databases(self) -> list[UnsavedDatabases]:
        return [files for files in self.files if isinstance(files, UnsavedDatabases)]

    @property
    def refusals(self) -> list[str]:
        """Why skep must not stop the services."""
        return [files.refusal for files in self.files if files.is_guarded]

    @property
    def warnings(self) -> list[str]:
        """Name the services that skep could not look at, although they may have guarded files."""
        found = {name: ("data outside its named volumes", why) for name, why in self.unlisted.items()}
        for container in self.containers:
            why = self.unseen.get(container.id)
            if why and container.unsaved == "block":
                found[container.service.name] = ("databases outside its volumes", why)
            elif why and container.has_data:
                found[container.service.name] = ("files in anonymous volumes", why)
        return [f"skep has not checked {name} for {sought}: {why.message}" for name, (sought, why) in found.items()]

    @property
    def cautions(self) -> list[str]:
        """The notes, without those that `refusals` has."""
        return replace(self, files=[files for files in self.files if not files.is_guarded]).notes

    @property
    def remarks(self) -> list[Remark]:
        """All findings and warnings, for the plan of a command that replaces the containers."""
        found = (
            Remark.warning(files.note) if isinstance(files, UnsavedDatabases) else Remark(files.note)
            for files in self.files
        )
        return [*dict.fromkeys(found), *map(Remark, self.warnings)]

    @property
    def notes(self) -> list[str]:
        """The texts of the `remarks`."""
        return [remark.text for remark in self.remarks]


def mount_report(
    containers: Sequence[LiveContainer], known: Mapping[str, ContainerFiles], unseen: Mapping[str, NoReport]
) -> MountReport:
    """Judge the files that are `known`, by container ID.

    Files that an earlier look has found count until a later one finds none.
    """
    files = [found for one in containers if one.id in known for found in _endangered(one, known[one.id])]
    judged = {found.container.id for found in files}
    return MountReport(containers, files, {id: why for id, why in unseen.items() if id not in judged})


def _endangered(container: LiveContainer, found: ContainerFiles) -> Iterator[Endangered]:
    """The container's databases, and its other written anonymous volumes."""
    folders = [] if container.unsaved == "ignore" else database_folders(container, found)
    if folders:
        yield UnsavedDatabases(container, folders, found.copies)
    whole = {folder.path for folder in folders if not folder.is_beside_code}
    for mount in container.at_stake(found.mounts):
        if mount.is_written and mount.path not in whole:
            yield UnsavedFiles(container, mount.path)


def file_risks(report: MountReport, spec: WorkloadSpec, *, is_replaced: bool) -> Iterator[Risk]:
    """The risks of giving a service this spec. `is_replaced`: that is known to end one of its containers."""
    own = report.of(spec.name)
    is_rescued = any(found.is_rescued_by(spec) for found in own.databases)
    for files in own.files:
        if isinstance(files, UnsavedDatabases) and is_rescued:
            if not files.is_rescued_by(spec):
                other = f"another replica of {spec.name}, on node {files.container.node.name},"
                yield Risk(RiskKind.DATABASE_LOST, f"the rescue keeps one copy, and {other} loses {files.subject}")
        elif isinstance(files, UnsavedDatabases):
            yield from _database_risks(files, spec, is_replaced=is_replaced)
        elif not (is_disposable(spec.mounts, files.path) or is_listed(spec, files.path)):
            kind = RiskKind.ANONYMOUS_FILES_LOST if is_replaced and files.is_guarded else RiskKind.ANONYMOUS_FILES
            yield Risk(kind, files.note, names=(spec.name,))
    yield from (Risk(RiskKind.ANONYMOUS_FILES_UNCHECKED, text) for text in own.warnings)


def _database_risks(found: UnsavedDatabases, spec: WorkloadSpec, *, is_replaced: bool) -> Iterator[Risk]:
    """The risk of a service's databases, by the settings of its new spec. A deploy can thus give them up."""
    if all(is_disposable(spec.mounts, folder.target) for folder in found.folders):
        return
    if all(is_listed(spec, path) for folder in found.folders for path in folder.databases):
        return
    if is_replaced and found.has_guarded_volume:
        yield Risk(RiskKind.ANONYMOUS_FILES_LOST, found.note, names=(spec.name,))
    elif is_replaced and unsaved_of(spec) == "block":
        yield Risk(RiskKind.GUARDED_DATABASE_LOST, found.note, names=(spec.name,))
    elif unsaved_of(spec) != "ignore":
        yield Risk(RiskKind.DATABASE_LOST, found.note if is_replaced or not spec.stack else found.cause)


def removal_risks(report: MountReport, service: str) -> Iterator[Risk]:
    """The risks of removing a service. Its named volumes stay, so a user expects its data to stay too."""
    own = report.of(service)
    for files in own.files:
        loss = f"removing {service} deletes {files.subject}"
        if isinstance(files, UnsavedDatabases):
            kind = RiskKind.GUARDED_DATABASE_LOST if files.is_guarded else RiskKind.DATABASE_LOST
            remedy = f"To keep the data, put the service back into the file, and {files.remedy}"
            yield Risk(kind, f"{loss}. {remedy}", names=(service,))
        elif files.is_guarded:
            yield Risk(RiskKind.ANONYMOUS_FILES_LOST, f"{loss}: {files.remedy}", names=(service,))
        else:
            yield Risk(RiskKind.ANONYMOUS_FILES, loss)
    yield from (Risk(RiskKind.ANONYMOUS_FILES_UNCHECKED, text) for text in own.warnings)


def with_files(effect: DrainEffectView, node: Node, report: MountReport) -> DrainEffectView:
    """Add the files that a drain of the node takes from the service."""
    own = report.of(effect.service).on([node.id])
    here = {files.subject: files for files in own.files}.values()
    remedies = [f"to keep the files, {files.remedy}" for files in here if files.is_guarded]
    losses = (f"it would lose {files.subject}" for files in here)
    detail = "; ".join((*losses, effect.detail, *remedies, *own.warnings))
    return replace(effect, detail=detail, needs_force=effect.needs_force or bool(remedies), loses_files=bool(remedies))


def is_problem(files: Endangered) -> bool:
    """Whether the files need a user even before a command would delete them, since a crash deletes them too."""
    return isinstance(files, UnsavedDatabases) or bool(files.covered)


def unsaved_problem(cluster: str, files: Endangered) -> ProblemView:
    """The problem of a named volume that an anonymous one covers, or else of a service's databases."""
    kind = "volume" if files.covered else "workload"
    subject = f"{cluster}/{files.covered}" if files.covered else files.service
    return ProblemView(
        id=f"{kind}/{subject}/{'Covered' if files.covered else 'UnsavedDatabase'}",
        attention=Attention.NEEDS_YOU,
        kind=kind,
        subject=subject,
        name=files.covered or files.service,
        reason="VolumeCovered" if files.covered else "UnsavedDatabase",
        cause=files.cause,
        cluster=cluster,
        advice=f"To keep the {'data' if isinstance(files, UnsavedDatabases) else 'files'}, {files.remedy}.",
        command=f"skep doctor {cluster}" if files.covered else "",
    )
