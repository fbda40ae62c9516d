"""The owners and modes of the files in volumes and images, which decide whether a container's user may write them."""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class OwnedFile:
    """A file or folder with its permissions. In a volume, `path` is relative, and "." is the top."""

    path: str
    uid: int
    gid: int
    mode: int
    is_folder: bool


@dataclass(frozen=True, slots=True)
class VolumeOwners:
    """The first file and the first folder with each combination of owner, group and mode in a volume.

    It has no `files` if the volume does not exist.
    is_empty: the volume has nothing below its top.
    is_whole: all of the volume was read.
    """

    files: tuple[OwnedFile, ...] = ()
    is_empty: bool = False
    is_whole: bool = True


@dataclass(frozen=True, slots=True)
class ImageFile:
    """A file or folder of an image. `text` is the start of a file's content."""

    file: OwnedFile
    text: str = field(default="", repr=False)
