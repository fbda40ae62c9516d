"""Finds the faults of new backup policies, and says in a plan what they will do."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, fields
from typing import NamedTuple

from skep.model.backup_policy import BackupPolicy, Keep, StackPolicy
from skep.model.durations import duration_text, time_text
from skep.model.errors import Fault, did_you_mean
from skep.model.restic import Repository
from skep.model.spec import Mount, WorkloadSpec
from skep.model.timetable import first_due_times_s, next_due_s
from skep.model.volumes import Pin, VolumeSite, backup_policies
from skep.planner.backups.members import unsuited
from skep.planner.explain.object_problems import listing
from skep.planner.volumes.checks import writer_of
from skep.planner.volumes.pins import pinned_by


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    """A cluster after the request.

    specs: all its workloads.
    engines: the number of its plain Engines, or 0 for a Swarm.
    sites: those of the request's volumes, as far as they are known.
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
        path, to = (f"volumes.{mount.source}.x-skep.backup", "to") if spec.stack else (f"Mounts[{index}].Backup", "To")
        if policy.to not in repositories:
            yield repository_fault(policy.to, repositories, f"{path}.{to}")
        if policy.timezone and not policy.schedule and not spec.stack:
            yield Fault("is used only with Schedule; leave it out", f"{path}.Timezone")
        if why := cluster.refusal or why_unsuited(mount) or _scattered(mount.source, cluster):
            yield Fault(f"skep cannot back up this volume: {why}", path)
        elif other := next((one for one in cluster.specs if _differs(one, mount)), None):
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
    names = sorted({*repository.secrets.values()}.difference(secrets))
    missing = [f"secret {one}" for one in names]
    missing += [f"network {repository.network}"] if repository.network and repository.network not in networks else []
    if not missing:
        return ""
    advice = f". Run `docker secret create {names[0]} FILE` on a manager" if names else ""
    advice = ". Run `skep install`" if names and repository.is_installed else advice
    return f"repository {repository.name} needs {' and '.join(missing)}, which cluster {cluster} does not have{advice}"


_ONE_POLICY = "make them equal, or leave one out"


def why_unsuited(mount: Mount) -> str:
    """Why skep copies no data from or into this mount, or ""."""
    return reason.text if (reason := unsuited(mount)) else ""


def _scattered(volume: str, cluster: ClusterFacts) -> str:
    """Why the volume has no single copy."""
    site = cluster.sites.get(volume)
    if site and site.pin and site.pin.exempt:
        return (
            "its data is not on a node's disk" if site.pin.exempt == "remote" else "several nodes have their own copy"
        )
    is_pinned = bool(site and site.pin and site.pin.labelled) or any(volume in pinned_by(one) for one in cluster.specs)
    for spec in cluster.specs if cluster.engines != 1 else ():
        is_spread = spec.mode == "global" or (spec.count > 1 and (bool(cluster.engines) or not is_pinned))
        if is_spread and volume in writer_of(spec).sources:
            return f"{spec.name} has several replicas, and each node has its own copy"
    return ""


def _differs(spec: WorkloadSpec, mount: Mount) -> bool:
    return any(one.source == mount.source and one.backup not in (None, mount.backup) for one in spec.mounts)


def _owner(other: WorkloadSpec, spec: WorkloadSpec) -> str:
    if other.stack and spec.stack and other.stack.stack == spec.stack.stack:
        return f"service {other.name}, which --prune removes"
    return f"stack {other.stack.stack}" if other.stack else f"workload {other.name}"


# --- Plans


class _Promise(NamedTuple):
    policy: BackupPolicy
    stops: tuple[str, ...]


def policy_notes(
    volumes: Collection[str],
    before: Sequence[WorkloadSpec],
    after: Sequence[WorkloadSpec],
    now_s: float,
    members: Collection[str] = (),
) -> Iterator[str]:
    """Describe the backups of those of the volumes whose policy or outage changes with the cluster's workloads.

    `members` belong to a stack's set afterwards.
    """
    old = _promises(before)
    new = _promises(after)
    for volume in sorted(volumes):
        if volume in old and volume not in new:
            workload_state = "joins its stack's set" if volume in members else "is no longer backed up"
            yield f"volume {volume} {workload_state}. Its snapshots stay in repository {old[volume].policy.to}"
        elif new.get(volume) != old.get(volume):
            yield _described(volume, new[volume], now_s)


def _promises(specs: Sequence[WorkloadSpec]) -> dict[str, _Promise]:
    policies = backup_policies(specs)
    writers = sorted(map(writer_of, specs), key=lambda one: one.name) if policies else []
    return {
        volume: _Promise(
            policy, tuple(w.name for w in writers if policy.while_ == "stopped" and volume in w.sources and not w.once)
        )
        for volume, policy in policies.items()
    }


def policy_text(policy: BackupPolicy | None, now_s: float) -> str:
    """Describe a policy in a line, or return "" without one."""
    if policy is None:
        return ""

    def when(schedule: str) -> str:
        next_s = next_due_s(schedule, policy.timezone, now_s) if schedule else None
        return f"on the schedule {schedule}, next at {time_text(next_s)}" if next_s else "only on a command"

    text = f"backups go to {policy.to} {when(policy.schedule)}; keeps {_rules(policy.keep) if policy.keep else 'all'}"
    if isinstance(policy, StackPolicy):
        text += "; a backup precedes each release" * policy.before_release + f"; drills run {when(policy.drill)}"
    return text


def _described(volume: str, promise: _Promise, now_s: float) -> str:
    policy, stops = promise
    when = due_text(policy.schedule, policy.timezone, f"skep volume backup {volume}", now_s)
    outage = "No service stops for it"
    if stops:
        limit = duration_text(policy.stop_deadline_s)
        outage = f"Each backup stops {listing(list(stops))} while it reads the volume again, for at most {limit}"
    elif policy.while_ == "running":
        outage += ", so a file that changes meanwhile may be saved half-written"
    return f"volume {volume} is backed up to {policy.to}, {when}. {outage}. {kept_text(policy.keep)}"


def due_text(schedule: str, timezone: str, command: str, now_s: float) -> str:
    """The next due times, or the command if there are none."""
    due_s = first_due_times_s(schedule, timezone, now_s) if schedule else ()
    return f"next at {', then '.join(map(time_text, due_s))}" if due_s else f"only by `{command}`"


def kept_text(keep: Keep | None) -> str:
    """A sentence about the backups that stay, without its full stop."""
    if keep is None:
        return "All backups are kept"
    return f"From the next backup on, only these are kept: {_rules(keep)}"


def _rules(keep: Keep) -> str:
    return ", ".join(f"{one.name} {count}" for one in fields(keep) if (count := getattr(keep, one.name)))
