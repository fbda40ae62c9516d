"""Asks the user's git about a folder on this machine, and names the user for locks and stamps."""

import getpass
import os
import socket
import subprocess
from pathlib import Path

from skep.model.person import PERSON_MAX

GIT_S = 60.0

_SET_IN_HOOKS = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")
"""In a git hook, these would hide the repository of the folder that is asked about."""


def git_output(folder: Path, *arguments: str) -> str | None:
    """The output of git in a folder. None if it fails, as without git or outside of a repository."""
    environment = {name: value for name, value in os.environ.items() if name not in _SET_IN_HOOKS}
    try:
        done = subprocess.run(
            ["git", *arguments], cwd=folder, env=environment, capture_output=True, check=True, timeout=GIT_S
        )
    except (OSError, subprocess.SubprocessError):
        return None
    return os.fsdecode(done.stdout)


def is_tracked(folder: Path, path: Path) -> bool | None:
    """Whether git has a file of the folder in its index. None if git cannot tell."""
    listed = git_output(folder, "ls-files", "--", f":(literal){path.relative_to(folder)}")
    return None if listed is None else bool(listed)


def would_be_added(path: Path) -> bool:
    """Whether `git add --all` would take a new file or folder."""
    options = ("--others", "--exclude-standard", "--directory")
    return bool(git_output(path.parent, "ls-files", *options, "--", f":(literal){path.name}"))


def person_at(folder: Path) -> str:
    """git's `user.name` in a folder, as one short printable line. Empty without one.

    Anyone can set any name, so it is only a label.
    """
    name = git_output(folder, "config", "user.name") or ""
    printable = "".join(character if character.isprintable() else " " for character in name)
    return " ".join(printable.split())[:PERSON_MAX].rstrip()


def account_name() -> str:
    """The user and the computer, as in `ann@laptop`."""
    try:
        user = getpass.getuser()
    except (KeyError, OSError):
        user = str(os.getuid())
    return f"{user}@{socket.gethostname()}"
