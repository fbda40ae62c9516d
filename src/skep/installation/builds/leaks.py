"""Finds the private files that a build's context would put into its image."""

import os
import posixpath
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from skep.installation.builds.bake import local_path
from skep.model.folder import MACHINES_FILE, SECRETS
from skep.specs.compose.builds import ServiceBuild, is_path

_COPY = re.compile(r"^[ \t]*(?:COPY|ADD)[ \t]+(.+)", re.IGNORECASE | re.MULTILINE)
_WILDCARDS = {"**/": "(?:.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}


def leak_warnings(folder: Path, build: ServiceBuild) -> list[str]:
    """Warn if the Dockerfile copies a plain `.env` or the installation's `folder`, and `.dockerignore` lets it."""
    if not is_path(build.context):
        return []
    context = local_path(folder, build.context)
    dockerfile = context / str(build.keys.get("dockerfile", "Dockerfile"))
    copied = [*_copied(str(build.keys.get("dockerfile_inline", "")) or _text(dockerfile))]
    ignore_file = Path(f"{dockerfile}.dockerignore")
    if not ignore_file.is_file():
        ignore_file = context / ".dockerignore"
    rules = [line.strip() for line in _text(ignore_file).splitlines() if line.strip() and not line.startswith("#")]

    def is_copied(path: str) -> bool:
        return any(_matches(source, path) for source in copied) and not _is_ignored(path, rules)

    leaks = [f"the plain file {path}" for path in _env_files(context, rules) if is_copied(path)] if copied else []
    if folder.is_relative_to(context.resolve()):
        place = folder.relative_to(context.resolve())
        if any(is_copied((place / name).as_posix()) for name in (MACHINES_FILE, SECRETS)):
            leaks.append(f"the installation's folder ({place})")
    return [f"the image gets {leak}, which every host can then read. Add it to {ignore_file}" for leak in leaks]


def _env_files(context: Path, rules: Sequence[str]) -> Iterator[str]:
    """The paths of the files `.env` in the context, outside of its ignored folders and of other people's code."""
    for parent, folders, files in os.walk(context):
        place = Path(parent).relative_to(context)
        own = sorted(set(folders) - {".git", "node_modules"})
        folders[:] = [name for name in own if not _is_ignored((place / name).as_posix(), rules)]
        if ".env" in files:
            yield (place / ".env").as_posix()


def _copied(dockerfile: str) -> Iterator[str]:
    """The patterns that the Dockerfile copies from the context."""
    for arguments in _COPY.findall(re.sub(r"\\[ \t]*\n", " ", dockerfile)):
        words = re.findall(r'[^\s",\[\]]+', arguments)
        if not any(word.startswith("--from=") for word in words):
            yield from (word for word in words[:-1] if not word.startswith("--"))


def _is_ignored(path: str, rules: Sequence[str]) -> bool:
    """Whether the last rule of a `.dockerignore` that matches the path excludes it."""
    matching = [rule for rule in rules if _matches(rule.removeprefix("!"), path)]
    return bool(matching) and not matching[-1].startswith("!")


def _matches(pattern: str, path: str) -> bool:
    """Whether a pattern names the path, or a folder above it."""
    pattern = posixpath.normpath(pattern.lstrip("/"))
    pieces = re.split(r"(\*\*/?|\*|\?)", pattern)
    expression = "".join(_WILDCARDS.get(piece, re.escape(piece)) for piece in pieces)
    return pattern == "." or bool(re.fullmatch(f"{expression}(?:/.*)?", path))


def _text(path: Path) -> str:
    try:
        return path.read_text("utf-8-sig", "replace")
    except OSError:
        return ""
