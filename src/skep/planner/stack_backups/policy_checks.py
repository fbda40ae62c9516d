"""Finds the faults of a stack's new backup policy and commands, and says in a deploy's plan what they will do.

The policy backs the stack up in *sets*. Its *members* are the volumes that a set holds; other data stays *outside*.
"""

import posixpath
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model.app_jobs import SCRATCH_PREFIX
from skep.model.backup_policy import AUTO, StackPolicy
from skep.model.builds.builds import is_build
from skep.model.databases.databases import SERVERS, is_within
from skep.model.errors import Fault
from skep.model.formats.durations import duration_text
from skep.model.remarks import Remark, as_notes
from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.stack import StackContents
from skep.model.volume_backups.transfers import TransferItem
from skep.model.volumes.volumes import Pin, backup_policies
from skep.planner.explain.object_problems import listing
from skep.planner.render.stack_service import origin_of
from skep.planner.volume_backups.database_files import file_notes
from skep.planner.volume_backups.dependency_order import graph_of, stopped_for
from skep.planner.volume_backups.freezes import NO_IMPLIED_STOP
from skep.planner.volume_backups.members import Member, Membership, members_of, services_of
from skep.planner.volume_backups.policy_checks import ClusterFacts, due_text, kept_text, repository_fault
from skep.planner.volume_backups.stop_estimates import stop_notes

_PATH = "x-skep.backup"

_NEEDS_POLICY = "needs a backup policy of the stack; add `x-skep: {backup: REPOSITORY}` at the top of the file"


def set_faults(
    stack: str, contents: StackContents, cluster: ClusterFacts, repositories: Collection[str]
) -> Iterator[Fault]:
    """The faults of the stack's policy and commands, with paths as in its file."""
    policy = contents.backup
    services = services_of(stack, cluster.specs)
    if policy is None:
        paths = (f"services.{service.name}.x-skep" for service in contents.services if service.options.has_jobs)
        if not contents.sandbox:  # its commands serve the restore of its original's backups
            yield from (Fault(_NEEDS_POLICY, path) for path in paths)
        return
    if policy.to not in repositories and not policy.implied:  # it must not refuse a rollback, and a deploy replaces it
        yield repository_fault(policy.to, repositories, f"{_PATH}.to")
    if cluster.refusal or cluster.engines:
        why = cluster.refusal or "that needs a Swarm. On plain Engines, give each volume its own policy"
        yield Fault(f"skep cannot back up this stack as one: {why}", _PATH)
        return
    data = members_of(stack, policy, cluster.specs, cluster.pins)
    for member in data.members:
        if member.volume.startswith(SCRATCH_PREFIX):
            yield Fault(f"rename volume {member.volume}: {SCRATCH_PREFIX} begins the names of skep's own", _PATH)
    whiles = {volume for service in contents.services for volume, _ in service.options.whiles}
    for outsider in (outsider for outsider in data.outside if outsider.source in whiles):
        yield Fault(
            f"the volume is outside the stack's backup: {outsider.reason.text}", f"volumes.{outsider.source}.{_PATH}"
        )
    for service in (service for service in contents.services if service.options.has_jobs or service.options.dump_of):
        spec = services[service.name]
        for key, message in _command_faults(spec, services, data):
            yield Fault(message, f"services.{service.name}.x-skep.{'database' if service.options.database else key}")
        yield from (Fault(message, f"services.{service.name}.x-skep.database") for message in _database_faults(spec))


def keep_faults(earlier: StackPolicy | None, policy: StackPolicy | None) -> Iterator[Fault]:
    """The fault of an `every` whose implied `keep` would delete the backups of a policy that has kept them all."""
    if earlier and earlier.keep is None and policy and policy.implied_keep:
        yield Fault(
            "would delete older backups, which the deployed policy keeps for ever. "
            "Say which ones stay, such as with `keep: {daily: 7, weekly: 4, monthly: 12}`",
            f"{_PATH}.every",
        )


def _database_faults(spec: WorkloadSpec) -> Iterator[str]:
    """The reasons why the recipe of a service's `database` could not run, or log in."""
    options = origin_of(spec).options
    if not options.database:
        return
    if options.dump or options.load:
        yield "replaces `dump` and `load`; remove them"
    variables = dict(spec.env)
    server = SERVERS[options.database]
    if fault := server.image_fault(spec.image) or server.login_fault(variables):
        yield fault
    files = [posixpath.join("/run/secrets", secret.target or secret.source) for secret in spec.secrets]
    files += (posixpath.join("/", config.target or config.source) for config in spec.configs)
    unshared = ["/run/secrets", *(mount.target for mount in spec.mounts)]  # any other file may be in the image
    for name in server.login_variables(variables):
        path = posixpath.normpath(variables.get(f"{name}_FILE", ""))
        if path not in files and any(is_within(path, folder) for folder in unshared):
            yield f"{name}_FILE must name a secret or config of the service, because the dump gets none of its mounts"


def _command_faults(
    spec: WorkloadSpec, services: Mapping[str, WorkloadSpec], data: Membership
) -> Iterator[tuple[str, str]]:
    """The faults of a service's `dump`, `load` and `verify`, each with the key of `x-skep` that it concerns."""
    options = origin_of(spec).options
    mounted = {mount.source for mount in spec.mounts}
    volume = options.dump_of
    key = "dump" if options.is_dumped else "verify"
    if spec.restart.once or spec.schedule:
        yield key, "needs a service that keeps running, but this one is a job"
    if not (volume or options.is_dumped or options.load):
        if not any(member.volume in mounted and not member.dumped_by for member in data.members):
            yield key, "has nothing to verify: the service has no dump, and mounts no files of the stack's backup"
        return
    if not (volume in mounted and (options.database or (options.dump and options.load))):
        yield "dump", "needs `load`, and a volume of the service in `dump_of`"
    elif outsider := next((outsider for outsider in data.outside if outsider.source == volume), None):
        yield "dump_of", f"volume {volume} is outside the stack's backup: {outsider.reason.text}"
    elif all(mount.read_only for mount in spec.mounts if mount.source == volume):
        yield "dump_of", f"the service mounts volume {volume} read-only, so `load` could not fill it"
    elif others := [name for name, other in services.items() if other is not spec and _dumped(other) == volume]:
        yield "dump_of", f"service {others[0]} dumps volume {volume} too; keep one dump"
    if "host" in spec.networks:
        yield key, "reaches the service by its name, which the host network lacks; use an overlay network"


def _dumped(spec: WorkloadSpec) -> str:
    return origin_of(spec).options.dump_of


# --- Plans


@dataclass(frozen=True, slots=True)
class PolicyEffects:
    """The effects of a stack's policy. A plan describes them when they change.

    stops: the services that each backup stops.
    unchecked: the services with commands whose file has no health check.
    file_notes: the risks of the volumes that are read while in use, and the dumps that would save a stop.
    databases: the services whose new images get a drill. Those have `x-skep.database`, and are in no sandbox.
    freezes: the services that a backup freezes if they write meanwhile.
    lacks_freeze: the policy asks for a freeze, and the cluster cannot do that. `data` has those members as stopped.
    is_guarded: data outside the volumes would not go unnoticed.
    """

    policy: StackPolicy
    data: Membership
    stops: tuple[str, ...]
    unchecked: tuple[str, ...]
    file_notes: tuple[Remark, ...]
    databases: tuple[str, ...]
    freezes: tuple[str, ...]
    lacks_freeze: bool
    has_builds: bool
    is_guarded: bool


def policy_effects(
    stack: str,
    contents: StackContents,
    specs: Sequence[WorkloadSpec],
    pins: Mapping[str, Pin],
    *,
    can_freeze: bool = True,
) -> PolicyEffects | None:
    """Work out the effects of a stack's policy, or None if it has none. `specs` are all workloads of the cluster."""
    if contents.backup is None:
        return None
    data = members_of(stack, contents.backup, specs, pins)
    frozen = {member.volume for member in data.members if member.while_ == "frozen"}
    lacks_freeze = bool(frozen) and not can_freeze
    if lacks_freeze:
        members = (replace(member, while_="stopped") if member.volume in frozen else member for member in data.members)
        data = replace(data, members=tuple(members))
    stopped = {member.volume for member in data.members if member.while_ == "stopped"}
    stops = stopped_for(stopped, specs, graph_of([StackSpec(stack, contents)]))
    freezes = tuple(name for name in stopped_for(frozen, specs, graph_of([])) if name not in stops)
    commanded = (spec for spec in services_of(stack, specs).values() if origin_of(spec).options.commands)
    waited_for = (spec for spec in commanded if not origin_of(spec).options.database)  # a recipe has its own check
    unchecked = tuple(spec.name for spec in waited_for if not (spec.health_check and spec.health_check.test))
    drilled = () if contents.sandbox else services_of(stack, specs).values()
    databases = tuple(spec.name for spec in drilled if origin_of(spec).options.database)
    notes = tuple(file_notes(data.members, specs))
    has_builds = any(is_build(spec.image) for spec in services_of(stack, specs).values())
    is_guarded = all(origin_of(spec).options.unsaved != "ignore" for spec in services_of(stack, specs).values())
    return PolicyEffects(
        contents.backup, data, tuple(stops), unchecked, notes, databases, freezes, lacks_freeze, has_builds, is_guarded
    )


def set_notes(
    stack: str, effects: PolicyEffects, sizes: Mapping[str, int | None], now_s: float, *, is_first: bool = False
) -> Iterator[Remark]:
    """Describe the backups of a stack. `sizes` are those of its volumes, as far as they are known.

    A policy that `is_first` of its stack gets a single note, if it is complete and needs no compromise.
    """
    members = effects.data.members
    if members and is_first and _is_usual(effects):
        yield Remark(_summary(stack, effects, now_s))
    elif members:
        yield from as_notes(_backup_notes(stack, effects, now_s))
        if effects.stops and effects.policy.has_implied_schedule:
            yield _implied_stop_note(effects)
        elif effects.stops:
            yield from as_notes(_stop_notes(stack, effects, sizes))
        if effects.policy.every_s:
            yield _frequent_note(stack, effects)
        yield Remark(_drill_note(stack, effects, now_s))
    elif effects.has_builds:
        yield Remark(f"stack {stack} saves its builds in repository {effects.policy.to}. Its policy covers no volume")
    elif effects.is_guarded and not effects.data.outside:  # `skep add` gives a policy to a stack without data too
        yield Remark(f"the backup policy of stack {stack} covers no volume yet")
    else:
        yield Remark.warning(f"keep the data in a named volume: the backup policy of stack {stack} covers no volume")
    yield from effects.file_notes
    yield from as_notes(
        f"{outsider.title} is not in the stack's backup: {outsider.reason.text}" for outsider in effects.data.outside
    )
    for name in effects.unchecked:
        yield Remark.warning(f"give {name} a `healthcheck`, unless its image has one: restores and drills wait for it")


def changed_set_notes(
    stack: str, old: PolicyEffects | None, new: PolicyEffects, sizes: Mapping[str, int | None], now_s: float
) -> list[Remark]:
    """The `set_notes` of a change. Descriptions that stay as they were are left out, and risks never are.

    Another repository gets all notes, because `keep` then applies to its backups. So does a change that no note shows.
    """
    if new == old:
        return []
    notes = [*set_notes(stack, new, sizes, now_s, is_first=old is None)]
    if old is None or old.policy.to != new.policy.to or {*notes} <= {*set_notes(stack, old, sizes, now_s)}:
        return notes
    described = as_notes([*_backup_notes(stack, old, now_s), _drill_note(stack, old, now_s)])
    return [note for note in notes if not old.data.members or note not in described]


def _is_usual(effects: PolicyEffects) -> bool:
    """Whether a policy has all parts of `backup: NAME`, stops no service, and saves all members each time."""
    policy = effects.policy
    is_complete = bool(policy.schedule and policy.drill and policy.keep and policy.before_release)
    return is_complete and not effects.stops and not (policy.every_s and _needing_a_stop(effects))


def summaries(stack: str, effects: PolicyEffects, now_s: float) -> dict[Remark, Remark]:
    """The single note about a usual first policy, with its brief form: the data that is saved, and for how long."""
    if not (effects.data.members and _is_usual(effects)):
        return {}
    policy = effects.policy
    frequent = f", and every {duration_text(policy.every_s)}" if policy.every_s else ""
    content = ", ".join(map(_content_text, effects.data.members))
    when = due_text(policy.schedule, policy.timezone, now_s) + frequent
    brief = f"will be backed up to {policy.to} {when}: {content}. {kept_text(policy.keep)}"
    return {Remark(_summary(stack, effects, now_s)): Remark(brief)}


def _summary(stack: str, effects: PolicyEffects, now_s: float) -> str:
    policy = effects.policy
    frequent = f"every {duration_text(policy.every_s)}, " if policy.every_s else ""
    when = f"{due_text(policy.schedule, policy.timezone, now_s)}, {frequent}and before each new image"
    content = ", ".join(map(_content_text, effects.data.members))
    freeze = _outage_text(effects) if effects.freezes else ""
    return (
        f"stack {stack} is backed up to {policy.to} {when}{_release_limit(effects)}: {content}{freeze}. "
        f"{kept_text(policy.keep)}. A drill runs {due_text(policy.drill, policy.timezone, now_s)}"
    )


def _needing_a_stop(effects: PolicyEffects) -> list[str]:
    """The volumes whose files only a backup with a stop saves."""
    return [member.volume for member in effects.data.members if member.while_ == "stopped" and not member.dumped_by]


def _backup_notes(stack: str, effects: PolicyEffects, now_s: float) -> Iterator[str]:
    """Say where and when the stack is backed up, and what the backups hold."""
    policy = effects.policy
    members = effects.data.members
    times = [due_text(policy.schedule, policy.timezone, now_s)] if policy.schedule else []
    if policy.before_release:
        times.append(f"before each new image{_release_limit(effects)}")
    when = ", and ".join(times) or f"only by `skep stack backup {stack}`"
    volumes = ", ".join(map(_content_text, members))
    yield f"stack {stack} is backed up to {policy.to} {when}{_outage_text(effects)}"
    yield f"each backup holds {volumes}. {kept_text(policy.keep)}"


def _implied_stop_note(effects: PolicyEffects) -> Remark:
    """Say what the usual schedule does about volumes that need a stop."""
    names = listing(list(effects.stops))
    if effects.lacks_freeze:
        return Remark.warning(f"the nightly backup will fail, because it would have to stop {names}. {NO_IMPLIED_STOP}")
    return Remark(
        f"a backup by hand stops {names}. The nightly one only freezes the writers, unless you write a `schedule`"
    )


def _frequent_note(stack: str, effects: PolicyEffects) -> Remark:
    """Say what the frequent backups will save. If that is nothing, this is a warning."""
    members = effects.data.members
    backups = f"the frequent backups of stack {stack}, every {duration_text(effects.policy.every_s)},"
    stopped = _needing_a_stop(effects)
    if not stopped:
        return Remark(f"{backups} stop no service")
    why = f"they stop no service, and the files of {listing(stopped)} need a stop"
    if any(member.dumped_by for member in members):
        return Remark(f"{backups} save only its dumps: {why}")
    remedy = "`while: running`" if effects.lacks_freeze else "`while: frozen`"
    return Remark.warning(f"{backups} will save nothing: {why}. Give a database `database`, and other files {remedy}")


def _content_text(member: Member) -> str:
    """The part of a backup that comes from this volume."""
    if not member.dumped_by:
        return member.volume
    return f"the dump of {member.dumped_by} (no other files of {member.volume}, such as settings)"


def _release_limit(effects: PolicyEffects) -> str:
    """The words that limit the backup before a release, or "" if it is always complete."""
    are_dumped = [bool(member.dumped_by) for member in effects.data.members]
    if effects.policy.before_release is True or all(are_dumped):
        return ""
    if effects.stops:
        return " (only its dumps)" if any(are_dumped) else " (if you agree to its stop)"
    is_limited = effects.policy.before_release == AUTO and any(are_dumped)
    return " (only its dumps, if the files take over a minute)" if is_limited else ""


def _outage_text(effects: PolicyEffects) -> str:
    """The sentence on what a backup costs the services, apart from the stops that `_stop_notes` describes."""
    if effects.lacks_freeze and effects.stops:
        return ". It needs a stop, because skep can freeze services only on hosts with SSH and systemd"
    if effects.stops:
        return ""
    if effects.freezes:
        fallback = "" if effects.policy.has_implied_schedule else ", and needs a stop only if that fails"
        return f". It may freeze {listing(list(effects.freezes))} for a moment{fallback}"
    return ". No service stops for it"


def _drill_note(stack: str, effects: PolicyEffects, now_s: float) -> str:
    """Say when drills run, and what they need."""
    policy = effects.policy
    times = [due_text(policy.drill, policy.timezone, now_s)] if policy.drill else []
    if effects.databases:
        times.append(f"after the first backup of each image of {listing(list(effects.databases))}")
    if not times:
        return f"a drill tests the restore only by `skep stack drill {stack}`"
    needs = "It downloads the backup, and needs disk space for a second copy of the data"
    if dumpers := [f"{stack}_{member.dumped_by}" for member in effects.data.members if member.dumped_by]:
        needs += f", and memory for a second {listing(dumpers)}"
    return f"a drill tests the restore {', and '.join(times)}. {needs}"


def _stop_notes(stack: str, effects: PolicyEffects, sizes: Mapping[str, int | None]) -> Iterator[str]:
    """Describe the stop of each backup.

    A deploy's plan starts no job to measure a volume. Its estimate assumes that one node reads them all.
    """
    stop_s = effects.policy.stop_deadline_s
    stopped = (member.volume for member in effects.data.members if member.while_ == "stopped")
    items = [TransferItem(volume, size_bytes=sizes.get(volume)) for volume in stopped]
    stops = f"each backup stops {listing(list(effects.stops))}, for at most {duration_text(stop_s)}"
    if any(item.size_bytes is None for item in items):
        yield f"{stops}. `skep stack backup {stack} --dry-run` estimates the stop"
    else:
        yield from (stops, *stop_notes(items, stop_s, len(effects.stops), 0.0))


def joining_notes(new: PolicyEffects, before: Sequence[WorkloadSpec]) -> Iterator[Remark]:
    """Warn about the volumes that give up their own policies to join the set.

    The backup before a release takes the stack as it runs, so it lacks the volumes that still have a policy.
    """
    if not new.policy.before_release:
        return
    joining = backup_policies(before).keys() & {member.volume for member in new.data.members}
    for volume in sorted(joining):
        yield (
            Remark.warning(
                f"first run `skep volume backup {volume} --wait` if an image changes: "
                f"`before_release` covers volume {volume} only after this deploy"
            )
        )


def displaced_notes(
    stacks: Mapping[str, str], after: Sequence[WorkloadSpec], pins: Mapping[str, Pin]
) -> Iterator[Remark]:
    """Name the volumes that a deploy takes out of other stacks' sets. `stacks` has the present stack of each."""
    for volume, stack in sorted(stacks.items()):
        for outsider in members_of(stack, None, after, pins).outside:
            if outsider.source == volume:
                yield Remark.warning(f"stack {stack} no longer backs up volume {volume}: {outsider.reason.text}")


def leaving_notes(
    stack: str, old: PolicyEffects, new: PolicyEffects | None, specs: Sequence[WorkloadSpec]
) -> Iterator[Remark]:
    """Name what the stack's sets no longer cover."""
    if new is None:
        yield Remark(f"stack {stack} is no longer backed up as one. Its backups stay in repository {old.policy.to}")
        return
    covered = {member.volume for member in new.data.members} | backup_policies(specs).keys()
    dumped = {member.volume for member in new.data.members if member.dumped_by}
    for member in old.data.members:
        if member.volume not in covered:
            yield Remark(f"volume {member.volume} is no longer backed up. Its data expires with the earlier backups")
        elif member.dumped_by and member.volume not in dumped:
            yield Remark.warning(
                f"the earlier backups have a dump of {member.volume}, which cannot be restored without `load`"
            )
