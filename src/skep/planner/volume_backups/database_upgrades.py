"""Finds the deploys that give a database a version that cannot read its files.

A restore needs proof that the files are readable (`database_files.py`). A deploy is a risk only with proof that they
are not: MariaDB, MySQL and MongoDB convert the files of their predecessors.
"""

import re
from collections.abc import Iterator, Mapping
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
    steps: the versions that such an upgrade must not skip.
    moving_tags: tags that do not tell their major version, and the least one that they have had since September 2025.
    """

    title: str
    reads_older: bool
    steps: tuple[_Version, ...]
    moving_tags: tuple[re.Pattern[str], _Version] | None


UPGRADE_RULES: Mapping[Server, UpgradeRules] = {
    "postgres": UpgradeRules(
        title="PostgreSQL",
        reads_older=False,
        steps=(),
        moving_tags=(re.compile(r"latest|alpine(3\.2[1-9])?|bookworm|trixie"), (18,)),
    ),
    "mariadb": UpgradeRules(title="MariaDB", reads_older=True, steps=(), moving_tags=None),
    "mysql": UpgradeRules(
        title="MySQL",
        reads_older=True,
        steps=((5, 7), (8, 0), (8, 4)),
        moving_tags=(re.compile(r"latest|lts|oracle|8(-oracle)?"), (8, 4)),
    ),
    "mongo": UpgradeRules(
        title="MongoDB",
        reads_older=True,
        steps=((3, 6), (4, 0), (4, 2), (4, 4), (5,), (6,), (7,), (8,)),
        moving_tags=None,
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
    if not cannot_read(reader, writer.name):
        yield from _unknown_version_risks(volume, new, image, writer)
        return
    if any(_title(deployed.name) == _title(reader) for deployed in (old.declared, old.live) if _version(deployed.name)):
        return
    is_scaled_down = new.mode == "replicated" and not (old.spec.count or new.count)
    is_disposable = any(mount.disposable for mount in new.mounts if mount.source == volume)
    is_idle = old.is_stopped or is_scaled_down or is_disposable or not old.proven
    yield Risk(
        RiskKind.IDLE_DATABASE_VERSION if is_idle else RiskKind.DATABASE_VERSION,
        f"{new.name} would start empty or not at all, because {_title(reader)} cannot read the files of "
        f"{_version_text(writer.name)} in volume {volume}",
        _image_path(new),
        names=(volume,),
        remedy="Take a dump and stop the service before this deploy, and restore that dump before you start it again",
    )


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
    server = server_in(reader)
    if not server or server != server_in(writer) or is_build(reader) or is_build(writer):
        return False
    old = _version(writer)
    if _is_before(_version(reader), old):
        return True
    new = _least_version(reader)
    rules = UPGRADE_RULES[server]
    if not rules.reads_older:
        return _is_before(old, new)
    return any(_is_before(old, step) and _is_before(step, new) for step in rules.steps)


def _least_version(image: str) -> _Version:
    """The oldest version that a pull of a server's image can give today."""
    if (moving := UPGRADE_RULES[server_in(image)].moving_tags) and "@" not in image:
        tags, version = moving
        if tags.fullmatch(tag_of(image)):
            return version
    return _version(image)


def _version(image: str) -> _Version:
    """As much of the major version as the tag tells: `mariadb:11` gives one number of two, and `latest` none."""
    if major := major_of(image):
        return tuple(map(int, major.split(".")))
    first = re.match(r"[0-9]{1,2}(?=-|$)", tag_of(image))
    return (int(first[0]),) if first else ()


def _is_before(one: _Version, other: _Version) -> bool:
    """Compare two versions as far as both are known."""
    return one[: len(other)] < other[: len(one)]


def _version_text(image: str) -> str:
    return ".".join(map(str, _version(image))) or tag_of(image)


def _title(image: str) -> str:
    """The server and its version, such as `PostgreSQL 17`. Empty for other images."""
    server = server_in(image)
    return f"{UPGRADE_RULES[server].title} {_version_text(image)}" if server else ""
