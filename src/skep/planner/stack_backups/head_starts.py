"""Decides about the *head start* of a release's backup: its dumps begin while `skep deploy` still builds.

The build may fail, change nothing or take long. So a head start only dumps to scratch volumes, and lets the hosts
watch and draft the files. It freezes nothing, and saves no dump, until its deploy *claims* it. From then on, it is that
deploy's ordinary backup. Otherwise it ends as skipped, without an event, and so takes the place of no other backup.
"""

from dataclasses import replace

from skep.model.formats.durations import duration_text
from skep.model.stack_backups.stack_transfers import StackStep, StackTransferRequest, StoredStackTransfer, StoredStep

CLAIM_S = 5.0
"""A later deploy takes a new dump, because a restore would also lose the writes during its build."""

EXPIRED = f"it began during a build, and no deploy has followed within {duration_text(CLAIM_S)}"


def holds(stored: StoredStackTransfer, step: StoredStep) -> bool:
    """Whether the step must wait for the claim. Files beside the dumps stop by themselves, before their freeze."""
    may_begin = step.kind is StackStep.DUMP or (step.kind is StackStep.VOLUMES and stored.has_files_beside_dumps)
    return _is_open(stored) and not may_begin


def has_expired(stored: StoredStackTransfer, now_s: float) -> bool:
    """Whether it is too late for a claim."""
    return _is_open(stored) and abs(now_s - stored.transfer.created_s) > CLAIM_S


def claimed(
    stored: StoredStackTransfer, request: StackTransferRequest, deploy_id: str, now_s: float
) -> StoredStackTransfer:
    """Give a head start to a deploy, if it is fresh and does all that the deploy's `request` asks for."""
    own = stored.request
    if own is None or not _is_open(stored) or has_expired(stored, now_s):
        return stored
    if replace(request, id=own.id, who=own.who, may_stop=own.may_stop, awaits_deploy=True) != own:
        return stored
    return replace(stored, transfer=replace(stored.transfer, awaits_deploy=False, claimed_by=deploy_id))


def _is_open(stored: StoredStackTransfer) -> bool:
    return stored.transfer.is_active and stored.transfer.awaits_deploy and not stored.outcome
