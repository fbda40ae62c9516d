"""Finds the deploys that give a database a version that cannot read its files.

A restore needs proof that the files are readable (`database_files.py`). A deploy is a risk with proof that they are
not: MariaDB, MySQL and MongoDB convert the files of their predecessors. The last two read only certain series, so a
step to a series that their table lacks is a risk too.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from skep.model.builds.builds import UNBUILT, is_build, readable
from skep.model.databases.database_images import Server, major_of, server_in, tag_of
from skep.model.docker.images import build_of
from skep.model.spec import WorkloadSpec
from skep.model.stacks.risks import Risk, RiskKind
from skep.planner.volume_backups.database_files import leaves_image
from skep.planner.volumes.databases import database_volumes

_Version = tuple[int, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class UpgradeRules:
    """The upgrades that one server allows. All fields are required, so a new server never inherits another's rules.

    reads_older: it converts the files of an older major version.
    series: each known series, with the older ones whose files it reads. Empty if `reads_older` holds for all.
    moving_tags: patterns of tags that do not tell their major version, each with the least one that it can have.
    """

    title: str
    reads_older: bool
    series: Mapping[_Version, Sequence[_Version]]
    moving_tags: Mapping[str, _Version]


def _lineages(*lineages: str) -> dict[_Version, list[_Version]]:
    """The `series` of a server, from lists in which each series reads the files of all before it."""
    reads: dict[_Version, list[_Version]] = {}
    for lineage in lineages:
        series = [_numbers(name) for name in lineage.split()]
        for index, one in enumerate(series):
            reads.setdefault(one, []).extend(series[:index])
    return reads


def _numbers(version: str) -> _Version:
    return tuple(map(int, version.split(".")))


UPGRADE_RULES: Mapping[Server, UpgradeRules] = {
    "postgres": UpgradeRules(
        title="PostgreSQL",
        reads_older=False,
        series={},
        moving_tags={r"latest|alpine": (19,), r"alpine3\.2[1-9]|bookworm|trixie": (18,)},
    ),
    "mariadb": UpgradeRules(title="MariaDB", reads_older=True, series={}, moving_tags={}),
    "mysql": UpgradeRules(
        title="MySQL",
        reads_older=True,
        series=_lineages(
            "5.5 5.6",
            "5.6 5.7",
            "5.7 8.0",
            "8.0 8.1 8.2 8.3 8.4",
            "8.4 9.0 9.1 9.2 9.3 9.4 9.5 9.6 9.7",
            "9.7 26.7 26.10",
        ),
        moving_tags={r"latest|oracle|(lts|9)(-oracle)?": (9, 7), r"8(-oracle)?": (8, 4)},
    ),
    "mongo": UpgradeRules(
        title="MongoDB",
        reads_older=True,
        series=_lineages(
            "3.4 3.6",
            "3.6 4.0",
            "4.0 4.2",
            "4.2 4.4",
            "4.4 5.0",
            "5.0 6.0",
            "6.0 7.0",
            "7.0 8.0",
            "8.0 8.2 8.3",
            "8.0 8.3 9.0",
        ),
        moving_tags={},
    ),
}


@dataclass(frozen=True, slots=True)
class DatabaseImage:
    """An image by its `tag` in the spec, and by the `reference` that its containers get.

    twin: the official image of the version that a node's copy names, or "".
    """

    tag: str
    reference: str
    twin: str = ""

    @property
    def name(self) -> str:
        """The name that tells most about its version. Empty for a build that no node has described."""
        return self.twin or ("" if is_build(self.tag) else self.tag)


@dataclass(frozen=True, slots=True)
class DeployedDatabase:
    """A database before a deploy. `proven` is the last image with which it has come up, if any."""

    spec: WorkloadSpec
    declared: DatabaseImage
    live: DatabaseImage
    proven: DatabaseImage | None
    is_stopped: bool


def version_risks(volume: str, old: DeployedDatabase, new: WorkloadSpec, image: DatabaseImage) -> Iterator[Risk]:
    """The risk of running the `new` database with this `image` on the old one's volume, if there is one.

    A version that has never come up has left the files as they were, so the way back from it is free.
    """
    if new.schedule or leaves_image(new):
        return
    writer = old.proven or old.declared
    is_pulled_anew = can_move(image.reference) and image.tag != writer.tag  # a node's copy may be outdated
    reader = image.tag if is_pulled_anew and cannot_read(image.tag, writer.name) else image.name
    files = f"the files of {_version_text(writer.name)} in volume {volume}"
    is_untold = (is_pulled_anew or not image.twin) and image.tag not in (writer.tag, old.declared.tag)
    if cannot_read(reader, writer.name):
        text = f"{new.name} would start empty or not at all, because {_title(reader)} cannot read {files}"
        remedy = "Take a dump and stop the service before this deploy, and restore that dump before you start it again"
    elif is_unknown_series(reader, writer.name):
        text = f"{new.name} may start empty or not at all: skep does not know whether {_title(reader)} reads {files}"
        remedy = "Look that up in its release notes, and take a backup first"
    elif is_untold and hides_series(image.tag, writer.name):
        reader = image.tag
        text = f"{new.name} may start empty or not at all: {image.tag} may be a series that cannot read {files}"
        remedy = f"Give {new.name} a tag with its series, such as {_version_text(writer.name)}"
    else:
        yield from _unknown_version_risks(volume, new, image, writer)
        return
    if any(_title(deployed.name) == _title(reader) for deployed in (old.declared, old.live) if _version(deployed.name)):
        return
    is_scaled_down = new.mode == "replicated" and not (old.spec.count or new.count)
    is_disposable = any(mount.disposable for mount in new.mounts if mount.source == volume)
    is_idle = old.is_stopped or is_scaled_down or is_disposable or not old.proven
    kind = RiskKind.IDLE_DATABASE_VERSION if is_idle else RiskKind.DATABASE_VERSION
    yield Risk(kind, text, _image_path(new), names=(volume,), remedy=remedy)


def _unknown_version_risks(
    volume: str, new: WorkloadSpec, image: DatabaseImage, writer: DatabaseImage
) -> Iterator[Risk]:
    """The risk of another image without proof against it. A build that is yet to be made is judged afterwards."""
    if image.reference == writer.reference or tag_of(image.tag) == UNBUILT:
        return
    if moving := [*moving_tag_risks(new)]:
        yield from moving
        return
    unknown = [one for one in (image, writer) if not (server_in(one.name) and _version(one.name))]
    if unknown and (server_in(image.name) or server_in(writer.name)):
        yield Risk(
            RiskKind.DATABASE_VERSION_UNKNOWN,
            f"{new.name} may start empty or not at all: skep cannot tell the version of {readable(unknown[0].tag)}",
            _image_path(new),
            remedy=f"Check that the new image can read the files in volume {volume}",
        )


def moving_tag_risks(spec: WorkloadSpec) -> Iterator[Risk]:
    """The risk of a database whose tag names no version, and so moves on to the next major one."""
    server = server_in(spec.image)
    has_data = bool(database_volumes(spec).intersection(mount.source for mount in spec.mounts if not mount.disposable))
    if server and has_data and can_move(spec.image) and not (_version(spec.image) or spec.schedule):
        yield Risk(
            RiskKind.DATABASE_VERSION_UNKNOWN,
            f"a pull of {spec.image} may bring a version that cannot read its files",
            _image_path(spec),
            remedy=f"Give {spec.name} a tag with its major version of {UPGRADE_RULES[server].title}",
        )


def can_move(reference: str) -> bool:
    """Whether a reference may name another image later."""
    return not (build_of(reference) or is_build(reference))


def _image_path(spec: WorkloadSpec) -> str:
    return f"services.{spec.stack.service}.image" if spec.stack else ""


def cannot_read(reader: str, writer: str) -> bool:
    """Whether the tags show that the server in the image `reader` cannot read the files of the image `writer`."""
    rules = _shared_rules(reader, writer)
    old = _version(writer)
    if rules is None or not old:
        return False
    if _is_before(_version(reader), old):
        return True
    least = _least_version(reader)
    if not _is_before(old, least):
        return False
    if not rules.series:
        return not rules.reads_older
    possible = [series for series in rules.series if _may_be(series, _version(reader)) and series >= least]
    return bool(possible) and not any(_may_be(read, old) for series in possible for read in rules.series[series])


def is_unknown_series(reader: str, writer: str) -> bool:
    """Whether the image `reader` has another series than `writer`, and one that the table of its server lacks."""
    rules = _shared_rules(reader, writer)
    new = _version(reader)
    if rules is None or not rules.series or _may_be(new, _version(writer)):
        return False
    return not any(_may_be(series, new) for series in rules.series)


def hides_series(reader: str, writer: str) -> bool:
    """Whether the step leads from a named series of a server with a table to a tag without one, such as `lts`."""
    rules = _shared_rules(reader, writer)
    return bool(rules and rules.series and _version(writer) and not _version(reader))


def _shared_rules(reader: str, writer: str) -> UpgradeRules | None:
    """The rules of the server that the names of both images show, if there is one."""
    server = server_in(reader)
    is_shared = server and server == server_in(writer) and not (is_build(reader) or is_build(writer))
    return UPGRADE_RULES[server] if is_shared else None


def _least_version(image: str) -> _Version:
    """The oldest version that a pull of a server's image can give."""
    moving = {} if "@" in image else UPGRADE_RULES[server_in(image)].moving_tags
    return next((least for tags, least in moving.items() if re.fullmatch(tags, tag_of(image))), _version(image))


def _version(image: str) -> _Version:
    """As much of the series as the tag tells: `mariadb:11` gives one number of two, and `latest` none."""
    if server_in(image) == "mongo" and (series := re.match(r"[0-9]+\.[0-9]+", tag_of(image))):
        return _numbers(series[0])
    if major := major_of(image):
        return _numbers(major)
    first = re.match(r"[0-9]{1,2}(?=-|$)", tag_of(image))
    return (int(first[0]),) if first else ()


def _is_before(one: _Version, other: _Version) -> bool:
    """Compare two versions as far as both are known."""
    return one[: len(other)] < other[: len(one)]


def _may_be(one: _Version, other: _Version) -> bool:
    """Whether two versions are the same as far as both are known."""
    return one[: len(other)] == other[: len(one)]


def _version_text(image: str) -> str:
    return ".".join(map(str, _version(image))) or tag_of(image)


def _title(image: str) -> str:
    """The server and its version, such as `PostgreSQL 17`. Empty for other images."""
    server = server_in(image)
    return f"{UPGRADE_RULES[server].title} {_version_text(image)}" if server else ""
