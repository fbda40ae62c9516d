"""The interface between the API and the control plane, and the helpers that routes use to call it."""

import asyncio
from collections.abc import Coroutine, Sequence
from dataclasses import dataclass, replace
from typing import Any, Literal, Protocol, TypeVar

from fastapi import Request

from skep.model.errors import Fault, InvalidError, NotFoundError, RefusedError
from skep.model.exec import ExecRequest, ExecResult
from skep.model.leadership import LeaderView
from skep.model.logs import LogBatch, LogOptions, LogSource
from skep.model.overview import Overview, ProblemView
from skep.model.spec import Key, Kind
from skep.model.state import Event
from skep.model.views import (
    ApplyOptions,
    ChangeView,
    ClusterView,
    DryRun,
    ExportView,
    KeyView,
    Listed,
    NodeChangeView,
    NodeListView,
    PlanView,
    RecoveryView,
    RevisionView,
    UnmanagedStackView,
)
from skep.model.volume_views import VolumeChangeView, VolumeListView, VolumeRequest, VolumeView
from skep.ports import Attach
from skep.specs.parse import SourceFile, parse, require_one

ImageName = Literal["node", "example"]


@dataclass(frozen=True, slots=True)
class Info:
    """The server's identity. `engine` is the endpoint of the local Docker Engine, or empty if there is none."""

    controller: str
    version: str
    engine: str
    state_dir: str
    pid: int


class LogStream(Protocol):
    """The merged output of containers. The caller must close it."""

    @property
    def sources(self) -> Sequence[LogSource]:
        """The containers that are being read."""

    async def read(self, timeout_s: float) -> LogBatch | None:
        """The next batch, or None if there is none in time."""

    def close(self) -> None: ...


class VolumesApi(Protocol):
    """The local volumes of Swarms. Without `force`, a change that loses data of a service raises RefusedError."""

    async def list(self, cluster: str = "") -> VolumeListView:
        """The volumes of one Swarm, or of all."""

    async def of(self, key: Key, cluster: str) -> tuple[VolumeView, ...]:
        """The volumes of a workload or stack."""

    async def notes_on_free(self, key: Key) -> tuple[str, ...]:
        """What becomes of an object's pins when it is freed."""

    async def pin(self, request: VolumeRequest, node: str = "") -> VolumeChangeView:
        """Pin a volume to `node`, or else where it is."""

    async def remove(self, request: VolumeRequest) -> VolumeChangeView:
        """Give a volume's data up."""


class ControlPlaneApi(Protocol):
    """The operations of the control plane. Every method may raise any SkepError; NotFoundError for an unknown key.

    `who`: the client, as a socket's user or a certificate's name.
    `why`: the client's optional reason, stored with the revision and shown in events.
    `if_generation`: raise ConflictError and change nothing unless the object is at this generation. 0 requires that the
    object does not exist. None skips the check.

    Writes return once the change is stored. It is reconciled later.
    """

    @property
    def volumes(self) -> VolumesApi: ...
    def info(self) -> Info: ...

    def leader_view(self) -> LeaderView:
        """The view of a server that has its store to itself. Servers that share a store ask their `Leadership`."""

    def is_ready(self) -> bool:
        """Whether this process is the active controller, which holds the current term."""

    async def apply(self, files: Sequence[SourceFile], who: str, options: ApplyOptions) -> tuple[ChangeView, ...]:
        """Store all specs of the files, or none."""

    async def plan(self, files: Sequence[SourceFile], options: ApplyOptions) -> tuple[PlanView, ...]:
        """Preview an apply without changing anything."""

    async def check(self, files: Sequence[SourceFile]) -> tuple[str, ...]:
        """Validate the files as apply does, and return their keys. Changes nothing and contacts no engine."""

    async def delete(
        self,
        files: Sequence[SourceFile],
        who: str,
        cascade: bool,
        why: str = "",
        if_generation: int | None = None,
        *,
        dissolve: bool = False,
    ) -> tuple[ChangeView, ...]:
        """Delete the objects in the files: workloads, then workers, then managers. `cascade` includes dependents."""

    async def remove(
        self,
        key: Key,
        who: str,
        cascade: bool,
        *,
        why: str = "",
        if_generation: int | None = None,
        dissolve: bool = False,
    ) -> tuple[ChangeView, ...]:
        """Delete one object. `cascade` includes its dependents, with a change for each."""

    async def free(self, key: Key, who: str, why: str = "", if_generation: int | None = None) -> ChangeView:
        """Stop managing an object and leave its members running (semantics.md W23)."""

    async def retry(self, key: Key, who: str, why: str = "", if_generation: int | None = None) -> ChangeView:
        """Start a new generation of the same spec, which retries abandoned members at once (W38)."""

    async def scale(
        self, key: Key, count: int, who: str, why: str = "", if_generation: int | None = None
    ) -> ChangeView: ...
    async def rollback(
        self, key: Key, to: int | None, who: str, why: str = "", if_generation: int | None = None
    ) -> ChangeView:
        """Apply an earlier revision as a new generation, keeping the current count (W48).

        `to` is that revision's generation. None selects the last revision that differs in more than the count.
        """

    async def dry_run(self, key: Key, request: DryRun) -> tuple[PlanView, ...]:
        """Preview a command without changing anything. Returns a plan for each affected object."""

    async def available_commands(self, key: Key) -> tuple[str, ...]:
        """The commands that apply to the object now."""

    async def pause(self, key: Key, who: str, why: str = "", if_generation: int | None = None) -> ChangeView:
        """Pause rollouts. Healing and scaling continue (W49)."""

    async def resume(self, key: Key, who: str, why: str = "", if_generation: int | None = None) -> ChangeView:
        """Resume rollouts."""

    async def listed(self, kind: Kind | None, fresh: bool = False) -> Listed:
        """All objects of one kind, or of every kind, sorted by name. Includes objects that are being deleted.

        `fresh` first refreshes observations older than a second, and waits at most a second for that.
        """

    async def views(self, kind: Kind | None, fresh: bool = False) -> tuple[KeyView, ...]:
        """Like `listed`, with the age of the observation in each view."""

    async def view(self, key: Key) -> KeyView: ...
    async def history(self, key: Key, hidden: bool) -> tuple[RevisionView, ...]:
        """The revisions, newest first. For `hidden`, see `spec`."""

    async def spec(self, key: Key, hidden: bool) -> str:
        """The stored spec as canonical JSON. `hidden` replaces sensitive values with hashes, for viewers."""

    async def logs(self, name: str, options: LogOptions, cursor: str = "", failed: bool = False) -> LogStream:
        """The output of a workload or replica, after `cursor`. `failed` selects only the container that failed last."""

    async def stack_logs(self, name: str, workloads: Sequence[str], options: LogOptions, cursor: str = "") -> LogStream:
        """The merged output of these workloads of a stack. If none are given, of all its present and future ones."""

    async def events(self, since: int, wait_s: float, key: str = "") -> tuple[Event, ...]:
        """The events after number `since`, oldest first, optionally of one key. Waits up to `wait_s` for the first."""

    async def announce(self, key: str, reason: str, message: str) -> None:
        """Record an event about a server or its clients."""

    async def overview(self, since: str = "", wait_s: float = 0.0) -> Overview:
        """An OverviewChange after the version `since`, or a snapshot if that is unknown. Waits up to `wait_s` for a
        change."""

    async def problems(self) -> tuple[ProblemView, ...]:
        """The current problems, most urgent first."""

    async def clusters(self) -> tuple[ClusterView, ...]:
        """The last known state of all clusters, whether configured in the settings or formed by manager groups."""

    async def accept_swarm(self, cluster: str, swarm_id: str, who: str, why: str = "") -> ClusterView:
        """Run the objects of a cluster in the settings on the Swarm that has replaced the remembered one."""

    async def export_cluster(self, name: str) -> ExportView:
        """A Swarm's nodes as groups of hosts, for `apply` with `adopt`."""

    async def recover(self, cluster: str, manager: str, who: str, why: str = "", *, confirmed: bool) -> RecoveryView:
        """Recover a Swarm without quorum from `manager`, or from its only surviving manager. Without `confirmed`, only
        report which manager would be used (semantics.md 4.8)."""

    async def exec(self, name: str, request: ExecRequest, who: str, attach: Attach) -> ExecResult:
        """Run a command in a replica, or in any running replica of a workload. Returns when the command ends."""

    async def unmanaged_stacks(self) -> tuple[UnmanagedStackView, ...]:
        """The stacks on all reachable Swarms that skep does not manage."""

    async def nodes(self, cluster: str = "") -> NodeListView:
        """The nodes of one Swarm, or of all."""

    async def drain(
        self, node: str, cluster: str, who: str, why: str = "", *, force: bool = False, dry_run: bool = False
    ) -> NodeChangeView:
        """Start to drain a node. Without `force`, raises RefusedError if a service would lose availability."""

    async def activate(
        self, node: str, cluster: str, who: str, why: str = "", *, dry_run: bool = False
    ) -> NodeChangeView:
        """Let a drained or paused node take replicas again. Cancels a drain in progress."""

    async def build_image(self, which: ImageName) -> str:
        """Build the image on the local engine, and return its name."""


# --- Deletion


@dataclass(frozen=True, slots=True)
class Removal:
    """A delete request. With `orphan`, objects are freed and their members keep running (semantics.md W23).

    Raises InvalidError if `orphan` is combined with `cascade` or `dissolve`. `if_generation` requires a single object.
    With `dissolve`, the hosts of a managers' group leave their Swarm, which ends it.
    """

    who: str
    cascade: bool
    orphan: bool
    why: str
    if_generation: int | None = None
    dissolve: bool = False

    def __post_init__(self) -> None:
        if self.orphan and (self.cascade or self.dissolve):
            raise InvalidError(
                [Fault(f"cannot be combined with {'cascade' if self.cascade else 'dissolve'}", "orphan")]
            )

    async def of_key(self, front: ControlPlaneApi, key: Key) -> tuple[ChangeView, ...]:
        """Delete or free one object. Returns a change for each affected object."""
        if self.orphan:
            notes = await front.volumes.notes_on_free(key)
            change = await front.free(key, self.who, self.why, self.if_generation)
            return (replace(change, notes=(*change.notes, *notes)),)
        return await front.remove(
            key, self.who, self.cascade, why=self.why, if_generation=self.if_generation, dissolve=self.dissolve
        )

    async def of_files(self, front: ControlPlaneApi, files: Sequence[SourceFile]) -> tuple[ChangeView, ...]:
        """Delete or free the objects in the files, skipping missing ones. With `orphan`, raises RefusedError and
        changes nothing if one of them is already being deleted."""
        if not self.orphan:
            return await front.delete(
                files, self.who, self.cascade, self.why, self.if_generation, dissolve=self.dissolve
            )
        keys = sorted((one.spec.key for one in parse(files)), key=lambda key: (key.kind is Kind.GROUP, key.name))
        require_one(keys, self.if_generation)
        going = {view.key for view in await front.views(None) if view.removed}.intersection(map(str, keys))
        if going:
            raise RefusedError(f"deletion of {', '.join(sorted(going))} is already in progress; nothing was freed")
        return tuple([change for key in keys for change in await self._freed_if_there(front, key)])

    async def _freed_if_there(self, front: ControlPlaneApi, key: Key) -> tuple[ChangeView, ...]:
        try:
            return await self.of_key(front, key)
        except NotFoundError:
            return ()


# --- Request state

T = TypeVar("T")


def who(request: Request) -> str:
    """The client's identity: `uid 0 (root)`, `127.0.0.1 (insecure HTTP)` or the name in its certificate."""
    peer: str = request.state.peer
    return peer


def may_change(request: Request) -> bool:
    """Whether the client may change specs and see their hidden values. False for viewers."""
    return getattr(request.state, "may_change", False) is True


async def until_stop(request: Request, work: Coroutine[Any, Any, T]) -> T | None:
    """The result of `work`, or None as soon as the server stops. Waiting clients must not delay the shutdown."""
    stop: asyncio.Event = request.state.stop
    asked, stopped = asyncio.ensure_future(work), asyncio.ensure_future(stop.wait())
    try:
        await asyncio.wait((asked, stopped), return_when=asyncio.FIRST_COMPLETED)
        return await asked if asked.done() else None
    finally:
        asked.cancel()
        stopped.cancel()
