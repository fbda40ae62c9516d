"""The `secret` commands, which manage the encrypted files of an installation. They call no server."""

import codecs
import shlex
import sys
from contextlib import suppress
from pathlib import Path

from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import Table, emit, printing, say, show
from skep.cli.terminal.secret_input import read_value
from skep.installation.checkout import is_tracked
from skep.installation.folder import Folder, display_path
from skep.installation.secrets import STORE_KEY_BYTES, Secrets, previous_files, secret_names
from skep.model.errors import NotFoundError, RefusedError
from skep.model.folder import ENV_FILE, ENV_SECRET, MARKER_FILE, STORE_KEY

_PROTECTED = f"{STORE_KEY} must stay as it is: no other key opens the servers' store"


def set_secret(name: str, extra: tuple[str, ...], replace: bool, raw: bool) -> None:
    """Encrypt a value from standard input or a prompt.

    A single line of text loses its line end, so `echo` adds nothing to a password.
    Other values are stored exactly.
    A stack gets the value with the next `skep deploy` or push, and skep.toml with the next `skep install`.

    \b
    Examples:
      skep secret set db-password
      skep secret set tls-key < key.pem
      openssl rand -hex 24 | skep secret set db-password --replace
    """
    if extra:
        raise CommandError(
            "other users can read arguments: pass only the name, and the value on standard input or at the prompt"
        )
    secrets = Secrets.unlock(Folder.open())
    if name == STORE_KEY and secrets.folder.marker.serial:  # until then, it may become the key of an adopted store
        raise CommandError(_PROTECTED)
    secrets.check_name(name, replace=replace)
    value = read_value(name, command=f"skep secret set {name}", raw=raw or name == STORE_KEY)
    if name == STORE_KEY and len(value) < STORE_KEY_BYTES:
        raise CommandError(f"the key of a store has at least {STORE_KEY_BYTES} bytes")
    dropped = _dropped_variables(secrets, name, value, raw=raw)
    marker = secrets.folder.marker
    kept = secrets.put(name, value, replace=replace)
    say(
        f"Wrote {display_path(secrets.path(name))}.", *([f"The previous file is {display_path(kept)}."] if kept else [])
    )
    announce_format(secrets.folder, marker.format)
    if dropped:
        sys.stderr.write(f"skep: warning: {name} no longer has {', '.join(dropped)}\n")
    if not (raw or name == STORE_KEY or name.endswith(ENV_SECRET)) and (extra_part := _invisible_part(value)):
        advice = "If it does not belong there, set the secret again with --replace"
        sys.stderr.write(f"skep: warning: the value includes {extra_part}. {advice}\n")


def _dropped_variables(secrets: Secrets, name: str, value: bytes, *, raw: bool) -> list[str]:
    from skep.cli.inputs.env_slips import dropped_variables  # noqa: PLC0415 - the reader of stacks

    old = b""
    with suppress(NotFoundError, RefusedError):  # a damaged secret may be replaced
        old = secrets.get(name)
    return dropped_variables(name, old, value, raw=raw)


def _invisible_part(value: bytes) -> str:
    """Describe a part of a text that an editor has probably added, and that was stored. Empty if there is none."""
    if value.startswith((codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "a byte order mark"
    line = value.strip()
    is_padded = line != value and line.decode(errors="surrogateescape").isprintable()
    return "white space or empty lines around its only line" if is_padded else ""


def encrypt_env(stack: str, replace: bool) -> None:
    """Encrypt a stack's .env as the secret STACK@env, and remove the plain file.

    The stack reads the secret exactly as it read the file. skep first checks that no stack gets other values.
    `skep env set` changes a value. To edit the file, write it again with `skep secret get`, and pass --replace.

    \b
    Examples:
      skep secret encrypt-env shop
      skep secret get shop@env > stacks/shop/.env
      skep secret encrypt-env shop --replace
    """
    from skep.installation import env_encryption  # noqa: PLC0415 - the reader of stacks

    secrets = Secrets.unlock(Folder.open())
    folder = secrets.folder
    marker = folder.marker
    kept = env_encryption.encrypt_env(secrets, stack, replace=replace)
    plain = display_path(folder.stacks_path / stack / ENV_FILE)
    say(f"Wrote {display_path(secrets.path(stack + ENV_SECRET))}, and removed {plain}. Commit both changes together.")
    if kept:
        say(f"The previous file is {display_path(kept)}. `skep deploy` or a push deploys the changed values.")
    else:
        say(*_first_encryption_lines(secrets, stack))
    say(history_advice(folder.stacks_path / stack / ENV_FILE))
    announce_format(folder, marker.format)


def _first_encryption_lines(secrets: Secrets, stack: str) -> list[str]:
    """Say whether the running stack keeps its values. A push has only those that git has."""
    folder = secrets.folder
    plain = folder.stacks_path / stack / ENV_FILE
    was_tracked = is_tracked(folder.path, plain)
    effect = untracked_warning(folder, plain) or "All stacks keep their values, so nothing restarts."
    secret = shlex.quote(display_path(secrets.path(stack + ENV_SECRET)))
    addition = f"Run `git add {secret}`. A commit without it gives the variables their defaults."
    return [effect, addition] if was_tracked else [effect]


def get(name: str, previous: bool) -> None:
    """Print a secret's value. A line end is added only on a terminal.

    \b
    Examples:
      skep secret get db-password
      skep secret get db-password --previous
    """
    secrets = Secrets.unlock(Folder.open())
    files = previous_files(secrets.folder, name)
    if previous and not files:
        raise CommandError(f"the secret {name} has no previous file")
    value = secrets.decrypt(files[-1]) if previous else secrets.get(name)
    end = b"\n" if sys.stdout.isatty() and not value.endswith(b"\n") else b""
    printing(lambda: sys.stdout.buffer.write(value + end))


def ls(form: str) -> None:
    """List the secrets, and count their previous files. Needs no key.

    \b
    Examples:
      skep secret ls
      skep secret ls -C prod -o json
    """
    folder = Folder.open()
    counts = {name: len(previous_files(folder, name)) for name in secret_names(folder)}
    table = Table(("NAME", "PREVIOUS"), tuple((name, str(count)) for name, count in counts.items()))
    emit(
        [{"name": name, "previous": count} for name, count in counts.items()], form, lambda: show(table, "No secrets.")
    )


def rm(name: str) -> None:
    """Remove a secret from the folder. Its file moves to secrets/previous.

    \b
    Examples:
      skep secret rm old-token
    """
    if name == STORE_KEY:
        raise CommandError(_PROTECTED)
    secrets = Secrets.unlock(Folder.open())
    _require_plain_env(secrets, name)
    kept = secrets.remove(name)
    say(f"Removed the secret {name}. Its file is now {display_path(kept)}.")


def _require_plain_env(secrets: Secrets, name: str) -> None:
    """Raise CommandError if the secret has a stack's only variables. Unlike other secrets, no install would miss it."""
    stack = name.removesuffix(ENV_SECRET)
    plain = secrets.folder.stacks_path / stack / ENV_FILE
    if stack != name and name in secrets.names() and any(plain.parent.glob("*.y*ml")) and not plain.exists():
        raise CommandError(
            f"stack {stack} would lose its variables, and defaults would replace its passwords. First write "
            f"{display_path(plain)}, which may be empty: `skep secret get {name}` prints the values"
        )


# --- Advice that `skep env` shares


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
