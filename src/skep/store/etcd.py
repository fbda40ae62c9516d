"""The driver that keeps a ReplicatedStore in etcd.

The *head* is the small state that every commit replaces (`replicated.py`).
`/PREFIX/_head` holds the head, and `/PREFIX/_documents/KEY` holds each document. Every transaction compares the head's
value. That value is unique to its commit, while a revision repeats after etcd is emptied or restored.
"""

import ssl
import zlib
from collections.abc import Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass

import msgspec

from skep.model.errors import ConflictError, RefusedError
from skep.ports import Versioned
from skep.store.etcd_gateway import WRITE_S, Gateway, Request, TooLargeError
from skep.store.memory import Mirror
from skep.store.replicated import Changes, Head, Update, decode_head, encode_head

BATCH_MAX = 100, 512 * 1024
"""The most keys and bytes in one commit. By default, etcd accepts 128 operations and 1.5 MiB in one transaction."""

PAGE_KEYS = 500
COMPRESS_FROM_BYTES = 1024

REPLAY_MAX = 1000
"""A reader that is more commits behind loads all documents instead of replaying the changes."""

_MISSING = {"target": "CREATE", "create_revision": 0}


# --- The parts of etcd's responses that the driver reads


class _Pair(msgspec.Struct):
    key: bytes
    mod_revision: int
    value: bytes = b""


class _Header(msgspec.Struct):
    revision: int


class _Range(msgspec.Struct):
    header: _Header
    kvs: list[_Pair] = []
    more: bool = False


class _Transaction(msgspec.Struct):
    header: _Header
    succeeded: bool = False


class _Event(msgspec.Struct):
    kv: _Pair
    type: str = "PUT"


class _Events(msgspec.Struct):
    events: list[_Event] = []
    canceled: bool = False


class _Watched(msgspec.Struct):
    result: _Events


# --- The driver


@dataclass(frozen=True, slots=True)
class EtcdPosition:
    """One state of the store: the head's key at the `revision` that wrote it. `value` is empty if the key is missing.

    The value has two lines: the head, and the ID of the last commit that changed a document.
    """

    revision: int
    value: bytes

    @property
    def head(self) -> Head:
        return decode_head(self.value.partition(b"\n")[0]) if self.value else Head()

    @property
    def content_id(self) -> bytes:
        """Equal for two positions only if they have the same documents."""
        return self.value.partition(b"\n")[2]


class EtcdDriver:
    """Reads and commits through etcd's JSON gateway. Implements `StoreDriver`.

    `endpoints` are HOST:PORT. The constructor does no I/O.
    """

    batch_max = BATCH_MAX

    def __init__(self, endpoints: Sequence[str], prefix: str, tls: Callable[[], ssl.SSLContext] | None) -> None:
        self._gateway = Gateway(endpoints, tls)
        self._root = f"/{prefix.strip('/')}/_".encode()
        self._head_key = self._root + b"head"
        self._documents = self._root + b"documents/"

    async def read(self, known: EtcdPosition | None) -> Update[EtcdPosition]:
        """Read the head, and the changes since `known`: by a replay of etcd's history, or else by loading everything.

        Takes one small call unless a document has changed.
        """
        found = await self._gateway.ask_any("kv/range", {"key": self._head_key}, _Range)
        now = EtcdPosition(found.kvs[0].mod_revision, found.kvs[0].value) if found.kvs else EtcdPosition(0, b"")
        head = now.head
        if known is not None and known.value and now.value:
            if known.content_id == now.content_id:
                return Update(now, head, {})
            if known.revision < now.revision and head.commits - known.head.commits <= REPLAY_MAX:
                changes = await self._replay(known, now)
                if changes is not None:
                    return Update(now, head, changes)
        documents = await self._load(found.header.revision)
        if not now.value:  # if only the head was deleted, versions must not repeat
            head = Head(version=max((document.version for document in documents.values()), default=0))
        return Update(now, head, documents, is_complete=True)

    async def commit(self, known: EtcdPosition, head: Head, changes: Changes, documents: Mirror) -> EtcdPosition:
        content_id = head.id.encode() if changes or not known.value else known.content_id
        value = encode_head(head) + b"\n" + content_id
        expected: Request = {"target": "VALUE", "value": known.value} if known.value else _MISSING
        request = {
            "compare": [{"key": self._head_key, "result": "EQUAL", **expected}],
            "success": [
                *(self._operation(key, document) for key, document in changes.items()),
                {"request_put": {"key": self._head_key, "value": value}},  # last: `_replay` stops at it
            ],
        }
        try:
            result = await self._gateway.ask("kv/txn", request, _Transaction, WRITE_S)
        except TooLargeError as error:
            sizes = ((len(document.value), key) for key, document in changes.items() if document)
            size, key = max(sizes, default=(0, "the head"))
            raise RefusedError(f"{key} is too large for the store, with {size:,} bytes: {error}") from error
        if not result.succeeded:
            raise ConflictError("another server has changed the store")
        return EtcdPosition(result.header.revision, value)

    async def close(self) -> None:
        await self._gateway.close()

    def _operation(self, key: str, document: Versioned | None) -> Request:
        if document is None:
            return {"request_delete_range": {"key": self._documents + key.encode()}}
        return {"request_put": {"key": self._documents + key.encode(), "value": _pack(document)}}

    async def _replay(self, known: EtcdPosition, now: EtcdPosition) -> Changes | None:
        """The changes between two positions, or None if etcd's history does not connect them.

        The watch includes the known commit. This proves that the history contains it. It also avoids a bug of etcd
        before 3.4.34, which omits deletions from the first revision of a watch if that revision was compacted.
        """
        watch = {"key": self._root, "range_end": _end_of(self._root), "start_revision": known.revision}
        changes: dict[str, Versioned | None] = {}
        is_connected = False
        async with aclosing(self._gateway.stream("watch", {"create_request": watch}, _Watched)) as responses:
            while not (result := (await anext(responses)).result).canceled:
                for event in result.events:
                    pair = event.kv
                    if pair.key == self._head_key:
                        if not pair.value or not (is_connected or pair.value == known.value):
                            return None
                        is_connected = True
                        if pair.mod_revision >= now.revision:
                            return changes if pair.value == now.value else None
                    elif is_connected and pair.key.startswith(self._documents):
                        changes[self._key(pair)] = None if event.type == "DELETE" else self._unpack(pair)
        return None

    async def _load(self, revision: int) -> dict[str, Versioned]:
        """All documents at one revision."""
        documents: dict[str, Versioned] = {}
        request = {"key": self._documents, "range_end": _end_of(self._documents), "limit": PAGE_KEYS}
        while True:
            page = await self._gateway.ask("kv/range", request | {"revision": revision}, _Range)
            documents.update((document.key, document) for document in map(self._unpack, page.kvs))
            if not page.more:
                return documents
            request["key"] = page.kvs[-1].key + b"\0"

    def _key(self, pair: _Pair) -> str:
        return pair.key.removeprefix(self._documents).decode(errors="replace")

    def _unpack(self, pair: _Pair) -> Versioned:
        line, _, value = pair.value.partition(b"\n")
        try:
            version, encoding = line.split()
            return Versioned(self._key(pair), _DECODERS[encoding](value), int(version))
        except (ValueError, KeyError, zlib.error) as error:
            key = pair.key.decode(errors="replace")
            raise RefusedError(f"etcd's key {key} holds no document of this skep: restore or delete it") from error


_DECODERS: dict[bytes, Callable[[bytes], bytes]] = {b"plain": bytes, b"zlib": zlib.decompress}


def _pack(document: Versioned) -> bytes:
    """A line with the version and the encoding, and then the value."""
    if len(document.value) < COMPRESS_FROM_BYTES:
        return b"%d plain\n%s" % (document.version, document.value)
    return b"%d zlib\n%s" % (document.version, zlib.compress(document.value, 1))


def _end_of(prefix: bytes) -> bytes:
    """The first key after all keys with this prefix."""
    return prefix[:-1] + bytes([prefix[-1] + 1])
