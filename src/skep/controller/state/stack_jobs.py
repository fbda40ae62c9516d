"""Tells a stack's one-shot jobs from its other services, and says whether a deploy may still start one.

Only a deploy or a retry runs a job. The rules read the stored specs, so they hold for a stack of any release.
Services go by their short names.
"""

from collections.abc import Sequence

from skep.controller.state.revisions import revision_at
from skep.controller.state.stack_history import current_deploy, stack_of
from skep.model.stack import StackOrigin, StackService
from skep.model.stacks.service_roles import is_one_shot, may_complete
from skep.model.state import Record, Revision
from skep.store.documents import SpecDocument, readable


def is_job(name: str, service: StackService | StackOrigin, history: Sequence[Revision]) -> bool:
    """Whether the service is a one-shot job. A rollback awaits no job, so the stack's earlier revisions count too."""
    if service.options.rollback == "restore":
        return False
    if is_one_shot(service.body, service.options):
        return True
    return may_complete(service.body) and any(name in _jobs_in(revision) for revision in readable(history))


def is_kept(name: str, service: StackService | StackOrigin, history: Sequence[Revision]) -> bool:
    """Whether a rollback leaves the service as it is: because its `rollback` says so, or else because it is a job."""
    return service.options.rollback == "keep" or is_job(name, service, history)


def was_awaited(name: str, history: Sequence[Revision]) -> bool:
    """Whether any of these revisions waits for the service to complete."""
    return any(name in stack_of(revision.spec).contents.awaited for revision in readable(history))


def has_completed_since(target: Revision, workload: SpecDocument, record: Record) -> bool:
    """Whether the service has completed since this revision of its stack. That shows a job with any restart policy."""
    completed = revision_at(workload.history, record.completed_in)
    return bool(record.ledger.completed) or (completed is not None and completed.when_s >= target.when_s)


def _jobs_in(revision: Revision) -> set[str]:
    """The services that the revision awaits, or that its deploy has left alone as jobs."""
    deploy = revision.deploy
    left = (*deploy.abandoned_jobs, *deploy.kept_jobs) if deploy else ()
    return stack_of(revision.spec).contents.awaited.union(left)


def is_deploying(stack: SpecDocument, workload: SpecDocument) -> bool:
    """Whether the stack's newest deploy has written this workload, and has neither succeeded nor failed."""
    deploy = current_deploy(stack)
    is_reached = workload.owner is not None and workload.owner.generation == stack.generation
    return is_reached and not (deploy.succeeded or deploy.failed)


def is_left_behind(stack: SpecDocument, workload: SpecDocument) -> bool:
    """Whether a rollback has kept this job, and nobody has asked for it since."""
    if workload.owner is None or not workload.history:
        return False
    later = (revision for revision in stack.history if revision.generation > workload.owner.generation)
    since = (revision for revision in later if revision.when_s >= workload.history[0].when_s)
    return any(revision.deploy and revision.deploy.restores for revision in since)
