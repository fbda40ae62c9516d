"""Carries the newest backup policies through a rollback. An older one could end the backups, or delete them."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from skep.model.backup_policy import BackupPolicy
from skep.model.spec import Mount, WorkloadSpec
from skep.model.volumes import backup_policies, kept_volumes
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
    backed_up = backup_policies(restored).keys()
    newest: dict[str, BackupPolicy] = {}
    for specs in revisions if undecided else ():
        policies = {mount.source: mount.backup for spec in reversed(specs) for mount in spec.mounts if mount.backup}
        newest |= {volume: policies[volume] for volume in undecided & policies.keys()}
        undecided -= newest.keys() | (_volumes(specs) - backed_up)
        if not undecided:
            break
    return [_with_policies(spec, newest) for spec in restored]


def with_newest_set(
    restored: Sequence[WorkloadSpec], covered: Sequence[WorkloadSpec], current: Sequence[WorkloadSpec]
) -> list[WorkloadSpec]:
    """Keep the members of a stack's set as they are in `covered`, its newest revision with a policy.

    Commands go back with the image that they fit. A service without a dump keeps the newer one, or the newer sets could
    not be loaded.
    """
    members = {volume for spec in covered for volume in kept_volumes(spec)} - {*backup_policies([*covered, *current])}
    newer = {spec.name: origin_of(spec).options for spec in covered}
    whiles = {pair for options in newer.values() for pair in options.whiles if pair[0] in members}
    dumped = {origin_of(spec).options.dump_of for spec in restored}
    outside = backup_policies(restored).keys() - members

    def in_set(spec: WorkloadSpec) -> WorkloadSpec:
        old = origin_of(spec).options
        mounted = _volumes([spec])
        if old.dump_of in outside:
            old = replace(old, dump_of="", dump="", load="", verify="")
        if (new := newer.get(spec.name)) and not old.dump and new.dump_of in (mounted & members) - dumped:
            old = replace(old, dump_of=new.dump_of, dump=new.dump, load=new.load, verify=new.verify)
        own_whiles = {pair for pair in old.whiles if pair[0] not in members | outside}
        options = replace(
            old,
            backups=tuple(pair for pair in old.backups if pair[0] not in members),
            disposable=tuple(volume for volume in old.disposable if volume not in members),
            whiles=tuple(sorted(pair for pair in whiles | own_whiles if pair[0] in mounted)),
        )
        mounts = (replace(m, backup=None, disposable=False) if m.source in members else m for m in spec.mounts)
        return replace(spec, mounts=tuple(mounts), stack=replace(origin_of(spec), options=options))

    return [in_set(spec) for spec in restored]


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
