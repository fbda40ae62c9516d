"""Carries the newest backup policies through a rollback. An older one could end the backups, or delete them."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from skep.model.backup_policy import BackupPolicy
from skep.model.spec import Mount, WorkloadSpec
from skep.model.volumes import backup_policies


def with_newest_policies(
    restored: Sequence[WorkloadSpec], revisions: Iterable[Sequence[WorkloadSpec]]
) -> list[WorkloadSpec]:
    """Give each volume its newest policy.

    A removed policy returns only if `restored` has one too, as when a release has dropped it by mistake.
    `revisions` are newest first, and read only as far as needed. Within each, the first workload with a policy decides.
    """
    undecided, backed_up = _volumes(restored), backup_policies(restored).keys()
    newest: dict[str, BackupPolicy] = {}
    for specs in revisions if undecided else ():
        policies = {mount.source: mount.backup for spec in reversed(specs) for mount in spec.mounts if mount.backup}
        newest |= {volume: policies[volume] for volume in undecided & policies.keys()}
        undecided -= newest.keys() | (_volumes(specs) - backed_up)
        if not undecided:
            break
    return [_with_policies(spec, newest) for spec in restored]


def kept_policy_notes(target: Sequence[WorkloadSpec], restored: Sequence[WorkloadSpec]) -> tuple[str, ...]:
    """Name the volumes whose policy does not return to that of the rollback's `target`."""
    old, new = backup_policies(target), backup_policies(restored)
    return tuple(
        f"volume {volume} keeps its newest backup policy, because an older one could end or delete backups. "
        "To change it, edit the file"
        for volume in sorted(_volumes(target) & _volumes(restored))
        if old.get(volume) != new.get(volume)
    )


def _volumes(specs: Iterable[WorkloadSpec]) -> set[str]:
    return {mount.source for spec in specs for mount in spec.mounts if mount.type == "volume" and mount.source}


def _with_policies(spec: WorkloadSpec, policies: Mapping[str, BackupPolicy]) -> WorkloadSpec:
    own = backup_policies([spec])
    changed = {volume for volume in _volumes([spec]) & policies.keys() if policies[volume] != own.get(volume)}
    mounts = (
        _with_policy(mount, policies[mount.source]) if mount.source in changed else mount for mount in spec.mounts
    )
    return _with_stack_options(replace(spec, mounts=tuple(mounts))) if changed else spec


def _with_policy(mount: Mount, policy: BackupPolicy) -> Mount:
    """A disposable volume cannot be backed up, so that mark does not return beside a policy."""
    return replace(mount, backup=policy, disposable=False)


def _with_stack_options(spec: WorkloadSpec) -> WorkloadSpec:
    """A stack's service stores the settings of its mounts in its options."""
    if spec.stack is None:
        return spec
    policies = backup_policies([spec])
    disposable = tuple(volume for volume in spec.stack.options.disposable if volume not in policies)
    options = replace(spec.stack.options, backups=tuple(sorted(policies.items())), disposable=disposable)
    return replace(spec, stack=replace(spec.stack, options=options))
