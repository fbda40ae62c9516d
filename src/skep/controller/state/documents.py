"""Loads, caches, locks and writes the documents of one type, and tells of their changes."""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Generic, TypeVar
from weakref import WeakValueDictionary

from skep.controller.state.leader_store import LeaderStore
from skep.model.errors import RefusedError, SkepError
from skep.ports import Versioned
from skep.store.documents import Document, decode, encode
from skep.system.logs import log

T = TypeVar("T", bound=Document)


class Documents(Generic[T]):
    """The documents under a prefix, by the rest of their keys. None stands for a document that does not exist.

    An unreadable document raises RefusedError and is never overwritten, unless the type `is_disposable`: it then
    counts as missing. `listeners` are called with the name after each change of `known`, before any other task runs.
    """

    def __init__(self, store: LeaderStore, prefix: str, kind: type[T], *, is_disposable: bool = False) -> None:
        self._store = store
        self._prefix = prefix
        self._kind = kind
        self._is_disposable = is_disposable
        self._known: dict[str, T] = {}
        self._versions: dict[str, int] = {}
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self.listeners: list[Callable[[str], object]] = []

    @property
    def known(self) -> Mapping[str, T]:
        """The documents as last read or written."""
        return self._known

    async def load(self) -> None:
        """Catch up with all readable documents. A follower does this before it uses `known`."""
        listed = {stored.key.removeprefix(self._prefix): stored for stored in await self._store.list(self._prefix)}
        for name in [*listed, *sorted(self._versions.keys() - listed)]:
            try:
                self._read(name, listed.get(name))
            except RefusedError as error:
                log.warning("cannot read a document", error=str(error))

    async def get(self, name: str) -> T | None:
        return self._read(name, await self._store.get(self._prefix + name))

    async def put(self, name: str, document: T | None) -> None:
        await self.change(name, lambda _: document)

    async def update(self, name: str, empty: T, change: Callable[[T], T]) -> tuple[T, T]:
        """Like `change`, but `empty` stands for a missing document. A missing one is created only if `change` alters
        it.
        """

        def changed(before: T | None) -> T | None:
            after = change(before or empty)
            return None if before is None and after == empty else after

        before, after = await self.change(name, changed)
        return before or empty, after or empty

    async def change(
        self, name: str, change: Callable[[T | None], T | None], *, even_if_equal: bool = False
    ) -> tuple[T | None, T | None]:
        """Store a change, and return the document before and after it. `change` may raise to refuse."""
        async with self._locks.setdefault(name, asyncio.Lock()):
            stored = await self._store.get(self._prefix + name)
            before = self._read(name, stored)
            after = change(before)
            if after != before or even_if_equal:
                try:
                    version = await self._write(name, after, stored.version if stored else 0)
                except SkepError:
                    with suppress(SkepError):  # a write without a response may have succeeded
                        await self.get(name)
                    raise
                self._note(name, version, after)
            return before, after

    async def _write(self, name: str, document: T | None, version: int) -> int:
        """Write or delete the document if it is still at `version`. Returns the new version, or 0 after a deletion."""
        if document is None:
            await self._store.delete(self._prefix + name, version=version or None, term=self._store.term)
            return 0
        return await self._store.put(self._prefix + name, encode(document), version=version, term=self._store.term)

    def _read(self, name: str, stored: Versioned | None) -> T | None:
        """Update the cache from what the store returned, and return the document. Each version is decoded once."""
        if stored is None:
            self._note(name, 0, None)
        elif self._versions.get(name) != stored.version:
            self._note(name, stored.version, self._decoded(stored))
        return self._known.get(name)

    def _decoded(self, stored: Versioned) -> T | None:
        try:
            return decode(self._kind, stored.value)
        except RefusedError as error:
            if not self._is_disposable:
                way = "skep does not overwrite it. `skep restore` brings back an earlier state"
                raise RefusedError(f"{stored.key}: {error}. {way}") from error
            log.warning("cannot read a document, so it starts anew", path=stored.key, error=str(error))
            return None

    def _note(self, name: str, version: int, document: T | None) -> None:
        """Update the cache, and call the listeners if the document has changed. Version 0 means that none is stored."""
        if version:
            self._versions[name] = version
        else:
            self._versions.pop(name, None)
        if document == self._known.get(name):
            return
        if document is None:
            del self._known[name]
        else:
            self._known[name] = document
        for listener in self.listeners:
            listener(name)
