"""Warns of the passwords in an installation's plain files, and says how to encrypt each kind of file.

A `file` is relative to the installation's folder.
"""

import posixpath
import re
import shlex
from collections.abc import Iterable

from skep.model.folder import ENV_FILE, SECRETS, STACKS, SUFFIX, env_secret_file
from skep.specs.compose import ciphertext, sops
from skep.specs.compose.encrypted_values import is_password
from skep.specs.compose.env_files import Entry
from skep.specs.compose.report import Place, Report

_EXPOSED = "everybody with this folder or its git history can read"
_ENV_NAME = re.compile(r"(?:^|[./])env(?:\.[^/]*)?$")
_ASSIGNMENT = re.compile(r"\s*+(?:export )?(\w++)\s*+=(.*)")


def warn_of_variables(entries: Iterable[Entry], file: str, report: Report) -> None:
    """Warn of the passwords in a file that sets the variables of a stack, or of an included project."""
    if env_secret_file(file):
        advice = f"run `skep secret encrypt-env {file.split('/')[1]}`"
    else:
        advice = f"move each to the stack's own {ENV_FILE}, and run `skep secret encrypt-env STACK`"
    _warn(entries, file, advice, report)


def warn_of_env_file(entries: Iterable[Entry], file: str, place: Place, report: Report) -> None:
    """Warn of the passwords in the `env_file` that `place` names. A stack's `.env` has its warning already."""
    if not env_secret_file(file):
        advice = f"{_replacement(file, place)}. A secret is read literally, so it must have only bare NAME=VALUE lines"
        _warn(entries, file, advice, report)


def warn_of_config(text: str, file: str, place: Place, report: Report) -> None:
    """Warn of the passwords in a config that is named like a file of variables."""
    if _ENV_NAME.search(file) and not env_secret_file(file):
        lines = map(_ASSIGNMENT.match, text.splitlines())
        entries = [(line[1], line[2].strip("\"' "), place) for line in lines if line]
        _warn(entries, file, f"{_replacement(file, place)}, as a mount or a secret", report)


def warn_of_secret(file: str, place: Place, report: Report) -> None:
    """Warn of a secret that comes from a plain file."""
    if _is_plain(file, report) and not env_secret_file(file):
        report.warn(place, f"{_replacement(file, place, ' --raw')}. As it is, {_EXPOSED} this secret")


def _warn(entries: Iterable[Entry], file: str, advice: str, report: Report) -> None:
    if _is_plain(file, report):
        found = {name: place for name, value, place in entries if value and _is_plain_password(name, value)}
        if found:
            report.warn(next(iter(found.values())), f"{advice}. As it is, {_EXPOSED} {', '.join(found)}")


def _is_plain(file: str, report: Report) -> bool:
    return report.is_folder and not file.endswith(SUFFIX)


def _is_plain_password(name: str, value: str) -> bool:
    return is_password(name, value) and sops.CIPHERTEXT not in value and not ciphertext.tool_of_value(value)


def _replacement(file: str, place: Place, flags: str = "") -> str:
    """The steps that replace a file by a secret. `place` names the file."""
    name = "-".join(re.findall(r"[A-Za-z0-9]+", file.removeprefix(f"{STACKS}/")))
    secret = posixpath.relpath(f"/{SECRETS}/{name}{SUFFIX}", posixpath.dirname(f"/{place.file}"))
    command = f"skep secret set {name}{flags} < {shlex.quote(file)}"
    return f"run `{command}`, delete the file, and name {secret} in its place"
