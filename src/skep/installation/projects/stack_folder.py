"""Finds the place of a project's stack in an installation's folder, and writes the stack or its update there."""

import shutil
import signal
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from skep.installation.copies import update_command
from skep.installation.folder import PUBLIC_MODE, Folder, display_path, writing
from skep.installation.projects.addition import Destination
from skep.installation.projects.journal import Journal, remove_empty
from skep.installation.projects.sketch import Sketch
from skep.installation.projects.update import Update
from skep.installation.secrets import Secrets, previous_files
from skep.installation.stack_files import folder_files
from skep.model.errors import InvalidError, RefusedError
from skep.model.folder import ENV_SECRET
from skep.planner.held_requests.notes import specs_of
from skep.settings.load import read_document
from skep.specs.compose.folder import read_folder
from skep.specs.short_forms import name_fault
from skep.system.files import lock_folder, read_limited, write_atomically

_STOPS = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT}


def find_destination(secrets: Secrets, name: str) -> Destination:
    """The place of a new stack. Raises RefusedError if its name is invalid or taken, and InvalidError."""
    folder = secrets.folder
    require_new_name(folder, name)
    settings, faults = read_document(folder.settings_path, named=True)
    if faults:
        raise InvalidError(faults)
    repositories = settings.get("repositories")
    names = list(repositories) if isinstance(repositories, dict) else []
    readable, _ = read_folder(folder_files(folder, secrets), folder.marker.name)
    neighbours = specs_of(stack.spec for stack in readable)
    return Destination(name, str(folder.stacks_path / name), folder.marker.defaults, names, neighbours)


def require_new_name(folder: Folder, name: str) -> None:
    """Raise RefusedError if a stack's name is invalid or taken."""
    if fault := name_fault(name):
        raise RefusedError(f"the stack's name {fault}")
    for path in folder.stacks_path.glob("*"):
        if path.name.lower() == name.lower():
            advice = f"choose another name. To take its project's changes over, run `{update_command(path.name)}`"
            raise RefusedError(f"{display_path(path)} exists: edit that stack, or {advice}")


def write_sketch(sketch: Sketch, secrets: Secrets) -> None:
    """Write a project's stack. Raises a SkepError."""
    write_stack(secrets, sketch.name, sketch.files(), sketch.secrets, sketch.ignore_rules)


def write_stack(
    secrets: Secrets,
    name: str,
    files: Mapping[str, bytes],
    values: Mapping[str, bytes],
    ignore_rules: Collection[tuple[Path, str]] = (),
) -> None:
    """Write the secrets, and then the stack in one step, so that it never lacks its variables. Raises a SkepError."""
    stacks = secrets.folder.stacks_path
    with writing(stacks / name):
        stacks.mkdir(exist_ok=True)
        with lock_folder(stacks), TemporaryDirectory(prefix=".add-", dir=stacks) as hidden:
            require_new_name(secrets.folder, name)
            missing = _missing_secrets(name, values, secrets)
            staged = Path(hidden, name)
            for path, content in files.items():
                (staged / path).parent.mkdir(parents=True, exist_ok=True)
                write_atomically(staged / path, content, sync=True, mode=PUBLIC_MODE)
            for file, rule in sorted(ignore_rules):
                _append_rule(file, rule)
            for secret in missing:
                secrets.put(secret, values[secret])
            staged.rename(stacks / name)


def _append_rule(file: Path, rule: str) -> None:
    """Append a line to a `.dockerignore`, which may be missing. Raises a SkepError."""
    with writing(file):
        old = read_limited(file) if file.exists() else b""
        line_end = b"\r\n" if b"\r\n" in old else b"\n"
        with file.open("ab") as stream:
            stream.write((line_end if old and not old.endswith(b"\n") else b"") + rule.encode() + line_end)


def _missing_secrets(stack: str, values: Mapping[str, bytes], secrets: Secrets) -> list[str]:
    """The secrets to write. An interrupted run leaves equal ones. Raises RefusedError if one has another value."""
    existing = set(secrets.names())
    for name in sorted(existing & {*values, stack + ENV_SECRET}):
        if secrets.get(name) != values.get(name):
            advice = f"choose another name for the stack, or run `skep secret rm {name}` if nothing needs it"
            raise RefusedError(f"the secret {name} exists, and differs from that of the new stack: {advice}")
    missing = [name for name in values if name not in existing]
    for name in missing:
        secrets.check_name(name, replace=False)
    return missing


def write_update(update: Update, secrets: Secrets) -> None:
    """Make all changes of an update, or none. An error or a signal to stop undoes them. Raises a SkepError."""
    stacks = secrets.folder.stacks_path
    home = stacks / update.stack.name
    with writing(home), lock_folder(stacks), _stops_deferred() as require_no_stop:
        _require_unchanged(update, secrets)
        journal = Journal(home)
        with journal.opened(update.files), ExitStack() as undo:
            for name, value in update.secrets.items():
                _put_secret(secrets, name, value, journal.path / f"secret-{name}", undo)
            require_no_stop()
            journal.commit()
            undo.pop_all()


def undo_killed_update(folder: Folder, name: str) -> bool:
    """Restore a stack's files if its last update was killed, and return whether it was. Raises a SkepError.

    The variables and secrets which that update has added stay, since the next one would add them again.
    """
    if name_fault(name):
        return False
    home = folder.stacks_path / name
    journal = Journal(home)
    with writing(home):
        if not journal.path.is_dir():
            return False
        with lock_folder(folder.stacks_path):
            return journal.close()


@contextmanager
def _stops_deferred() -> Iterator[Callable[[], None]]:
    """Hold back the signals that end a command. Yields a function that raises RefusedError if one is waiting."""

    def require_no_stop() -> None:
        if _STOPS & signal.sigpending():
            raise RefusedError("the update was interrupted, and nothing was changed")

    before = signal.pthread_sigmask(signal.SIG_BLOCK, _STOPS)
    try:
        yield require_no_stop
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _require_unchanged(update: Update, secrets: Secrets) -> None:
    """Raise RefusedError if a file or a secret is not the one that the update was planned for."""
    home = secrets.folder.stacks_path / update.stack.name
    present = {name: secrets.get(name) for name in secrets.names() if name in update.secrets}
    for name, value in present.items():
        if name not in update.old_secrets and value != update.secrets[name]:
            advice = f"run `skep secret rm {name}` if nothing needs it"
            raise RefusedError(f"the secret {name} exists, and differs from the project's file: {advice}")
    files = {path: read_limited(home / path) if (home / path).is_file() else None for path in update.files}
    if files != update.old_files or any(present.get(name) != value for name, value in update.old_secrets.items()):
        raise RefusedError(f"{display_path(home)} or its secrets have changed in the meantime: run the command again")


def _put_secret(secrets: Secrets, name: str, value: bytes, backup: Path, undo: ExitStack) -> None:
    """Write a secret, and tell `undo` how to take that back. `backup` is a free place for its old file."""
    path = secrets.path(name)
    exists = path.exists()
    if exists:
        shutil.copy2(path, backup, follow_symlinks=False)
    undo.callback(partial(backup.replace, path) if exists else partial(path.unlink, missing_ok=True))
    undo.callback(remove_empty, secrets.folder.secrets_path / "previous" / name, secrets.folder.secrets_path)
    earlier = set(previous_files(secrets.folder, name))
    undo.callback(_remove_previous, secrets, name, earlier)
    secrets.put(name, value, replace=exists)


def _remove_previous(secrets: Secrets, name: str, earlier: Collection[Path]) -> None:
    """Remove the previous files of a secret, apart from the `earlier` ones."""
    for path in set(previous_files(secrets.folder, name)).difference(earlier):
        path.unlink()
