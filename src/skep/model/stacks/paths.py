"""The names and the label of the objects that stand for `./paths` in an installation's stacks.

A *path* here is the relative source of a bind mount, written from the stack's folder: `./uploads`, `../shared/a.conf`.
The hosts lack the folder, so each path becomes a volume, a config or a secret.
"""

import re
from hashlib import sha256

from skep.model.json import JsonObject, list_at, object_at
from skep.model.spec import WorkloadSpec

PATH_LABEL = "skep.path"
"""The path, as a label of its config or secret, and in each mount of its volume."""

FOLDER_LABEL = "skep.folder"
"""The path of a mounted folder, as a further label of the config of each file in it."""

_PREFIX = "path."
_PLAIN_NAME = re.compile(r"[a-z0-9](?:[a-z0-9_-]*[a-z0-9])?")
_PLAIN_MAX = 40
_HASH_LENGTH = 8


def path_key(path: str, length_max: int = len(_PREFIX) + _PLAIN_MAX) -> str:
    """The key of a path's object in its stack: `path.data.db` for `./data/db`.

    A path that this form would blur or make too long ends in a hash. This must never change: each volume would be
    replaced by an empty one.
    """
    names = path.removeprefix("./").split("/")
    key = _PREFIX + ".".join(names)
    if len(key) <= length_max and all(map(_PLAIN_NAME.fullmatch, names)):
        return key
    digest = sha256(path.encode(errors="replace")).hexdigest()[:_HASH_LENGTH]
    room = length_max - len(_PREFIX) - len(digest) - 1
    words = "-".join(re.findall(r"[a-z0-9]+", path.lower()))
    ending = words[max(0, len(words) - room) :].lstrip("-")
    return f"{_PREFIX}{ending}-{digest}" if ending else _PREFIX + digest


def mounted_paths(spec: WorkloadSpec) -> dict[str, str]:
    """The paths whose volumes a stack's service mounts, by the mount's target."""
    return {str(mount.get("Target")): _volume_labels(mount)[PATH_LABEL] for mount in _path_mounts(spec)}


def path_volumes(spec: WorkloadSpec) -> set[str]:
    """The volumes of a service's paths."""
    return {str(mount.get("Source")) for mount in _path_mounts(spec)}


def _path_mounts(spec: WorkloadSpec) -> list[JsonObject]:
    mounts = map(object_at, list_at(spec.stack.body, "TaskTemplate", "ContainerSpec", "Mounts") if spec.stack else ())
    return [mount for mount in mounts if PATH_LABEL in _volume_labels(mount)]


def _volume_labels(mount: JsonObject) -> dict[str, str]:
    return {name: str(value) for name, value in object_at(mount, "VolumeOptions", "Labels").items()}
