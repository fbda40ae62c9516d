"""The store of one control plane. It knows its term, and tells of failed writes."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from skep.model.errors import UnavailableError
from skep.ports import Store, Versioned

STARTING = "skep is starting; try again in a moment"


class LeaderStore:
    """A `ports.Store` that remembers the term it has acquired, and counts failed writes.

    `listeners` are called with the error of each write that the store could not take.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._term: int | None = None
        self.failed_writes = 0
        self.listeners: list[Callable[[str], object]] = []

    @property
    def term(self) -> int:
        """The number of this leader's term. Raises UnavailableError before `acquire`."""
        if self._term is None:
            raise UnavailableError(STARTING)
        return self._term

    async def acquire(self, holder: str) -> int:
        self._term = await self._store.acquire(holder)
        return self._term

    async def get(self, key: str) -> Versioned | None:
        return await self._store.get(key)

    async def list(self, prefix: str) -> Sequence[Versioned]:
        return await self._store.list(prefix)

    async def put(self, key: str, value: bytes, *, version: int | None = None, term: int | None = None) -> int:
        with self._watched():
            return await self._store.put(key, value, version=version, term=term)

    async def delete(self, key: str, *, version: int | None = None, term: int | None = None) -> None:
        with self._watched():
            await self._store.delete(key, version=version, term=term)

    async def close(self) -> None:
        await self._store.close()

    @contextmanager
    def _watched(self) -> Iterator[None]:
        try:
            yield
        except UnavailableError as error:
            self.failed_writes += 1
            for listener in self.listeners:
                listener(str(error))
            raise
