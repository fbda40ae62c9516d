"""Caches for functions of texts, whose memory depends on the size of the texts and not on their number."""

from collections.abc import Callable, Hashable
from functools import lru_cache, wraps
from typing import Any, Concatenate, ParamSpec, TypeVar, cast
from weakref import WeakValueDictionary

P = ParamSpec("P")
T = TypeVar("T")

RECENT_BYTES = 512 * 1024
"""The most bytes of texts in one cache. A parsed text takes about ten times its size."""

ENTRY_BYTES = 100
"""Charged for each entry, so that short texts count too."""


def cache_recent(function: Callable[P, T]) -> Callable[P, T]:
    """Cache the results, and start over when the arguments that are texts exceed RECENT_BYTES."""
    size = 0

    @lru_cache(maxsize=None)  # noqa: UP033 - the size below is the limit
    @wraps(function)
    def cached(*arguments: Any, **named: Any) -> T:
        nonlocal size
        added = ENTRY_BYTES + sum(len(argument) for argument in arguments if isinstance(argument, bytes | str))
        if size + added > RECENT_BYTES:
            cached.cache_clear()
            size = 0
        size += added
        return function(*arguments, **named)

    return cast(Callable[P, T], cached)


class Results(dict[Hashable, Any]):
    """The results that were computed from one text, by function."""

    __slots__ = ("__weakref__",)


_kept: WeakValueDictionary[bytes, Results] = WeakValueDictionary()


def keep(text: bytes) -> Results:
    """Keep the results for this text for as long as the caller refers to the returned object."""
    return _kept.setdefault(text, Results())


def cache_while_kept(function: Callable[Concatenate[bytes, P], T]) -> Callable[Concatenate[bytes, P], T]:
    """Cache the results for a text while someone keeps it (`keep`). Other texts are cached as by `cache_recent`."""
    of_recent = cache_recent(function)

    @wraps(function)
    def cached(text: bytes, /, *arguments: P.args, **named: P.kwargs) -> T:
        results = _kept.get(text)
        if results is None:
            return of_recent(text, *arguments, **named)
        key = (function, *arguments, *named.items()) if arguments or named else function
        if key not in results:
            results[key] = of_recent(text, *arguments, **named)
        return cast(T, results[key])

    return cached
