"""Asks the user's git about a folder on this machine, and names the user for locks and stamps."""

import getpass
import os
import shlex
import socket
import subprocess
from pathlib import Path

from skep.model.person import PERSON_MAX

GIT_S = 60.0

_SET_IN_HOOKS = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")
"""In a git hook, these would hide the repository of the folder that is asked about."""


def git_output(folder: Path, *arguments: str) -> str | None:
    """The output of git in a folder. None if it fails, as without git or outside of a repository."""
    try:
        return _run_git(folder, *arguments)
    except (OSError, subprocess.SubprocessError):
        return None


def git_paths(folder: Path, command: str, *arguments: str) -> list[str]:
    """The entries that a command of git prints with `-z`. Empty if it fails."""
    return (git_output(folder, command, "-z", *arguments) or "").split("\0")[:-1]


def git_error(folder: Path) -> str:
    """A sentence on why git cannot read the repository of a folder. Empty if it can, or if there is none.

    For example, git refuses the checkout of another owner, which is common in CI. Its message has the remedy.
    """
    is_in_repository = any(os.path.lexists(place / ".git") for place in (folder, *folder.parents))
    if not (is_in_repository and os.path.lexists(folder)):
        return ""
    try:
        _run_git(folder, "rev-parse", "--git-dir")
    except subprocess.CalledProcessError as error:
        lines = (line.strip() for line in error.stderr.decode(errors="replace").splitlines())
        return f"Git cannot read the checkout: {' '.join(filter(None, lines)).removeprefix('fatal: ')}"
    except subprocess.TimeoutExpired:
        return f"Git has not answered in {GIT_S:g} s"
    except OSError as error:
        return f"Git does not run on this computer: {error.strerror}"
    return ""


def git_command(folder: Path, *arguments: str) -> str:
    """A command of git for the user to paste, in any directory."""
    return shlex.join(["git", "-C", str(folder), *arguments])


def _run_git(folder: Path, *arguments: str) -> str:
    environment = {name: value for name, value in os.environ.items() if name not in _SET_IN_HOOKS}
    done = subprocess.run(
        ["git", *arguments], cwd=folder, env=environment, capture_output=True, check=True, timeout=GIT_S
    )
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
