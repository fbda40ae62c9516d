"""Keeps the newest backup policies in force when a rollback returns to an older spec.

A user who rolls back wants the old code, and does not think of the policy in the same file. For example, the last
release changed the image, and also raised `keep` from 7 daily backups to 30. With the old policy, the next retention
would delete all but 7. And if the old spec had no policy at all, the backups would silently end.

`restored` is always the list of workloads that the rollback would apply.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from skep.model.backup_policy import BackupPolicy
from skep.model.spec import Mount, WorkloadSpec
from skep.model.stack import ServiceOptions
from skep.model.volumes.volumes import backup_policies, kept_volumes
from skep.planner.render.stack_service import origin_of

KEEPS_POLICY = (
    "keeps its newest backup policy, because an older one could end or delete backups. To change it, edit the file"
)


def with_newest_policies(
    restored: Sequence[WorkloadSpec], revisions: Iterable[Sequence[WorkloadSpec]]
) -> list[WorkloadSpec]:
    """Give each volume its newest policy.

    A removed policy returns only if `restored` has one too, as when a release has dropped it by mistake.
    `revisions` are newest first, and read only as far as needed. Within each, the first workload with a policy decides.
    """
    undecided = _volumes(restored)
    if not undecided:
        return list(restored)
    backed_up = backup_policies(restored).keys()
    newest: dict[str, BackupPolicy] = {}
    for specs in revisions:
        policies = {mount.source: mount.backup for spec in reversed(specs) for mount in spec.mounts if mount.backup}
        newest |= {volume: policies[volume] for volume in undecided & policies.keys()}
        # For a volume without a policy in `restored`, the newest revision that mounts it decides, even for no policy.
        undecided -= newest.keys() | (_volumes(specs) - backed_up)
        if not undecided:
            break
    return [_with_policies(spec, newest) for spec in restored]


def with_newest_set(
    restored: Sequence[WorkloadSpec], covered: Sequence[WorkloadSpec], current: Sequence[WorkloadSpec]
) -> list[WorkloadSpec]:
    """Keep the same volumes in the stack's set as in `covered`, the stack's newest revision with a backup policy.

    `current` are the stack's present workloads. A volume with its own policy there or in `covered` is no member.

    `database`, `dump`, `load` and `verify` are rolled back together with the image that they fit. If a restored service
    has no dump, it keeps the newer settings, because the newer backups could not be loaded without them.
    """
    with_own_policy = {*backup_policies([*covered, *current])}
    members = {volume for spec in covered for volume in kept_volumes(spec)} - with_own_policy
    newer_options = {spec.name: origin_of(spec).options for spec in covered}
    newer_whiles = {pair for options in newer_options.values() for pair in options.whiles if pair[0] in members}
    already_dumped = {origin_of(spec).options.dump_of for spec in restored}
    outside = backup_policies(restored).keys() - members
    # Each pair in `whiles` is a volume and its `while` setting: whether its writers stop for a backup.

    def with_members(spec: WorkloadSpec) -> WorkloadSpec:
        options = origin_of(spec).options
        mounted = _volumes([spec])
        if options.dump_of in outside:  # only a volume of the set can have a dump
            options = _with_dump(options, ServiceOptions())
        newer = newer_options.get(spec.name)
        if newer and not options.is_dumped and newer.dump_of in (mounted & members) - already_dumped:
            options = _with_dump(options, newer)
        own_whiles = {pair for pair in options.whiles if pair[0] not in members | outside}
        # A policy of its own, or `disposable`, would take a member out of the set.
        options = replace(
            options,
            backups=tuple(pair for pair in options.backups if pair[0] not in members),
            disposable=tuple(volume for volume in options.disposable if volume not in members),
            whiles=tuple(sorted(pair for pair in newer_whiles | own_whiles if pair[0] in mounted)),
        )
        mounts = (
            replace(mount, backup=None, disposable=False) if mount.source in members else mount for mount in spec.mounts
        )
        return replace(spec, mounts=tuple(mounts), stack=replace(origin_of(spec), options=options))

    return [with_members(spec) for spec in restored]


def _with_dump(options: ServiceOptions, other: ServiceOptions) -> ServiceOptions:
    """Take over the settings that dump, load and verify a service."""
    return replace(
        options, database=other.database, dump_of=other.dump_of, dump=other.dump, load=other.load, verify=other.verify
    )


def kept_policy_notes(target: Sequence[WorkloadSpec], restored: Sequence[WorkloadSpec]) -> tuple[str, ...]:
    """Name the volumes whose policy does not return to that of the rollback's `target`."""
    old = backup_policies(target)
    new = backup_policies(restored)
    return tuple(
        f"volume {volume} {KEEPS_POLICY}"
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
    """Give a mount this policy. A disposable volume cannot be backed up, so the mount also loses that setting."""
    return replace(mount, backup=policy, disposable=False)


def _with_stack_options(spec: WorkloadSpec) -> WorkloadSpec:
    """Copy the policies of a stack's service from its mounts to its options, which store them too."""
    if spec.stack is None:
        return spec
    policies = backup_policies([spec])
    disposable = tuple(volume for volume in spec.stack.options.disposable if volume not in policies)
    options = replace(spec.stack.options, backups=tuple(sorted(policies.items())), disposable=disposable)
    return replace(spec, stack=replace(spec.stack, options=options))
