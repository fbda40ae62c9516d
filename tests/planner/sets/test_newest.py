"""The rule that gives each database its newest saved state, and the other volumes the last whole set."""

import re
from dataclasses import replace

import pytest

from skep.model.backup_sets import BackupSet, Part
from skep.model.errors import RefusedError
from skep.model.restic import Listing
from skep.model.sets import StackTransferKind, StackTransferRequest
from skep.planner.sets.newest import data_for_lost_host, newest_data, other_images_advice, two_times_warnings

NOW_S = 10_000
DUMP = Part("data", "dump", size_bytes=1000, dumped_by="shop_db")
OTHER_DUMP = Part("events", "dump", size_bytes=1000, dumped_by="shop_queue")
FILES = Part("data", "files")
UPLOADS = Part("uploads", "files")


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


def for_lost_host(found, **fields):
    request = StackTransferRequest(StackTransferKind.RESTORE, "shop", "ann", node="spare", **fields)
    return data_for_lost_host(found, "prod", request, NOW_S)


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
    assert other_images_advice(found, chosen).endswith("add --at 1970-01-01T00:00:02Z")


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


def test_a_lost_dump_is_refused_with_the_older_choices() -> None:
    found = listing(whole(1), dumps(2), whole(3, missing=("data",)))
    with pytest.raises(RefusedError, match="has lost the dump of data") as refusal:
        for_lost_host(found)
    choices = re.findall(r"--at (\w+)", str(refusal.value))
    assert [sources(for_lost_host(found, set_id=id)[0]) for id in choices] == ["d2 s1", "s1 s1"]


def test_a_dump_from_the_future_needs_a_choice() -> None:
    with pytest.raises(RefusedError, match="Add --at d99999 for that one, or --at s1"):
        for_lost_host(listing(whole(1), dumps(99_999)))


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
