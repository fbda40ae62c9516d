"""Tells which files of a context a build takes, from its Dockerfile and its `.dockerignore`.

The answer ignores stages and the values of variables, so each refusal that rests on it needs a way out.
"""

import os
import posixpath
import re
from collections.abc import Collection, Iterator, Sequence
from functools import cache
from pathlib import Path

from skep.specs.compose.builds import ServiceBuild
from skep.system.files import read_limited

BUILT_IN = ("VITE_", "NEXT_PUBLIC_", "REACT_APP_", "VUE_APP_", "GATSBY_")
"""A bundler writes such variables into the pages, so only their values during the build count."""

OF_OTHERS = (".git", "node_modules", "site-packages", "vendor")
"""The folders whose files are not the project's own."""

_COPY = re.compile(r"^[ \t]*(?:COPY|ADD)[ \t]+(.+)", re.IGNORECASE | re.MULTILINE)
_ARGUMENTS = re.compile(r"^[ \t]*ARG[ \t]+(.+)", re.IGNORECASE | re.MULTILINE)
_WILDCARDS = {"**/": "(?:.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}
_MOUNT = re.compile(r"--mount=(\S+)")
_VARIABLE = re.compile(r"\$(?:\w+|\{[^}]*\})")


class CopiedFiles:
    """The files that a build copies from its `context`. Paths are relative to the context.

    additional: the name and the folder of an additional context, to look at that one instead.
    with_inputs: also count the files that may only shape the image, such as those that a `RUN` mounts.
    """

    def __init__(
        self,
        context: Path,
        build: ServiceBuild,
        additional: tuple[str, Path] | None = None,
        *,
        with_inputs: bool = False,
    ) -> None:
        name, self._root = additional or ("", context)
        text = dockerfile_text(context, build)
        self._patterns = [*_copied(text, name)]
        if with_inputs:
            self._patterns = [_VARIABLE.sub("**", pattern) for pattern in (*self._patterns, *_mounted(text, name))]
        self.ignore_file = Path(f"{_dockerfile(context, build)}.dockerignore")
        if name or not self.ignore_file.is_file():
            self.ignore_file = self._root / ".dockerignore"
        lines = file_text(self.ignore_file).splitlines()
        self._rules = [line.strip() for line in lines if line.strip() and not line.startswith("#")]

    def has(self, path: str) -> bool:
        return any(_matches(pattern, path) for pattern in self._patterns) and not _is_ignored(path, self._rules)

    def is_wanted(self, path: str) -> bool:
        """Whether `.dockerignore` has an exception for this very file."""
        return f"!{path}" in self._rules

    def reaches(self, folder: str) -> bool:
        """Whether the build takes a folder, or names a path in it. The folder may be empty."""
        named = (posixpath.normpath(pattern.lstrip("/")) for pattern in self._patterns)
        return self.has(folder) or any(path.startswith(f"{folder}/") for path in named)

    def below(self, folder: str, skipped: Collection[str] = ()) -> Iterator[str]:
        """The copied files in a folder, at any depth, except in folders with the `skipped` names."""
        return filter(self.has, self._walk(folder, skipped) if self._patterns else ())

    def offered(self, skipped: Collection[str]) -> Iterator[str]:
        """All files that `.dockerignore` lets through, copied or not, except in folders with the `skipped` names."""
        return (path for path in self._walk("", skipped) if not _is_ignored(path, self._rules))

    def _walk(self, folder: str, skipped: Collection[str]) -> Iterator[str]:
        for parent, folders, files in os.walk(self._root / folder):
            place = Path(parent).relative_to(self._root)
            names = sorted(set(folders).difference(skipped))
            folders[:] = [name for name in names if self._may_enter((place / name).as_posix())]
            yield from ((place / name).as_posix() for name in files)

    def _may_enter(self, folder: str) -> bool:
        return not _is_ignored(folder, self._rules) or any(rule.startswith(f"!{folder}/") for rule in self._rules)


def dockerfile_text(context: Path, build: ServiceBuild) -> str:
    """The build's Dockerfile, with continued lines joined. Empty if it cannot be read."""
    text = str(build.keys.get("dockerfile_inline", "")) or file_text(_dockerfile(context, build))
    return re.sub(r"\\[ \t]*\n", " ", text)


def argument_defaults(context: Path, build: ServiceBuild) -> dict[str, bool]:
    """For each `ARG` of the build's Dockerfile, whether any of its declarations has a default."""
    words = [word for line in _ARGUMENTS.findall(dockerfile_text(context, build)) for word in line.split()]
    with_default = {word.partition("=")[0]: True for word in words if "=" in word}
    return {word: False for word in words if "=" not in word} | with_default


def _dockerfile(context: Path, build: ServiceBuild) -> Path:
    return context / str(build.keys.get("dockerfile", "Dockerfile"))


def _copied(dockerfile: str, context: str) -> Iterator[str]:
    """The patterns that the Dockerfile copies from the context of this name. The main one has none."""
    for arguments in _COPY.findall(dockerfile):
        words = re.findall(r'[^\s",\[\]]+', arguments)
        origin = next((word.removeprefix("--from=") for word in words if word.startswith("--from=")), "")
        if origin == context:
            yield from (word for word in words[:-1] if not word.startswith("--"))


def _mounted(dockerfile: str, context: str) -> Iterator[str]:
    """The paths that the Dockerfile mounts from the context of this name."""
    for mount in _MOUNT.findall(dockerfile):
        options = dict(re.findall(r"(\w+)=([^,]*)", mount))
        if options.get("type", "bind") == "bind" and options.get("from", "") == context:
            yield options.get("source") or options.get("src") or "."


def _is_ignored(path: str, rules: Sequence[str]) -> bool:
    """Whether the last rule of a `.dockerignore` that matches the path excludes it."""
    matching = [rule for rule in rules if _matches(rule.removeprefix("!"), path)]
    return bool(matching) and not matching[-1].startswith("!")


def _matches(pattern: str, path: str) -> bool:
    """Whether a pattern names the path, or a folder above it."""
    return bool(_expression(pattern).fullmatch(path))


@cache
def _expression(pattern: str) -> re.Pattern[str]:
    pattern = posixpath.normpath(pattern.lstrip("/"))
    pieces = re.split(r"(\*\*/?|\*|\?)", pattern)
    expression = "".join(_WILDCARDS.get(piece, re.escape(piece)) for piece in pieces)
    return re.compile(".*" if pattern == "." else f"{expression}(?:/.*)?")


def file_text(path: Path) -> str:
    """The text of a file in a context. Empty if it cannot be read, which the build then reports."""
    try:
        return read_limited(path).decode("utf-8-sig", "replace").replace("\r\n", "\n")
    except OSError:
        return ""
