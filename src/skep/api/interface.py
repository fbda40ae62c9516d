"""What the API needs of the control plane."""

import asyncio
from collections.abc import Coroutine, Sequence
from dataclasses import dataclass
from typing import Any, Literal, Protocol, TypeVar

from fastapi import Request

from skep.model.errors import Fault, InvalidError, NotFoundError, RefusedError
from skep.model.spec import Key, Kind
from skep.model.state import Event
from skep.model.views import (
    ApplyOptions,
    ChangeView,
    ClusterView,
    KeyView,
    Listed,
    PlanView,
    RecoveryView,
    RevisionView,
)
from skep.specs.parse import SourceFile, parse, prepared, require_one

# --- What the API asks of the controller: all that a request may do, as one Protocol.

ImageName = Literal["node", "example"]


@dataclass(frozen=True, slots=True)
class Info:
    """Who answers. `engine` is the endpoint of this host's Docker Engine, empty where there is none."""

    controller: str
    version: str
    engine: str
    state_dir: str
    pid: int


class Front(Protocol):
    """Every method may raise any SkepError. `who` is who asked: the peer of a socket, or a certificate's name.
    `why` is what he says of it, kept with the revision and told in the events; empty where he says nothing.
    `if_generation`: ConflictError, and nothing is changed, unless the key is still at that generation; 0 is for one
    that is not there, None for any.

    What names a key raises NotFoundError where there is none. Writes return once the change is stored; carrying it
    out comes later.
    """

    def info(self) -> Info: ...

    def is_ready(self) -> bool:
        """Whether this process acts: it has the term and answers for what it shows."""

    async def apply(self, files: Sequence[SourceFile], who: str, options: ApplyOptions) -> tuple[ChangeView, ...]:
        """Store what the files say, all of it or nothing."""

    async def plan(self, files: Sequence[SourceFile], options: ApplyOptions) -> tuple[PlanView, ...]:
        """What apply would lead to; changes nothing."""

    async def check(self, files: Sequence[SourceFile]) -> tuple[str, ...]:
        """The keys that the files hold, if an apply would accept them; changes nothing and asks no engine."""

    async def delete(
        self,
        files: Sequence[SourceFile],
        who: str,
        cascade: bool,
        why: str = "",
        if_generation: int | None = None,
    ) -> tuple[ChangeView, ...]:
        """Remove what the files name, workloads before workers before managers. cascade: also what needs it."""

    async def remove(
        self, key: Key, who: str, cascade: bool, *, why: str = "", if_generation: int | None = None
    ) -> tuple[ChangeView, ...]:
        """Remove one key. cascade: also what needs it, a change for each."""

    async def free(self, key: Key, who: str, why: str = "", if_generation: int | None = None) -> ChangeView:
        """Forget a group or workload and leave its members as they are (InfraKit's free, semantics.md W23)."""

    async def retry(self, key: Key, who: str, why: str = "") -> ChangeView:
        """A new generation of the same spec: what was given up is tried again at once (W38)."""

    async def scale(
        self, key: Key, count: int, who: str, why: str = "", if_generation: int | None = None
    ) -> ChangeView: ...
    async def rollback(
        self, key: Key, to: int | None, who: str, why: str = "", if_generation: int | None = None
    ) -> ChangeView:
        """All but the count as an older revision said, as a new generation (W48).

        to: the generation of that revision; None is the last that differs in more than the count.
        """

    async def pause(self, key: Key, who: str, why: str = "") -> ChangeView:
        """Newer templates wait until it is resumed; healing and scaling go on (W49)."""

    async def resume(self, key: Key, who: str, why: str = "") -> ChangeView:
        """What waits is rolled out."""

    async def listed(self, kind: Kind | None, fresh: bool = False) -> Listed:
        """All keys of a kind, or of every kind, in order of their names; those being removed until they are gone.

        fresh: look at those that were not looked at for a second; waits a second at most.
        """

    async def views(self, kind: Kind | None, fresh: bool = False) -> tuple[KeyView, ...]:
        """The same, each with its age."""

    async def view(self, key: Key) -> KeyView: ...
    async def history(self, key: Key, hidden: bool) -> tuple[RevisionView, ...]:
        """Newest first. hidden: as of `spec`."""

    async def spec(self, key: Key, hidden: bool) -> str:
        """The stored spec as canonical JSON, which can be applied again. hidden: for a viewer, without the values of
        Env and of the plugins' Properties."""

    async def events(self, since: int, wait_s: float, key: str = "") -> tuple[Event, ...]:
        """Those after number `since`, oldest first; waits so long for the first one. key: only those of this key."""

    async def clusters(self) -> tuple[ClusterView, ...]:
        """All clusters, those of the settings and those that manager groups form, as they are known now."""

    async def recover(self, cluster: str, manager: str, who: str, why: str = "", *, confirmed: bool) -> RecoveryView:
        """Let a Swarm that has lost the majority of its managers go on from this one, or from the only one that is
        left (semantics.md 4.8). Not confirmed: only say from which."""

    async def build_image(self, which: ImageName) -> str:
        """Make the image on this host's engine, and return its name."""


# --- What DELETE does: a key goes with its members, or with `orphan` without them, which is what `free` does (W23).


@dataclass(frozen=True, slots=True)
class Removal:
    """How something shall go, as who wants it and why. InvalidError: with cascade and orphan it means two things.

    `if_generation`: as of Front; it goes with one key.
    """

    who: str
    cascade: bool
    orphan: bool
    why: str
    if_generation: int | None = None

    def __post_init__(self) -> None:
        if self.cascade and self.orphan:
            raise InvalidError([Fault("cannot be combined with cascade", "orphan")])

    async def of_key(self, front: Front, key: Key) -> tuple[ChangeView, ...]:
        """A change for each key that goes."""
        if self.orphan:
            return (await front.free(key, self.who, self.why, self.if_generation),)
        return await front.remove(key, self.who, self.cascade, why=self.why, if_generation=self.if_generation)

    async def of_files(self, front: Front, files: Sequence[SourceFile]) -> tuple[ChangeView, ...]:
        """The same for what the files name; what is not there is left out. RefusedError, and nothing is done, where
        something of it is being removed with its members."""
        if not self.orphan:
            return await front.delete(files, self.who, self.cascade, self.why, self.if_generation)
        keys = sorted((one.spec.key for one in parse(files)), key=lambda key: (key.kind is Kind.GROUP, key.name))
        require_one(keys, self.if_generation)
        going = {view.key for view in await front.views(None) if view.removed}.intersection(map(str, keys))
        if going:
            raise RefusedError(f"deletion of {', '.join(sorted(going))} is already in progress; nothing was freed")
        return tuple([change for key in keys for change in await self._freed_if_there(front, key)])

    async def _freed_if_there(self, front: Front, key: Key) -> tuple[ChangeView, ...]:
        try:
            return await self.of_key(front, key)
        except NotFoundError:
            return ()


# --- Who asks, and until when an answer may wait.

T = TypeVar("T")


def who(request: Request) -> str:
    """The peer as the listener knows it: `uid 0 (root)`, `127.0.0.1 (insecure HTTP)`, the name in a certificate."""
    peer: str = request.state.peer
    return peer


def may_change(request: Request) -> bool:
    """Whether the peer may change specs, and so read all of them; a viewer may not."""
    return getattr(request.state, "may_change", False) is True


async def until_stop(request: Request, work: Coroutine[Any, Any, T]) -> T | None:
    """What `work` gives; None as soon as the server stops, so that nobody who listens keeps it from stopping."""
    stop: asyncio.Event = request.state.stop
    asked, stopped = asyncio.ensure_future(work), asyncio.ensure_future(stop.wait())
    try:
        await asyncio.wait((asked, stopped), return_when=asyncio.FIRST_COMPLETED)
        return await asked if asked.done() else None
    finally:
        asked.cancel()
        stopped.cancel()


# --- Files of a request are parsed beside the event loop: a hostile one takes over a second.

PARSES_MAX = 2
"""Files that are parsed at once in this process. Python runs one at a time anyway; the others wait without memory."""


class Reading:
    """Parses files on threads, `PARSES_MAX` at once."""

    def __init__(self) -> None:
        self._turn = asyncio.Semaphore(PARSES_MAX)

    async def read(self, files: Sequence[tuple[str, str]]) -> tuple[SourceFile, ...]:
        """Names and texts as files that are parsed already. Their faults are told by whoever takes them.

        A file at a time: a request that is cancelled leaves at most one thread to be waited for.
        """
        return tuple([await self._read(SourceFile(name, text)) for name, text in files])

    async def _read(self, file: SourceFile) -> SourceFile:
        async with self._turn:
            return await asyncio.to_thread(prepared, file)
