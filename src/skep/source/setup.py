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
    """The digests of the file of machines and of the settings file, by file name. An invalid file's is "".

    Only values count, and the contents of the files that the settings name. So a changed comment changes no digest.
    """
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
    return {str(group.spec.key): json.loads(to_json(group.spec)) for group in parse([SourceFile(MACHINES_FILE, text)])}


def _settings(text: str, files: FolderFiles) -> object:
    document = tomllib.loads(text)
    return document, {path: _content(files, posixpath.normpath(path)).hex() for path in _named_files(document)}


def _named_files(table: Mapping[str, object], name: str = "") -> Iterator[str]:
    """The paths that the table `name` and its subtables may refer to. The values of a table `secrets` name secrets."""
    for key, value in table.items():
        if isinstance(value, dict):
            yield from _named_files(value, key)
        elif isinstance(value, str) and (key.endswith("_file") or key.startswith("tls_")):
            yield value
        elif name == SECRETS:
            yield f"{SECRETS}/{value}{SUFFIX}"


def _content(files: FolderFiles, path: str) -> bytes:
    """The content of a file, decrypted if it is a secret. Empty for a value that names no file, as for `tls_listen`.

    A plain file's line ends are normalised, because git may convert them.
    """
    try:
        return files.secret(path) or files.read(path).replace(b"\r\n", b"\n")
    except OSError:
        return b""
