"""Finds the deploys that give a database a version that cannot read its files.

A restore needs proof that the files are readable (`database_files.py`). A deploy is a risk only with proof that they
are not: MariaDB, MySQL and MongoDB convert the files of their predecessors.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from skep.model.builds import is_build
from skep.model.database_images import Server, major_of, server_in, tag_of
from skep.model.risks import Risk, RiskKind
from skep.model.spec import WorkloadSpec
from skep.planner.backups.database_files import leaves_image

_Version = tuple[int, ...]

_NAMES: Mapping[Server, str] = {"postgres": "PostgreSQL", "mariadb": "MariaDB", "mysql": "MySQL", "mongo": "MongoDB"}

_STEPS: Mapping[Server, tuple[_Version, ...]] = {
    "mysql": ((5, 7), (8, 0), (8, 4)),
    "mongo": ((3, 6), (4, 0), (4, 2), (4, 4), (5,), (6,), (7,), (8,)),
}
"""The versions that an upgrade must not skip."""

_MOVING_TAGS: Mapping[Server, tuple[re.Pattern[str], _Version]] = {
    "postgres": (re.compile(r"latest|alpine(3\.2[1-9])?|bookworm|trixie"), (18,)),
    "mysql": (re.compile(r"latest|lts|oracle|8(-oracle)?"), (8, 4)),
}
"""Tags that do not tell their major version, and the least one that they have had since September 2025."""


@dataclass(frozen=True, slots=True)
class DeployedDatabase:
    """A database before a deploy. `proven_image` is the last image with which it has come up, or ""."""

    spec: WorkloadSpec
    live_image: str
    proven_image: str
    is_stopped: bool


def version_risks(volume: str, old: DeployedDatabase, new: WorkloadSpec) -> Iterator[Risk]:
    """The risk of running the `new` database on the old one's volume, if there is one.

    A version that has never come up has left the files as they were, so the way back from it is free.
    """
    writer = old.proven_image or old.spec.image
    is_deployed = any(_title(image) == _title(new.image) for image in (old.spec.image, old.live_image) if image)
    if is_deployed or new.schedule or leaves_image(new) or not cannot_read(new.image, writer):
        return
    is_scaled_down = new.mode == "replicated" and not (old.spec.count or new.count)
    is_disposable = any(mount.disposable for mount in new.mounts if mount.source == volume)
    is_idle = old.is_stopped or is_scaled_down or is_disposable or not old.proven_image
    yield Risk(
        RiskKind.IDLE_DATABASE_VERSION if is_idle else RiskKind.DATABASE_VERSION,
        f"{new.name} would start empty or not at all, because {_title(new.image)} cannot read the files of "
        f"{_version_text(writer)} in volume {volume}",
        f"services.{new.stack.service}.image" if new.stack else "",
        remedy="Take a dump and stop the service before this deploy, and restore that dump before you start it again",
    )


def cannot_read(reader: str, writer: str) -> bool:
    """Whether the tags show that the server in the image `reader` cannot read the files of the image `writer`."""
    server = server_in(reader)
    if not server or server != server_in(writer) or is_build(reader) or is_build(writer):
        return False
    old = _version(writer)
    if _is_before(_version(reader), old):
        return True
    new = _least_version(reader)
    if server == "postgres":
        return _is_before(old, new)
    return any(_is_before(old, step) and _is_before(step, new) for step in _STEPS.get(server, ()))


def _least_version(image: str) -> _Version:
    """The oldest version that a pull of the image can give today."""
    if (moving := _MOVING_TAGS.get(server_in(image))) and "@" not in image:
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
    return f"{_NAMES[server]} {_version_text(image)}" if server else ""
