"""The decisions of stack transfers that the simulation seldom meets, and their records."""

from dataclasses import replace

import pytest

from skep.model.restic.backup_sets import BackupSet
from skep.model.restic.restic import JobState, Snapshot, SnapshotKind
from skep.model.stack_backups.stack_transfers import (
    StackPartView,
    StackStep,
    StackTransfer,
    StoredStackTransfer,
    StoredStackTransfers,
    StoredStep,
)
from skep.model.volume_backups.transfers import (
    StoredTransfer,
    Transfer,
    TransferItem,
    TransferKind,
    TransferState,
    VolumesRequest,
)
from skep.planner.stack_backups.plans import SHORT_LOAD_BYTES, image_changes, may_prepare_beside_loads
from skep.planner.stack_backups.records import KEPT, with_change, with_transfer
from skep.planner.stack_backups.steps import (
    BACKUP,
    DRILL,
    RESTORE,
    StackTransferFacts,
    advance,
    blocks_deploys,
    failed,
    proof_of,
)
from skep.planner.volume_backups.transitions import STALL_S, Wait


def at(kind, *running: str, **fields) -> StoredStackTransfer:
    steps = tuple(StoredStep(number, StackStep(name), state="seen") for number, name in enumerate(running))
    return StoredStackTransfer(replace(StackTransfer("id", kind, "shop", "prod", "offsite"), **fields), steps=steps)


@pytest.mark.parametrize(
    ("then", "now", "differs"),
    [
        ("db:1@sha256:a", "db:1@sha256:a", False),
        ("db:1@sha256:a", "db:1@sha256:b", True),
        ("db:1@sha256:a", "db:latest@sha256:a", False),
        ("db:1", "db:1@sha256:a", False),
        ("db:1", "db:2", True),
    ],
)
def test_images_differ_by_digest_or_else_by_tag(then: str, now: str, differs: bool) -> None:
    notes = [*image_changes(BackupSet("id", "shop", 0, images={"db": then}), {"db": now, "new": "web:1"})]
    assert notes == [f"db runs {now}, but the backup was taken with {then}, in revision 0"] * differs


@pytest.mark.parametrize(
    ("dumped", "verified", "proof"),
    [("", "", "files restored"), ("", "a", "verified"), ("a", "a", "verified"), ("ab", "a", "files restored")],
)
def test_verified_needs_a_verification_of_each_dump(dumped: str, verified: str, proof: str) -> None:
    stored = at(DRILL, parts=tuple(StackPartView(name, "node", name) for name in dumped))
    steps = tuple(StoredStep(0, StackStep.VERIFY, service=name) for name in verified)
    assert proof_of(replace(stored, steps=steps)) == proof


@pytest.mark.parametrize(
    ("running", "error", "failed_step"),
    [(["load"], "", None), (["load", "fetch"], "", "fetch"), (["load"], "no manager responds", "load")],
)
def test_a_stall_fails_a_step_unless_its_job_has_its_own_limit(running, error: str, failed_step) -> None:
    stored, facts = at(DRILL, *running), StackTransferFacts(jobs={0: JobState(), 1: JobState()}, error=error)
    stored = advance(stored, facts)
    assert isinstance(advance(stored, replace(facts, idle_s=STALL_S - 1)), Wait)
    turn = advance(stored, replace(facts, idle_s=STALL_S))
    assert (None if isinstance(turn, Wait) else turn.transfer.failed_step) == failed_step


def test_an_empty_snapshot_of_a_dump_is_not_sealed() -> None:
    turn = advance(
        at(BACKUP, "save"), StackTransferFacts(jobs={0: JobState(Snapshot("a", "data", SnapshotKind.DRAFT, 0))})
    )
    assert (turn.outcome, turn.transfer.step) == ("failed", "abort")


def test_a_restore_that_outruns_its_cancellation_reports_its_success() -> None:
    volume_transfer = StoredTransfer(
        Transfer("id", TransferKind.RESTORE, "data", "prod", "offsite", TransferState.SUCCEEDED)
    )
    turn = advance(
        failed(at(RESTORE, "volumes"), "cancelled by ann", TransferState.CANCELLED),
        StackTransferFacts(volume_transfer=volume_transfer),
    )
    ended = advance(turn, StackTransferFacts(leftovers="")).transfer
    assert (ended.state, ended.error, ended.warning) == (
        "succeeded",
        "",
        "it was too late to roll back: cancelled by ann",
    )


@pytest.mark.parametrize(
    ("kind", "step", "holds"),
    [
        (BACKUP, "queued", [False, False]),
        (BACKUP, "dump", [True, False]),
        (RESTORE, "volumes", [True, True]),
        (RESTORE, "clean", [False, False]),
        (DRILL, "load", [False, False]),
    ],
)
def test_deploys_and_rollbacks_wait_only_where_they_would_do_harm(kind, step: str, holds: list[bool]) -> None:
    assert [blocks_deploys(at(kind, step), None, is_rollback=is_rollback) for is_rollback in (False, True)] == holds


@pytest.mark.parametrize(
    ("scratch", "in_place_bytes", "prepares"),
    [("scratch", 1, True), ("scratch", SHORT_LOAD_BYTES, False), ("", 1, False)],
)
def test_a_restore_prepares_only_beside_short_fetches_and_loads(
    scratch: str, in_place_bytes: int, prepares: bool
) -> None:
    parts = (StackPartView("data", "node", "db", 1), StackPartView("new", "node", "other", in_place_bytes))
    items = (TransferItem("data", is_dump=True, scratch=scratch), TransferItem("new", is_dump=True, is_new=True))
    volumes = VolumesRequest(TransferKind.RESTORE, "shop", "prod", "offsite", items)
    assert may_prepare_beside_loads(replace(at(RESTORE, parts=parts), volumes=volumes), {}) == prepares


def test_the_history_is_bounded_and_keeps_the_last_set_and_proof() -> None:
    document = with_transfer(StoredStackTransfers("shop"), at(DRILL, "clean", id="dirty", state=TransferState.FAILED))
    for number in range(50):
        for kind in (BACKUP, DRILL, RESTORE):
            state = TransferState.SUCCEEDED if number == 0 else TransferState.FAILED
            document = with_transfer(document, at(kind, id=f"{kind}{number}"))
            document = with_change(document, at(kind, id=f"{kind}{number}", state=state))
    assert (document.last_good.id, document.last_proof.id, bool(document.named("dirty"))) == ("backup0", "drill0", True)
    assert len(document.transfers) <= 3 * (KEPT + 2)
