"""Which sets of a listing are kept, and which one is chosen for a restore."""

from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest

from skep.model.backup_policy import Keep, StackPolicy
from skep.model.errors import NotFoundError, RefusedError
from skep.model.restic.backup_sets import BackupSet, Part, SetName, SetReason
from skep.model.restic.restic import Listing, Snapshot, SnapshotKind
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferKind, StackTransferRecord
from skep.model.volume_backups.transfers import TransferState
from skep.planner.stack_backups.choice import chosen_set, passed_over, require_past
from skep.planner.stack_backups.retention import Retention, needed_sets, snapshots_to_forget

NOW_S, DAY_S = datetime(2026, 6, 3, 12, tzinfo=UTC).timestamp(), 86_400
LAST = Keep(last=1)
BROKEN, LATER = {"missing": ("other",)}, {"is_readable": False}
MANUAL, RELEASE = {"reason": SetReason.MANUAL}, {"reason": SetReason.RELEASE}
FREQUENT = {"reason": SetReason.FREQUENT}


def listing(ages: dict[float, Any]) -> Listing:
    """A set for each age in days, with these fields. Their IDs are a, b, c and so on."""
    sets, parts = [], []
    for id, (age, fields) in zip("abcdef", ages.items(), strict=False):
        bare = BackupSet(id, "shop", NOW_S - age * DAY_S, (Part("data", f"part-{id}"),), SetReason.SCHEDULE)
        sets.append(made := replace(replace(bare, cluster="prod", origin="own", seals=(f"seal-{id}",)), **fields))
        parts.append(Snapshot(f"part-{id}", "data", SnapshotKind.PART, 0, made.cluster, made.origin, part_of=made.name))
    return Listing(tuple(parts), "own", tuple(sets))


@pytest.mark.parametrize(
    ("ages", "keep", "spared", "gone"),
    [
        ({2: {}, 1: {}, 0: {}}, LAST, (), "ba"),
        ({2: {}, 1: {}, 0: {}}, None, (), ""),
        ({2: {}, 1: {}, 0: {}}, Keep(), (), ""),
        ({2: {}, 1: {}, 0: {}}, LAST, ("a", "part-b"), ""),
        ({9: {}, 5.1: {}, 5: {}, 0.1: {}, 0: {}}, Keep(daily=2), (), "dba"),
        ({0.2: {}, 0.1: {}, 0: {}}, Keep(daily=2), (), "b"),
        ({400: {}, 300: {}, 4: {}, 3: {}, 2: {}, 0: {}}, Keep(weekly=2, yearly=2), (), "eca"),
        ({9: MANUAL, 7: MANUAL, 0: {}}, LAST, (), "a"),
        ({2.4: {}, 1.4: {}, 0.4: {}, 0: MANUAL}, Keep(daily=2), (), "a"),
        ({1: {}, 0.1: MANUAL, 0: MANUAL}, LAST, (), ""),
        ({20: {}, 10: MANUAL, 9: MANUAL}, LAST, (), "b"),
        ({0.4: BROKEN, 0: MANUAL}, LAST, (), ""),
        ({2: {}, 1: {}, 0: {}, -29: {}, -30: {}}, Keep(daily=2), (), "a"),
        ({-1: {}, -2: {}, -3: {}}, Keep(daily=2), (), "a"),
        ({3: {}, 2: RELEASE, 1: RELEASE, 0: RELEASE}, LAST, ("b",), "c"),
        ({1: {}, 0.1: {}, 0: RELEASE}, Keep(daily=1), ("c",), "a"),
        ({2: BROKEN, 1: {}, 0: BROKEN}, LAST, (), "a"),
        ({1: RELEASE, 0: BROKEN}, LAST, (), ""),
        ({30: {}, 20: MANUAL, 10: RELEASE, 0.1: FREQUENT, 0: FREQUENT}, LAST, (), "d"),
        ({0.4: {}, 0.1: FREQUENT, 0: FREQUENT}, Keep(daily=1), (), "b"),
        ({0.2: FREQUENT, 0.1: MANUAL, 0: RELEASE}, LAST, (), ""),
        ({2: FREQUENT, 1: {}}, LAST, (), "a"),
        ({2: LATER, 1: {}, 0: LATER}, LAST, (), ""),
        ({3: {"origin": "lost"}, 2: {"cluster": "test"}, 1: {"stack": "blog"}, 0: {}}, LAST, (), ""),
        ({1: {}, 0: {"origin": "namesake"}}, LAST, (), ""),
    ],
)
def test_a_set_goes_as_one_with_its_seal_first(ages: Any, keep: Keep | None, spared: Any, gone: str) -> None:
    ids = snapshots_to_forget(listing(ages), Retention("prod", "shop", keep, spared), NOW_S)
    assert ids == [f"seal-{id}" for id in gone] + [f"part-{id}" for id in sorted(gone)]


def test_frequent_dumps_neither_pile_up_nor_push_a_set_out() -> None:
    other = {"parts": (Part("other", "part-c"),)}
    found = listing({5: {}, 4: FREQUENT, 3: FREQUENT | other, 2: FREQUENT, 1: RELEASE, 0: FREQUENT})
    dumps = tuple(replace(backup, seals=(), dumps_only=True) for backup in found.sets[2:])
    found = replace(found, sets=found.sets[:2], dumps=dumps)
    assert snapshots_to_forget(found, Retention("prod", "shop", LAST), NOW_S) == ["part-d"]
    assert snapshots_to_forget(found, Retention("prod", "shop", LAST, ("d",)), NOW_S) == []


def test_a_pass_that_no_seal_names_goes_unless_it_may_be_needed() -> None:
    found = listing({2: LATER, 1: BROKEN, 0: {}})
    ids, history = (
        (*"abc", "failed", "running", "good", "unknown"),
        [transfer("failed", state="failed"), transfer("good")],
    )
    passes = [replace(found.snapshots[0], id=id, part_of=SetName("shop", id)) for id in ids]
    found = replace(found, snapshots=(*found.snapshots, *passes, replace(passes[3], id="foreign", origin="lost")))
    assert snapshots_to_forget(found, Retention("prod", "shop", None, ("c", "running"), history), NOW_S) == [
        "c",
        "failed",
    ]


def transfer(id: str, kind: str = "backup", state: str = "succeeded") -> StackTransfer:
    return StackTransfer(id, StackTransferKind(kind), "shop", "prod", "offsite", TransferState(state), set_id=id)


def test_each_set_that_was_in_use_since_the_listing_is_needed() -> None:
    before = StackTransferRecord("shop", (transfer("b", state="running"), transfer("a")))
    now = StackTransferRecord("shop", (transfer("d", "restore", "running"), *map(transfer, "cba")))
    assert needed_sets(before, replace(now, last_good=transfer("e")), StackPolicy("offsite")) == {*"bcde"}


@pytest.mark.parametrize(
    ("drill", "state", "needed"), [("@weekly", "succeeded", "a"), ("", "failed", "a"), ("", "succeeded", "")]
)
def test_the_proven_set_is_needed_while_drills_are_due_or_fail(drill: str, state: str, needed: str) -> None:
    drills = transfer("c", "drill", "cancelled"), transfer("b", "drill", state)
    record = StackTransferRecord("shop", drills, last_proof=transfer("a", "drill"))
    assert needed_sets(record, record, StackPolicy("offsite", drill=drill)) == {*needed}


@pytest.mark.parametrize(
    ("ages", "asked", "id", "warning"),
    [
        ({1: {}, 0: {}}, {}, "b", ""),
        ({1: {}, 0: BROKEN}, {"at_s": NOW_S - DAY_S}, "a", ""),
        ({1: {"cluster": "test"}, 0: {}}, {"id": "a"}, "a", ""),
        ({1: {}, 0: BROKEN}, {}, "a", "has lost its snapshot of other"),
        ({1: {}, 0: LATER}, {}, "a", "a newer version of skep"),
        ({1: {"origin": "lost"}}, {}, "a", ""),
        ({1: {}, 0: {"origin": "namesake"}}, {}, "a", "`skep stack restore shop --at b`"),
    ],
)
def test_the_choice_names_what_it_passes_over(ages: Any, asked: Any, id: str, warning: str) -> None:
    chosen = chosen_set(listing(ages), "prod", "shop", "offsite", **asked)
    warnings = passed_over(listing(ages), chosen, asked.get("at_s", 0))
    assert (chosen.id, [warning in text for text in warnings]) == (id, [True] * bool(warning))


@pytest.mark.parametrize(
    ("ages", "asked", "error", "text"),
    [
        ({0: {"stack": "blog"}}, {}, NotFoundError, "has no backup of stack shop$"),
        ({0: {}}, {"id": "f"}, NotFoundError, "no backup f of stack shop"),
        ({0: {}}, {"at_s": NOW_S - 1}, NotFoundError, "The oldest is of"),
        ({0: {"cluster": "test"}}, {}, NotFoundError, "newest of cluster test"),
        ({0: BROKEN}, {}, RefusedError, "cannot be restored"),
        ({1: {}, 0: BROKEN}, {"id": "b"}, RefusedError, "cannot be restored"),
        ({1: {}, 0: {"id": "ab"}}, {"id": "a"}, RefusedError, "Give more of the ID"),
    ],
)
def test_without_a_whole_set_the_choice_says_why(ages: Any, asked: Any, error: type[Exception], text: str) -> None:
    with pytest.raises(error, match=text):
        chosen_set(listing(ages), "prod", "shop", "offsite", **asked)


def test_a_set_from_the_future_is_not_restored_as_the_newest() -> None:
    found = listing({1: {}, -30: {}})
    require_past(found, found.sets[0], NOW_S)
    with pytest.raises(RefusedError, match="Add --at b for that one, or --at a"):
        require_past(found, found.sets[1], NOW_S)


def test_the_parts_of_a_lost_seal_stay_while_keep_covers_them() -> None:
    found = listing({2: {}, 1: {}, 0: {}})
    parts = tuple(replace(part, time_s=backup.time_s) for part, backup in zip(found.snapshots, found.sets, strict=True))
    found = replace(found, snapshots=parts, sets=found.sets[2:])
    assert snapshots_to_forget(found, Retention("prod", "shop", Keep(last=2)), NOW_S) == ["part-a"]
