"""Issues and verifies the keys in links to the web page.

A key is `ROLE.USER.EPOCH.SIGNATURE`, where USER is a user ID or `any`, and an epoch of 0 is left out. One secret signs
all keys of a server, so replacing it revokes them all. Other servers revoke them by the epoch (`revocations.py`).
"""

import hmac
import secrets
from base64 import urlsafe_b64encode
from contextlib import suppress
from pathlib import Path
from typing import Annotated, NamedTuple

import msgspec

from skep.api.access import Role
from skep.model.errors import UnavailableError
from skep.system.files import write_atomically
from skep.system.logs import log

KEY_FILE = "web-key.json"
SECRET_BYTES = 32
_ANY_USER = "any"


class Grant(NamedTuple):
    """The permissions of a key. `uid` is the local user who may use it, or None for every user."""

    role: Role
    uid: int | None
    epoch: int = 0


class _KeyFile(msgspec.Struct):
    """The content of KEY_FILE."""

    port: Annotated[int, msgspec.Meta(ge=1, le=65535)]
    secret: Annotated[bytes, msgspec.Meta(min_length=SECRET_BYTES)]


class WebKeys:
    """The secret, and the port of the links that it has signed. Nothing is stored before the first link."""

    def __init__(self, state_dir: Path) -> None:
        self._path = state_dir / KEY_FILE
        self._stored: _KeyFile | None = None
        try:
            with suppress(FileNotFoundError):
                self._stored = msgspec.json.decode(self._path.read_bytes(), type=_KeyFile)
        except (OSError, ValueError, msgspec.MsgspecError):
            log.warning("cannot read the web page's key; run `skep open` for a new link", file=str(self._path))

    @property
    def port(self) -> int:
        """The port of the existing links, or 0 if there are none."""
        return self._stored.port if self._stored else 0

    def rotate(self, port: int) -> None:
        """Store a new secret. Raises UnavailableError if the file cannot be written."""
        self._stored = None
        stored = _KeyFile(port, secrets.token_bytes(SECRET_BYTES))
        try:
            self._path.unlink(missing_ok=True)  # revokes the old secret even if the disk is full
            write_atomically(self._path, msgspec.json.encode(stored), sync=True)
        except OSError as error:
            raise UnavailableError(f"cannot write the web page's key to {self._path}: {error.strerror}") from error
        self._stored = stored

    def issue(self, grant: Grant, port: int) -> str:
        """The key for a link to `port`."""
        if self.port != port:
            self.rotate(port)
        claims = f"{grant.role}.{_ANY_USER if grant.uid is None else grant.uid}"
        return self._signed(f"{claims}.{grant.epoch}" if grant.epoch else claims)

    def verify(self, key: str) -> Grant | None:
        """The permissions of a key, or None if it is invalid."""
        claims = key.rpartition(".")[0]
        if self._stored is None or not hmac.compare_digest(key.encode(), self._signed(claims).encode()):
            return None
        role, user, *epoch = claims.split(".")
        return Grant(Role(role), None if user == _ANY_USER else int(user), *map(int, epoch))

    def _signed(self, claims: str) -> str:
        assert self._stored is not None
        signature = hmac.digest(self._stored.secret, claims.encode(), "sha256")
        return f"{claims}.{urlsafe_b64encode(signature).decode().rstrip('=')}"
