"""Decides whether a deploy backs its stack up first, and what a rollback says about the data.

A *set* is one backup of a whole stack. A rollback restores specs, never data, so its notice names the set to restore.
The backup before a release may have only the dumps: see `planner/stack_backups/dumps_only.py`. A stack without a dump
waits for its files. If those need a stop, its deploy is held until a user agrees.
"""

import hashlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import takewhile

from skep.model import suggest
from skep.model.backup_policy import AUTO, StackPolicy
from skep.model.formats.durations import time_text
from skep.model.remarks import Remark
from skep.model.spec import WorkloadSpec
from skep.model.stack import StackContents, StackService
from skep.model.stack_backups.stack_transfers import (
    StackTransfer,
    StackTransferKind,
    StackTransferRecord,
    StackTransferRequest,
)
from skep.model.stacks.service_roles import is_one_shot
from skep.model.state import Deploy, Revision
from skep.model.suggest import SiteKind
from skep.model.views.views import ServicePlanView
from skep.model.volume_backups.transfers import TransferState
from skep.planner.volume_backups.dependency_order import Graph, stopped_for
from skep.planner.volume_backups.members import Member

AFTER_FAILURE = "the last release has not succeeded"

FRESH_S = 900.0
"""A deploy that was paused or interrupted for longer after its backup takes another."""

AHEAD_OF_COPIES_S = 30.0
"""If the copies of builds outlast a backup by more, the deploy takes another, since a restore would lose that time."""


def changed_services(
    plans: Sequence[ServicePlanView],
    wanted: Sequence[WorkloadSpec],
    stored: Mapping[str, WorkloadSpec],
    awaited: Collection[str],
) -> list[str]:
    """The services that get another image, and the jobs that run. `stored` are the stack's workloads, by name.

    A service that joins a running stack counts if it is a job, or if its image is new to the stack.
    """
    images = {spec.image for spec in stored.values()}
    specs = {spec.name: spec for spec in wanted}
    jobs = {spec.name for spec in wanted if _is_job(spec, awaited)}
    runs = any(plan.change != "created" for plan in plans)

    def is_changed(plan: ServicePlanView) -> bool:
        if plan.change == "created":
            return runs and (specs[plan.name].image not in images or plan.name in jobs)
        return any(field.field == "Image" for field in plan.fields) or bool(plan.restarts and plan.name in jobs)

    return [plan.name for plan in plans if is_changed(plan)]


def has_only_new_variables(plan: ServicePlanView, wanted: WorkloadSpec, stored: WorkloadSpec) -> bool:
    """Whether a service keeps its image, command and files, and all else but its variables."""
    if any(field.field == "Image" for field in plan.fields):
        return False  # a tag may have moved
    return replace(wanted, env=stored.env, unset_env=stored.unset_env, stack=None) == replace(stored, stack=None)


def repeat_note(jobs: Sequence[str]) -> Remark:
    """The plan's note on a deploy whose jobs only repeat their work."""
    done = f"{', '.join(jobs)} {'has' if len(jobs) == 1 else 'have'} already completed with this image on this data"
    return Remark(f"no backup comes first, because only variables change, and {done}")


def _is_job(spec: WorkloadSpec, awaited: Collection[str]) -> bool:
    origin = spec.stack
    return origin is not None and (origin.service in awaited or is_one_shot(origin.body, origin.options))


@dataclass(frozen=True, slots=True)
class BackupScope:
    """The content and the cost of a backup of a stack as it runs. Services go by their full names.

    dumps: the services that give a dump.
    stops: the services that its files would stop, even if all nodes can freeze.
    frozen: the volumes whose writers it freezes.
    """

    dumps: tuple[str, ...]
    stops: tuple[str, ...]
    has_files: bool
    frozen: tuple[str, ...]


def backup_scope(
    stack: str,
    members: Sequence[Member],
    specs: Sequence[WorkloadSpec],
    graph: Graph,
    stopped: Collection[str],
    *,
    can_freeze: bool = True,
) -> BackupScope:
    """Work out what a backup of these volumes would do now. `specs` are the cluster's workloads as they run.

    `stopped` are those that a user has stopped. Such a database gives no dump, so its files need the stop.
    """
    idle = {spec.name for spec in specs if spec.name in stopped or not (spec.count or spec.mode == "global")}
    needs_stop = {
        member.volume for member in members if member.while_ == "stopped" or f"{stack}_{member.dumped_by}" in idle
    }
    frozen = tuple(member.volume for member in members if member.while_ == "frozen")
    needs_stop.update(() if can_freeze else frozen)
    stops = tuple(name for name in stopped_for(needs_stop, specs, graph) if name not in idle)
    databases = (f"{stack}_{member.dumped_by}" for member in members if member.dumped_by)
    dumps = tuple(name for name in databases if name not in idle)
    return BackupScope(dumps, stops, has_files=len(dumps) < len(members), frozen=frozen)


def backup_note(policy: StackPolicy, scope: BackupScope, changed: Sequence[str], *, follows_failure: bool) -> Remark:
    """The plan's note on the backup before a release. `changed` are the services with new images, and the jobs.

    It is routine if a backup is certain, and nothing yet speaks against its files.
    """
    cause = f"for the release of {', '.join(changed)}"
    whole = f"the stack is first backed up to {policy.to} as it runs now, {cause}"
    if policy.before_release is True or not (scope.has_files and scope.dumps):
        return Remark(whole, is_routine=True)
    if policy.before_release != AUTO and not scope.stops:
        limit = ". Its files are left out if their writers cannot be frozen" if scope.frozen else ""
        return Remark(whole + limit, is_routine=not limit)
    dumps = f"the dump of {', '.join(scope.dumps)} is first saved to {policy.to}, {cause}"
    if follows_failure or scope.stops:
        why = AFTER_FAILURE if follows_failure else f"that would stop {', '.join(scope.stops)}"
        return Remark(f"{dumps}. The files are not, because {why}")
    return Remark(f"{dumps}. So are the files, if that stops nothing and should take under a minute", is_routine=True)


def stop_warning(
    site: SiteKind, stack: str, stops: Sequence[str], services: Sequence[StackService], *, is_asked: bool
) -> Remark:
    """The plan's warning if a release can be backed up only with a stop. Unless the user `is_asked`, it is held."""
    names = ", ".join(stops)
    if not is_asked:
        cause = f"the deploy will wait for you: its backup needs a stop of {names}"
        return Remark.warning(f"{cause}. {way_to_stop(site, stack)}")
    outage = backup_outage_note(stops, services)
    sentences = (f"the backup before this release stops {names}", outage, way_past(site, stack))
    return Remark.warning(". ".join(filter(None, sentences)))


def way_to_stop(site: SiteKind, stack: str) -> str:
    """The advice for a deploy that is held because its backup needs a stop."""
    return f"To back up with that stop and then deploy, run `skep stack retry {stack} --wait`. {way_past(site, stack)}"


def backup_outage_note(stops: Sequence[str], services: Sequence[StackService]) -> str:
    """Name the domains that are down during the backup before a release, or return "". A hold does not cover that."""
    stopped = [service for service in services if service.body["Name"] in stops and service.options.domains]
    if not stopped:
        return ""
    names = ", ".join(str(service.body["Name"]) for service in stopped)
    domains = ", ".join(domain for service in stopped for domain in service.options.domains)
    return f"That stops {names}. Meanwhile, visitors of {domains} get errors, and no requests wait"


def failed_release(history: Sequence[Revision], reached: int, *, is_rolling: bool) -> Deploy | None:
    """The release that the next deploy fixes, with the set from before it. None if that deploy needs its own set.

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


def backup_request(
    stack: str, generation: int, who: str, policy: StackPolicy | None, *, has_dumps: bool, may_stop: bool = False
) -> StackTransferRequest:
    """The request for the backup before a release, without its ID. `may_stop`: a user has agreed to a stop."""
    request = StackTransferRequest(
        StackTransferKind.BACKUP, stack, who, f"before generation {generation}", release=generation
    )
    if policy is None or policy.before_release is True:
        return request
    if has_dumps:
        return replace(request, never_stops=True, must_be_quick=policy.before_release == AUTO)
    return replace(request, needs_files=True, never_stops=not may_stop)


def backup_for(revision: Revision, record: StackTransferRecord, now_s: float) -> StackTransfer | None:
    """The deploy's own backup, or the good one that was under way for the deploy before. None if it needs a new one.

    Only the newest set counts, because `keep` spares no other until the deploy has stored its ID.
    """
    id = release_id(revision)
    own = next((one for one in record.transfers if one.id.startswith(id)), None)
    if own and own.state is not TransferState.SUCCEEDED:
        return own
    backups = (transfer for transfer in record.transfers if transfer.kind is StackTransferKind.BACKUP)
    newest = next((backup for backup in backups if backup.state is TransferState.SUCCEEDED), None)
    last = own if own and own.dumps_only and own is newest else record.last_good
    if last is None or abs(now_s - last.ended_s) > FRESH_S:  # `abs`: a clock may have been ahead
        return None
    is_inherited = 0 < last.release == revision.generation - 1 and last.ended_s > revision.when_s
    return last if is_inherited or (own and own.id == last.id) else None


def may_back_up_early(policy: StackPolicy | None, history: Sequence[Revision]) -> bool:
    """Whether the newest deploy's backup may run beside the copies of its builds.

    The copies may fail or take long, so it must stop no service. After an unfinished deploy, a restore may come first.
    """
    if policy is None or not policy.before_release or policy.before_release is True:
        return False
    has_succeeded = any(revision.deploy and revision.deploy.succeeded for revision in history[1:2])
    return has_succeeded and not (history[0].deploy or Deploy()).backup_stop


def is_outlasted(backup: StackTransfer, copying_s: float) -> bool:
    """Whether a good backup is too old for a deploy whose builds were still being copied at this wall time."""
    return backup.state is TransferState.SUCCEEDED and copying_s - backup.ended_s > AHEAD_OF_COPIES_S


def why_skipped(deploy: Deploy, backup: StackTransfer | None, *, follows_failure: bool) -> str:
    """Why a deploy goes ahead without its `backup`, or "" if none was due or its user has waived it."""
    if deploy.no_backup or not deploy.backup_due:
        return deploy.why_no_backup
    if backup and backup.state is TransferState.SKIPPED:
        return backup.error or backup.message
    return AFTER_FAILURE if follows_failure else deploy.why_no_backup


def with_set_of(deploy: Deploy, earlier: Deploy) -> Deploy:
    """Carry a set on, so that it is still spared when retries have pushed its revision out of the history."""
    deploy = replace(deploy, set_id=earlier.set_id, set_s=earlier.set_s, set_repository=earlier.set_repository)
    return replace(deploy, set_services=earlier.set_services)


def with_backup(deploy: Deploy, backup: StackTransfer, failed: Deploy | None) -> Deploy:
    """Note the backup from before a deploy. The way back stays the one from before the `failed` release, if any."""
    if failed and failed.set_id:
        return replace(with_set_of(deploy, failed), later_set_id=backup.set_id)
    services = () if backup.is_complete else tuple(part.service for part in backup.parts if part.service)
    deploy = replace(deploy, set_id=backup.set_id, set_s=backup.set_s, set_repository=backup.repository)
    return replace(deploy, set_services=services)


def kept_note(failed: Deploy) -> str:
    """Say which backup from before a failed release is kept."""
    if not failed.set_id:
        return "That release took none either"
    return f"{'The dump in backup' if failed.set_services else 'Set'} {failed.set_id} from before it is kept"


def saved_note(deploy: Deploy) -> str:
    """Name the backup from before a failed release, or say that there is none."""
    if not deploy.set_id:
        return "No backup was taken before it"
    content = f"the dump of {', '.join(deploy.set_services)}" if deploy.set_services else "the data"
    return f"Backup {deploy.set_id} has {content} from before it"


def restore_command(stack: str, deploy: Deploy, repository: str) -> str:
    """The command that restores the backup from before a deploy. An empty `repository` stands for the policy's."""
    return suggest.restore_stack(stack, deploy.set_services, at=deploy.set_id, repository=repository, wait=True)


def data_note(stack: str, policy: StackPolicy | None, history: Sequence[Revision], target: int) -> str:
    """The notice for a rollback to the generation `target`. Empty unless `before_release` applied to a later one."""
    undone = [revision for revision in reversed(history) if revision.generation > target]
    for revision in undone:
        if (deploy := revision.deploy) and deploy.set_id:
            source = "" if policy and policy.to == deploy.set_repository else deploy.set_repository
            services = deploy.set_services
            backup = f"the dump of {', '.join(services)}" if services else "the backup"
            rest = ". The other volumes were not saved, and stay as they are" if services else ""
            if any(later.deploy and later.deploy.later_set_id for later in undone):
                rest += f". `skep stack backups {stack}` also lists newer dumps, from after a failed release"
            return (
                f"the data was not rolled back. To return to {backup} from before generation {revision.generation}, "
                f"and lose all changes since {time_text(deploy.set_s)}, run "
                f"`{restore_command(stack, deploy, source)}`{rest}. "
                "To keep those changes and get single tables or rows back, see docs/data.md#get-one-table-back"
            )
    return unsaved_note(stack) if any(revision.deploy and revision.deploy.no_backup for revision in undone) else ""


def way_past(site: SiteKind, stack: str) -> str:
    """The advice for a deploy whose backup cannot be taken."""
    return f"To deploy without a backup, {suggest.to_skip_backup(site, stack)}"


def unsaved_note(stack: str) -> str:
    """The notice for a rollback of a release that took no set."""
    return (
        f"the data was not rolled back, and the release took no backup. To return to an earlier one, choose it in "
        f"`skep stack backups {stack}`, and run `{suggest.restore_stack(stack, at='TIME')}`"
    )


def settles_data(transfer: StackTransfer, rollback: Revision, contents: StackContents) -> bool:
    """Whether a user has answered a rollback's notice: with a restore, or with a backup of the current data.

    A restore of some services counts only if the stack, which has these `contents`, has databases and it fills all.
    """
    databases = {service.options.dump_of for service in contents.services if service.options.is_dumped}
    if transfer.selected and not (databases and databases <= {part.volume for part in transfer.parts}):
        return False
    is_asked = transfer.kind is not StackTransferKind.DRILL and transfer.is_by_hand
    return is_asked and transfer.state is TransferState.SUCCEEDED and transfer.created_s >= rollback.when_s
