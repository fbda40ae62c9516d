"""An installation's key, and the rules for its secrets that hold both in a folder and in a commit."""

import errno
import hmac
import re
from collections.abc import Callable
from contextlib import suppress

import pyrage

from skep.model.errors import NotFoundError, RefusedError, SkepError
from skep.model.folder import STORE_KEY

KEY_PATTERN = re.compile(r"AGE-SECRET-KEY-1[0-9A-Z]+")


class AgeKey:
    """An installation's key for `age`, the file encryption that protects its secrets.

    `text` is the secret half. `installation` is the installation's name, for errors.
    """

    def __init__(self, identity: pyrage.x25519.Identity, installation: str) -> None:
        self._identity = identity
        self._installation = installation
        self.text = str(identity)

    @classmethod
    def find(cls, text: str, recipient: str, installation: str) -> "AgeKey | None":
        """The key whose public half is `recipient`, or None. The text may hold several keys, as for `age`."""
        for key in KEY_PATTERN.findall(text):
            with suppress(pyrage.IdentityError):
                identity = pyrage.x25519.Identity.from_str(key)
                if str(identity.to_public()) == recipient:
                    return cls(identity, installation)
        return None

    def encrypt(self, value: bytes) -> bytes:
        return bytes(pyrage.encrypt(value, [self._identity.to_public()]))

    def decrypt(self, content: bytes, file: str) -> bytes:
        """The value of any age file, also an armored one. Raises RefusedError."""
        with suppress(OSError, pyrage.DecryptError):
            return bytes(pyrage.decrypt(content, [self._identity]))
        raise RefusedError(
            f"{file} is damaged, or is not encrypted for the key of {self._installation}: "
            "restore it from version control"
        )

    def digest(self, content: bytes) -> str:
        """A hash in hex that may be stored in the open: without the key, nobody can test a guess of the content."""
        key = hmac.digest(self.text.encode(), b"skep digest", "sha256")
        return hmac.digest(key, content, "sha256").hex()


def stack_secret(name: str, get: Callable[[str], bytes]) -> bytes:
    """Get a secret's value for a stack. No stack may have the store's key.

    The SkepErrors of `get` become the OSErrors that the reader of stacks expects.
    """
    if name == STORE_KEY:
        raise PermissionError(errno.EACCES, "the store's key is only for skep's servers")
    try:
        return get(name)
    except SkepError as error:
        raise OSError(errno.ENOENT if isinstance(error, NotFoundError) else errno.EINVAL, str(error)) from error
