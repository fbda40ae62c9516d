"""Reads a project from this computer."""

import errno
import os
import stat
from collections.abc import Collection, Iterator, Sequence
from functools import partial
from itertools import islice
from pathlib import Path

from skep.installation.checkout import git_output
from skep.installation.projects.project import ProjectFiles
from skep.model.errors import RefusedError
from skep.specs.compose.host import FILE_BYTES_MAX, TOO_LARGE
from skep.specs.compose.paths import PLACEHOLDERS, SETTINGS_MAX, SQLITE
from skep.system.files import open_input, unreadable

_FOREIGN_FOLDERS = {"node_modules", "vendor", "site-packages", "__pycache__"}
_HIDDEN_WITH_DATA = {".data", ".db", ".docker", ".devcontainer"}
"""Other hidden folders belong to tools, such as git and editors, which keep databases of their own."""


def open_project(directory: str, named: Sequence[str]) -> ProjectFiles:
    """Access to a project's folder, and to the `named` files wherever they are. Raises RefusedError."""
    root = Path(os.path.realpath(directory))
    try:
        names = [path.name for path in root.iterdir()]
    except OSError as error:
        raise RefusedError(unreadable("folder", directory, error)) from error
    allowed = [root, *(Path(os.path.realpath(root / name)) for name in named)]
    return ProjectFiles(
        str(root), names, partial(_read, allowed), _below, _is_ignored, partial(_search, root), _is_sqlite
    )


def _is_ignored(name: str) -> bool:
    path = Path(name)
    return bool(git_output(path.parent, "check-ignore", "--", f"./{path.name}"))


def _read(allowed: Collection[Path], name: str) -> bytes:
    """Read a file. A stranger's project must not bring other files of this computer into a stack."""
    path = Path(os.path.realpath(name))
    mode = path.stat().st_mode
    if not any(map(path.is_relative_to, allowed)):
        raise PermissionError(errno.EACCES, "it is outside the project's folder")
    if not (stat.S_ISREG(mode) or stat.S_ISDIR(mode)):
        raise OSError(errno.EINVAL, "it is not a regular file")
    with path.open("rb") as file:
        content = file.read(FILE_BYTES_MAX + 1)
    if len(content) > FILE_BYTES_MAX:
        raise OSError(errno.EFBIG, TOO_LARGE)
    return content


def _below(name: str) -> list[str] | None:
    if os.path.isfile(name):  # noqa: PTH113 - pathlib raises below an unreadable folder
        return None
    return list(islice(_walk(Path(name)), SETTINGS_MAX + 1))


def _walk(path: Path) -> Iterator[str]:
    """The files at or below a path. A folder that can't be listed, such as a database's, counts as a file."""
    try:
        entries = sorted(entry for entry in path.iterdir() if entry.name not in PLACEHOLDERS)
    except OSError as error:
        if not isinstance(error, FileNotFoundError) or path.is_symlink():
            yield str(path)
        return
    for entry in entries:
        yield from _walk(entry)


def _search(root: Path, name: str) -> Iterator[str]:
    if not Path(os.path.realpath(name)).is_relative_to(root):
        return
    if os.path.isfile(name):  # noqa: PTH113 - as above
        yield name
    for parent, folders, files in os.walk(name):
        folders[:] = sorted(filter(_is_own_folder, folders))
        yield from (f"{parent}/{file}" for file in sorted(files))


def _is_own_folder(name: str) -> bool:
    return name in _HIDDEN_WITH_DATA if name.startswith(".") else name not in _FOREIGN_FOLDERS


def _is_sqlite(name: str) -> bool:
    """Whether a file has SQLite's header. Frameworks create an empty file first, which only its name gives away."""
    try:
        with open_input(Path(name)) as file:
            start = file.read(len(SQLITE))
    except OSError:
        return False
    return start == SQLITE or (not start and name.endswith((".sqlite", ".sqlite3")))
