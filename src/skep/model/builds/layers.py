"""The layers that the copy of a build has brought to a node, and the names that an image has only during a copy."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

ARRIVING = "127.0.0.3:0/skep-copy"
"""The repository of a loaded image until it has been checked. Only then does it get a build's name."""

_TEMPORARY = re.compile(r"127\.0\.0\.[13]:\d+/skep-copy(-[0-9a-f]+)?:")


@dataclass(frozen=True, slots=True)
class Blob:
    """A layer as one engine has compressed it. Another engine may give the same files another digest."""

    digest: str
    size_bytes: int


@dataclass(frozen=True, slots=True)
class CopiedLayer:
    """A layer of a copied build. `diff_id` hashes its files, as in `Image.layers`."""

    diff_id: str
    blob: Blob


@dataclass(frozen=True, slots=True)
class CopiedBuild:
    """A build that a node has got from another. A copy by `docker save` has no known `layers`."""

    copied_s: float
    layers: tuple[CopiedLayer, ...] = ()


@dataclass(frozen=True, slots=True)
class CopiedBuilds:
    """The stored last copies to one node, by their builds' names. A lost record costs one whole copy."""

    builds: Mapping[str, CopiedBuild] = field(default_factory=dict)


def leaving_repository(secret: str) -> str:
    """The repository to which a source pushes an image, without its loopback address. `secret` has hex digits."""
    return f"skep-copy-{secret}"


def is_temporary(name: str) -> bool:
    """Whether an image has this name only during a copy, on its source or its target."""
    return _TEMPORARY.match(name) is not None
