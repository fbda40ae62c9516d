"""The in-memory store for tests and simulations, and the cache and write checks that all stores share."""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Sequence
from threading import Lock

from skep.model.errors import ConflictError, StaleTermError, UnavailableError
from skep.ports import Versioned


class Mirror:
    """A thread-safe cache of documents, sorted by key. A store with a single writer serves its reads from it.

    Listing 10,000 documents takes 1 ms. A listing stays the same object until one of its documents is written.
    """

    def __init__(self, documents: Iterable[Versioned] = ()) -> None:
        self._lock = Lock()
        self._documents = {document.key: document for document in documents}
        self._keys = sorted(self._documents)
        self._listings: dict[str, tuple[Versioned, ...]] = {}

    def get(self, key: str) -> Versioned | None:
        return self._documents.get(key)

    def list(self, prefix: str) -> tuple[Versioned, ...]:
        """The documents whose key starts with `prefix`, in byte order of their keys."""
        with self._lock:
            if prefix not in self._listings:
                self._listings[prefix] = self._listed(prefix)
            return self._listings[prefix]

    def _listed(self, prefix: str) -> tuple[Versioned, ...]:
        begin = bisect_left(self._keys, prefix)
        end = bisect_right(self._keys, prefix, begin, key=lambda key: key[: len(prefix)])
        return tuple(map(self._documents.__getitem__, self._keys[begin:end]))

    def put(self, document: Versioned) -> None:
        with self._lock:
            if document.key not in self._documents:
                insort(self._keys, document.key)
            self._documents[document.key] = document
            self._forget_listings(document.key)

    def delete(self, key: str) -> None:
        """Delete a document. Deleting a missing key succeeds."""
        with self._lock:
            if self._documents.pop(key, None) is not None:
                del self._keys[bisect_left(self._keys, key)]
                self._forget_listings(key)

    def _forget_listings(self, key: str) -> None:
        for prefix in [prefix for prefix in self._listings if key.startswith(prefix)]:
            del self._listings[prefix]


def check_term(begun: int, term: int | None) -> None:
    """Raise StaleTermError if `term` is older than the current term `begun`. None skips the check."""
    if term is not None and term < begun:
        raise StaleTermError(f"term {term} is over, term {begun} has begun: another controller has taken over")


def check_version(key: str, stored: int, version: int | None) -> None:
    """Raise ConflictError unless `stored` (0 if missing) is the expected `version`. None skips the check."""
    if version is None or version == stored:
        return
    found = f"it has version {stored}" if stored else "it does not exist"
    expected = f"at version {version}" if version else "not to exist"
    raise ConflictError(f"{key} was expected {expected}, but {found}")


class MemoryStore:
    """A store without a disk. Implements `ports.Store`. No method waits, so each is one transaction."""

    def __init__(self) -> None:
        self._documents = Mirror()
        self._writes = 0
        self._term = 0
        self._closed = False

    async def acquire(self, holder: str) -> int:
        self._check_open()
        self._term += 1
        return self._term

    async def get(self, key: str) -> Versioned | None:
        self._check_open()
        return self._documents.get(key)

    async def list(self, prefix: str) -> Sequence[Versioned]:
        self._check_open()
        return self._documents.list(prefix)

    async def put(self, key: str, value: bytes, *, version: int | None = None, term: int | None = None) -> int:
        self._check(key, version, term)
        self._writes += 1
        self._documents.put(Versioned(key, bytes(value), self._writes))
        return self._writes

    async def delete(self, key: str, *, version: int | None = None, term: int | None = None) -> None:
        self._check(key, version, term)
        self._documents.delete(key)

    async def close(self) -> None:
        self._closed = True

    def _check(self, key: str, version: int | None, term: int | None) -> None:
        self._check_open()
        check_term(self._term, term)
        stored = self._documents.get(key)
        check_version(key, stored.version if stored else 0, version)

    def _check_open(self) -> None:
        if self._closed:
            raise UnavailableError("the store is closed")
