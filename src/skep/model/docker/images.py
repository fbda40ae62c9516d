"""Image references: their normal form, and the alias under which machines hold images copied from skep's host."""

import re
from typing import Literal

from skep.model.builds.builds import is_build

HUB = "docker.io"

EXAMPLE_IMAGE = "skep/web:1"
"""busybox with a web server, as `skep image example` builds it."""

ALIAS_PREFIX = "127.0.0.1:0/"
"""The start of an alias: a registry address at which every pull fails at once.

A Swarm node pulls before each task, even if it has the image. Nothing can listen on port 0, so this pull needs no name
look-up and causes no network traffic.
"""

_PORT = "__"
"""Replaces the colon before a registry's port in an alias. Host names contain no underscore."""

_NAME_MAX = 255
_HUB_PREFIX = re.compile(r"^(?:(?:index\.)?docker\.io/)?(?:library/(?=[^/]+$))?")
_ID = re.compile(r"(?:sha256:)?[0-9a-f]{64}")
_PLAIN_HOST = re.compile(r"[a-z0-9.-]+(?::[0-9]+)?")


def normal(image: str) -> str:
    """The form in which engines list an image: `docker.io/library/nginx` becomes `nginx:latest`."""
    image = _HUB_PREFIX.sub("", unaliased(image), count=1)
    has_tag = ":" in image.rpartition("/")[2]
    if not image or has_tag or is_id(image):
        return image
    return f"{image}:latest"


def is_id(image: str) -> bool:
    """Whether the reference is an image's ID, which names one build."""
    return bool(_ID.fullmatch(image))


def build_of(image: str) -> str:
    """The first 12 digits of a reference's digest or ID, as Docker shows them. Empty for a bare tag."""
    names_build = "@" in image or image.startswith("sha256:") or is_id(image)
    return image.rpartition(":")[2][:12] if names_build else ""


def same_image(one: str, other: str) -> bool:
    """Whether two references differ at most in their spelling."""
    return one == other or normal(one) == normal(other)


def is_of_tag(reference: str, image: str) -> bool:
    """Whether `reference` is `image`, or `image` pinned to a digest."""
    return same_image(reference, image) or same_image(reference.partition("@")[0], image)


def repository(image: str) -> str:
    """The normal name without tag and digest."""
    return _untagged(normal(image))


def with_tag(image: str, tag: str) -> str:
    """The name as it is written, with another tag and without a digest."""
    return f"{_untagged(image)}:{tag}"


def _untagged(image: str) -> str:
    """The name without tag and digest. A colon before the last slash is a registry's port, and stays."""
    head, slash, last = image.partition("@")[0].rpartition("/")
    return head + slash + last.partition(":")[0]


def registry_host(image: str) -> str:
    """The host of an image's registry, with its port."""
    first, slash, _ = normal(image).partition("/")
    if not slash:
        return HUB
    is_host = "." in first or ":" in first or first == "localhost" or first != first.lower()
    return first if is_host else HUB


def alias(image: str) -> str:
    """A second name that no registry is asked for. Empty for IDs, digests, builds and names that fit no path."""
    host = registry_host(image)
    name = normal(image)
    if "@" in name or is_id(name) or is_build(name) or not _PLAIN_HOST.fullmatch(host):
        return ""
    made = f"{ALIAS_PREFIX}{host.replace(':', _PORT)}/{name.removeprefix(f'{host}/')}"
    return made if len(made.rpartition(":")[0]) <= _NAME_MAX else ""


def unaliased(image: str) -> str:
    """The image's own name if the reference is an alias; otherwise the reference."""
    if not image.startswith(ALIAS_PREFIX):
        return image
    host, _, path = image.removeprefix(ALIAS_PREFIX).partition("/")
    return path if host == HUB else f"{host.replace(_PORT, ':')}/{path}"


ImageName = Literal["node", "example", "restic"]
"""The names of the images that `skep image` can build."""
