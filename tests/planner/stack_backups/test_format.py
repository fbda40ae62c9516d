"""Sets are read from a listing that real restic has printed. The recording is a promise: never change it."""

import json
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from skep.model.docker.engine import Node
from skep.model.restic.backup_sets import BackupSet, Part, SetReason
from skep.model.restic.restic import Listing
from skep.planner.volume_backups.restic_tags import dump_tags, listing_of, seal_tags
from skep.planner.volumes.first_use import NewVolume, search_of

RECORDED = json.loads((Path(__file__).parents[2] / "data/sets/format-1.json").read_text())
DUMP, FILES, SEAL, TORN = RECORDED
SET = BackupSet(
    "0123456789abcdef",
    "shop",
    1_700_000_000.5,
    (
        Part("shop_data", DUMP["id"], "worker-1", 4, "shop_db", 4096),
        Part("shop_uploads", FILES["id"], "a, b&c=$(id) {{.Node.ID}} é ", 3),
    ),
    SetReason.SCHEDULE,
    7,
    {"shop_db": f"postgres:17@sha256:{'a' * 64}", "shop_web": "registry.test:5000/web:1"},
    "prod",
    "6fkd4ie30pw3vacw5ocg3me4e",
    (SEAL["id"],),
)


def retagged(change: Callable[[str], str], *more: Any) -> Listing:
    entries = [{**entry, "tags": change(",".join(entry["tags"])).split(",")} for entry in RECORDED]
    return listing_of([*entries, *more], "")


def test_the_recorded_set_is_read_and_written_as_it_was() -> None:
    listing = listing_of(RECORDED, "")
    assert (listing.sets, [snapshot.kind for snapshot in listing.snapshots]) == ((SET,), ["dump", "part", "draft"])
    assert [*seal_tags(SET), f"skep.origin={SET.origin}"] == SEAL["tags"]


def test_a_seal_tells_an_empty_upload_from_an_unknown_one() -> None:
    parts = (replace(SET.parts[0], uploaded_bytes=7), replace(SET.parts[1], uploaded_bytes=0))
    seal = {**SEAL, "tags": seal_tags(replace(SET, parts=parts))}
    assert listing_of([DUMP, FILES, seal], "").sets[0].uploaded_bytes == 7
    assert listing_of(RECORDED, "").sets[0].uploaded_bytes is None


def test_unknown_tags_fields_and_snapshots_are_ignored() -> None:
    foreign = ({**TORN, "tags": tags} for tags in (None, ["skep.seal"], ["skep.part", "skep.volume=x"]))
    listing = retagged(lambda tags: f"mine,skep.new=1,{tags.replace('&bytes', '&new=1&bytes')}", *foreign)
    assert listing == listing_of(RECORDED, "")


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("skep.format=1", "skep.format=2"),
        ("skep.holds=volume=shop_data", "removed"),
        ("&snapshot=", "&id="),
        ("bytes=4", "bytes=many"),
        ("skep.time=2023", "skep.time=then"),
    ],
)
def test_a_later_or_edited_seal_is_listed_and_does_not_count(old: str, new: str) -> None:
    listing = retagged(lambda tags: tags.replace(old, new))
    assert [(backup.id, backup.is_readable, backup.is_whole) for backup in listing.sets] == [(SET.id, False, False)]
    assert not any(snapshot.kind.is_backup for snapshot in listing.snapshots)


def test_no_other_pass_or_kind_stands_in_for_a_part() -> None:
    assert listing_of([DUMP, SEAL, TORN], "").sets == (replace(SET, missing=("shop_uploads",)),)
    assert retagged(lambda tags: tags.replace("skep.dump", "skep.part")).sets[0].missing == ("shop_data",)


DUMP_TAGS = [
    "skep.time=2023-11-14T22:13:20.500000+00:00",
    "skep.reason=schedule",
    "skep.revision=7",
    "skep.holds=volume=shop_data&node=worker-1&dumped_by=shop_db&volume_bytes=4096&recipe=postgres/1",
    f"skep.image=service=shop_db&image=postgres:17@sha256:{'a' * 64}",
    "skep.image=service=shop_web&image=registry.test:5000/web:1",
]
DESCRIBED = {**DUMP, "tags": [*DUMP["tags"], *DUMP_TAGS]}


def test_a_dump_without_a_seal_is_listed_and_is_no_set() -> None:
    part = replace(SET.parts[0], recipe="postgres/1")
    assert dump_tags(replace(SET, parts=(replace(part, snapshot="", size_bytes=0),))) == DUMP_TAGS
    listing = listing_of([DESCRIBED, DESCRIBED, FILES], "")
    listed = replace(part, uploaded_bytes=DUMP["summary"]["data_added_packed"])
    assert listing.dumps == (replace(SET, parts=(listed,), seals=(), dumps_only=True),)
    assert listing.sets == ()


def test_a_dump_without_a_seal_keeps_a_volume_from_starting_empty() -> None:
    node = Node("id", 0, "worker-1", "", "", "", "", "", "", False, "", {}, {})
    search = search_of(NewVolume("prod", "shop_data", "offsite", node, "new"), listing_of([DESCRIBED], "new"))
    assert search.snapshot_s == SET.time_s


def test_the_tags_of_a_dump_change_nothing_in_a_sealed_set() -> None:
    assert listing_of([DESCRIBED, FILES, SEAL, TORN], "") == listing_of(RECORDED, "")


@pytest.mark.parametrize("entry", [DUMP, {**DESCRIBED, "summary": {}}], ids=["without a manifest", "empty"])
def test_a_dump_that_cannot_be_loaded_is_not_listed(entry: Any) -> None:
    assert listing_of([entry], "").dumps == ()
