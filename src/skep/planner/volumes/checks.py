"""Finds what a new spec would do to data: the faults that refuse it, and the warnings of its plan."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model.docker.engine import Service, Task, is_job
from skep.model.docker.images import repository
from skep.model.json import list_at, object_at, value_at
from skep.model.spec import Mount, WorkloadSpec
from skep.model.stack import NAMESPACE_LABEL
from skep.model.swarm.service_drain import is_updating, written_mounts
from skep.model.volumes.volumes import (
    NO_DATA,
    VolumeSite,
    VolumeState,
    constraint_of,
    is_local,
    is_on_disk,
    kept_volumes,
)
from skep.planner.explain.object_problems import listing
from skep.planner.render.constraints import constraint_parts
from skep.planner.render.service_spec import handover_s, image_of
from skep.planner.render.stack_service import replicas_of
from skep.planner.volumes.pins import excluded, pinned_by, start_empty, unmet_constraints


def data_mounts(spec: WorkloadSpec) -> list[Mount]:
    """The volumes and host paths in which the workload may write data that must be kept."""
    mounts = (
        mount for mount in spec.mounts if mount.type in ("volume", "bind") and not (mount.read_only or mount.disposable)
    )
    return [mount for mount in mounts if mount.type == "volume" or not NO_DATA.fullmatch(mount.source)]


# --- Two servers on one directory


@dataclass(frozen=True, slots=True)
class Writer:
    """A service, with the volumes and host paths that it writes.

    program: its image without the tag, its command and its arguments. By these a renamed service is recognised.
    once: it is never restarted, as a job.
    is_busy: one of its tasks is known to run.
    """

    name: str
    sources: frozenset[str]
    program: tuple[object, ...]
    stack: str = ""
    once: bool = False
    is_busy: bool = False


def writer_of(spec: WorkloadSpec) -> Writer:
    """Describe a declared workload as a writer. One without replicas writes nothing."""
    runs = spec.count or spec.mode == "global"
    sources = frozenset(
        mount.source for mount in data_mounts(spec) if runs and mount.source and "{{" not in mount.source
    )
    program = (repository(spec.image), spec.command, spec.args)
    return Writer(spec.name, sources, program, spec.stack.stack if spec.stack else "", spec.restart.once)


def live_writer(service: Service, tasks: Sequence[Task]) -> Writer:
    """Describe a live service as a writer, even one that skep does not manage.

    An unfinished update may return to its old mounts, so those count too.
    """
    spec = service.spec
    container = object_at(service.spec, "TaskTemplate", "ContainerSpec")
    is_once = is_job(spec) or value_at(spec, "TaskTemplate", "RestartPolicy", "Condition") == "none"
    earlier = written_mounts(replace(service, spec=service.previous_spec or {})) if is_updating(service) else []
    mounts = [*written_mounts(service), *earlier] if is_once or replicas_of(spec) else []
    sources = frozenset(str(mount["Source"]) for mount in mounts if mount.get("Source"))
    program = (repository(image_of(spec)), *(tuple(list_at(container, key)) for key in ("Command", "Args")))
    is_busy = any(task.state == "running" for task in tasks)
    return Writer(service.name, sources, program, service.labels.get(NAMESPACE_LABEL, ""), is_once, is_busy)


def second_writers(
    spec: WorkloadSpec, request: Mapping[str, Writer], running: Mapping[str, Writer], pruned: Collection[str]
) -> Iterator[str]:
    """Refuse a service that takes over the data of one that still runs, as after a rename.

    Services may share data if they do so in one request, have done so before, or run different programs in different
    stacks.
    """
    new = request[spec.name]
    taken = _taken(new, running)
    for old in (writer for name, writer in running.items() if name != new.name and name not in pruned):
        kept = request[old.name].sources if old.name in request else frozenset()
        if not (both := sorted(taken & (old.sources - kept))) or not _may_overlap(new, old):
            continue
        if old.name in request:
            advice = f"First deploy without the mount on {old.name}, or scale that to 0"
        elif old.stack and old.stack == new.stack:
            advice = f"Use --prune, which stops {old.name} first"
        elif old.program == new.program:
            advice = f"Remove {old.name} first, or scale it to 0. If they are meant to share it, apply them together"
        else:
            continue
        yield f"{_harm(new, old, both)}. {advice}"


def revived_writers(new: Writer, running: Mapping[str, Writer], declared: Collection[str]) -> Iterator[str]:
    """Refuse to scale a stack's service up from 0 beside itself under another name. `declared` are in the file."""
    for old in running.values():
        is_renamed = _is_twin(new, old) and not (new.name in declared and old.name in declared)
        if is_renamed and _may_overlap(new, old) and (both := sorted(_taken(new, running) & old.sources)):
            yield f"{_harm(new, old, both)}. Scale {old.name} to 0 first"


def awaited_writer(spec: WorkloadSpec, before: WorkloadSpec | None, deleted: Iterable[WorkloadSpec]) -> str:
    """Say which deleted workload may still write data that this one did not write `before`. Empty if none."""
    taken = writer_of(spec).sources - (writer_of(before).sources if before else frozenset())
    for old in deleted:
        if both := sorted(taken.intersection(mount.source for mount in data_mounts(old))):
            return f"waiting until {old.name} is deleted, because it may still write to {_named(both)}"
    return ""


def _taken(new: Writer, running: Mapping[str, Writer]) -> frozenset[str]:
    """The volumes and paths that the service is to write, and does not write yet."""
    return new.sources - (running[new.name].sources if new.name in running else frozenset())


def _is_twin(new: Writer, old: Writer) -> bool:
    """Whether both run the same program in the same stack, as a renamed service does."""
    return bool(old.stack) and (old.stack, old.program) == (new.stack, new.program)


def _may_overlap(new: Writer, old: Writer) -> bool:
    """Whether the two could be servers that run at the same time.

    Jobs share data freely. But a server may be declared without restarts too, and then be renamed.
    """
    return not (new.once or old.once) or (old.is_busy and _is_twin(new, old))


def _harm(new: Writer, old: Writer, sources: Sequence[str]) -> str:
    return f"{new.name} would write to {_named(sources)} while {old.name} still does, which can destroy the data"


def _named(sources: Sequence[str]) -> str:
    """List volumes and host paths for a message. The word "volume" is added only if there is no path."""
    names = listing(list(sources))
    if any(source.startswith("/") for source in sources):
        return names
    return f"volume {names}" if len(sources) == 1 else f"volumes {names}"


# --- Pins


def pin_faults(spec: WorkloadSpec, before: WorkloadSpec | None, sites: Mapping[str, VolumeSite]) -> Iterator[str]:
    """Refuse new constraints and limits that keep a service from its data."""
    for volume in kept_volumes(spec):
        if constraint_of(volume) in spec.constraints:
            yield f"remove the constraint {constraint_of(volume)}: skep adds it by itself"
        site = sites.get(volume)
        if site is None or site.pin is None or site.node is None or site.pin.exempt or site.pin.strayed_to:
            continue
        known = before.constraints if before and volume in kept_volumes(before) else ()
        follows = spec.name in site.services if spec.count > 1 else spec.name not in site.unpinned
        is_bound = volume in pinned_by(spec) or (site.pin.labelled and spec.mode == "replicated" and follows)
        if is_bound and (
            new := [constraint for constraint in unmet_constraints(spec, site.node) if constraint not in known]
        ):
            last_resort = start_empty(volume, kept_volumes(before or spec))
            yield f"{excluded(site, new)}. Change the constraint, or first {last_resort}"
        has_pin = site.pin.labelled and before is not None and volume in pinned_by(before)
        if has_pin and spec.mode == "replicated" and 0 < (spec.max_per_node or 0) < spec.count:
            yield (
                f"volume {volume} keeps all replicas on node {site.pin.node_name}, so only {spec.max_per_node} of "
                f"{spec.count} could start. Remove the limit per node. If the volume is a cache, mark it disposable"
            )


# --- Warnings


def unpinned_data(spec: WorkloadSpec, pinned: Collection[str]) -> Iterator[str]:
    """Warn about data on a Swarm that no pin protects. `pinned` are the volumes whose constraint the service gets."""
    mounts = data_mounts(spec)
    name = spec.name
    local = [mount.source for mount in mounts if is_local(mount)]
    is_several = spec.mode == "global" or spec.count > 1
    if is_several and (shared := [volume for volume in local if volume in pinned and spec.mode != "global"]):
        flag = "`x-skep: {disposable: true}`" if spec.stack else "`Disposable: true`"
        yield (
            f"all replicas of {name} share one host, and write to {_named(shared)} at the same time. "
            f"If that is only a cache, give it {flag}, which lets them spread"
        )
    elif is_several and local and not _has_one_node(spec):
        yield f"{name} may run on several nodes, so skep does not pin {_named(local)}: each node has its own copy"
    elif local and (spec.updating.order == "start-first" or (spec.updating.max_surge and not spec.stack)):
        yield f"{name} starts each release before it stops the old one, so both write to {_named(local)} for a while"
    if is_several and local and handover_s(spec):
        yield f"if a replica of {name} needs over a minute to stop, its successor also writes to {_named(local)}"
    if anonymous := [mount.target for mount in mounts if not mount.source]:
        yield f"{name} loses {listing(anonymous)} with each new container. To keep the data, name the volume"
    loose = [
        mount.source
        for mount in mounts
        if mount.source and not is_local(mount) and is_on_disk(mount.driver, mount.options)
    ]
    if loose and not (spec.mode == "global" or pinned or _has_one_node(spec)):
        yield f"skep cannot pin {_named(loose)}: if Swarm moves {name} to another node, that data stays behind"


def new_volumes_note(volumes: Sequence[str], unasked: Sequence[str]) -> str:
    """The note about volumes that no node was seen to have. `unasked` are the nodes where skep cannot look."""
    is_one = len(volumes) == 1
    subject = f"volume {volumes[0]}" if is_one else f"volumes {', '.join(volumes)}"
    if not unasked:
        return f"{subject} {'is new, and' if is_one else 'are new, and each'} will be pinned to one node"
    doubt = "counts as new, but it is unknown whether it" if is_one else "count as new, but it is unknown whether one"
    return (
        f"{subject} {doubt} exists on {listing([*unasked])}, where skep cannot look. "
        f"If it does, first run `skep volume pin {volumes[0] if is_one else 'VOLUME'} NODE`"
    )


def _has_one_node(spec: WorkloadSpec) -> bool:
    """Whether the workload's own constraints name a single node."""
    parts = map(constraint_parts, spec.constraints)
    return any(key.lower() in ("node.id", "node.hostname") and operator == "==" for key, operator, _ in parts)


def site_note(site: VolumeSite) -> str:
    """Say where a volume is that a service mounts for the first time under skep. Empty if that is not known."""
    node = site.pin.node_name if site.pin else ""
    if site.state is VolumeState.SPLIT:
        return f"volume {site.volume} is not pinned: several nodes may each have their own copy"
    if site.state is VolumeState.LOST:
        return f"volume {site.volume} was on {f'node {node}, which' if node else 'a node that'} has left the Swarm"
    if site.state is VolumeState.LEFT_BEHIND and site.pin:
        return f"volume {site.volume} has copies on {node} and {site.pin.strayed_to}: choose one with `skep volume pin`"
    return f"volume {site.volume} is on node {node}" if node and site.state is not VolumeState.REMOTE else ""
