"""The advice of the commands that encrypt a stack's `.env`."""

from pathlib import Path

from skep.cli.output import say
from skep.installation.checkout import is_tracked
from skep.installation.folder import Folder, display_path
from skep.model.folder import MARKER_FILE


def history_advice(plain: Path) -> str:
    """The reminder that removing the plain file does not remove it from git."""
    return f"If {display_path(plain)} was ever committed, git's history still has it: change its passwords."


def untracked_warning(folder: Folder, plain: Path) -> str:
    """The warning that pushes have deployed a stack without its plain file. Empty if they have not."""
    from skep.installation.server_settings import has_source  # noqa: PLC0415 - the reader of settings

    if not has_source(folder) or is_tracked(folder.path, plain):
        return ""
    return (
        f"Warning: the next push can change passwords, while a database keeps its old one: git does not list "
        f"{display_path(plain)}, so pushes have deployed the stack without its values. Push to another branch "
        "first, and read `skep source plan --branch NAME`."
    )


def announce_format(folder: Folder, before: int) -> None:
    """Ask for a commit of the marker if its format has risen. A new folder's first install asks for that anyway."""
    if folder.marker.format != before and folder.marker.serial:
        marker = display_path(folder.path / MARKER_FILE)
        say(f"Commit {marker} too. It now keeps out skep 0.4.0 and older, which would miss these variables.")
