"""Decides whether a deploy backs its stack up first, and what a rollback says about the data.

A *set* is one backup of a whole stack. A rollback restores specs, never data, so its notice names the set to restore.
"""

import hashlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from itertools import takewhile

from skep.model.backup_policy import StackPolicy
from skep.model.durations import time_text
from skep.model.sets import StackTransfer, StackTransferKind, StackTransferRecord
from skep.model.spec import WorkloadSpec
from skep.model.state import Deploy, Revision
from skep.model.transfers import TransferState
from skep.model.views import ServicePlanView
from skep.planner.backups.dependency_order import Graph, stopped_for
from skep.planner.backups.members import Member

WAY_PAST = "To deploy without a backup, add --no-backup to `skep stack deploy` or `skep install`"

FRESH_S = 900.0
"""A deploy that was paused or interrupted for longer after its backup takes another."""


def changed_images(
    plans: Sequence[ServicePlanView], wanted: Sequence[WorkloadSpec], stored: Mapping[str, WorkloadSpec]
) -> list[str]:
    """The services that get another image. `stored` are the stack's workloads, by name.

    A service that joins a running stack counts if its image is new to the stack, as that of a migration may be.
    So does a completed job that returns, which it does only with another spec or image.
    """
    images = {spec.image for spec in stored.values()}
    specs = {spec.name: spec for spec in wanted}
    runs = any(plan.change != "created" for plan in plans)

    def is_changed(plan: ServicePlanView) -> bool:
        if plan.change != "created":
            return any(field.field == "Image" for field in plan.fields)
        spec = specs[plan.name]
        return runs and (spec.image not in images or (spec.name in stored and spec.restart.is_one_shot))

    return [plan.name for plan in plans if is_changed(plan)]


def stopped_by_set(
    stack: str, members: Sequence[Member], specs: Sequence[WorkloadSpec], graph: Graph, stopped: Collection[str]
) -> list[str]:
    """The services that a set of these volumes would stop now. `specs` are the cluster's workloads as they run.

    `stopped` are those that a user has stopped. Such a database gives no dump, so its files need the stop.
    """
    idle = {spec.name for spec in specs if spec.name in stopped or not (spec.count or spec.mode == "global")}
    needs_stop = {
        member.volume for member in members if member.while_ == "stopped" or f"{stack}_{member.dumped_by}" in idle
    }
    return [name for name in stopped_for(needs_stop, specs, graph) if name not in idle]


def failed_release(history: Sequence[Revision], reached: int, *, is_rolling: bool) -> Deploy | None:
    """The release that the next deploy mends, with the set from before it. None if that deploy needs its own set.

    reached: the last generation that has changed a service. Later ones were only held.
    is_rolling: a service is still in its rollout, for which a backup would wait.
    """
    deploys = (revision.deploy or Deploy() for revision in history if revision.generation <= reached)
    unfinished = list(takewhile(lambda deploy: not deploy.succeeded, deploys))
    saved = next((deploy for deploy in unfinished if deploy.set_id), None)
    if unfinished and (unfinished[0].failed or (saved and is_rolling)):
        return saved or unfinished[0]
    return None


def release_id(revision: Revision) -> str:
    """The start of the IDs of its backups. A generation may come twice, as after a deletion, but not at one time."""
    return hashlib.sha256(f"{revision.generation}/{revision.when_s}".encode()).hexdigest()[:8]


def backup_for(revision: Revision, record: StackTransferRecord, now_s: float) -> StackTransfer | None:
    """The deploy's own backup, or the good one that was under way for the deploy before. None if it needs a new one.

    Only the newest set counts, because `keep` spares no other until the deploy has stored its ID.
    """
    own = next((transfer for transfer in record.transfers if transfer.id.startswith(release_id(revision))), None)
    if own and own.state is not TransferState.SUCCEEDED:
        return own
    last = record.last_good
    if last is None or abs(now_s - last.ended_s) > FRESH_S:  # `abs`: a clock may have been ahead
        return None
    is_inherited = 0 < last.release == revision.generation - 1 and last.ended_s > revision.when_s
    return last if is_inherited or (own and own.id == last.id) else None


def with_set_of(deploy: Deploy, earlier: Deploy) -> Deploy:
    """Carry a set on, so that it is still spared when retries have pushed its revision out of the history."""
    return replace(deploy, set_id=earlier.set_id, set_s=earlier.set_s, set_repository=earlier.set_repository)


def data_note(stack: str, policy: StackPolicy | None, history: Sequence[Revision], target: int) -> str:
    """The notice for a rollback to the generation `target`. Empty unless `before_release` applied to a later one."""
    undone = [revision for revision in reversed(history) if revision.generation > target]
    for revision in undone:
        if (deploy := revision.deploy) and deploy.set_id:
            source = "" if policy and policy.to == deploy.set_repository else f" --from {deploy.set_repository}"
            return (
                f"the data has not gone back. To return to the set from before generation {revision.generation}, and "
                f"lose all changes since {time_text(deploy.set_s)}, run "
                f"`skep stack restore {stack} --at {deploy.set_id}{source}`"
            )
    return unsaved_note(stack) if any(revision.deploy and revision.deploy.no_backup for revision in undone) else ""


def unsaved_note(stack: str) -> str:
    """The notice for a rollback of a release that took no set."""
    return (
        f"the data has not gone back, and the release took no set. To return to an earlier one, choose it in "
        f"`skep stack backups {stack}`, and run `skep stack restore {stack} --at TIME`"
    )


def settles_data(transfer: StackTransfer, rollback: Revision) -> bool:
    """Whether a user has answered a rollback's notice: with a restore, or with a backup of the present data."""
    is_asked = transfer.kind is not StackTransferKind.DRILL and not (transfer.due_s or transfer.release)
    return is_asked and transfer.state is TransferState.SUCCEEDED and transfer.created_s >= rollback.when_s
