"""Lets a request name a Swarm by its alias.

One Swarm can be known under two names: a group's, and one from the settings (`controller/clusters/identities.py`).
Requests may use the second name. Behind the routes, only the first name exists.
"""

from collections.abc import Awaitable, Callable, Mapping
from contextvars import ContextVar
from typing import Annotated

from pydantic import AfterValidator

_SECOND_NAMES = ContextVar[Mapping[str, str]]("second names")
"""The first name for each second name.

FastAPI passes no context to validators. Tasks inherit the value, so it must not refer to a control plane.
"""


def _first_name(name: str) -> str:
    if not name:
        return name
    return _SECOND_NAMES.get().get(name, name)


ClusterName = Annotated[str, AfterValidator(_first_name)]
"""A cluster in a path, a query or a body."""


def cluster_names(second_names: Callable[[], Mapping[str, str]]) -> Callable[[], Awaitable[None]]:
    """The application's dependency for ClusterName. It is async, so that it runs in the task of the request."""

    async def provide() -> None:
        _SECOND_NAMES.set(second_names())

    return provide
