"""Selects the installation of a command: that of -C, the one around the working directory, or that of SKEP_FOLDER.

The working directory never changes, so other paths keep their meaning. Every command loads this module.
"""

import os
import re
import shlex
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from skep.installation.marker import Marker, find_marker, read_marker
from skep.model.errors import NotFoundError, SkepError
from skep.model.folder import MARKER_FILE, STACKS

FOLDER_VARIABLE = "SKEP_FOLDER"

_SUGGESTION = re.compile(r"(?:(?<=`)|(?<=run: ))skep [^`\n]+")
_OF_A_SITE = re.compile(r"skep (?!-|init\b|serve\b)(.+)")


@dataclass(slots=True)
class FolderFlag:
    """The value of -C. Like the working directory that it stands in for, it holds for the whole process."""

    path: str | None = None


FOLDER_FLAG = FolderFlag()


def selected_marker() -> tuple[Path, Marker] | None:
    """The folder and the marker of the command's installation, or None if it has none.

    Raises NotFoundError if -C or SKEP_FOLDER names no installation, and otherwise as `read_marker` does.
    """
    if FOLDER_FLAG.path is not None:
        return _named(FOLDER_FLAG.path, "-C")
    if found := find_marker(Path()):
        return found
    path = os.environ.get(FOLDER_VARIABLE)
    return _named(path, FOLDER_VARIABLE) if path else None


def select_argument(path: str) -> None:
    """Treat a command's FOLDER like -C, if its suggested commands would otherwise select another installation."""
    if path and FOLDER_FLAG.path is None:
        with suppress(SkepError):  # such a command fails, and so reaches no site
            if (found := selected_marker()) and found[0] != real_folder(path):
                FOLDER_FLAG.path = path


def site_command(command: str) -> str:
    """A suggested command with this one's -C, so that it acts on the same site, with that site's files."""
    match = _OF_A_SITE.fullmatch(command)
    if FOLDER_FLAG.path is None or match is None:
        return command
    folder = shlex.quote(os.path.expanduser(FOLDER_FLAG.path))  # noqa: PTH111 - as in `real_folder`
    arguments = match[1].replace(f" -c {STACKS}/", f" -c {folder.rstrip('/')}/{STACKS}/")
    return f"skep -C {folder} {arguments}"


def with_site_commands(message: str) -> str:
    """Apply `site_command` to each command of a message. Such a command is in backticks, or follows `run: `."""
    return _SUGGESTION.sub(lambda match: site_command(match[0]), message)


def real_folder(path: str) -> Path:
    """The absolute path without links. It may begin with `~`, which the settings of a CI job leave as it is."""
    return Path(os.path.realpath(os.path.expanduser(path)))  # noqa: PTH111 - pathlib raises for an unknown user


def _named(path: str, source: str) -> tuple[Path, Marker]:
    folder = real_folder(path)
    if marker := read_marker(folder):
        return folder, marker
    raise NotFoundError(f"there is no {MARKER_FILE} of skep in {path}: {source} must name a folder from `skep init`")
