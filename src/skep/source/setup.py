"""Digests of a folder's machines and settings, which show whether a commit needs `skep install`."""

import json
import posixpath
import tomllib
from collections.abc import Callable, Iterator, Mapping

from skep.model.errors import InvalidError
from skep.model.folder import MACHINES_FILE, SECRETS, SUFFIX
from skep.model.user_text import decode
from skep.specs.canonical import to_json
from skep.specs.compose.folder import FolderFiles
from skep.specs.parse import SourceFile, parse
from skep.system.server_socket import CONFIG_NAME


def setup_digests(files: FolderFiles) -> dict[str, str]:
    """By file name. Only values count, and the contents of the files that settings name. Empty for an invalid file."""
    return {
        MACHINES_FILE: _digest(files, MACHINES_FILE, _groups),
        CONFIG_NAME: _digest(files, CONFIG_NAME, lambda text: _settings(text, files)),
    }


def _digest(files: FolderFiles, name: str, values: Callable[[str], object]) -> str:
    try:
        text = decode(files.read(name)).replace("\r\n", "\n")
        return files.digest(json.dumps(values(text), sort_keys=True, default=str).encode())
    except (OSError, ValueError, RecursionError, InvalidError):
        return ""


def _groups(text: str) -> object:
    return {str(one.spec.key): json.loads(to_json(one.spec)) for one in parse([SourceFile(MACHINES_FILE, text)])}


def _settings(text: str, files: FolderFiles) -> object:
    document = tomllib.loads(text)
    return document, {path: _content(files, posixpath.normpath(path)).hex() for path in _named_files(document)}


def _named_files(table: Mapping[str, object], name: str = "") -> Iterator[str]:
    for key, value in table.items():
        if isinstance(value, dict):
            yield from _named_files(value, key)
        elif isinstance(value, str) and (key.endswith("_file") or key.startswith("tls_")):
            yield value
        elif name == SECRETS:
            yield f"{SECRETS}/{value}{SUFFIX}"


def _content(files: FolderFiles, path: str) -> bytes:
    """Empty for a value that names no file, such as that of `tls_listen`. git may convert a plain file's line ends."""
    try:
        return files.secret(path) or files.read(path).replace(b"\r\n", b"\n")
    except OSError:
        return b""
