"""Writes and reads the paths and tags of skep's snapshots. Later versions must read all that this one writes.

The backup of a stack is a *set*: a snapshot for each volume, called a *part*, and a last small one, the *seal*. The
seal's tags are the manifest that names the parts. So the repository alone tells which sets are complete.
A dump has its own share of the manifest as tags, so that it can be restored even if its set gets no seal.
A build has a snapshot of its own, outside of any set. So has a *release*, whose tags record the builds that ran.

See docs/reference/backup-format.md. Unknown tags and fields are ignored, so only a change of meaning needs a new
FORMAT.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from datetime import UTC, datetime
from operator import attrgetter
from urllib.parse import parse_qsl, urlencode

from skep.model.builds.build_record import PATTERNS, parse_record
from skep.model.builds.saved_builds import SavedBuild, SavedRelease
from skep.model.builds.stack_records import NamedRecord
from skep.model.databases.database_images import server_in, writer_of
from skep.model.errors import InvalidError
from skep.model.json import Json, JsonObject, list_at, number_at, object_at
from skep.model.restic.backup_sets import BackupSet, Part, SetName, SetReason
from skep.model.restic.restic import Backup, Listing, Order, Snapshot, SnapshotKind

FORMAT = "1"

# The folders that snapshots have their data in.
VOLUMES = "/volumes"
DUMPS = "/dumps"
SEALS = "/sets"
BUILDS = "/builds"
RELEASES = "/releases"

KIND_TAGS = {kind: f"skep.{kind}" for kind in SnapshotKind}
ORIGIN_TAG = "skep.origin="
VOLUME_TAG = "skep.volume="
MANUAL_TAG = "skep.manual="
POSTGRES_TAG = "skep.postgres="
SEAL_TAG = "skep.seal"
BUILD_TAG = "skep.build"
RELEASE_TAG = "skep.release"
STACK_TAG = "skep.stack="
SET_TAG = "skep.set="
_FORMAT_TAG = "skep.format="
_TIME_TAG = "skep.time="
_REASON_TAG = "skep.reason="
_REVISION_TAG = "skep.revision="
_TEST_DATA_TAG = "skep.test-data"
_HOLDS_TAG = "skep.holds="
_IMAGE_TAG = "skep.image="
_ARCHITECTURE_TAG = "skep.architecture="
_LAYERS_TAG = "skep.layers="
_NUMBER_TAG = "skep.number="
_RUNS_TAG = "skep.runs="

PART_KINDS = (SnapshotKind.PART, SnapshotKind.DUMP)


# --- Writing


def host_of(order: Order) -> str:
    """The host of an order's snapshots: the name of its cluster, and for an old copy `CLUSTER/NODE`.

    So restic takes no old copy for the parent of a pass, and earlier versions of skep take it for another cluster's.
    """
    old_node = order.action.old_node if isinstance(order.action, Backup) else ""
    return f"{order.cluster}/{old_node}" if old_node else order.cluster


def set_tags(name: SetName) -> list[str]:
    """The tags that a set's seal and parts share."""
    return [_FORMAT_TAG + FORMAT, STACK_TAG + name.stack, SET_TAG + name.id]


def image_tags(image: str, twin: str = "") -> list[str]:
    """The tag with which a snapshot of a database's files names the image that wrote them, if that is known."""
    return [_IMAGE_TAG + _query(image=image, version=twin)] if image else []


def seal_tags(backup: BackupSet) -> list[str]:
    """The tags of a set's seal, which are its manifest. They name each volume, so a listing by volume finds it."""
    return [
        SEAL_TAG,
        *set_tags(backup.name),
        *_occasion_tags(backup),
        *(VOLUME_TAG + part.volume for part in backup.parts),
        *map(_part_tag, backup.parts),
        *_service_tags(backup),
    ]


def dump_tags(backup: BackupSet) -> list[str]:
    """The tags with which a dump describes itself. It is the only part of `backup`, and has no snapshot yet."""
    [part] = backup.parts
    return [*_occasion_tags(backup), _part_tag(part), *_service_tags(backup)]


def build_tags(build: SavedBuild) -> list[str]:
    """The tags of a build's snapshot."""
    return [
        BUILD_TAG,
        _FORMAT_TAG + FORMAT,
        STACK_TAG + build.stack,
        _ARCHITECTURE_TAG + build.architecture,
        _LAYERS_TAG + build.layers,
        *(tag for image in build.images for tag in image_tags(image)),
    ]


def release_tags(release: SavedRelease) -> list[str]:
    """The tags of a release's snapshot."""
    return [
        RELEASE_TAG,
        _FORMAT_TAG + FORMAT,
        STACK_TAG + release.stack,
        _NUMBER_TAG + str(release.number),
        *map(_record_tag, release.builds),
    ]


def _record_tag(build: NamedRecord) -> str:
    fields = asdict(build.record)
    fields["ignored"] = json.dumps(build.record.ignored) if build.record.ignored else ""
    return _RUNS_TAG + _query(name=build.name, **fields)


def _occasion_tags(backup: BackupSet) -> list[str]:
    return [
        _TIME_TAG + datetime.fromtimestamp(backup.time_s, UTC).isoformat(),
        _REASON_TAG + backup.reason,
        _REVISION_TAG + str(backup.revision),
        *([_TEST_DATA_TAG] if backup.is_test_data else []),
    ]


def _service_tags(backup: BackupSet) -> list[str]:
    return [_IMAGE_TAG + _query(service=service, image=image) for service, image in backup.images.items()]


def _part_tag(part: Part) -> str:
    dump = {"dumped_by": part.dumped_by, "volume_bytes": part.volume_bytes, "recipe": part.recipe}
    uploaded = "" if part.uploaded_bytes is None else str(part.uploaded_bytes)  # as a text, so that 0 is written
    return _HOLDS_TAG + _query(
        volume=part.volume,
        snapshot=part.snapshot,
        node=part.node,
        bytes=part.size_bytes,
        mount=part.mount,
        **dump,
        uploaded=uploaded,
    )


def _query(**fields: object) -> str:
    """Encode the fields that have a value as a URL query, since restic splits a tag at commas and trims its spaces."""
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
        key = (backup.cluster, backup.origin, backup.name)
        if earlier := sets.get(key):  # a seal can be repeated, and the first whole one counts
            sets[key] = replace(earlier if earlier.is_whole else backup, seals=earlier.seals + backup.seals)
        else:
            sets[key] = backup
    sealed = {part.snapshot for backup in sets.values() for part in backup.parts}
    snapshots = (
        replace(snapshot, kind=SnapshotKind.DRAFT) if snapshot.part_of and snapshot.id not in sealed else snapshot
        for _, snapshot in found
    )
    by_name: dict[SetName | None, BackupSet] = {backup.name: backup for backup in sets.values()}
    snapshots = (_as_part_of(by_name.get(snapshot.part_of), snapshot) for snapshot in snapshots)
    dumps = (_dump_of(entry, snapshot) for entry, snapshot in found if snapshot.part_of not in by_name)
    return Listing(
        tuple(sorted(snapshots, key=lambda snapshot: snapshot.time_s)),
        origin,
        tuple(sorted(sets.values(), key=lambda backup: backup.time_s)),
        dumps=_joined(filter(None, dumps)),
        builds=tuple(sorted(filter(None, map(_build_of, entries)), key=lambda build: build.time_s)),
        releases=tuple(sorted(filter(None, map(_release_of, entries)), key=attrgetter("number", "time_s"))),
    )


def _release_of(entry: JsonObject) -> SavedRelease | None:
    """The release that an entry records, if any. An unreadable one is listed, or an earlier one would seem the last."""
    number = _value(entry, _NUMBER_TAG)
    if RELEASE_TAG not in list_at(entry, "tags") or not number.isdecimal():
        return None
    builds: list[NamedRecord] = []
    if _has_known_format(entry):
        with suppress(KeyError, ValueError, InvalidError):
            builds = sorted(map(_named_record, _queries(entry, _RUNS_TAG)), key=attrgetter("name"))
    cluster, origin = _cluster_and_origin(entry)
    release = SavedRelease(_value(entry, STACK_TAG), int(number), tuple(builds))
    return replace(release, id=str(entry["id"]), time_s=time_of(entry["time"]), cluster=cluster, origin=origin)


def _named_record(fields: Mapping[str, str]) -> NamedRecord:
    texts = {key: fields.get(key, "") for key in PATTERNS}
    flags = {key: key in fields for key in ("dirty", "healthcheck")}
    ignored = json.loads(fields.get("ignored", "[]"))
    return NamedRecord(fields["name"], parse_record(fields["name"], {**texts, **flags, "ignored": ignored}))


def _build_of(entry: JsonObject) -> SavedBuild | None:
    """The build that an entry holds. None for any other snapshot, and for a later format."""
    if BUILD_TAG not in list_at(entry, "tags") or not _has_known_format(entry):
        return None
    cluster, origin = _cluster_and_origin(entry)
    return SavedBuild(
        stack=_value(entry, STACK_TAG),
        images=tuple(fields["image"] for fields in _queries(entry, _IMAGE_TAG) if "image" in fields),
        architecture=_value(entry, _ARCHITECTURE_TAG),
        layers=_value(entry, _LAYERS_TAG),
        id=str(entry["id"]),
        time_s=time_of(entry["time"]),
        cluster=cluster,
        origin=origin,
    )


def _dump_of(entry: JsonObject, snapshot: Snapshot) -> BackupSet | None:
    """The backup that consists of this one dump. None for files, for an empty dump, and for one without a manifest."""
    name = snapshot.part_of
    if name is None or snapshot.kind is not SnapshotKind.DUMP or not snapshot.size_bytes:
        return None
    bare = BackupSet(name.id, name.stack, 0.0, cluster=snapshot.cluster, origin=snapshot.origin, dumps_only=True)
    try:
        backup = _with_manifest(
            bare, entry, snapshot=snapshot.id, bytes=str(snapshot.size_bytes), uploaded=str(snapshot.added_bytes)
        )
    except (KeyError, ValueError):
        return None
    return backup if all(part.is_dump for part in backup.parts) else None


def _joined(dumps: Iterable[BackupSet]) -> tuple[BackupSet, ...]:
    """Join the dumps of each backup, and put the oldest backup first. A dump that was saved twice counts once."""
    backups: dict[SetName, BackupSet] = {}
    for dump in dumps:
        earlier = backups.get(dump.name, dump)
        parts = {part.volume: part for part in (*earlier.parts, *dump.parts)}
        backups[dump.name] = replace(dump, parts=tuple(parts[volume] for volume in sorted(parts)))
    return tuple(sorted(backups.values(), key=lambda backup: backup.time_s))


def _as_part_of(backup: BackupSet | None, snapshot: Snapshot) -> Snapshot:
    """Add to a snapshot what only the seal of its set tells, if it has one."""
    if backup is None:
        return snapshot
    return replace(snapshot, image=snapshot.image or _only_server_image(backup), set_reason=backup.reason)


def _only_server_image(backup: BackupSet) -> str:
    """The image of a set's database server, or "" unless it has exactly one. It stands in for a part's own tag."""
    images = {image for image in backup.images.values() if server_in(image)}
    return images.pop() if len(images) == 1 else ""


def snapshot_of(entry: JsonObject) -> Snapshot | None:
    """Read one entry of a listing. None for a seal, and for a snapshot that is not skep's or has a later format."""
    kind = next((kind for kind, tag in KIND_TAGS.items() if tag in list_at(entry, "tags")), None)
    volume = _value(entry, VOLUME_TAG)
    if kind is None or not volume:
        return None
    part_of = None
    if kind in PART_KINDS:
        part_of = _set_name(entry)
        if not (part_of and _has_known_format(entry)):
            return None
    sizes = sizes_of(object_at(entry, "summary"))
    cluster, origin = _cluster_and_origin(entry)
    found = Snapshot(str(entry["id"]), volume, kind, time_of(entry["time"]), cluster, origin, *sizes, part_of=part_of)
    if kind is SnapshotKind.REPLACED:
        cluster, _, old_node = cluster.partition("/")
        found = replace(found, cluster=cluster, old_node=old_node)
    writer = next((fields for fields in _queries(entry, _IMAGE_TAG) if "service" not in fields), {})
    postgres_majors = _values(entry, POSTGRES_TAG)
    return replace(
        found,
        manual_on=_value(entry, MANUAL_TAG),
        image=writer_of(writer.get("image", ""), postgres_majors),
        twin=writer_of(writer.get("version", ""), postgres_majors),
    )


def _set_of(entry: JsonObject, snapshots: Mapping[str, Snapshot]) -> BackupSet | None:
    """The set that an entry seals, or None if it is no seal. A set whose manifest cannot be read is still listed."""
    if SEAL_TAG not in list_at(entry, "tags") or not (name := _set_name(entry)):
        return None
    cluster, origin = _cluster_and_origin(entry)
    seals = (str(entry["id"]),)
    bare = BackupSet(name.id, name.stack, time_of(entry["time"]), cluster=cluster, origin=origin, seals=seals)
    try:
        return _with_snapshots(_with_manifest(bare, entry), snapshots)
    except (KeyError, ValueError):
        return replace(bare, is_readable=False)


def _with_manifest(bare: BackupSet, entry: JsonObject, **known: str) -> BackupSet:
    """Add what the entry's tags say. Raises ValueError or KeyError if they are no manifest of this format.

    `known` has the fields of a part that a dump could not know about itself.
    """
    parts = tuple(_part(fields | known) for fields in _queries(entry, _HOLDS_TAG))
    if not (_has_known_format(entry) and parts and {part.volume for part in parts} == {*_values(entry, VOLUME_TAG)}):
        raise ValueError("not a manifest of this format")
    return replace(
        bare,
        time_s=time_of(_value(entry, _TIME_TAG)),
        parts=parts,
        reason=next((reason for reason in SetReason if reason == _value(entry, _REASON_TAG)), SetReason.MANUAL),
        revision=int(_value(entry, _REVISION_TAG)),
        images={fields["service"]: fields.get("image", "") for fields in _queries(entry, _IMAGE_TAG)},
        is_test_data=_TEST_DATA_TAG in list_at(entry, "tags"),
    )


def _part(fields: Mapping[str, str]) -> Part:
    return Part(
        fields["volume"],
        fields["snapshot"],
        fields.get("node", ""),
        int(fields.get("bytes", 0)),
        fields.get("dumped_by", ""),
        int(fields.get("volume_bytes", 0)),
        fields.get("recipe", ""),
        mount=fields.get("mount", ""),
        uploaded_bytes=int(fields["uploaded"]) if "uploaded" in fields else None,
    )


def _with_snapshots(backup: BackupSet, snapshots: Mapping[str, Snapshot]) -> BackupSet:
    """Give each part the present ID and the image of its snapshot, and note the volumes whose snapshot is missing."""

    def id_of(part: Part) -> str:
        found = snapshots.get(part.snapshot)
        kind = SnapshotKind.DUMP if part.is_dump else SnapshotKind.PART
        is_meant = found and (found.part_of, found.volume, found.kind) == (backup.name, part.volume, kind)
        return found.id if found and is_meant else ""

    def completed(part: Part) -> Part:
        found = snapshots.get(id_of(part))
        return replace(part, snapshot=found.id, image=found.image, twin=found.twin) if found else part

    parts = tuple(map(completed, backup.parts))
    return replace(backup, parts=parts, missing=tuple(part.volume for part in backup.parts if not id_of(part)))


def _has_known_format(entry: JsonObject) -> bool:
    return _values(entry, _FORMAT_TAG) == [FORMAT]


def _set_name(entry: JsonObject) -> SetName | None:
    stack = _value(entry, STACK_TAG)
    id = _value(entry, SET_TAG)
    return SetName(stack, id) if stack and id else None


def _cluster_and_origin(entry: JsonObject) -> tuple[str, str]:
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
