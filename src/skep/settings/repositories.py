"""Reads the tables `[repositories.NAME]`. No error quotes a value, because any of them may be a misplaced password."""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from skep.model.errors import Fault, did_you_mean
from skep.model.formats.timetable import schedule_fault
from skep.model.restic.restic import ADDRESS_VARIABLES, PASSWORD_VARIABLES, SSH_KEY, SSH_KNOWN_HOSTS, Repository
from skep.specs.short_forms import name_fault

_TABLES: Final = ("secrets", "files", "env")
_KEYS: Final = ("url", *_TABLES, "network", "check", "check_percent")
_BACKENDS: Final = ("rest", "s3", "sftp", "b2", "azure", "gs", "swift", "rclone")

_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_RESERVED = re.compile(r"SKEP_.*|PATH|IFS|RESTIC_(CACHE_DIR|PROGRESS_FPS)")
_SECRET = re.compile(r"(^|_)(PASSWORD|PASS|SECRET|TOKEN|KEY|SAS)$|^RESTIC_REPOSITORY$")
_LOGIN = re.compile(r"://[^/@:]*:.*@")


def repositories_in(document: Mapping[str, object], file: Path, faults: list[Fault]) -> dict[str, Repository]:
    """The valid repositories of a whole settings file, by name. Errors go to `faults`."""
    return read_repositories(document.get("repositories", {}), file, faults)


def read_repositories(tables: object, file: Path, faults: list[Fault]) -> dict[str, Repository]:
    """The valid repositories by name. Errors go to `faults`."""
    if not isinstance(tables, dict) or not all(isinstance(table, dict) for table in tables.values()):
        faults.append(Fault("must be tables: [repositories.NAME]", "repositories", str(file)))
        return {}
    repositories = {}
    for name, table in tables.items():
        repository = Repository(name, **_fields(table))
        found = list(_form_faults(name, table)) or list(_faults(repository))
        faults += [Fault(why, ".".join(filter(None, ("repositories", name, key))), str(file)) for key, why in found]
        if not found:
            repositories[name] = repository
    return repositories


def _fields(table: Mapping[str, Any]) -> dict[str, Any]:
    """The table's known keys as arguments for `Repository`. `check = "never"` becomes an empty schedule."""
    fields = {"url": "", **{key: value for key, value in table.items() if key in _KEYS}}
    if fields.get("check") == "never":
        fields["check"] = ""
    return fields


def _is_text(value: object) -> bool:
    return isinstance(value, str) and bool(value.strip()) and value.isprintable()


def _form_faults(name: str, table: Mapping[str, object]) -> Iterator[tuple[str, str]]:
    """The key and the message of each fault in the table's name, keys and types."""
    if message := name_fault(name):
        yield "", f"the name {message}"
    for key, value in table.items():
        if key not in _KEYS:
            yield key, f"unknown setting{did_you_mean(key, _KEYS) or '; valid settings: ' + ', '.join(_KEYS)}"
        elif key == "check_percent":
            if type(value) is not int or value not in range(101):
                yield key, "must be from 0 to 100"
        elif key in _TABLES:
            yield from _variable_faults(key, value)
        elif not _is_text(value):
            yield key, "must be one line of text in quotes"


def _variable_faults(key: str, variables: object) -> Iterator[tuple[str, str]]:
    """The faults in the form of `secrets`, `files` or `env`, which map the names of variables to texts."""
    if not isinstance(variables, dict):
        yield key, 'must be a table, such as {NAME = "value"}'
    elif not all(map(_VARIABLE.fullmatch, variables)):
        yield key, "a key is no variable's name: use letters, digits and _"
    else:
        for variable, value in variables.items():
            if not _is_text(value):
                yield f"{key}.{variable}", "must be one line of text in quotes"


def _faults(repository: Repository) -> Iterator[tuple[str, str]]:
    """The key and the message of each fault in the values of a well-formed table."""
    url = repository.url
    env = repository.env
    prefixes = tuple(f"{backend}:" for backend in _BACKENDS)
    if url and not (repository.folder or url.startswith(prefixes)):
        yield "url", f"must be an absolute path, or start with one of {', '.join(prefixes)}"
    if _LOGIN.search(url):
        advice = "Put the credentials into `secrets` or `files`, as RESTIC_REST_USERNAME and RESTIC_REST_PASSWORD"
        yield "url", f"must not contain a password, because `docker inspect` shows it. {advice}"
    if repository.check and (message := schedule_fault(repository.check)):
        yield "check", message
    if not (repository.secrets or repository.files):
        yield "", 'needs `secrets` for a Swarm, or `files` for a plain Engine: {RESTIC_PASSWORD_FILE = "…"}'
    for key, given in (("secrets", repository.secrets), ("files", repository.files)):
        if given:
            yield from ((key, message) for message in _credential_faults(url, given, env))
    for key, given in zip(_TABLES, (repository.secrets, repository.files, env), strict=True):
        yield from ((f"{key}.{name}", "is set by skep") for name in given if _RESERVED.fullmatch(name))
    for name in (name for name, path in repository.files.items() if not path.startswith("/")):
        yield f"files.{name}", "must be an absolute path on the engine's host"
    for name in (name for name, value in env.items() if _SECRET.search(name) or _LOGIN.search(value)):
        yield f"env.{name}", "belongs into `secrets` or `files`, because `docker inspect` shows `env`"


def _credential_faults(url: str, given: Mapping[str, str], env: Mapping[str, str]) -> Iterator[str]:
    """The faults of `secrets` or `files`. Each must be enough on its own to open the repository."""
    if sum(name in given for name in PASSWORD_VARIABLES) != 1:
        yield "needs the repository's password once, as RESTIC_PASSWORD_FILE"
    addresses = sum(name in given for name in ADDRESS_VARIABLES)
    if url:
        addresses += 1
    if addresses != 1:
        yield "needs the repository's address once: as `url`, or here as RESTIC_REPOSITORY_FILE"
    if url.startswith("sftp:") and not {SSH_KEY, SSH_KNOWN_HOSTS} <= given.keys():
        yield f"needs {SSH_KEY} and {SSH_KNOWN_HOSTS} for sftp"
    yield from (f"{name} is in `env` too" for name in given if name in env)
