"""Finds the faults of new backup policies, and says in a plan what they will do."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, fields
from typing import NamedTuple

from skep.model.backup_policy import BackupPolicy, Keep, StackPolicy
from skep.model.errors import Fault, did_you_mean
from skep.model.formats.durations import duration_text, time_text
from skep.model.formats.timetable import first_due_times_s, in_words, next_due_s
from skep.model.remarks import Remark
from skep.model.restic.restic import Repository
from skep.model.spec import Mount, WorkloadSpec
from skep.model.volumes.volumes import Pin, VolumeSite, backup_policies
from skep.planner.explain.object_problems import listing
from skep.planner.volume_backups.database_files import file_notes
from skep.planner.volume_backups.members import Member, unsuited
from skep.planner.volumes.checks import writer_of
from skep.planner.volumes.pins import pinned_by


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    """A cluster as it would be after the request that brings the policies.

    specs: all its workloads.
    engines: the number of its plain Engines, or 0 for a Swarm.
    sites: where the request's volumes are, as far as that is known.
    refusal: why it has no backups at all, if so.
    """

    specs: Sequence[WorkloadSpec]
    engines: int
    sites: Mapping[str, VolumeSite]
    refusal: str = ""

    @property
    def pins(self) -> dict[str, Pin]:
        return {volume: site.pin for volume, site in self.sites.items() if site.pin}


def policy_faults(spec: WorkloadSpec, cluster: ClusterFacts, repositories: Collection[str]) -> Iterator[Fault]:
    """The faults of a workload's policies. For a stack, a path has the volume's full name in place of its key."""
    for index, mount in enumerate(spec.mounts):
        if (policy := mount.backup) is None:
            continue
        path = f"volumes.{mount.source}.x-skep.backup" if spec.stack else f"Mounts[{index}].Backup"
        if policy.to not in repositories:
            yield repository_fault(policy.to, repositories, f"{path}.to" if spec.stack else f"{path}.To")
        if policy.timezone and not policy.schedule and not spec.stack:
            yield Fault("is used only with Schedule; leave it out", f"{path}.Timezone")
        if why := cluster.refusal or why_unsuited(mount) or _why_scattered(mount.source, cluster):
            yield Fault(f"skep cannot back up this volume: {why}", path)
        elif other := next((peer for peer in cluster.specs if _has_other_policy(peer, mount)), None):
            yield Fault(f"volume {mount.source} has another policy in {_owner(other, spec)}; {_ONE_POLICY}", path)


def repository_fault(name: str, repositories: Collection[str], path: str) -> Fault:
    """The fault of a policy whose repository is unknown."""
    hint = did_you_mean(name, repositories) or _choices(repositories)
    return Fault(f"the server's settings have no [repositories.{name}]{hint}", path)


def _choices(repositories: Collection[str]) -> str:
    advice = ". Add it to skep.toml, and run `skep install`, or restart a server that you started yourself"
    return f"; repositories: {', '.join(repositories)}" if repositories else advice


def access_fault(repository: Repository, cluster: str, secrets: Collection[str], networks: Collection[str]) -> str:
    """What a Swarm with these secrets and networks lacks to reach the repository, or ""."""
    if not repository.secrets:
        return f"cluster {cluster} is a Swarm: add `secrets` to [repositories.{repository.name}]"
    missing_secrets = sorted({*repository.secrets.values()}.difference(secrets))
    missing = [f"secret {name}" for name in missing_secrets]
    if repository.network and repository.network not in networks:
        missing.append(f"network {repository.network}")
    if not missing:
        return ""
    if not missing_secrets:
        advice = ""
    elif repository.is_installed:
        advice = ". Run `skep install`, which delivers secrets only if they open the repository"
    else:
        advice = f". Run `docker secret create {missing_secrets[0]} FILE` on a manager"
    return f"repository {repository.name} needs {' and '.join(missing)}, which cluster {cluster} does not have{advice}"


def access_note(repository: Repository, cluster: str, secrets: Collection[str], networks: Collection[str]) -> str:
    """A plan's note about `access_fault`, or "". It holds also in the plan of the install that brings the secrets."""
    due_secrets = repository.secrets.values() if repository.is_installed else ()
    if fault := access_fault(repository, cluster, {*secrets, *due_secrets}, networks):
        return f"backups cannot work yet: {fault}"
    if access_fault(repository, cluster, secrets, networks):
        return f"backups begin only after `skep install` has opened repository {repository.name} with its secrets"
    return ""


_ONE_POLICY = "make them equal, or leave one out"


def why_unsuited(mount: Mount) -> str:
    """Why skep copies no data from or into this mount, or ""."""
    return reason.text if (reason := unsuited(mount)) else ""


def _why_scattered(volume: str, cluster: ClusterFacts) -> str:
    """Why the volume has no single copy that could be backed up, or ""."""
    site = cluster.sites.get(volume)
    pin = site.pin if site else None
    if pin and pin.exempt:
        return "its data is not on a node's disk" if pin.exempt == "remote" else "several nodes have their own copy"
    if cluster.engines == 1:  # all replicas share its copy
        return ""
    is_pinned = bool(pin and pin.labelled) or any(volume in pinned_by(spec) for spec in cluster.specs)
    keeps_replicas_together = is_pinned and not cluster.engines  # only a Swarm has pins
    for spec in cluster.specs:
        is_spread = spec.mode == "global" or (spec.count > 1 and not keeps_replicas_together)
        if is_spread and volume in writer_of(spec).sources:
            return f"{spec.name} has several replicas, and no pin keeps them on one node"
    return ""


def _has_other_policy(spec: WorkloadSpec, mount: Mount) -> bool:
    policies = (own.backup for own in (*spec.mounts, mount) if own.source == mount.source)
    return len({policy.as_written() for policy in policies if policy}) > 1


def _owner(other: WorkloadSpec, spec: WorkloadSpec) -> str:
    """Name the place where the user finds the `other` workload's policy."""
    if other.stack and spec.stack and other.stack.stack == spec.stack.stack:
        return f"service {other.name}, which --prune removes"
    return f"stack {other.stack.stack}" if other.stack else f"workload {other.name}"


# --- Plans


class _VolumeBackups(NamedTuple):
    """A volume's policy, and the services that each of its backups `stops`."""

    policy: BackupPolicy
    stops: tuple[str, ...]


def policy_notes(
    volumes: Collection[str],
    before: Sequence[WorkloadSpec],
    after: Sequence[WorkloadSpec],
    now_s: float,
    members: Collection[str] = (),
    *,
    can_freeze: bool = True,
) -> Iterator[Remark]:
    """Describe the backups of each of the `volumes` whose policy changes, or whose backup stops other services.

    `before` and `after` are the cluster's workloads. `members` are the volumes that belong to a stack's set afterwards.
    Unless the cluster `can_freeze`, a backup `while: frozen` stops its writers too.
    """
    old = _backups_by_volume(before, can_freeze=can_freeze)
    new = _backups_by_volume(after, can_freeze=can_freeze)
    for volume in sorted(volumes):
        if volume in old and volume not in new:
            change = "joins its stack's backup" if volume in members else "is no longer backed up"
            yield Remark(f"volume {volume} {change}. Its snapshots stay in repository {old[volume].policy.to}")
        elif new.get(volume) != old.get(volume):
            yield Remark(_backups_text(volume, new[volume], now_s))
            yield from file_notes([Member(volume, new[volume].policy.while_)], after)


def _backups_by_volume(specs: Sequence[WorkloadSpec], *, can_freeze: bool) -> dict[str, _VolumeBackups]:
    policies = backup_policies(specs)
    writers = sorted(map(writer_of, specs), key=lambda writer: writer.name) if policies else []

    def stopped_for(volume: str, policy: BackupPolicy) -> tuple[str, ...]:
        if policy.while_ == "running" or (policy.while_ == "frozen" and can_freeze):
            return ()
        return tuple(writer.name for writer in writers if volume in writer.sources and not writer.once)

    return {volume: _VolumeBackups(policy, stopped_for(volume, policy)) for volume, policy in policies.items()}


def policy_text(policy: BackupPolicy | None, now_s: float) -> str:
    """Describe a policy in a line, or return "" without one."""
    if policy is None:
        return ""

    def when(schedule: str) -> str:
        next_s = next_due_s(schedule, policy.timezone, now_s) if schedule else None
        if not next_s:
            return "only on a command"
        due = due_text(schedule, policy.timezone, now_s)
        is_interval = "@every" in schedule  # its words name no time of day
        return f"{due}, next at {time_text(next_s)}" if is_interval else due

    text = f"backups go to {policy.to} {when(policy.schedule)}; keeps {_rules(policy.keep) if policy.keep else 'all'}"
    if isinstance(policy, StackPolicy):
        if policy.every_s:
            text += f"; frequent backups run every {duration_text(policy.every_s)}"
        if policy.before_release:
            text += "; a backup precedes each release"
        text += f"; drills run {when(policy.drill)}"
    return text


def _backups_text(volume: str, backups: _VolumeBackups, now_s: float) -> str:
    """Describe a volume's backups in a plan: where and when they go, their outage, and which are kept."""
    policy, stops = backups
    when = (
        due_text(policy.schedule, policy.timezone, now_s)
        if policy.schedule
        else f"only by `skep volume backup {volume}`"
    )
    outage = "No service stops for it"
    if stops and policy.has_implied_schedule:
        outage = f"A backup by hand stops {listing(list(stops))}. A nightly one fails if it cannot freeze them instead"
    elif stops:
        limit = duration_text(policy.stop_deadline_s)
        outage = f"Each backup stops {listing(list(stops))} while it reads the volume again, for at most {limit}"
    return f"volume {volume} is backed up to {policy.to} {when}. {outage}. {kept_text(policy.keep)}"


def due_text(schedule: str, timezone: str, now_s: float) -> str:
    """Say when a schedule is due. One without plain words gets its next times, which show a misplaced field."""
    if words := in_words(schedule, timezone):
        return words
    return f"at {', '.join(map(time_text, first_due_times_s(schedule, timezone, now_s)))} and so on"


def kept_text(keep: Keep | None) -> str:
    """A sentence about the backups that stay, without its full stop."""
    if keep is None:
        return "All backups are kept"
    return f"From the next backup on, only these are kept: {_rules(keep)}"


def _rules(keep: Keep) -> str:
    return ", ".join(f"{rule.name} {count}" for rule in fields(keep) if (count := getattr(keep, rule.name)))
