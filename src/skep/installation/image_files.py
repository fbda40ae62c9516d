"""Tells whether a build puts the project's files into a folder of its image. It is a guess that users can overrule."""

import posixpath
from collections.abc import Iterator
from pathlib import Path

from skep.installation.build_contexts import CopiedFiles, dockerfile_text
from skep.installation.checkout import git_output
from skep.installation.dockerfile import Copy, Stage, read_stage, read_stages
from skep.model.databases.databases import is_within
from skep.model.json import object_at
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.paths import PLACEHOLDERS

_PACKAGES = ("node_modules", "vendor", "bundle", ".venv", "venv", "site-packages")
"""The folders that a `RUN` fills with the project's dependencies."""
_DATA_FOLDERS = ("data", "db", "storage", "uploads", "media", "log", "logs", "cache", "tmp")
_STEPS_MAX = 100
"""The most paths that are followed through the stages for one folder. Stages can copy from each other in a cycle."""


class ImageFiles:
    """The files of the image that a build makes from `context`."""

    def __init__(self, context: Path, build: ServiceBuild) -> None:
        self._context = context
        self._copied = CopiedFiles(context, build)
        self._text = dockerfile_text(context, build)
        arguments = {name: str(value) for name, value in object_at(build.keys, "args").items()}
        self._stages = read_stages(self._text, arguments)
        self._final = read_stage(self._text, str(build.keys.get("target", "")), arguments)

    def fills(self, folder: str) -> bool:
        """Whether each release brings its own files for this absolute path."""
        name = posixpath.basename(folder)
        if name in _PACKAGES or (name.startswith("static") and "collectstatic" in self._text):
            return True
        return self._is_copied(self._final, folder, set())

    def _is_copied(self, stage: Stage, folder: str, seen: set[tuple[str, str]]) -> bool:
        """`seen` gets the stages and paths that the search has followed."""
        for copy in stage.copies:
            if copy.origin and _is_build_result(copy, folder):
                return True
            if any(self._has_files(copy.origin, source, seen) for source in _sources_of(copy, folder)):
                return True
        return False

    def _has_files(self, origin: str, path: str, seen: set[tuple[str, str]]) -> bool:
        """Whether a stage, or else the context, has the project's files at a path."""
        if (origin, path) in seen or len(seen) >= _STEPS_MAX:
            return False
        seen.add((origin, path))
        if not origin:
            return self._has_code(path)
        return self._is_copied(self._stages.get(origin, Stage()), posixpath.normpath(f"/{path}"), seen)

    def _has_code(self, pattern: str) -> bool:
        """Whether the build takes a file at or below a path. Files that git lacks are a developer's test data."""
        listed = git_output(self._context, "ls-files", "-z", "--", pattern)
        if listed is not None:
            files: Iterator[str] = filter(self._copied.has, filter(None, listed.split("\0")))
        elif (self._context / pattern).is_file():
            files = filter(self._copied.has, [pattern])
        else:
            files = self._copied.below(pattern)
        return any(posixpath.basename(file) not in PLACEHOLDERS for file in files)


def _target(copy: Copy) -> str:
    """The absolute target. Most base images have the root as their working folder."""
    return posixpath.normpath(posixpath.join("/", copy.target))


def _is_build_result(copy: Copy, folder: str) -> bool:
    """Whether a copy from another stage fills a folder. Images without a shell create an empty `/data` that way."""
    is_for_data = any(name in _DATA_FOLDERS for name in folder.split("/"))
    return is_within(_target(copy), folder) and not is_for_data


def _sources_of(copy: Copy, folder: str) -> Iterator[str]:
    """The paths in a copy's origin whose files arrive in a folder of the image."""
    target = _target(copy)
    for source in copy.sources:
        if is_within(target, folder):
            yield source
        elif is_within(folder, target):
            yield posixpath.normpath(posixpath.join(source, posixpath.relpath(folder, target)))
