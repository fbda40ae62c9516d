"""The paths and tags of skep's snapshots, written and read. Later versions must read all that this one writes.

See docs/backup-format.md. Unknown tags and fields are ignored, so only a change of meaning needs a new FORMAT.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from urllib.parse import parse_qsl, urlencode

from skep.model.backup_sets import BackupSet, Part, SetName, SetReason
from skep.model.json import Json, JsonObject, list_at, number_at, object_at
from skep.model.restic import Listing, Snapshot, SnapshotKind

FORMAT = "1"

VOLUMES = "/volumes"
DUMPS = "/dumps"
SEALS = "/sets"

KIND_TAGS = {kind: f"skep.{kind}" for kind in SnapshotKind}
ORIGIN_TAG = "skep.origin="
VOLUME_TAG = "skep.volume="
MANUAL_TAG = "skep.manual="
SEAL_TAG = "skep.seal"
STACK_TAG = "skep.stack="
SET_TAG = "skep.set="
_FORMAT_TAG = "skep.format="
_TIME_TAG = "skep.time="
_REASON_TAG = "skep.reason="
_REVISION_TAG = "skep.revision="
_HOLDS_TAG = "skep.holds="
_IMAGE_TAG = "skep.image="

PART_KINDS = (SnapshotKind.PART, SnapshotKind.DUMP)


# --- Writing


def set_tags(name: SetName) -> list[str]:
    """The tags that a set's seal and parts share."""
    return [_FORMAT_TAG + FORMAT, STACK_TAG + name.stack, SET_TAG + name.id]


def seal_tags(backup: BackupSet) -> list[str]:
    """The manifest. With each volume's tag, the listing of a volume has the seals of its parts."""
    return [
        SEAL_TAG,
        *set_tags(backup.name),
        _TIME_TAG + datetime.fromtimestamp(backup.time_s, UTC).isoformat(),
        _REASON_TAG + backup.reason,
        _REVISION_TAG + str(backup.revision),
        *(VOLUME_TAG + part.volume for part in backup.parts),
        *map(_part_tag, backup.parts),
        *(_IMAGE_TAG + _query(service=service, image=image) for service, image in backup.images.items()),
    ]


def _part_tag(part: Part) -> str:
    dump = {"dumped_by": part.dumped_by, "volume_bytes": part.volume_bytes}
    return _HOLDS_TAG + _query(
        volume=part.volume, snapshot=part.snapshot, node=part.node, bytes=part.size_bytes, **dump
    )


def _query(**fields: object) -> str:
    """restic splits a tag at commas, and trims its spaces."""
    return urlencode({name: value for name, value in fields.items() if value}, safe="/:@")


# --- Reading


def listing_of(listed: Sequence[Json], origin: str) -> Listing:
    """Read the output of `restic snapshots --json`. A part that no seal names is a draft."""
    entries = [object_at(entry) for entry in listed]
    found = [(entry, snapshot) for entry in entries if (snapshot := snapshot_of(entry))]
    # `restic tag` and `restic copy` give a snapshot a new ID, and note its first one
    by_id = {str(entry[key]): snapshot for key in ("original", "id") for entry, snapshot in found if entry.get(key)}
    sets: dict[tuple[str, str, SetName], BackupSet] = {}
    for backup in filter(None, (_set_of(entry, by_id) for entry in entries)):
        twin = sets.get(key := (backup.cluster, backup.origin, backup.name))
        sets[key] = replace(twin if twin.is_whole else backup, seals=twin.seals + backup.seals) if twin else backup
    sealed = {part.snapshot for backup in sets.values() for part in backup.parts}
    snapshots = (
        replace(snapshot, kind=SnapshotKind.DRAFT) if snapshot.part_of and snapshot.id not in sealed else snapshot
        for _, snapshot in found
    )
    return Listing(
        tuple(sorted(snapshots, key=lambda snapshot: snapshot.time_s)),
        origin,
        tuple(sorted(sets.values(), key=lambda backup: backup.time_s)),
    )


def snapshot_of(entry: JsonObject) -> Snapshot | None:
    """None for a seal, and for a snapshot that skep has not made, or has made in a later format."""
    kind = next((kind for kind, tag in KIND_TAGS.items() if tag in list_at(entry, "tags")), None)
    volume = _value(entry, VOLUME_TAG)
    part_of = _set_name(entry) if kind in PART_KINDS else None
    if kind is None or not volume or (kind in PART_KINDS and not (part_of and _is_known(entry))):
        return None
    sizes = sizes_of(object_at(entry, "summary"))
    return Snapshot(str(entry["id"]), volume, kind, time_of(entry["time"]), *_source(entry), *sizes, part_of=part_of)


def _set_of(entry: JsonObject, snapshots: Mapping[str, Snapshot]) -> BackupSet | None:
    if SEAL_TAG not in list_at(entry, "tags") or not (name := _set_name(entry)):
        return None
    cluster, origin = _source(entry)
    seals = (str(entry["id"]),)
    bare = BackupSet(name.id, name.stack, time_of(entry["time"]), cluster=cluster, origin=origin, seals=seals)
    try:
        return _with_snapshots(_with_manifest(bare, entry), snapshots)
    except (KeyError, ValueError):
        return replace(bare, is_readable=False)


def _with_manifest(bare: BackupSet, entry: JsonObject) -> BackupSet:
    parts = tuple(map(_part, _queries(entry, _HOLDS_TAG)))
    if not (_is_known(entry) and parts and {part.volume for part in parts} == {*_values(entry, VOLUME_TAG)}):
        raise ValueError("not a manifest of this format")
    return replace(
        bare,
        time_s=time_of(_value(entry, _TIME_TAG)),
        parts=parts,
        reason=next((reason for reason in SetReason if reason == _value(entry, _REASON_TAG)), SetReason.MANUAL),
        revision=int(_value(entry, _REVISION_TAG)),
        images={fields["service"]: fields.get("image", "") for fields in _queries(entry, _IMAGE_TAG)},
    )


def _part(fields: Mapping[str, str]) -> Part:
    dump = fields.get("dumped_by", ""), int(fields.get("volume_bytes", 0))
    return Part(fields["volume"], fields["snapshot"], fields.get("node", ""), int(fields.get("bytes", 0)), *dump)


def _with_snapshots(backup: BackupSet, snapshots: Mapping[str, Snapshot]) -> BackupSet:
    """Give each part the present ID of its snapshot."""

    def id_of(part: Part) -> str:
        found = snapshots.get(part.snapshot)
        kind = SnapshotKind.DUMP if part.is_dump else SnapshotKind.PART
        is_meant = found and (found.part_of, found.volume, found.kind) == (backup.name, part.volume, kind)
        return found.id if found and is_meant else ""

    parts = tuple(replace(part, snapshot=id_of(part) or part.snapshot) for part in backup.parts)
    return replace(backup, parts=parts, missing=tuple(part.volume for part in backup.parts if not id_of(part)))


def _is_known(entry: JsonObject) -> bool:
    return _values(entry, _FORMAT_TAG) == [FORMAT]


def _set_name(entry: JsonObject) -> SetName | None:
    stack = _value(entry, STACK_TAG)
    id = _value(entry, SET_TAG)
    return SetName(stack, id) if stack and id else None


def _source(entry: JsonObject) -> tuple[str, str]:
    return str(entry.get("hostname", "")), _value(entry, ORIGIN_TAG)


def _values(entry: JsonObject, key: str) -> list[str]:
    return [tag.removeprefix(key) for tag in map(str, list_at(entry, "tags")) if tag.startswith(key)]


def _value(entry: JsonObject, key: str) -> str:
    return next(iter(_values(entry, key)), "")


def _queries(entry: JsonObject, key: str) -> list[dict[str, str]]:
    return [dict(parse_qsl(value)) for value in _values(entry, key)]


def sizes_of(summary: JsonObject) -> tuple[int, int]:
    """The bytes that a pass has read, and those that it has added."""
    return number_at(summary, "total_bytes_processed"), number_at(summary, "data_added_packed")


def time_of(text: Json) -> float:
    """The wall time of a timestamp."""
    return datetime.fromisoformat(str(text)).timestamp()
