"""Protects the files of database servers, which must be copied at one instant, and suit only one major version.

Under another version a server fails to start, or starts empty beside them. A restore therefore compares the image that
wrote the files with the one that will read them. A dump has neither limit.
"""

import posixpath
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model import suggest
from skep.model.builds.builds import is_build
from skep.model.databases.database_images import major_of, names_version, server_in
from skep.model.databases.databases import suitable_database
from skep.model.docker.engine import Service
from skep.model.docker.images import build_of, is_of_tag, repository, same_image, unaliased
from skep.model.formats.durations import time_text
from skep.model.remarks import Remark
from skep.model.restic.backup_sets import BackupSet
from skep.model.restic.restic import Listing, Snapshot, SnapshotKind
from skep.model.spec import WorkloadSpec
from skep.model.swarm.service_stop import is_stopped
from skep.model.volume_backups.transfers import TransferItem
from skep.planner.render.service_spec import image_of
from skep.planner.volume_backups.members import Member
from skep.planner.volume_backups.reports import ID_SHOWN
from skep.planner.volumes.changes import VolumeSurvey
from skep.planner.volumes.databases import database_volumes

WAY_PAST = "If you know that the server can read them, add --any-version"


def database_of(volume: str, specs: Iterable[WorkloadSpec]) -> WorkloadSpec | None:
    """The workload whose database lies in the volume, if any. A server comes before a helper that shares its folder."""
    users = (spec for spec in specs if volume in database_volumes(spec))
    return min(users, key=_rank, default=None)


def _rank(spec: WorkloadSpec) -> tuple[bool, bool, bool, str]:
    is_dumped = bool(spec.stack and spec.stack.options.dump_of)
    return not is_dumped, spec.restart.once, not server_in(spec.image), spec.name


# --- Images


def live_images(services: Iterable[Service]) -> dict[str, str]:
    """By name, the image of each service of a Swarm. A stopped one still has the image that it ran last."""
    return {service.name: unaliased(image_of(service.spec)) for service in services}


def writing_image(
    volume: str, specs: Iterable[WorkloadSpec], live: Mapping[str, str], settled: Mapping[str, str]
) -> str:
    """The image that has written the database in a volume, for the tags of its snapshot. Empty if it holds none.

    `settled` has the last image of each workload whose rollout has succeeded. A new version that has never come up has
    left the files as they were.
    """
    if (spec := database_of(volume, specs)) is None:
        return ""
    image = live.get(spec.name, spec.image)
    earlier = "" if leaves_image(spec) else unaliased(settled.get(spec.name, ""))
    return earlier if earlier and not can_read(image, earlier) else image


def with_images(item: TransferItem, survey: VolumeSurvey) -> TransferItem:
    """Give an item the images of the database in its volume, if it holds one.

    A restore makes files for the image of the next start. Until that start, the service still has its earlier image.
    """
    if (spec := database_of(item.volume, survey.specs)) is None:
        return item
    live = live_images(survey.data.services)
    item = replace(item, live_image=live.get(spec.name, ""), next_image=_reading_image(spec, live))
    is_at_rest = any(service.name == spec.name and is_stopped(service.spec) for service in survey.data.services)
    restored = survey.restored.get(item.volume)
    if is_at_rest and restored and restored.live_image == item.live_image:
        return replace(item, image=restored.next_image)
    return replace(item, image=writing_image(item.volume, survey.specs, live, survey.settled_images))


def leaves_image(spec: WorkloadSpec) -> bool:
    """Whether another tool chooses the workload's image."""
    return spec.stack is not None and "image" in spec.stack.options.leave


def _reading_image(spec: WorkloadSpec, live: Mapping[str, str]) -> str:
    """The image of a workload's next start: the declared one, unless the live one is its build or another tool's."""
    image = live.get(spec.name, spec.image)
    return image if leaves_image(spec) or is_of_tag(image, spec.image) else spec.image


def _image_in_set(backup: BackupSet, spec: WorkloadSpec) -> str:
    """The image that a set has recorded for a database, or "". A renamed service is known by its kind of image."""
    if image := backup.images.get(spec.name):
        return image
    kind = _kind_of(spec.image)
    alike = {image for image in backup.images.values() if _kind_of(image) == kind}
    return alike.pop() if len(alike) == 1 else ""


def _kind_of(image: str) -> str:
    return server_in(image) or repository(image)


def can_read(reader: str, writer: str) -> bool:
    """Whether the server in the image `reader` is known to read the files of the image `writer`."""
    if build_of(reader) and build_of(reader) == build_of(writer):
        return True
    if is_build(reader):
        return reader == writer  # its tag tells no version, but never moves
    if server_in(reader):
        return bool(major_of(reader)) and (server_in(reader), major_of(reader)) == (server_in(writer), major_of(writer))
    # The tags of other images tell no version. Without two digests to compare, only the user's own tag is left.
    has_digests = bool(build_of(reader) and build_of(writer))
    return not has_digests and same_image(reader.partition("@")[0], writer.partition("@")[0])


# --- Restores


@dataclass(frozen=True, slots=True)
class SavedFiles:
    """A database's saved files, which the image `reader` of `service` is to read. `writer` is empty if unknown.

    reader_twin, writer_twin: the official images of their real versions, if known and their names tell none.
    """

    volume: str
    service: str
    reader: str
    writer: str
    writer_twin: str = ""
    reader_twin: str = ""

    @property
    def are_readable(self) -> bool:
        """Whether the reader is known to read them. Two known versions decide, and otherwise the images' names."""
        if versions := self._versions():
            return can_read(*versions)
        return bool(self.writer) and can_read(self.reader, self.writer)

    def _versions(self) -> tuple[str, str] | None:
        """The names that tell the versions of the reader and the writer, or None unless both are known."""
        names = (self.reader_twin or self.reader, self.writer_twin or self.writer)
        return names if all(map(names_version, names)) else None

    @property
    def text(self) -> str:
        """The risk of unreadable files and its cause, for a refusal or a warning."""
        risk = f"{self.service} may start empty or not at all on the saved files of volume {self.volume}"
        reader = _short(self.reader, self.reader_twin)
        if not self.writer:
            return f"{risk}: it runs {reader}, and the backup does not say which version wrote them"
        versions = "another major version" if self._versions() else "an unknown version"
        return f"{risk}: it runs {reader}, and they are of {versions}, from {_short(self.writer, self.writer_twin)}"

    def refusal(self, dump_s: float = 0.0, dump_command: str = "") -> str:
        """The risk, and the ways on. `dump_command` restores the volume's last dump, which is of `dump_s`."""
        ways = [self.text]
        if dump_command:
            ways.append(f"The last dump is of {time_text(dump_s)}. To load it, run `{dump_command}`")
        else:
            ways.append("The repository has no dump of it")
        if is_build(self.reader) and is_build(self.writer) and not self._versions():
            ways.append("A build's tag tells no version, so compare the FROM lines of both builds' Dockerfiles")
        elif self.writer and self.writer != self.reader:  # with the same tag and no digest, that would change nothing
            ways.append(f"To use the files, first give {self.service} the image {self.writer}")
        return ". ".join([*ways, WAY_PAST])


def _short(image: str, twin: str) -> str:
    """An image's tag. If that tells no version, its twin or else its digest follows."""
    tag = image.partition("@")[0]
    if twin:
        return f"{tag} ({twin})"
    return tag if major_of(image) or tag == image else f"{tag} ({build_of(image)})"


def files_in_set(
    backup: BackupSet, volumes: Collection[str], specs: Sequence[WorkloadSpec], live: Mapping[str, str]
) -> Iterator[SavedFiles]:
    """The databases among the `volumes` that get files from a set. `live` has the images of the services, by name."""
    for part in (part for part in backup.parts if part.volume in volumes):
        if spec := database_of(part.volume, specs):
            writer = part.image or _image_in_set(backup, spec)
            yield SavedFiles(part.volume, spec.name, _reading_image(spec, live), writer, part.twin)


def files_in_snapshot(
    volume: str, id: str, listings: Iterable[Listing], specs: Sequence[WorkloadSpec], live: Mapping[str, str]
) -> Iterator[SavedFiles]:
    """The files that a volume gets from the snapshot `id`, if it holds a database."""
    if (spec := database_of(volume, specs)) is None:
        return
    listed = (snapshot for listing in listings for snapshot in listing.snapshots)
    writer, twin = next(((snapshot.image, snapshot.twin) for snapshot in listed if snapshot.id == id), ("", ""))
    yield SavedFiles(volume, spec.name, _reading_image(spec, live), writer, twin)


def _last_dump(volume: str, cluster: str, listings: Iterable[Listing]) -> Snapshot | None:
    """The newest sealed dump of a volume."""
    wanted = (volume, cluster, SnapshotKind.DUMP)
    listed = (snapshot for listing in listings for snapshot in listing.snapshots)
    dumps = (snapshot for snapshot in listed if (snapshot.volume, snapshot.cluster, snapshot.kind) == wanted)
    return max(dumps, key=lambda snapshot: snapshot.time_s, default=None)


def refusal_of(
    mismatch: SavedFiles, cluster: str, listings: Mapping[str, Listing], saved_as: str = "", into: str = ""
) -> str:
    """Word the refusal of a restore, with the last dump that these repositories have.

    If the stack `into` gets the set of another, `saved_as` is the volume's name there.
    """
    dump = _last_dump(saved_as or mismatch.volume, cluster, listings.values())
    if dump is None or dump.part_of is None:
        return mismatch.refusal()
    source = next(name for name, listing in listings.items() if dump in listing.snapshots)
    sets = (backup for backup in listings[source].sets if backup.name == dump.part_of)
    owner = dump.part_of.stack
    at = dump.part_of.id[:ID_SHOWN]
    command = suggest.restore_stack(into or owner, source_stack=owner if into else "", at=at, repository=source)
    return mismatch.refusal(next((backup.time_s for backup in sets), dump.time_s), command)


# --- Plans


def file_notes(members: Iterable[Member], specs: Sequence[WorkloadSpec]) -> Iterator[Remark]:
    """The risk of each volume whose files are read while in use, and the `database` that would save a server's stop.

    A frozen server needs no note: it does not stop, and recovers from the copy as from a crash.
    """
    for member in (member for member in members if not member.dumped_by):
        if member.while_ == "running":
            yield _running_copy_note(member.volume, specs)
        elif member.while_ == "stopped" and (spec := database_of(member.volume, specs)) and (line := _dump_line(spec)):
            yield Remark(f"to back up {spec.name} without stopping it, use {line}")


def _running_copy_note(volume: str, specs: Iterable[WorkloadSpec]) -> Remark:
    """The risk of a backup that reads this volume while its services run."""
    if spec := database_of(volume, specs):
        way = f"use {_dump_line(spec)}" if _dump_line(spec) else "remove `while: running`"
        return Remark.warning(
            f"{way}. Otherwise the backups of volume {volume} may be corrupt, even if a drill passes, because they "
            f"read the files of the database {spec.name} while it runs"
        )
    return Remark(
        f"volume {volume} is read while in use, so a file that changes may be saved half-written. If it holds a "
        "database such as SQLite, its backup may be corrupt although a drill passes: remove `while: running` then"
    )


def _dump_line(spec: WorkloadSpec) -> str:
    """The setting with which skep would dump this workload, or "" if a plan would refuse it."""
    mounts = {posixpath.normpath(mount.target): mount.source if mount.type == "volume" else "" for mount in spec.mounts}
    server = suitable_database(spec.image, dict(spec.env), (*spec.command, *spec.args), mounts)
    if spec.stack is None or spec.stack.options.dump_of or not server:
        return ""
    line = f"`x-skep: {{database: {server}}}` on service {spec.stack.service}"
    has_own_policy = any(mount.backup for mount in spec.mounts if mount.source in database_volumes(spec))
    return f"{line}, and move the volume's `backup` to the top of the file" if has_own_policy else line
