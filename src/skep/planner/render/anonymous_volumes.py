"""Decides which volumes a stack's container on a plain Engine gets for its anonymous mounts and its image's `VOLUME`s.

Docker would tie such a volume to one container. skep names and labels it instead, so that the engine alone remembers
it. The volumes of one replica form a numbered *set*, which passes from a container to its replacement. Slots cannot
serve as these numbers, because a replacement may get another slot.
"""

import posixpath
import re
import zlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from skep.model.docker.engine import Container, Volume
from skep.model.json import Json, JsonObject, list_at, object_at, value_at

OWNER_LABEL = "skep.anonymous.of"
_SET_LABEL = "skep.anonymous.set"
_TARGET_LABEL = "skep.anonymous.target"
_LINK_LABEL = "skep.anonymous.link"
"""Marks an empty volume that stands for a volume that Docker named, since labels cannot be added to that one."""

_DOCKER_NAME = re.compile(r"[0-9a-f]{64}")
_OWN_NAME = re.compile(r".+\.[0-9]+\.[a-zA-Z0-9-]*\.[0-9a-f]{8}")
_PATH_CHARS = 60


@dataclass(frozen=True, slots=True)
class KeptVolume:
    """The volume that set `number` of a workload has at the path `target`."""

    workload: str
    number: int
    target: str
    name: str

    @property
    def is_link(self) -> bool:
        """Whether Docker named the volume, so that an empty one carries the labels for it."""
        return is_named_by_docker(self.name)

    @property
    def record(self) -> str:
        """The name of the volume that carries the labels."""
        return f"skep.link.{self.name[:12]}" if self.is_link else self.name

    @property
    def labels(self) -> dict[str, str]:
        link = {_LINK_LABEL: self.name} if self.is_link else {}
        return {OWNER_LABEL: self.workload, _SET_LABEL: str(self.number), _TARGET_LABEL: self.target, **link}


def is_named_by_docker(volume: str) -> bool:
    """Whether a volume has the random name of an anonymous one."""
    return _DOCKER_NAME.fullmatch(volume) is not None


def _is_anonymous(volume: str) -> bool:
    """Whether Docker or skep chose the volume's name."""
    return is_named_by_docker(volume) or _OWN_NAME.fullmatch(volume) is not None


def are_used(containers: Iterable[Container]) -> bool:
    """Whether one of the containers has an anonymous volume."""
    return any(_is_anonymous(volume.name) for container in containers for volume in container.volumes)


def read_kept(volumes: Iterable[Volume]) -> list[KeptVolume]:
    """The kept volumes that these volumes are, or stand for."""
    return [
        KeptVolume(labels[OWNER_LABEL], int(labels[_SET_LABEL]), labels[_TARGET_LABEL], labels.get(_LINK_LABEL, name))
        for name, labels in sorted((volume.name, volume.labels) for volume in volumes)
        if {OWNER_LABEL, _TARGET_LABEL} <= labels.keys() and labels.get(_SET_LABEL, "").isdecimal()
    ]


def new_volume(workload: str, number: int, target: str) -> KeptVolume:
    """A new volume for a set. Its name shows the path to people, and a checksum tells similar paths apart."""
    path = re.sub(r"[^a-zA-Z0-9]+", "-", target).strip("-")[-_PATH_CHARS:]
    return KeptVolume(workload, number, target, f"{workload}.{number}.{path}.{zlib.crc32(target.encode()):08x}")


def set_of(container: Container, kept: Iterable[KeptVolume]) -> int:
    """The number of the container's set, or 0 if it has none."""
    names = {volume.name for volume in container.volumes}
    return next((volume.number for volume in kept if volume.name in names), 0)


def unknown_volumes(workload: str, container: Container, kept: Sequence[KeptVolume]) -> list[KeptVolume]:
    """The volumes that Docker named for this container and that are in no set yet, with the set that they join."""
    known = {volume.name for volume in kept}
    number = set_of(container, kept) or _unused_number({volume.number for volume in kept})
    found = (volume for volume in container.volumes if is_named_by_docker(volume.name) and volume.name not in known)
    return [KeptVolume(workload, number, volume.target, volume.name) for volume in found]


def choose_set(kept: Iterable[KeptVolume], in_use: Collection[int], preferred: Iterable[int]) -> int:
    """The first free set among `preferred`, or else the lowest free one, or else a new one."""
    numbers = sorted({volume.number for volume in kept})
    return next((n for n in (*preferred, *numbers) if n in numbers and n not in in_use), _unused_number(numbers))


def _unused_number(numbers: Collection[int]) -> int:
    return max(numbers, default=0) + 1


def targets(body: JsonObject, image_volumes: Iterable[str]) -> list[str]:
    """The paths at which Docker would give the container an anonymous volume."""
    mounts = {clean_path(value_at(mount, "Target")): mount for mount in list_at(body, "HostConfig", "Mounts")}
    written = {
        path for path, mount in mounts.items() if value_at(mount, "Type") == "volume" and not value_at(mount, "Source")
    }
    bound = {clean_path(str(mount).split(":")[1]) for mount in list_at(body, "HostConfig", "Binds")}
    return sorted(written | (set(map(clean_path, image_volumes)) - mounts.keys() - bound))


def with_volumes(body: JsonObject, names: Mapping[str, str]) -> dict[str, Json]:
    """Mount the volumes in `names`, which goes by target."""
    mounts = {
        clean_path(value_at(mount, "Target")): object_at(mount) for mount in list_at(body, "HostConfig", "Mounts")
    }
    for target, name in sorted(names.items()):
        mounts[target] = {"Type": "volume", "Target": target, **mounts.get(target, {}), "Source": name}
    host = {**object_at(body, "HostConfig"), "Mounts": list(mounts.values())}
    return {**body, "HostConfig": host} if names else dict(body)


def as_created(body: JsonObject, live: JsonObject, image: JsonObject) -> dict[str, Json]:
    """Give a body the kept volumes of an inspected container, so that the two can be compared."""
    sources = {
        clean_path(value_at(m, "Target")): str(value_at(m, "Source")) for m in list_at(live, "HostConfig", "Mounts")
    }
    wanted = targets(body, object_at(image, "Volumes"))
    return with_volumes(body, {path: sources[path] for path in wanted if _is_anonymous(sources.get(path, ""))})


def clean_path(path: Json) -> str:
    """The target of a mount, as Docker compares it."""
    return posixpath.normpath("/" + str(path).lstrip("/"))
