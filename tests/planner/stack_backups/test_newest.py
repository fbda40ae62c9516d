"""The rule that gives each database its newest saved state, and the other volumes the last whole set."""

import re
from dataclasses import replace

import pytest

from skep.model.errors import NotFoundError, RefusedError
from skep.model.restic.backup_sets import BackupSet, Part
from skep.model.restic.restic import Listing
from skep.model.stack_backups.stack_transfers import (
    SavedDump,
    StackTransfer,
    StackTransferKind,
    StackTransferRecord,
    StackTransferRequest,
)
from skep.planner.stack_backups.lost_hosts import LostHostChoice
from skep.planner.stack_backups.newest import newest_data, other_images_advice, two_times_warnings

NOW_S = 10_000
DUMP = Part("data", "dump", size_bytes=1000, dumped_by="shop_db")
OTHER_DUMP = Part("events", "dump", size_bytes=1000, dumped_by="shop_queue")
FILES = Part("data", "files")
UPLOADS = Part("uploads", "files")
NOTHING_KNOWN = StackTransferRecord("shop")


def whole(time_s, *parts, **fields):
    backup = BackupSet(f"s{time_s}", "shop", time_s, parts or (DUMP, UPLOADS), cluster="prod", origin="lost")
    return replace(backup, **fields)


def dumps(time_s, *parts, **fields):
    return whole(time_s, *(parts or [DUMP]), id=f"d{time_s}", dumps_only=True, **fields)


def listing(*backups):
    sets = tuple(backup for backup in backups if not backup.dumps_only)
    return Listing((), "own", sets, dumps=tuple(backup for backup in backups if backup.dumps_only))


def sources(backup):
    """The backup of each part, in the order of their volumes."""
    return " ".join(backup.source_of(part).id for part in sorted(backup.parts, key=lambda part: part.volume))


def for_lost_host(found, record=NOTHING_KNOWN, **fields):
    """The data and its warnings, or None."""
    request = StackTransferRequest(StackTransferKind.RESTORE, "shop", "ann", node="spare", **fields)
    chooser = LostHostChoice(request, found, record, "prod", "offsite", NOW_S)
    chosen = chooser.data()
    return chosen and (chosen, [*chooser.warnings(chosen)])


def known(good, dump):
    """The record from which the status takes its ages."""
    last_good = StackTransfer(
        "t", StackTransferKind.BACKUP, "shop", "prod", "offsite", set_id=good.id, set_s=good.time_s
    )
    saved = SavedDump("shop", "db", "data", "prod", "node", "offsite", dump.id, dump.time_s)
    return StackTransferRecord("shop", last_good=last_good, newer_dumps=(saved,))


CASES = {
    "the newest dump": ([whole(1), dumps(2), dumps(3)], "d3 s1"),
    "a set after the dump": ([whole(1), dumps(2), whole(3)], "s3 s3"),
    "a dump after the database's files": ([whole(1, FILES, UPLOADS), dumps(2)], "d2 s1"),
    "the database's files after a dump": ([dumps(1), whole(2, FILES, UPLOADS)], "s2 s2"),
    "each database its own": ([whole(1, DUMP, OTHER_DUMP, UPLOADS), dumps(2, DUMP, OTHER_DUMP), dumps(3)], "d3 d2 s1"),
    "a database that the set lacks": ([whole(1), dumps(2, OTHER_DUMP)], "s1 d2 s1"),
    "a set that has lost its files": ([whole(1), whole(2, missing=("uploads",))], "s2 s1"),
    "no set": ([dumps(1), dumps(2)], "d2"),
    "a rebuilt site without a set": ([whole(1), dumps(2, origin="rebuilt")], "d2 s1"),
    "a rehearsal in between": ([whole(1), whole(2, origin="rehearsal"), dumps(3)], "d3 s1"),
    "this Swarm first": ([whole(1), dumps(2, origin="own"), whole(3), dumps(4)], "d2 s1"),
    "another cluster": ([whole(1), dumps(2, cluster="staging")], "s1 s1"),
}


@pytest.mark.parametrize(("backups", "expected"), CASES.values(), ids=CASES)
def test_each_volume_gets_one_state(backups, expected) -> None:
    assert sources(newest_data(listing(*backups), "prod", "shop")) == expected


def test_the_images_are_those_of_the_newest_dump() -> None:
    old = {"shop_web": "web:1"}
    new = {"shop_web": "web:2"}
    found = listing(whole(1, images=old), dumps(2, images=old), dumps(3, images=new), dumps(4, images=new))
    chosen = newest_data(found, "prod", "shop")
    assert chosen.images == new
    assert "add --at 1970-01-01T00:00:02Z" in other_images_advice(found, chosen)


def test_the_offered_backup_needs_none_of_the_lacking_images() -> None:
    images = [{"shop_web": f"web:{web}", "shop_worker": f"worker:{worker}"} for web, worker in ("11", "21", "22")]
    found = listing(whole(1, images=images[0]), dumps(2, images=images[1]), dumps(3, images=images[2]))
    assert "add --at 1970-01-01T00:00:01Z" in other_images_advice(found, newest_data(found, "prod", "shop"), ["web:2"])


def test_no_dump_without_files_is_offered() -> None:
    assert newest_data(listing(dumps(1), whole(2)), "prod", "shop").older == ()


@pytest.mark.parametrize(
    ("fields", "expected"),
    [({}, "d4 s3"), ({"at_s": 2}, "d2 s1"), ({"set_id": "d2"}, "d2 s1"), ({"set_id": "s3"}, "s3 s3")],
)
def test_a_lost_host_goes_up_to_a_time_or_an_id(fields, expected) -> None:
    chosen, warnings = for_lost_host(listing(whole(1), dumps(2), whole(3), dumps(4)), **fields)
    assert sources(chosen) == expected
    assert ("use --at d4" in str(warnings)) == ("set_id" in fields)


def test_a_lost_host_without_a_set_gets_only_named_services() -> None:
    assert for_lost_host(listing(dumps(1))) is None
    assert sources(for_lost_host(listing(dumps(1)), selected=("db",))[0]) == "d1"


@pytest.mark.parametrize("fields", [{}, {"at_s": 3}, {"set_id": "s3"}])
@pytest.mark.parametrize("parts", [(DUMP, UPLOADS), (DUMP, OTHER_DUMP, UPLOADS)])
def test_a_lost_dump_is_refused_with_the_older_choices(parts, fields) -> None:
    found = listing(whole(1), dumps(2), whole(3, *parts, missing=("data",)))
    with pytest.raises(RefusedError, match=r"has lost (the dump|its snapshot) of data") as refusal:
        for_lost_host(found, **fields)
    choices = re.findall(r"--at (\w+)", str(refusal.value))
    assert [sources(for_lost_host(found, set_id=id)[0]) for id in choices] == ["d2 s1", "s1 s1"]


@pytest.mark.parametrize(("fields", "error"), [({}, RefusedError), ({"set_id": "d3"}, NotFoundError)])
def test_a_promised_dump_that_is_gone_is_refused(fields, error) -> None:
    with pytest.raises(error, match="use --at d2"):
        for_lost_host(replace(listing(whole(1), dumps(2)), origin="lost"), known(whole(1), dumps(3)), **fields)


@pytest.mark.parametrize(
    ("fields", "expected"),
    [({}, "d4 s1"), ({"set_id": "d4"}, "d4 s1"), ({"set_id": "d3"}, "d3 s2"), ({"at_s": 2}, "s2 s2")],
)
def test_the_backups_that_a_rebuild_has_left_out_return_only_on_request(fields, expected) -> None:
    own = dumps(4, origin="own")
    found = listing(whole(1), whole(2), dumps(3), own)
    assert sources(for_lost_host(found, known(whole(1), own), **fields)[0]) == expected


def test_the_set_in_use_is_not_called_skipped() -> None:
    assert for_lost_host(listing(whole(1), dumps(2, origin="own")))[1] == []


def test_a_dump_from_the_future_needs_a_choice() -> None:
    with pytest.raises(RefusedError, match="Add --at d99999 for that one, or --at d2"):
        for_lost_host(listing(whole(1), dumps(2), dumps(99_999)))


def test_a_shrunk_dump_names_the_last_large_one() -> None:
    small = replace(DUMP, size_bytes=10)
    [warning] = for_lost_host(listing(whole(1), dumps(2), dumps(3, small), dumps(4, small)))[1]
    assert re.fullmatch("shop_db may have lost data.*use --at d2.*", warning)
    assert for_lost_host(listing(whole(1), dumps(2, replace(small, recipe="postgres/1"))))[1] == []


def test_the_warning_gives_both_times() -> None:
    chosen = newest_data(listing(whole(1), dumps(2)), "prod", "shop")
    [warning] = two_times_warnings(chosen, ["data", "uploads"])
    assert re.findall(r"(shop_db|uploads) .*? of \S+:(\d\d)Z", warning) == [("shop_db", "02"), ("uploads", "01")]
    assert not [*two_times_warnings(chosen, ["data"])]
