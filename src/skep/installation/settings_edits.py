"""Adds a table to the folder's skep.toml, and keeps the user's own lines."""

import tomllib
from collections.abc import Sequence
from pathlib import Path

from skep.installation.folder import PUBLIC_MODE, display_path, writing
from skep.model.errors import RefusedError
from skep.model.user_text import decode
from skep.system.files import read_limited, write_atomically


def settings_with_table(path: Path, kind: str, name: str, lines: Sequence[str]) -> str:
    """The file's text with the table `[KIND.NAME]` at its end, in the file's own line ends. Raises RefusedError."""
    with writing(path):
        text = decode(read_limited(path))
    text = ("\r\n" if "\r\n" in text else "\n").join([text.rstrip(), "", f"[{kind}.{name}]", *lines, ""])
    try:
        tomllib.loads(text)
    except tomllib.TOMLDecodeError:
        reason = f"{display_path(path)} takes no further entry in {kind}. Write each as a table [{kind}.NAME]"
        raise RefusedError(f"nothing was changed, because {reason}") from None
    return text


def write_settings(path: Path, text: str) -> None:
    """Replace the file, or the target of its link."""
    with writing(path):
        write_atomically(path.resolve(), text.encode(), sync=True, mode=PUBLIC_MODE)
