"""Revoked certificates and links to the web page. They are kept in the store, so they count on every server.

Certificates are revoked by name. Links are revoked all at once: each carries the *epoch* in which it was made,
a number in the store that grows with each revocation.

An installed server also has the names that its folder has revoked. They count from its start, even with a new store.
"""

import asyncio
import time
from dataclasses import dataclass
from urllib.parse import quote

import msgspec
from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from skep.api.access import Credential
from skep.api.error_body import Problem, problem_response
from skep.api.errors import unauthorized
from skep.model.errors import NotFoundError, UnavailableError
from skep.model.installation.installed import Installed
from skep.model.phrases import ask_for_link
from skep.ports import Store

CERTIFICATES_PATH = "revoked/certificate/"
LINKS_PATH = "revoked/links"

CHECK_S = 1.0
"""The interval between checks of a running request. A check reads only this server's copy of the store."""

FOLDER = "the installation's folder"
"""The author of a revocation that only the server's files have."""

REVOKED_LINK = ask_for_link("the key is invalid or was revoked")


@dataclass(frozen=True, slots=True)
class Revocation:
    """A revoked name.

    All certificates of this name are refused, whenever they were issued. `who` revoked them, at this Unix time.
    The time is 0 if only an installation's folder lists the name.
    """

    name: str
    who: str
    when_s: float


class Revocations:
    """Reads and writes the revocations in the store. All methods raise UnavailableError without a store.

    Writes are not tied to a term of leadership, so a follower can revoke links.
    """

    def __init__(self, store: Store, installed: Installed | None = None) -> None:
        self._store = store
        self._of_folder = {name: Revocation(name, FOLDER, 0) for name in (installed.revoked if installed else ())}

    async def certificates(self) -> list[Revocation]:
        entries = await self._store.list(CERTIFICATES_PATH)
        stored = [msgspec.json.decode(entry.value, type=Revocation) for entry in entries]
        found = self._of_folder | {revocation.name: revocation for revocation in stored}
        return [found[name] for name in sorted(found)]

    async def is_revoked(self, name: str) -> bool:
        """Whether the name is refused. A name from the folder needs no store."""
        return name in self._of_folder or await self.stored(name) is not None

    async def stored(self, name: str) -> Revocation | None:
        """The name's revocation in the store."""
        stored = await self._store.get(_path(name))
        return msgspec.json.decode(stored.value, type=Revocation) if stored else None

    async def revoke(self, name: str, who: str) -> Revocation:
        revocation = Revocation(name, who, time.time())
        await self._store.put(_path(name), msgspec.json.encode(revocation))
        return revocation

    async def undo(self, name: str) -> Revocation:
        """Delete a name's revocation from the store, and return it. Raises NotFoundError if the name is accepted.

        A name from the folder stays revoked until an install takes it off the server's list.
        """
        if (revocation := await self.stored(name) or self._of_folder.get(name)) is None:
            raise NotFoundError(f"the certificates of {name} are not revoked: see `skep certs revoked`")
        await self._store.delete(_path(name))
        return revocation

    async def link_epoch(self) -> int:
        """The epoch of new links. Those of earlier epochs are revoked."""
        stored = await self._store.get(LINKS_PATH)
        return int(stored.value) if stored else 0

    async def revoke_links(self) -> None:
        """Revoke all existing links, by starting a new epoch.

        The epoch follows the clock, so that it also passes the epochs that a restored store has forgotten.
        """
        await self._store.put(LINKS_PATH, b"%d" % max(await self.link_epoch() + 1, time.time()))


def _path(name: str) -> str:
    return CERTIFICATES_PATH + quote(name, safe="")


class RevocationGuard:
    """Rejects requests with a revoked credential, and cuts off those that are running.

    A listener that authenticates its clients puts `credential` and the connection's `abort` into the scope's state.
    """

    def __init__(self, app: ASGIApp, revocations: Revocations) -> None:
        self._app = app
        self._revocations = revocations

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["state"].get("credential", Credential()) == Credential():
            await self._app(scope, receive, send)
        elif rejection := await self._rejection(scope):
            await rejection(scope, receive, send)
        else:
            watching = asyncio.create_task(self._watch(scope))
            try:
                await self._app(scope, receive, send)
            finally:
                watching.cancel()

    async def _watch(self, scope: Scope) -> None:
        """Abort the connection as soon as its credential is revoked."""
        await asyncio.sleep(CHECK_S)
        while not await self._rejection(scope):  # noqa: ASYNC110 - a store has no notifications
            await asyncio.sleep(CHECK_S)
        scope["state"]["abort"]()

    async def _rejection(self, scope: Scope) -> Response | None:
        """The response for a revoked credential, or None if the request may run.

        If the store is unavailable, reads may run and changes may not. A server that has never read its store has no
        data to show, and must still explain that to a reader.
        """
        state = scope["state"]
        name, epoch = state["credential"]
        try:
            if epoch is not None and epoch < await self._revocations.link_epoch():
                return unauthorized(REVOKED_LINK)
            if name and await self._revocations.is_revoked(name):
                reason = f"the certificates of {name} are revoked"
                state["log_refusal"](reason)
                problem = Problem(f"{reason}: ask for a certificate with another name", "Forbidden")
                return problem_response(403, problem, {"connection": "close"})
        except UnavailableError as error:
            if scope.get("method") not in ("GET", "HEAD"):
                return problem_response(503, Problem(f"nothing was changed: {error}; see `skep leader`", "NoLeader"))
        return None
