"""Selects the installation of a command: that of -C, the one around the working directory, or that of SKEP_FOLDER.

A suggested command must act on the same site as the one that suggests it, so it gets that one's -C or --server.
The working directory never changes, so other paths keep their meaning. Every command loads this module.
"""

import os
import re
import shlex
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from skep.installation.marker import Marker, find_marker, read_marker
from skep.model.errors import NotFoundError, SkepError
from skep.model.folder import MARKER_FILE, STACKS

FOLDER_VARIABLE = "SKEP_FOLDER"
LOCAL_VARIABLES = ("SKEP_SOCKET", "SKEP_STATE_DIR", "SKEP_CONFIG")
"""The variables that name a server on this host."""

_SUGGESTION = re.compile(r"(?<=`)\w[^`\n]+|(?:(?<=run: )|(?<=\buse ))skep (?:(?!run: |\buse )[^`;\n])+")
_COMMAND_START = re.compile(r"(?:(?<=[&|;] )|(?<= '))(?=skep )")
"""The start of a further command in a line: in a chain, in a pipe, or as the argument of another program."""
_OF_A_SITE = re.compile(r"skep (?!-|init\b|serve\b)(.+)")
_INPUT_FILE = re.compile(r"(?:(?<= -c )|(?<= < ))(?:'[^']+'|\S+)")


@dataclass(slots=True)
class FolderFlag:
    """The value of -C. Like the working directory that it stands in for, it holds for the whole process."""

    path: str | None = None


@dataclass(slots=True)
class ServerFlags:
    """The options that name this process's server, as a shell needs them, and the `commands` that accept them."""

    text: str = ""
    commands: tuple[str, ...] = ()


FOLDER_FLAG = FolderFlag()
SERVER_FLAGS = ServerFlags()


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


def repeat_folder(path: str) -> None:
    """Treat the folder that a command works on like -C, if its suggested commands would select another site."""
    if path and FOLDER_FLAG.path is None:
        is_elsewhere = _selected_folder() not in (None, real_folder(path))
        if is_elsewhere or _has_server_variable():
            FOLDER_FLAG.path = path


def repeat_server(flags: Sequence[str], commands: Iterable[str]) -> None:
    """Add the `flags` that name a server to suggestions of these `commands`, if a folder or variable names one too."""
    if flags and (_has_server_variable() or _selected_folder()):
        SERVER_FLAGS.text = shlex.join(flags)
        SERVER_FLAGS.commands = tuple(commands)


def forget_selection() -> None:
    """Forget the options of a command that has ended."""
    FOLDER_FLAG.path = None
    SERVER_FLAGS.text = ""
    SERVER_FLAGS.commands = ()


def _has_server_variable() -> bool:
    return any(map(os.environ.get, ("SKEP_SERVER", *LOCAL_VARIABLES)))


def _selected_folder() -> Path | None:
    with suppress(SkepError):  # a suggested command then fails, and so reaches no site
        if found := selected_marker():
            return found[0]
    return None


def site_command(line: str) -> str:
    """A suggested command line in which each skep acts on this command's site, with that site's files."""
    return "".join(_with_folder(_with_server(command)) for command in _COMMAND_START.split(line))


def with_site_commands(message: str) -> str:
    """Apply `site_command` to each command line of a message. Such a line is in backticks, or follows `run:` or `use`.

    A second call changes nothing. Call this before a message is wrapped or cut.
    """
    if FOLDER_FLAG.path is None and not SERVER_FLAGS.text:
        return message
    return _SUGGESTION.sub(lambda match: site_command(match[0]), message)


def _with_server(command: str) -> str:
    """Put the options right after the command's name, because the last words may be meant for a container."""
    starts = (f"skep {name}" for name in SERVER_FLAGS.commands)
    start = next((start for start in starts if f"{command} ".startswith(f"{start} ")), "")
    if not start or re.search(r" --(server|socket|state-dir)\b", command):
        return command
    return f"{start} {SERVER_FLAGS.text}{command.removeprefix(start)}"


def _with_folder(command: str) -> str:
    match = _OF_A_SITE.fullmatch(command)
    if FOLDER_FLAG.path is None or match is None:
        return command
    folder = os.path.expanduser(FOLDER_FLAG.path)  # noqa: PTH111 - as in `real_folder`
    arguments = _INPUT_FILE.sub(lambda file: _in_folder(folder, file[0]), match[1])
    return f"skep -C {shlex.quote(folder)} {arguments}"


def _in_folder(folder: str, word: str) -> str:
    """Make a file of the installation reachable from the working directory. Any other word stays."""
    path = word.strip("'")
    is_outside = path.startswith(("/", "../"))
    is_own = path.startswith(f"{STACKS}/") or (not is_outside and os.path.lexists(Path(folder, path)))
    return f"{shlex.quote(folder).rstrip('/')}/{word}" if is_own else word


def real_folder(path: str) -> Path:
    """The absolute path without links. It may begin with `~`, which the settings of a CI job leave as it is."""
    return Path(os.path.realpath(os.path.expanduser(path)))  # noqa: PTH111 - pathlib raises for an unknown user


def _named(path: str, source: str) -> tuple[Path, Marker]:
    folder = real_folder(path)
    if marker := read_marker(folder):
        return folder, marker
    raise NotFoundError(f"there is no {MARKER_FILE} of skep in {path}: {source} must name a folder from `skep init`")
