"""Keeps BuildKit from building with an old copy of a changed file.

BuildKit keeps a copy of each context under the name of its folder. It asks again only for files whose size or
modification time differs. So it misses the change of a *backdated* file, whose time a tool such as `cp -p` has set.
It also confuses two folders of one name, since git gives many files of a checkout the same time.

Bake therefore gets each context through a link, whose name is a digest of its place and of its backdated files.
A new name makes BuildKit ask for all files. Its cache of steps goes by content, and is not affected.
"""

import hashlib
import os
import socket
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from skep.installation.build_contexts import CopiedFiles
from skep.installation.builds.origins import Source
from skep.specs.compose.builds import ServiceBuild, is_path
from skep.system.folders import local_path

_SAVING_NS = 10**9
"""An editor may rename a file after writing it. That takes less time than a build needs to read it."""


def upload_name(folder: Path, build: ServiceBuild) -> str:
    """The name under which the builder may keep its copy of a build's contexts. The main one must be a path."""
    contexts = Source(folder, build).contexts
    main = contexts[""]
    dockerfile = local_path(main, str(build.keys.get("dockerfile", "Dockerfile")))
    paths = {str(dockerfile), f"{dockerfile}.dockerignore"}
    for name, root in contexts.items():
        offered = CopiedFiles(main, build, (name, root)).offered(skipped=(".git",))
        paths.update(f"{root}/{path}" for path in (".dockerignore", *offered))
    places = sorted((name, os.path.realpath(root)) for name, root in contexts.items())
    facts = (socket.gethostname(), places, sorted(_backdated(paths)))
    return f"context-{hashlib.sha256(ascii(facts).encode()).hexdigest()[:16]}"


def linked_keys(keys: Mapping[str, Any], link: Path) -> dict[str, Any]:
    """The `keys` of a build, with this new link in place of the context, which must be an absolute path."""
    context = Path(keys["context"])
    with suppress(FileExistsError):  # builds of one context share its link, and so its upload
        link.symlink_to(context)
    linked = {**keys, "context": str(link)}
    if "dockerfile" in keys and is_path(keys["dockerfile"]):
        linked["dockerfile"] = str(local_path(context, keys["dockerfile"]))  # `..` would lead out of the link's folder
    return linked


def _backdated(paths: Iterable[str]) -> Iterator[tuple[str, int]]:
    """The files whose modification time is not that of their last change, each with the time of that change."""
    for path in paths:
        with suppress(OSError):  # bake reports a file that it needs and cannot read
            status = Path(path).stat()
            if abs(status.st_ctime_ns - status.st_mtime_ns) > _SAVING_NS:
                yield path, status.st_ctime_ns
