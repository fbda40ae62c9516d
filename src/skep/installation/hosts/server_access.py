"""The files with which the servers log in to the hosts: lines of authorized_keys, an ssh config, and known_hosts."""

import re
from collections.abc import Collection
from pathlib import PurePosixPath

import msgspec

from skep.installation.hosts.scripts import KEY_MARK
from skep.model.errors import RefusedError
from skep.model.installation.installation import SSH_CONFIG, Login, ManagerKey

_FOLDER = PurePosixPath(SSH_CONFIG).parent
_KEY = r"[\w@.-]+ [A-Za-z0-9+/=]+"
_ADDRESS = r"[0-9a-f.:]+"
_USER = r"\w[\w.@-]*"


def bare_key(line: str) -> str:
    """A public key without its comment."""
    return " ".join(line.split()[:2])


def authorized_lines(keys: Collection[ManagerKey]) -> str:
    """skep's lines of authorized_keys."""
    return "\n".join(
        f'restrict,from="{_checked(key.address, _ADDRESS)}" {_checked(key.key, _KEY)} {KEY_MARK}'
        for key in sorted(keys)
    )


def authorized_in(marked_lines: str) -> frozenset[ManagerKey]:
    """Parse skep's lines of authorized_keys.

    An edited line becomes an empty key, so the next install replaces it.
    """
    pattern = f'restrict,from="({_ADDRESS})" ({_KEY}) {KEY_MARK}'
    matches = (re.fullmatch(pattern, line) for line in marked_lines.splitlines())
    return frozenset(ManagerKey(match[1], match[2]) if match else ManagerKey("", "") for match in matches)


def ssh_files(own_address: str, logins: Collection[Login]) -> dict[str, bytes]:
    """A manager's files, in the order of writing. The last one records that the others are complete."""
    logins = sorted(logins)
    known = "".join(f"{login.address} {_checked(key, _KEY)}\n" for login in logins for key in login.host_keys)
    config = (
        "# Written by `skep install`.\n"
        + "".join(_host_block(own_address, login) for login in logins)
        + "# Other names, such as an adopted server's aliases, use root's own settings.\n"
        + f"Host *{''.join(f' !{login.address}' for login in logins)}\n"
        + "    Include /root/.ssh/config /etc/ssh/ssh_config\n"
    )
    record = msgspec.json.encode(logins)
    return {"ssh/known_hosts": known.encode(), "ssh/config": config.encode(), "ssh/logins.json": record}


def _host_block(own_address: str, login: Login) -> str:
    return f"""\
Host {_checked(login.address, _ADDRESS)}
    User {_checked(login.user, _USER)}
    Port {login.port}
    BindAddress {own_address}
    IdentityFile {_FOLDER}/key
    IdentitiesOnly yes
    IdentityAgent none
    HostKeyAlias {login.address}
    UserKnownHostsFile {_FOLDER}/known_hosts
    GlobalKnownHostsFile /dev/null
    StrictHostKeyChecking yes
    CheckHostIP no
    UpdateHostKeys no
"""


def _checked(text: str, pattern: str) -> str:
    """Return `text`, or raise RefusedError unless it matches `pattern`.

    These texts come from one host, and must not become SSH options on another.
    """
    if not re.fullmatch(pattern, text):
        raise RefusedError(f"cannot write {text!r} into the servers' SSH files: it is no plain address, user or key")
    return text
