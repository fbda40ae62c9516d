"""The encrypted form of a store in Swarm configs.

A *run* is a batch of changes that is written once. It is split into *segments*, each the content of one config.
The *manifest* lists the runs, and holds the changes that are newer than all of them. To *seal* is to compress
and encrypt.
"""

import asyncio
import secrets
import zlib
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from msgspec import Struct, msgpack

from skep.model.errors import RefusedError

KEY_BYTES_MIN = 32

SEGMENT_BYTES = 256 * 1024
"""Docker 20.10 limits a config to 500 KB. Smaller raft entries also delay other writes less."""

WRITERS_MAX = 4
"""Writers that a manifest remembers. A reader that has missed more of them loads the whole store."""

_FORMAT = "1"
_SALT_BYTES = 24
_NONCE = bytes(12)
"""A fixed nonce is safe, because no key encrypts more than one message."""
_SLICE_BYTES = 128 * 1024
"""Compressed in a few milliseconds."""

Entries = Mapping[str, tuple[int, bytes] | int]
"""Changes by key: a document's version and value, or the size of a deleted document."""


def weight(entries: Entries) -> int:
    """The size before compression. A deletion weighs as much as it frees, so it brings a merge closer."""
    return sum(len(key) + (entry if isinstance(entry, int) else len(entry[1])) for key, entry in entries.items())


class Run(Struct, frozen=True, array_like=True):
    """Changes up to the commit `until`, split over the configs with the IDs `segments`."""

    segments: tuple[str, ...]
    until: int
    weight: int


class Manifest(Struct, frozen=True):
    """One state of the store. Newer changes override older ones: `runs` is oldest first, and `recent` comes last.

    `writers`: a random name for each of the last unbroken series of commits, with its last `sequence`. Newest first.
    """

    head: bytes = b""
    sequence: int = 0
    writers: tuple[tuple[str, int], ...] = ()
    runs: tuple[Run, ...] = ()
    recent: dict[str, tuple[int, bytes] | int] = {}

    def continues(self, earlier: "Manifest") -> bool:
        """Whether `earlier` is known to be in this state's history. A restored Swarm has another history."""
        return bool(earlier.writers) and dict(self.writers).get(earlier.writers[0][0], -1) >= earlier.sequence

    def next_writers(self, *, is_same: bool) -> tuple[tuple[str, int], ...]:
        """The `writers` of the next commit."""
        if is_same:
            return ((self.writers[0][0], self.sequence + 1), *self.writers[1:])
        return ((secrets.token_hex(8), self.sequence + 1), *self.writers[: WRITERS_MAX - 1])


def segments_of(runs: Sequence[Run]) -> set[str]:
    """The config IDs of all segments of these runs."""
    return {segment for run in runs for segment in run.segments}


class Cipher:
    """Compresses, then encrypts with AES-256-GCM. Each message has its own key, from HKDF with a random salt."""

    def __init__(self, key: bytes, name: str) -> None:
        """Raises RefusedError for a key that is too short. The keys of all messages depend on `name`, the head
        config's.
        """
        if len(key) < KEY_BYTES_MIN:
            raise RefusedError(
                f"the store key has {len(key)} bytes, and needs at least {KEY_BYTES_MIN}: "
                f"create one with `head -c {KEY_BYTES_MIN} /dev/urandom`"
            )
        self._key = key
        self._name = name

    def seal_manifest(self, manifest: Manifest) -> str:
        """Encrypt a manifest as the value of a label. The result differs at every call."""
        return f"{_FORMAT}:{b64encode(self._seal('manifest', zlib.compress(msgpack.encode(manifest)))).decode()}"

    def open_manifest(self, label: str) -> Manifest:
        """Decrypt the value of a label. Raises RefusedError for a wrong key, a newer format or damage."""
        format, _, text = label.partition(":")
        if format.isdecimal() and format != _FORMAT:
            raise RefusedError(
                f"the store in config {self._name} has format {format}, but this skep supports format {_FORMAT}: "
                "run the skep that wrote it, or a newer one"
            )
        try:
            return msgpack.decode(zlib.decompress(self._open("manifest", b64decode(text))), type=Manifest)
        except InvalidTag as error:
            raise RefusedError(
                f"the store key does not decrypt config {self._name}: give --store-key the key that created the store"
            ) from error
        except ValueError as error:
            raise RefusedError(f"config {self._name} is not the head of a skep store, or is damaged") from error

    async def seal_run(self, entries: Entries) -> Sequence[bytes]:
        """Encrypt a run, and return the contents of its segments.

        Other tasks run in between, since a large run takes a second to compress.
        """
        plain = memoryview(msgpack.encode(entries))
        compressor = zlib.compressobj()
        packed = bytearray()
        for at in range(0, len(plain), _SLICE_BYTES):
            packed += compressor.compress(plain[at : at + _SLICE_BYTES])
            await asyncio.sleep(0)
        sealed = self._seal("run", bytes(packed + compressor.flush()))
        return [sealed[at : at + SEGMENT_BYTES] for at in range(0, len(sealed), SEGMENT_BYTES)]

    def open_run(self, segments: Sequence[bytes]) -> Entries:
        """Decrypt a run from the contents of its segments. Raises RefusedError for damage."""
        try:
            plain = zlib.decompress(self._open("run", b"".join(segments)))
            return msgpack.decode(plain, type=dict[str, tuple[int, bytes] | int])
        except (InvalidTag, ValueError) as error:
            raise RefusedError(f"a segment of the store in config {self._name} is damaged: restore a backup") from error

    def _seal(self, purpose: str, plain: bytes) -> bytes:
        salt = secrets.token_bytes(_SALT_BYTES)
        return salt + self._aead(purpose, salt).encrypt(_NONCE, plain, None)

    def _open(self, purpose: str, sealed: bytes) -> bytes:
        if len(sealed) <= _SALT_BYTES:
            raise ValueError("the message is too short")
        return self._aead(purpose, sealed[:_SALT_BYTES]).decrypt(_NONCE, sealed[_SALT_BYTES:], None)

    def _aead(self, purpose: str, salt: bytes) -> AESGCM:
        return AESGCM(HKDF(SHA256(), 32, salt, f"{self._name} {purpose}".encode()).derive(self._key))
