"""The `secret` commands, which manage the encrypted files of an installation. They call no server."""

import os
import select
import sys
import termios
import tty

from skep.cli.errors import CommandError
from skep.cli.output import Table, emit, printing, say, show
from skep.installation.folder import Folder, display_path
from skep.installation.secrets import STORE_KEY_BYTES, Secrets, previous_files, secret_names
from skep.model.folder import STORE_KEY

VALUE_BYTES_MAX = 500 * 1024 - 1
"""The largest secret that a Swarm accepts."""

PROMPT_BYTES_MAX = 1023
"""The length at which a terminal may silently cut a line: this on macOS, and 4095 bytes on Linux."""

PASTE_S = 0.1
"""Input that follows a line this quickly was pasted with it."""

_PROTECTED = f"{STORE_KEY} must stay as it is: no other key opens the servers' store"


def set_secret(name: str, extra: tuple[str, ...], path: str | None, replace: bool, raw: bool) -> None:
    """Encrypt a value from standard input or a prompt.

    A single line of text loses its line end, so `echo` adds nothing to a password. Other values are stored exactly.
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
    secrets = Secrets.unlock(Folder.open(path))
    if name == STORE_KEY and secrets.folder.marker.serial:  # until then, it may become the key of an adopted store
        raise CommandError(_PROTECTED)
    secrets.check_name(name, replace=replace)
    value = _read_value(name, raw=raw or name == STORE_KEY)
    if name == STORE_KEY and len(value) < STORE_KEY_BYTES:
        raise CommandError(f"the key of a store has at least {STORE_KEY_BYTES} bytes")
    kept = secrets.put(name, value, replace=replace)
    say(
        f"Wrote {display_path(secrets.path(name))}.", *([f"The previous file is {display_path(kept)}."] if kept else [])
    )


def get(name: str, path: str | None, previous: bool) -> None:
    """Print a secret's value. A line end is added only on a terminal.

    \b
    Examples:
      skep secret get db-password
      skep secret get db-password --previous
    """
    secrets = Secrets.unlock(Folder.open(path))
    files = previous_files(secrets.folder, name)
    if previous and not files:
        raise CommandError(f"the secret {name} has no previous file")
    value = secrets.decrypt(files[-1]) if previous else secrets.get(name)
    end = b"\n" if sys.stdout.isatty() and not value.endswith(b"\n") else b""
    printing(lambda: sys.stdout.buffer.write(value + end))


def ls(path: str | None, form: str) -> None:
    """List the secrets, and count their previous files. Needs no key.

    \b
    Examples:
      skep secret ls
      skep secret ls -C prod -o json
    """
    folder = Folder.open(path)
    counts = {name: len(previous_files(folder, name)) for name in secret_names(folder)}
    table = Table(("NAME", "PREVIOUS"), tuple((name, str(count)) for name, count in counts.items()))
    emit(
        [{"name": name, "previous": count} for name, count in counts.items()], form, lambda: show(table, "No secrets.")
    )


def rm(name: str, path: str | None) -> None:
    """Remove a secret from the folder. Its file moves to secrets/previous.

    \b
    Examples:
      skep secret rm old-token
    """
    if name == STORE_KEY:
        raise CommandError(_PROTECTED)
    kept = Secrets.unlock(Folder.open(path)).remove(name)
    say(f"Removed the secret {name}. Its file is now {display_path(kept)}.")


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
        value = _without_line_end(value)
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


def _without_line_end(value: bytes) -> bytes:
    """Remove the line end of a single line of text. Any other value stays as it is.

    Files such as SSH keys need their last line end, and a binary key may end with that byte by chance.
    """
    line = value.removesuffix(b"\r\n" if value.endswith(b"\r\n") else b"\n")
    is_text = "".join(line.decode(errors="surrogateescape").split()).isprintable()
    return line if is_text and b"\n" not in line else value
