"""Finds what a release changes of each service, and whether skep may roll it back unasked.

A release is all that was deployed since the last success, because a rollback undoes all of that.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import Flag, auto

from skep.model.databases.database_images import is_database_server
from skep.model.docker.engine import Task
from skep.model.docker.swarm_errors import is_failed_start
from skep.model.spec import Mount, WorkloadSpec
from skep.model.volumes.volumes import NO_DATA
from skep.planner.domains.watch import labels_digest
from skep.planner.render.stack_service import origin_of
from skep.planner.stacks.on_engine import with_restart
from skep.planner.volumes.databases import server_mounts

NO_SUCCESS = "no earlier deploy has succeeded"
_REMOVED = "has left the file, and could change data if it ran again"
_BEFORE_START = ("new", "pending", "assigned", "accepted", "preparing", "ready")
"""The states of a task whose program has yet to start."""

Services = Mapping[str, WorkloadSpec]
"""The workloads of a stack's revision, by the short names of their services."""


class Change(Flag):
    """The parts of a service that a release changes. A new config or secret changes the containers that mount it."""

    NONE = 0
    CONTAINERS = auto()
    LABELS = auto()
    OTHER = auto()


@dataclass(frozen=True, slots=True)
class Release:
    """The revisions of a stack since its last successful deploy.

    before: the services of that deploy. Empty if there was none.
    since: those of each later revision, newest first.
    renewed: the services that get new containers from the same spec: a tag has moved, or a failed job runs again.
    left_alone: the jobs that none of the later revisions has deployed.
    """

    before: Services
    since: Sequence[Services]
    renewed: Collection[str] = ()
    left_alone: Collection[str] = ()

    def versions(self, service: str) -> list[WorkloadSpec]:
        """The specs that the service has had since the last success, and in it."""
        return [services[service] for services in (*self.since, self.before) if service in services]

    def changes(self) -> dict[str, Change]:
        """The changed services. One that has only left the file is not among them."""
        found = dict.fromkeys(self.renewed, Change.CONTAINERS)
        for services in self.since:
            for name, spec in services.items():
                found[name] = found.get(name, Change.NONE) | _change(self.before.get(name), spec)
        return {name: found[name] for name in sorted(found) if found[name] and name not in self.left_alone}

    def has_new_program(self, service: str) -> bool:
        """Whether the service is new, or has had another image or command since the last success."""
        programs = {(spec.image, spec.command, spec.args) for spec in self.versions(service)}
        return service not in self.before or service in self.renewed or len(programs) > 1

    def databases(self) -> list[str]:
        """The services that are database servers in any of these revisions."""
        revisions = (*self.since, self.before)
        return sorted({name for services in revisions for name, spec in services.items() if is_database(spec)})


def _change(old: WorkloadSpec | None, new: WorkloadSpec) -> Change:
    if old is None:
        return Change.CONTAINERS | Change.LABELS
    before = origin_of(old)
    after = origin_of(new)
    change = Change.NONE
    if before.body.get("TaskTemplate") != after.body.get("TaskTemplate") or before.engine_only != after.engine_only:
        change |= Change.CONTAINERS
    if labels_digest(old) != labels_digest(new):
        change |= Change.LABELS
    return change or (Change.OTHER if before.body != after.body or old.count != new.count else Change.NONE)


@dataclass(frozen=True, slots=True)
class Reach:
    """How far a release has come. Services go by their short names.

    untouched: the services that it has not deployed or removed.
    idle: the scheduled jobs that have had no run since it began.
    jobs: the services that are awaited or have completed, whatever their restart policy.
    unstarted: the services that it has deployed, and that are known to have started no container since.
    """

    untouched: Collection[str] = ()
    idle: Collection[str] = ()
    jobs: Collection[str] = ()
    unstarted: Collection[str] = ()


def has_never_run(tasks: Sequence[Task]) -> bool:
    """Whether one of these tasks could not start, and none has. Swarm prepares the next attempt at once."""

    def is_refused(task: Task) -> bool:
        return not task.node_id or task.state == "rejected" or is_failed_start(task.error)

    return any(map(is_refused, tasks)) and all(is_refused(task) or task.state in _BEFORE_START for task in tasks)


def data_obstacle(release: Release, reach: Reach) -> str:
    """The reason why only a user may roll the release back, or "".

    An old version may damage data that a new one has migrated. So a release stays if a job has run, if a changed
    service writes a volume, or if a new program has run beside a database, which it may have migrated at its start.
    """
    if not release.before:
        return NO_SUCCESS
    changed = [name for name in release.changes() if name not in reach.untouched]
    removed = [name for name in release.before if name not in release.since[0] and name not in reach.untouched]

    def is_job(name: str) -> bool:
        return name in reach.jobs or any(
            _is_job(spec) and not origin_of(spec).options.domains for spec in release.versions(name)
        )

    def writes_data(name: str) -> bool:
        return any(_keeps_data(mount) for spec in release.versions(name) for mount in spec.mounts)

    have_run = [name for name in changed if name not in (*reach.idle, *reach.unstarted)]
    migrators = [name for name in have_run if release.has_new_program(name)]
    databases = release.databases() if migrators else []
    obstacles = [
        *(f"the job {name} may have changed data" for name in changed if is_job(name) and name not in reach.idle),
        *(f"{name} has changed, and writes a volume" for name in changed if writes_data(name)),
        *(f"{name} {_REMOVED}" for name in removed if is_job(name) or writes_data(name)),
        *(f"the new version of {migrators[0]} may have changed the data of {database}" for database in databases),
    ]
    return next(iter(obstacles), "")


def _keeps_data(mount: Mount) -> bool:
    """Whether the mount passes written data on to the next container, and that data must not be lost."""
    return bool(mount.source) and not (mount.read_only or mount.disposable or NO_DATA.fullmatch(mount.source))


def is_database(spec: WorkloadSpec) -> bool:
    """Whether the service is a database server, by its image, its `x-skep` or its mounts. Redis is none."""
    return is_database_server(spec.image) or bool(origin_of(spec).options.database or server_mounts(spec))


def _is_job(spec: WorkloadSpec) -> bool:
    return with_restart(spec).restart.is_one_shot or bool(spec.schedule)
