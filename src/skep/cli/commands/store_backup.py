"""The commands `backup` and `restore`."""

import os
import re
import shlex
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from skep.cli.grammar.settings_flags import Flag, given_flags, settings_of
from skep.cli.terminal.output import emit, plain
from skep.settings.load import named_files
from skep.system.folders import absolute, state_dir

if TYPE_CHECKING:
    from skep.store.backup import BackupResult


def back_up(file: str, form: str, **flags: Flag) -> None:
    """Back up skep's own state, not your data, to one file.

    Saves the store, the state directory, and the files that the settings name. For the data in volumes, use
    `skep stack backup` or `skep volume backup`.

    Servers may keep running. The backup contains all specs, their history, private keys, certificates and settings.
    Only its owner can read it. An existing backup at FILE is replaced once the new one is complete.

    \b
    Examples:
      skep backup /srv/backup/skep.db
      skep backup "skep-$(date +%F).db" --state-dir /srv/skep
    """
    folder = _folder(flags)
    target = absolute(file)
    named = named_files(given_flags(flags), os.environ)
    if _names_a_store(flags):
        from skep.server import store_commands  # noqa: PLC0415 - the whole server

        settings = settings_of(flags)
        source = str(settings.store)
        done = store_commands.back_up(settings, target, named)
    else:
        from skep.store import backup  # noqa: PLC0415 - the server's store

        source = str(folder)
        done = backup.back_up(folder, target, named=named)
    _report(done, form, f"backed up {source} to {done.path}")


def restore(file: str, force: bool, form: str, **flags: Flag) -> None:
    """Restore skep's own state, not your data, from a backup.

    Restores the store and the state directory. For the data in volumes, use `skep stack restore` or
    `skep volume restore`.

    Stop all servers first. The store must be empty unless you pass --force. When skep starts again, containers and
    machines that match the restored specs keep running. Actions that were in progress are discarded.

    \b
    Examples:
      skep restore /srv/backup/skep.db
      skep restore skep-2026-12-18.db --state-dir /srv/skep --force
    """
    folder = _folder(flags)
    source = absolute(file)
    if _names_a_store(flags):
        from skep.server import store_commands  # noqa: PLC0415 - the whole server

        settings = settings_of(flags)
        target = str(settings.store)
        done = store_commands.restore(settings, source, force=force)
    else:
        from skep.store import backup  # noqa: PLC0415 - the server's store

        target = str(folder)
        done = backup.restore(source, folder, force=force)
        if _names_a_store(flags):
            sys.stderr.write(
                f"skep: the restored skep.toml names another store. To restore that one too, run this command "
                f"again with --force. To use {folder} instead, remove the setting `store`\n"
            )
    _name_misplaced_files(folder)
    _report(done, form, f"restored {target}")


def _name_misplaced_files(folder: Path) -> None:
    """Print a command for each file that the server lacks. A restore itself writes only into the state directory."""
    from skep.store.backup import misplaced_files  # noqa: PLC0415 - the server's store

    for copy, place in misplaced_files(folder).items():
        command = shlex.join(["install", "-D", "-m", "600", str(copy), str(place)])
        sys.stderr.write(
            plain(f"skep: the settings name {place}, which is missing. To put it back, run `{command}`") + "\n"
        )


def _folder(flags: dict[str, Flag]) -> Path:
    return absolute(str(flags.get("state_dir") or state_dir(os.environ, os.getuid())))


def _names_a_store(flags: dict[str, Flag]) -> bool:
    """Whether a flag, a variable or skep.toml names a store, so that the settings must be loaded.

    They are not loaded otherwise: they may be invalid, for example until a restore brings their files back.
    """
    if flags.get("store") or os.environ.get("SKEP_STORE"):
        return True
    named = flags.get("config") or os.environ.get("SKEP_CONFIG")
    try:
        text = (absolute(str(named)) if named else _folder(flags) / "skep.toml").read_text("utf-8-sig", "replace")
    except OSError:
        return bool(named)
    return bool(re.search(r"""^\s*["']?store["']?\s*=""", text, re.MULTILINE))


def _report(done: "BackupResult", form: str, what: str) -> None:
    view = {"path": str(done.path), "specs": done.specs, "files": done.files}
    noun = "spec" if done.specs == 1 else "specs"
    emit(view, form, lambda: [f"{what}: {done.specs} {noun}"])
