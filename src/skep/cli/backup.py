"""`backup` and `restore`: the state directory in one file, and back."""

# pathlib would take longer to load than all the rest.
# ruff: noqa: PTH100, PTH111

from __future__ import annotations

import os

from skep.cli.client import state_dir
from skep.cli.output import ServerErrors, emit

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def back_up(file: str, folder: str | None, form: str) -> None:
    """Write the state directory to one file, also while the server runs.

    All that was applied is in it, with its history, the keys, certificates and settings: only its user can read the
    file. An earlier backup of that name is replaced once the new one is whole.

    \b
    Examples:
      skep backup /srv/backup/skep.db
      skep backup "skep-$(date +%F).db" --state-dir /srv/skep
    """
    from pathlib import Path  # noqa: PLC0415 - a moment that no other command needs

    from skep.store.backup import back_up as copy  # noqa: PLC0415

    with ServerErrors():
        done = copy(_folder(folder), Path(os.path.abspath(os.path.expanduser(file))))
    _tell(done, form, f"backed up {_folder(folder)} to {done.path}")


def restore(file: str, force: bool, folder: str | None, form: str) -> None:
    """Put a backup into the state directory, before the server is started.

    Refused while a server runs on it, and where it is not empty, unless --force replaces what is there. The server
    then looks at everything anew: what runs as the backup says runs on, and what was under way is forgotten.

    \b
    Examples:
      skep restore /srv/backup/skep.db
      skep restore skep-2026-12-18.db --state-dir /srv/skep --force
    """
    from pathlib import Path  # noqa: PLC0415 - a moment that no other command needs

    from skep.store.backup import restore as put_back  # noqa: PLC0415

    with ServerErrors():
        done = put_back(Path(os.path.abspath(os.path.expanduser(file))), _folder(folder), force=force)
    _tell(done, form, f"restored {done.path}")


def _folder(folder: str | None) -> Any:
    from pathlib import Path  # noqa: PLC0415

    return Path(os.path.abspath(os.path.expanduser(folder) if folder else state_dir(os.environ, os.getuid())))


def _tell(done: Any, form: str, what: str) -> None:
    view = {"path": str(done.path), "specs": done.specs, "files": done.files}
    specs = f"{done.specs} spec{'s' * (done.specs != 1)}"
    emit(view, form, lambda: [f"{what}: {specs}"])
