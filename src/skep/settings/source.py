"""Reads the table `[source]`. No error quotes a value, because any of them may be a misplaced token."""

import base64
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath
from typing import Any, Final

from skep.model.errors import Fault, did_you_mean
from skep.model.formats.durations import parse_duration
from skep.model.source.commit import Remote, branch_fault
from skep.model.source.source import SourceOptions
from skep.settings.installed import AGE_KEY_FILE
from skep.settings.receivers import ReadFile

SOURCE_FILES: Final = ("ssh_key_file", "password_file", "ca_file")

INTERVAL_MAX_S: Final = 86_400

_SSH_KEYS: Final = ("ssh_key_file", "host_keys")
_HTTP_KEYS: Final = ("username", "password_file", "ca_file")
_KEYS: Final = ("url", "branch", "path", "interval", "prune", *_SSH_KEYS, *_HTTP_KEYS)

_USER = r"(\w[\w.+-]*@)?"
_HOST = r"(\w[\w.-]*|\[[\da-fA-F:.]+\])"
_PORT = r"(:[1-9]\d{0,4})?"
_SSH_URL: Final = re.compile(rf"ssh://{_USER}{_HOST}{_PORT}/\S+|{_USER}{_HOST}:(?!//|[:-])[^\s@]+", re.ASCII)
_HTTP_URL: Final = re.compile(rf"https?://{_HOST}{_PORT}/[^\s?#@]+", re.ASCII)
_HOST_KEY: Final = re.compile(r"(?:^|\s)((?:ssh|ecdsa)-\S+ AAAA\S{64,})")
_SCAN: Final = "`ssh-keyscan HOST` prints them; compare them with those that the git server's operator publishes"


@dataclass(frozen=True, slots=True)
class SourceSettings:
    """The git repository from which an installation deploys, and the options for following it.

    Only a server's settings have the ID of the `installation`, and its `age_key`, which decrypts the secrets.
    """

    options: SourceOptions
    remote: Remote
    installation: str = ""
    age_key: str = field(default="", repr=False)


def read_source(table: object, config: Path, faults: list[Fault], read: ReadFile) -> SourceSettings | None:
    """Parse the table, and read the files that it names.

    Returns None without a table, and after errors, which go to `faults`.
    """
    if table is None:
        return None
    if not isinstance(table, dict):
        faults.append(Fault("must be one table: [source]", "source", str(config)))
        return None
    found = {key: why for key, value in table.items() if (why := _value_fault(key, value))}
    found.update(_login_faults(table))
    files = dict.fromkeys(SOURCE_FILES, b"")
    for key in (key for key in SOURCE_FILES if key in table and key not in found):
        try:
            files[key] = read(config.parent / table[key])
        except OSError as error:
            found[key] = f"the file cannot be read: {error.strerror}"
    faults += [Fault(why, f"source.{key}", str(config)) for key, why in found.items()]
    if found:
        return None
    remote = Remote(
        table["url"],
        ssh_key=files["ssh_key_file"],
        host_keys=tuple(map(_host_key, table.get("host_keys", ()))),
        username=table.get("username", ""),
        password=files["password_file"],
        ca=files["ca_file"],
    )
    return SourceSettings(_options(table), remote)


def with_key(source: SourceSettings, installation: object, config: Path) -> SourceSettings | None:
    """Add the installation's ID and key, which `skep install` sends to a server.

    `installation` is the valid table `[installation]`. Returns None if that lacks them.
    """
    match installation:
        case {"id": str(found), "files": list(names)} if AGE_KEY_FILE in names:
            return replace(source, installation=found, age_key=(config.parent / AGE_KEY_FILE).read_text("latin-1"))
    return None


def _options(table: Mapping[str, Any]) -> SourceOptions:
    given = {key: table[key] for key in ("url", "branch", "prune") if key in table}
    if "interval" in table:
        given["interval_s"] = parse_duration(table["interval"])
    return SourceOptions(**given, path="/".join(PurePosixPath(table.get("path", "")).parts))


def _value_fault(key: str, value: object) -> str:
    if key not in _KEYS:
        return f"unknown setting{did_you_mean(key, _KEYS) or '; valid settings: ' + ', '.join(_KEYS)}"
    if key == "prune":
        return "" if isinstance(value, bool) else "must be true or false, without quotes"
    if key == "interval":
        is_valid = 1 <= (parse_duration(str(value)) or 0) <= INTERVAL_MAX_S
        return "" if is_valid else 'must be a duration from 1s to 24h in quotes, such as "2m"'
    if key == "host_keys":
        is_valid = isinstance(value, list) and bool(value) and all(map(_host_key, value))
        return "" if is_valid else f'must be a list of complete public keys, such as ["ssh-ed25519 AAAA…"]. {_SCAN}'
    if isinstance(value, str) and value.isprintable():
        return _text_fault(key, value)
    return "must be one line of text in quotes"


def _text_fault(key: str, text: str) -> str:
    if key == "url" and not (_SSH_URL.fullmatch(text) or _HTTP_URL.fullmatch(text)):
        if re.match(r"https?://.*@", text):
            return "must not contain credentials, because viewers see them: use username and password_file"
        return "must be USER@HOST:PATH, ssh://USER@HOST[:PORT]/PATH or https://HOST[:PORT]/PATH"
    if key == "path" and (text.startswith("/") or "\\" in text or ".." in text.split("/")):
        return 'must be a folder inside the repository, such as "sites/prod"'
    if key == "username" and not re.fullmatch(r"[^:\s]+", text):
        return "must be a name without spaces or colons"
    return branch_fault(text) if key == "branch" else ""


def _login_faults(table: Mapping[str, object]) -> Iterator[tuple[str, str]]:
    """The key and the message for each key that the kind of URL needs and lacks, or has no use for."""
    url = str(table.get("url"))
    if "url" not in table:
        yield "url", 'is required, such as "git@example.org:ops/prod.git"'
    elif _SSH_URL.fullmatch(url):
        yield from ((key, "is for an https:// URL, and this one uses SSH") for key in _HTTP_KEYS if key in table)
        if "ssh_key_file" not in table:
            advice = 'store a deploy key with `skep secret set NAME <FILE`, and write "secrets/NAME.age"'
            yield "ssh_key_file", f"is required for SSH: {advice}"
        if "host_keys" not in table:
            yield "host_keys", f"is required for SSH, and lists the git server's public keys. {_SCAN}"
    elif _HTTP_URL.fullmatch(url):
        yield from ((key, "is for an SSH URL, and this one uses HTTP") for key in _SSH_KEYS if key in table)
        if "username" in table and "password_file" not in table:
            yield "username", "needs password_file"
        if "ca_file" in table and url.startswith("http:"):
            yield "ca_file", "needs an https:// URL"


def _host_key(line: object) -> str:
    """Extract a public key as `TYPE BASE64`, also from a line of `ssh-keyscan` or of a .pub file. Empty if it is
    invalid.
    """
    try:
        [key] = _HOST_KEY.findall(line) if isinstance(line, str) else []
        base64.b64decode(key.split()[1], validate=True)
    except ValueError:
        return ""
    return str(key)
