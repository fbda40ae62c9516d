"""The mounts that give a container on a plain Engine its configs and secrets.

Each file is a bind mount from a data volume, since Docker before 26 cannot mount a single file of a volume. Only the
engine knows the file's path, so a rendered mount has a reference as its source until the container is created.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from skep.model.json import Json, JsonObject, list_at, object_at, value_at
from skep.model.spec import FileRef, WorkloadSpec
from skep.model.stacks.stack_objects import DataKind

_DIRECTORIES: Mapping[DataKind, str] = {"config": "/", "secret": "/run/secrets"}
"""The base of relative targets, as on a Swarm."""

_REFERENCE = re.compile(r"(skep\.[^/]+)/([0-9]+):([0-9]+):([0-9]+)")


@dataclass(frozen=True, slots=True)
class DataFile:
    """A data volume's content with an owner and a mode."""

    volume: str
    uid: int
    gid: int
    mode: int


def volume_name(kind: DataKind, name: str) -> str:
    """The data volume of a config or secret."""
    return f"skep.{kind}.{name}"


def object_of(volume: str) -> tuple[DataKind, str] | None:
    """The config or secret in a volume; None for any other volume."""
    prefixes = {kind: volume_name(kind, "") for kind in _DIRECTORIES}
    return next(((kind, volume.removeprefix(p)) for kind, p in prefixes.items() if volume.startswith(p)), None)


def files_of(spec: WorkloadSpec) -> Iterator[tuple[DataKind, FileRef]]:
    """A workload's configs and secrets."""
    yield from (("config", file) for file in spec.configs)
    yield from (("secret", file) for file in spec.secrets)


def target_of(kind: DataKind, file: FileRef) -> str:
    """The file's absolute path in the container."""
    return posixpath.normpath(posixpath.join(_DIRECTORIES[kind], file.target or file.source))


def render(spec: WorkloadSpec) -> list[JsonObject]:
    """The mounts of a stack's service. Each volume is mounted too, or `docker volume prune` would remove it."""
    if not spec.stack:
        return []
    mounts: dict[str, JsonObject] = {}
    for kind, file in files_of(spec):
        volume = volume_name(kind, file.source)
        mounts[target_of(kind, file)] = {
            "Type": "bind",
            "Source": f"{volume}/{file.uid}:{file.gid}:{file.mode & 0o777}",
        }
        mounts[f"/.skep/{kind}s/{file.source}"] = {
            "Type": "volume",
            "Source": volume,
            "VolumeOptions": {"NoCopy": True},
        }
    return [{**mount, "Target": target, "ReadOnly": True} for target, mount in mounts.items()]


def references(body: JsonObject) -> dict[str, DataFile]:
    """The files that a container's body needs, by their reference."""
    found = (_REFERENCE.fullmatch(str(value_at(mount, "Source"))) for mount in list_at(body, "HostConfig", "Mounts"))
    return {one[0]: DataFile(one[1], int(one[2]), int(one[3]), int(one[4])) for one in found if one}


def resolved(body: JsonObject, paths: Mapping[str, str]) -> dict[str, Json]:
    """Replace each reference with the file's path on the engine's host."""
    mounts = [
        {**object_at(mount), "Source": path} if (path := paths.get(str(value_at(mount, "Source")))) else mount
        for mount in list_at(body, "HostConfig", "Mounts")
    ]
    return {**body, "HostConfig": {**object_at(body, "HostConfig"), "Mounts": mounts}}
