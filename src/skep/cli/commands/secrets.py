"""The `secret` commands, which manage the encrypted files of an installation. They call no server."""

import codecs
import os
import select
import shlex
import sys
import termios
import tty

from skep.cli.errors import CommandError
from skep.cli.output import Table, emit, printing, say, show
from skep.installation.checkout import is_tracked
from skep.installation.folder import Folder, display_path
from skep.installation.secrets import STORE_KEY_BYTES, VALUE_BYTES_MAX, Secrets, previous_files, secret_names
from skep.model.folder import ENV_FILE, ENV_SECRET, MARKER_FILE, STORE_KEY
from skep.model.user_text import decode

PROMPT_BYTES_MAX = 1023
"""The length at which a terminal may silently cut a line: this on macOS, and 4095 bytes on Linux."""

PASTE_S = 0.1
"""Input that follows a line this quickly was pasted with it."""

_PROTECTED = f"{STORE_KEY} must stay as it is: no other key opens the servers' store"


def set_secret(name: str, extra: tuple[str, ...], replace: bool, raw: bool) -> None:
    """Encrypt a value from standard input or a prompt.

    A single line of text loses its line end and byte order mark, so `echo` adds nothing to a password.
    Other values are stored exactly.
    The hosts get the value with the next `skep install`. With a [source], push a stack's secret instead.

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
    value = _read_value(name, raw=raw or name == STORE_KEY)
    if name == STORE_KEY and len(value) < STORE_KEY_BYTES:
        raise CommandError(f"the key of a store has at least {STORE_KEY_BYTES} bytes")
    marker = secrets.folder.marker
    kept = secrets.put(name, value, replace=replace)
    say(
        f"Wrote {display_path(secrets.path(name))}.", *([f"The previous file is {display_path(kept)}."] if kept else [])
    )
    _announce_format(secrets.folder, marker.format)
    if not (raw or name == STORE_KEY or name.endswith(ENV_SECRET)) and (extra_part := _invisible_part(value)):
        advice = "If it does not belong there, set the secret again with --replace"
        sys.stderr.write(f"skep: warning: the value includes {extra_part}. {advice}\n")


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
    To change a value, write the file again with `skep secret get`, edit it, and pass --replace.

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
        say(f"The previous file is {display_path(kept)}. The next install or push deploys the changed values.")
    else:
        say(*_first_encryption_lines(secrets, stack))
    say(f"If {plain} was ever committed, git's history still has it: change its passwords.")
    _announce_format(folder, marker.format)


def _first_encryption_lines(secrets: Secrets, stack: str) -> list[str]:
    """Say whether the running stack keeps its values. A push has only those that git has."""
    from skep.installation.server_settings import has_source  # noqa: PLC0415 - the reader of settings

    folder = secrets.folder
    plain = folder.stacks_path / stack / ENV_FILE
    was_tracked = is_tracked(folder.path, plain)
    effect = "All stacks keep their values, so nothing restarts."
    if has_source(folder) and not was_tracked:
        effect = (
            f"Warning: the next push can change passwords, while a database keeps its old one: git does not list "
            f"{display_path(plain)}, so pushes have deployed the stack without its values. Push to another branch "
            "first, and read `skep source plan --branch NAME`."
        )
    secret = shlex.quote(display_path(secrets.path(stack + ENV_SECRET)))
    addition = f"Run `git add {secret}`. A commit without it gives the variables their defaults."
    return [effect, addition] if was_tracked else [effect]


def _announce_format(folder: Folder, before: int) -> None:
    """Ask for a commit of the marker if its format has risen. A new folder's first install asks for that anyway."""
    if folder.marker.format != before and folder.marker.serial:
        marker = display_path(folder.path / MARKER_FILE)
        say(f"Commit {marker} too. It now keeps out skep 0.4.0 and older, which would miss these variables.")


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


def _read_value(name: str, *, raw: bool) -> bytes:
    if sys.stdin is None:
        raise CommandError("standard input is closed")
    try:
        value = _prompted(name) if sys.stdin.isatty() else sys.stdin.buffer.read(VALUE_BYTES_MAX + 1)
    except (OSError, termios.error) as error:
        raise CommandError("cannot read the value; nothing was changed") from error
    if len(value) > VALUE_BYTES_MAX:
        raise CommandError(f"a secret may have at most {VALUE_BYTES_MAX} bytes, as in a Swarm")
    if not raw:
        value = _without_line_end(_without_mark(value))
    if not value:  # usually from a failed command before the pipe
        raise CommandError("the value is empty; nothing was changed")
    return value


def _prompted(name: str) -> bytes:
    value = _hidden_input(f"Value of {name}: ")
    if value != _hidden_input("Repeat it: "):
        raise CommandError("the values differ; nothing was changed")
    if len(value) >= PROMPT_BYTES_MAX or b"\n" in value:
        raise CommandError(f"the prompt takes one short line: run `skep secret set {name} < FILE`")
    return value


def _hidden_input(prompt: str) -> bytes:
    """Read a line without echo, and the rest of a paste.

    getpass would drop that rest, and the secret would be its first line.
    """
    terminal = sys.stdin.fileno()
    usual = termios.tcgetattr(terminal)
    hidden = termios.tcgetattr(terminal)
    hidden[tty.LFLAG] &= ~termios.ECHO
    try:
        termios.tcsetattr(terminal, termios.TCSAFLUSH, hidden)
        print(prompt, end="", file=sys.stderr, flush=True)
        value = os.read(terminal, VALUE_BYTES_MAX)
        tty.setcbreak(terminal, termios.TCSANOW)  # a paste's last line may have no end
        while select.select([terminal], [], [], PASTE_S)[0] and (rest := os.read(terminal, VALUE_BYTES_MAX)):
            value += rest
    finally:
        termios.tcsetattr(terminal, termios.TCSAFLUSH, usual)
        sys.stderr.write("\n")
    return value.rstrip(b"\r\n")


def _without_mark(value: bytes) -> bytes:
    """A single line of text in UTF-8, without the byte order mark that Windows adds. Any other value stays as it is.

    A binary key may begin like UTF-16 by chance. So that counts as text only in ASCII, or with a line end.
    """
    try:
        text = decode(value)
    except UnicodeDecodeError:
        return value
    line = text.removesuffix("\n").removesuffix("\r")
    is_text = value.startswith(codecs.BOM_UTF8) or text.isascii() or text.endswith("\n")
    return text.encode() if is_text and line.replace("\t", "").isprintable() else value


def _without_line_end(value: bytes) -> bytes:
    """Remove the line end of a single line of text. Any other value stays as it is.

    Files such as SSH keys need their last line end, and a binary key may end with that byte by chance.
    """
    line = value.removesuffix(b"\r\n" if value.endswith(b"\r\n") else b"\n")
    is_text = "".join(line.decode(errors="surrogateescape").split()).isprintable()
    return line if is_text and b"\n" not in line else value
