"""Keeps BuildKit from reusing a step that has run with other secrets.

BuildKit's cache knows the ID of a secret, but not its value. So production would get a page that staging's build has
written, and a replaced secret would never reach the image. `--no-cache` is no remedy: its result goes into the cache.

Bake therefore gets a copy of the Dockerfile, in which each step with a secret also mounts a *marker*: an optional
secret that does not exist, and whose ID is a keyed digest of the values. Only the cache sees a marker. The steps
before the first one are still shared with all other builds.
"""

import json
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from skep.specs.compose.builds import ServiceBuild, is_path
from skep.system.files import read_limited

_LINE_BREAK = rb"\\[ \t]*\r?\n(?:[ \t]*(?:#.*)?\r?\n)*"
"""The end of a line that is continued. Comments and empty lines may follow it."""

_INSTRUCTION = re.compile(
    rb"^(?P<name>[ \t]*[A-Za-z]+)(?P<arguments>(?:" + _LINE_BREAK + rb"|.)*)",
    re.MULTILINE,
)
_SECRET_MOUNT = re.compile(rb"--mount=.*type=[\"']?(?:secret|\$)", re.IGNORECASE)


def secrets_digest(build: ServiceBuild, digest: Callable[[bytes], str]) -> str:
    """A digest of the build's secrets, or "" without any. `digest` must have a key, or readers could test guesses.

    Records and the builder's cache store it, so it must never change.
    """
    if not build.secrets:
        return ""
    values = {key: value.hex() for key, value in build.secrets.items()}
    return digest(json.dumps(["build secrets", build.keys.get("secrets"), values], sort_keys=True).encode())[:16]


def marked_keys(keys: Mapping[str, Any], digest: str, scratch: Path) -> dict[str, Any]:
    """The `keys` of a build, changed so that its steps depend on the `digest` of its secrets.

    The context must be absolute. The copy of the Dockerfile goes into the new folder `scratch`.
    """
    marker = f"skep-{digest}"
    path = Path(keys["context"], keys.get("dockerfile", "Dockerfile"))
    original = keys.get("dockerfile_inline", "").encode()
    ignore_rules = None
    if not original and is_path(keys["context"]):
        with suppress(OSError):  # bake then gets the user's own files, and reports the error
            ignore_file = Path(f"{path}.dockerignore")
            ignore_rules = read_limited(ignore_file) if ignore_file.exists() else None
            original = read_limited(path)
    marked = with_markers(original, marker)
    if marked == original:
        return _with_marked_hosts(keys, marker)
    if keys.get("dockerfile_inline"):
        return {**keys, "dockerfile_inline": marked.decode()}
    scratch.mkdir()
    copy = scratch / "Dockerfile"
    copy.write_bytes(marked)
    if ignore_rules is not None:
        Path(f"{copy}.dockerignore").write_bytes(ignore_rules)
    return {**keys, "dockerfile": str(copy)}


def with_markers(dockerfile: bytes, marker: str) -> bytes:
    """The Dockerfile, with the marker in each `RUN` that mounts a secret. All lines keep their numbers."""

    def mark(instruction: re.Match[bytes]) -> bytes:
        name = instruction["name"]
        arguments = instruction["arguments"]
        if name.strip().upper() != b"RUN" or not _SECRET_MOUNT.search(re.sub(_LINE_BREAK, b"", arguments)):
            return instruction[0]
        return name + f" --mount=type=secret,id={marker}".encode() + arguments

    return _INSTRUCTION.sub(mark, dockerfile)


def _with_marked_hosts(keys: Mapping[str, Any], marker: str) -> dict[str, Any]:
    """Mark every `RUN`, for steps that skep cannot see: those behind a URL, or in a base image's `ONBUILD`.

    The names of a step's hosts count for the cache. Bake passes `extra_hosts` on from buildx 0.25, and BuildKit takes
    the argument from Engine 23, so either is enough.
    """
    hosts = keys.get("extra_hosts", [])
    address = "127.0.0.1"
    return {
        **keys,
        "args": {"BUILDKIT_SANDBOX_HOSTNAME": marker, **keys.get("args", {})},
        "extra_hosts": {**hosts, marker: address} if isinstance(hosts, dict) else [*hosts, f"{marker}={address}"],
    }
