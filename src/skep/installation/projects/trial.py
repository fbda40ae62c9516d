"""Reads a sketch as an install will, and checks that its services get the project's values."""

import errno
import posixpath
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import NoReturn

from skep.installation.projects.sketch import Sketch
from skep.model.defaults import Defaults
from skep.model.errors import Fault, InvalidError
from skep.model.folder import SECRETS, STACKS, SUFFIX
from skep.specs.compose.folder import FolderFiles, read_folder
from skep.specs.compose.reader import Stack

Changes = Mapping[str, bytes | None]
"""The new contents of files, by their paths. None removes a file."""


def read_sketch(sketch: Sketch, defaults: Defaults) -> Stack:
    """The stack that the sketch's files give by themselves. Raises InvalidError."""
    nothing = FolderFiles(_missing, _missing, lambda _: None, lambda _: "", defaults)
    try:
        return read_changed(nothing, sketch.name, sketch.files(), sketch.secrets)
    except InvalidError as error:
        raise InvalidError([_in_project(sketch, fault) for fault in error.faults]) from None


def _in_project(sketch: Sketch, fault: Fault) -> Fault:
    """The fault with the project's own file, since none of a refused sketch is written."""
    if origin := sketch.copied_from.get(fault.file.removeprefix(f"{STACKS}/{sketch.name}/")):
        return replace(fault, file=sketch.project.files.relative(posixpath.join(sketch.directory, origin.original)))
    secret = fault.file.removeprefix(f"{SECRETS}/").removesuffix(SUFFIX)
    return replace(fault, file=sketch.origins.get(secret, ""), line=0)


def check_sketch(sketch: Sketch, defaults: Defaults) -> None:
    """Raise InvalidError unless the sketch is a valid stack whose services get the project's values."""
    if changed := list(_changed_values(sketch, read_sketch(sketch, defaults))):
        raise InvalidError(changed)


def read_changed(folder: FolderFiles, name: str, files: Changes, secrets: Mapping[str, bytes]) -> Stack:
    """One stack of a folder, as it would be with these files of its own, and these secrets. Raises InvalidError."""
    stacks, faults = read_folder(with_changes(folder, name, files, secrets), "", only=[name], sandboxes=[name])
    if faults:
        raise InvalidError(faults[name])
    return stacks[0].stack


def with_changes(folder: FolderFiles, name: str, files: Changes, secrets: Mapping[str, bytes]) -> FolderFiles:
    """The folder with these files of the stack `name`, with these secrets, and without builds."""
    values = {f"{SECRETS}/{secret}{SUFFIX}": value for secret, value in secrets.items()}
    changes = {f"{STACKS}/{name}/{path}": content for path, content in files.items()} | dict.fromkeys(values, b"")
    return replace(
        folder,
        read=partial(_read, folder, changes),
        entries=partial(_entries, folder, changes),
        secret=lambda path: values[path] if path in values else folder.secret(path),
        records={},
    )


def _changed_values(sketch: Sketch, stack: Stack) -> Iterator[Fault]:
    """In an update, the stack's own passwords may differ from those that the project's files have."""
    kept = set(sketch.passwords.values()) if sketch.previous.exists else set()
    for name, service in sketch.project.services.items():
        before = service.section("environment")
        after = stack.project.section("services", name, "environment")
        for variable, value in before.without(*sketch.supplied.get(name, ())).items():
            if after.get(variable) != value and kept.isdisjoint(re.findall(r"\$\{(\w+)", after.at(variable).template)):
                advice = "write its value without a reference to another file's variable"
                yield before.at(variable).fault(f"{name} would get another {variable} than in the project: {advice}")


def _missing(_path: str) -> NoReturn:
    raise FileNotFoundError(errno.ENOENT, "no such file")


def _read(folder: FolderFiles, changes: Changes, path: str) -> bytes:
    if (content := changes.get(path)) is not None:
        return content
    if _added_names(changes, path):
        raise IsADirectoryError(errno.EISDIR, "it is a folder")
    return _missing(path) if path in changes else folder.read(path)


def _entries(folder: FolderFiles, changes: Changes, path: str) -> Collection[str]:
    if changes.get(path) is not None:
        raise NotADirectoryError(errno.ENOTDIR, "it is a file")
    added = _added_names(changes, path)
    try:
        present = _missing(path) if path in changes else folder.entries(path)
    except OSError:
        if not added:
            raise
        present = ()
    return added.union(name for name in present if f"{path}/{name}" not in changes)


def _added_names(changes: Changes, path: str) -> set[str]:
    """The entries that the changes give a folder."""
    start = "" if path in ("", ".") else f"{path}/"
    added = (file for file, content in changes.items() if content is not None and file.startswith(start))
    return {file.removeprefix(start).partition("/")[0] for file in added}
