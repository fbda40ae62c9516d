"""The commands `backup` and `restore`."""

# pathlib is slow to import.
# ruff: noqa: PTH100, PTH111

from __future__ import annotations

import os

from skep.cli.client import state_dir
from skep.cli.output import ServerErrors, emit

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def back_up(file: str, folder: str | None, form: str) -> None:
    """Back up the state directory to one file.

    The server may keep running. The backup contains all specs, their history, private keys, certificates and settings.
    Only its owner can read it. An existing backup at FILE is replaced once the new one is complete.

    \b
    Examples:
      skep backup /srv/backup/skep.db
      skep backup "skep-$(date +%F).db" --state-dir /srv/skep
    """
    from pathlib import Path  # noqa: PLC0415 - slow to import

    from skep.store.backup import back_up as copy  # noqa: PLC0415

    with ServerErrors():
        done = copy(_folder(folder), Path(os.path.abspath(os.path.expanduser(file))))
    _report(done, form, f"backed up {_folder(folder)} to {done.path}")


def restore(file: str, force: bool, folder: str | None, form: str) -> None:
    """Restore the state directory from a backup.

    Stop the server first. The directory must be empty unless you pass --force. When the server starts again, containers
    and machines that match the restored specs keep running. Actions that were in progress are discarded.

    \b
    Examples:
      skep restore /srv/backup/skep.db
      skep restore skep-2026-12-18.db --state-dir /srv/skep --force
    """
    from pathlib import Path  # noqa: PLC0415 - slow to import

    from skep.store.backup import restore as put_back  # noqa: PLC0415

    with ServerErrors():
        done = put_back(Path(os.path.abspath(os.path.expanduser(file))), _folder(folder), force=force)
    _report(done, form, f"restored {done.path}")


def _folder(folder: str | None) -> Any:
    from pathlib import Path  # noqa: PLC0415

    return Path(os.path.abspath(os.path.expanduser(folder) if folder else state_dir(os.environ, os.getuid())))


def _report(done: Any, form: str, what: str) -> None:
    view = {"path": str(done.path), "specs": done.specs, "files": done.files}
    specs = f"{done.specs} spec{'s' * (done.specs != 1)}"
    emit(view, form, lambda: [f"{what}: {specs}"])
