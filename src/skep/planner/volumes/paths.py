"""Says what a stack's `./paths` become: volumes, configs or secrets."""

from collections.abc import Iterator

from skep.model.json import list_at, object_at
from skep.model.stack import StackContents
from skep.model.stacks.paths import FOLDER_LABEL, PATH_LABEL

_LINES_MAX = 3


def path_notes(contents: StackContents, earlier: StackContents) -> list[str]:
    """A line for each path of a stack, unless its `earlier` contents had the same object for that path."""
    volumes = dict(sorted(set(_volumes(contents)) - set(_volumes(earlier))))
    files = set(_described_files(contents)) - set(_described_files(earlier))
    return sorted([*_described_volumes(volumes), *files])


def _volumes(contents: StackContents) -> Iterator[tuple[str, str]]:
    """Each path that stands for a volume, with that volume's name."""
    for service in contents.services:
        for mount in map(object_at, list_at(service.body, "TaskTemplate", "ContainerSpec", "Mounts")):
            if path := object_at(mount, "VolumeOptions", "Labels").get(PATH_LABEL):
                yield str(path), str(mount.get("Source"))


def _described_volumes(volumes: dict[str, str]) -> Iterator[str]:
    """A line for each path and its volume. Many paths in the stack's own folder share one line."""
    own = [path for path in volumes if path.startswith("./")]
    joined = own if len(own) > _LINES_MAX else []
    if joined:
        yield f"{', '.join(joined)} become volumes, such as {volumes[joined[0]]}"
    for path in (path for path in volumes if path not in joined):
        scope = "" if path in own else ". Another stack with this path gets another volume"
        yield f"{path} becomes volume {volumes[path]}{scope}"


def _described_files(contents: StackContents) -> Iterator[str]:
    """A line for each mounted file. The files of a folder have the same one."""
    for kind, objects in (("config", contents.configs), ("secret", contents.secrets)):
        for data in objects:
            labels = object_at(data.body, "Labels")
            if folder := labels.get(FOLDER_LABEL):
                yield f"{folder} becomes configs, which are read-only"
            elif path := labels.get(PATH_LABEL):
                yield f"{path} becomes {kind} {data.name}, which is read-only"
