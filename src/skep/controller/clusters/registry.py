"""Tracks clusters, and finds a working manager for each Swarm.

A Swarm formed by a manager group has the stored document `cluster/NAME`, which that group's reconciles write. A
*static* cluster is defined in the settings. It has no document, and its state comes from its engines, until a
group of hosts takes its managers over. Only the ID of its Swarm is stored, so that a rebuilt manager with a Swarm of
its own does not get a second copy of everything.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from math import inf

from skep.controller.clusters.static import StaticClusters, ask_info
from skep.controller.clusters.topology import Place, unplaced
from skep.controller.loop import cohorts
from skep.model.docker.engine import NO_SWARM_ID, ClusterKind, ClusterSnapshot, EngineInfo
from skep.model.errors import ConflictError, NotFoundError, NotReadyError, RefusedError, SkepError, UnavailableError
from skep.model.state import ClusterManager, ClusterState, Role
from skep.planner.explain.swarm_outage import ManagerFailure, ManagerFault, SwarmOutage, failure_of
from skep.ports import Clock, Engine, Engines, Store
from skep.store.documents import SWARMS_PATH, cluster_path, decode, decode_cluster, encode, pin_path
from skep.system.logs import log

# --- Clusters and their managers


TRUST_S = 35.0
"""How long a manager's quorum check is cached, unless a call fails.

This is slightly longer than a resync. GET /info runs three programs on the engine's host, and a converging workload is
reconciled every second.
"""

INFO_S = 10.0
"""Timeout for reading a manager's Swarm ID. Without a leader, it blocks the request for 20 s."""

HEDGE_S = 0.5
"""Head start of the last working manager before the others are probed."""

PROBE_WAIT_S = 1.5
"""Initial timeout for probing managers. Without a leader, they block requests for up to 20 s."""

PROBE_WAIT_MAX_S = 30.0
"""The timeout doubles up to this limit while no manager responds in time, since the host may be busy."""

LEADERLESS_S = 20.0
"""How long a manager without a leader may block a request. After a longer silence, it is unreachable."""

CONFIRMED_S = 1.0
"""How long a confirmed Swarm ID is not read again. Leaving a Swarm and forming another one takes longer."""

NO_SWARM = {
    ClusterKind.ENGINE: "it consists of plain Engines (`docker swarm init` creates a Swarm)",
    ClusterKind.WORKER: "the settings name a worker of a Swarm; name its managers",
    ClusterKind.CLASSIC: "it is a classic Swarm, which machines can't join",
    ClusterKind.MIXED: "its engines don't belong together; name the managers of one Swarm",
}
"""Why each other kind of cluster is not a Swarm, for error messages."""

Formers = Callable[[], Awaitable[Collection[str]]]
"""Returns the clusters that manager groups form."""
JoinedBy = Callable[[str], str]
"""Returns the cluster that a group's machines have joined, or ""."""
Elsewhere = Callable[[str], Awaitable[str]]
"""Says on which other server a cluster's managers live, or returns ""."""
Probes = dict[asyncio.Task[ManagerFailure | None], str]
"""The running or finished probes of managers, with their endpoints."""


def _nothing(group: str) -> str:
    return ""


async def _here(cluster: str) -> str:
    return ""


class ClusterRegistry:
    """Knows all clusters by name, and hands out a working manager of each Swarm. Implements ports.Clusters.

    `changed` is called with a cluster's name when its document has changed.
    """

    def __init__(
        self, store: Store, engines: Engines, clock: Clock, changed: Callable[[str], None], static: StaticClusters
    ) -> None:
        self._store = store
        self._engines = engines
        self._clock = clock
        self._changed = changed
        self._static = static
        self._last_good: dict[str, tuple[str, float]] = {}
        """The endpoint of each cluster's last working manager, and the monotonic time of its check."""
        self._probe_wait_s: dict[str, float] = {}
        self._confirmed_s: dict[str, float] = {}
        self._storing: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._term: int | None = None
        self._formers: Formers = _nobody
        self._joined_by: JoinedBy = _nothing
        self.elsewhere: Elsewhere = _here
        """Says on which other server a cluster's managers live, or returns ""."""
        self.manager_group: Callable[[str], Awaitable[str]] = _here
        """Returns the name of the group that holds a cluster's managers, or ""."""
        self.outages: dict[str, SwarmOutage] = {}
        """The clusters in which the last search for a manager has failed."""
        self._documented: set[str] = set()
        """The clusters that have a stored document."""

    def attach(self, formers: Formers, joined_by: JoinedBy = _nothing) -> None:
        """Connect the lookups that depend on stored specs and records.

        `formers` returns the clusters of all manager groups, even before they have a document. Otherwise, a spec
        without a Cluster could default to the wrong one. `joined_by` returns the cluster that a group's machines have
        joined, which stays the same when clusters are added.
        """
        self._formers = formers
        self._joined_by = joined_by

    async def begin(self, term: int) -> None:
        """Load the cluster names, and write under `term` from now on."""
        self._term = term
        states = [decode(ClusterState, stored.value) for stored in await self._store.list("cluster/")]
        self._documented = {state.name for state in states}
        self._static.taken_over = {state.name for state in states if state.on_hosts}
        swarms = {entry.key.removeprefix(SWARMS_PATH): entry.value for entry in await self._store.list(SWARMS_PATH)}
        for name in self._static.names():
            self._static.expect(name, swarms.get(name, b"").decode(errors="replace"))

    def existing_names(self) -> frozenset[str]:
        """Return the static clusters and those with a document. Freeing a manager group keeps the document."""
        return frozenset(self._static.names()) | self._documented

    def is_deleted(self, name: str, places: Sequence["Place"]) -> bool:
        """Whether the cluster's managers are deleted or being deleted. Freed managers do not count."""
        managers = [place for place in places if place.cluster == name and place.role is Role.MANAGER]
        return all(place.ends for place in managers) if managers else name not in self.existing_names()

    def is_static(self, name: str) -> bool:
        return self._static.has(name)

    def is_in_settings(self, name: str) -> bool:
        return self._static.defines(name)

    def announce(self, name: str) -> None:
        """Wake the cluster's objects."""
        self._changed(name)

    async def names(self) -> tuple[str, ...]:
        """Return all cluster names, static ones first."""
        others = self._documented | set(await self._formers())
        return tuple(dict.fromkeys((*self._static.names(), *sorted(others))))

    async def state(self, name: str) -> ClusterState:
        """Return a Swarm's ID and managers, or raise NotReadyError. An empty name selects the only cluster."""
        if not name:
            return await self.state(await self._only())
        if self._static.has(name):
            return await self._static_state(name)
        stored = await self._store.get(cluster_path(name))
        if stored is not None:
            return decode_cluster(stored.value)
        names = await self.names()
        raise NotReadyError(
            unplaced(name, names) or await self.elsewhere(name) or f"cluster {name} has no managers yet"
        )

    async def _static_state(self, name: str) -> ClusterState:
        """Probe a static Swarm, and return its state.

        The leader stores the ID of the first Swarm that it finds. After a failed or cancelled write, it tries again.
        """
        state = _state_of(await self._static.snapshot(name))
        async with self._storing[name]:
            if self._term and state.id and self._static.has(name) and not self._static.swarm_id(name):
                try:
                    await self._store.put(SWARMS_PATH + name, state.id.encode(), term=self._term)
                    self._static.expect(name, state.id)
                except SkepError as error:
                    log.warning("cannot store the ID of a Swarm", cluster=name, reason=str(error))
        return replace(state, id=self._static.swarm_id(name) or state.id)

    async def accept(self, name: str, swarm_id: str) -> None:
        """Make another Swarm the cluster's. Raises RefusedError unless it responds, and the previous one does not.

        With NO_SWARM_ID, the cluster consists of plain Engines from now on.
        """
        if why := unplaced(name, await self.names()):
            raise NotFoundError(why)
        if not self._static.has(name):
            raise RefusedError(f"cluster {name} is formed by a group, which decides on its Swarm")
        before = self._static.swarm_id(name)
        endpoints = [e.endpoint for e in self._static.known(name).engines]
        infos = dict(zip(endpoints, await asyncio.gather(*map(self._info, endpoints)), strict=True))
        if swarm_id == NO_SWARM_ID:
            _require_plain(name, infos)
            await self.forget_swarm(name)
            return
        found = {info.cluster_id: endpoint for endpoint, info in infos.items() if info and info.cluster_id}
        if swarm_id == before:
            raise RefusedError(f"cluster {name} is Swarm {swarm_id} already")
        if swarm_id not in found:
            others = "".join(f"; {endpoint} manages {other}" for other, endpoint in found.items())
            raise RefusedError(f"no engine of cluster {name} manages Swarm {swarm_id}{others}")
        if before in found:
            raise RefusedError(
                f"everything would run twice: {found[before]} still manages Swarm {before}. To leave that Swarm "
                f"behind, remove its managers from cluster {name} in the settings first"
            )
        await self._store.put(SWARMS_PATH + name, swarm_id.encode(), term=self._term)
        self._static.expect(name, swarm_id)
        self._last_good.pop(name, None)
        await self._static.snapshot(name)

    async def confirm(self, name: str, manager: Engine) -> None:
        """Raise UnavailableError unless a cached manager still belongs to the cluster's Swarm.

        Call this before concluding that a service is gone: it is missing from a new Swarm too.
        """
        now_s = self._clock.monotonic_s()
        if now_s - self._confirmed_s.get(manager.endpoint, -inf) < CONFIRMED_S:
            return
        if failure := await self._probe(manager.endpoint, manager.endpoint, (await self.state(name)).id):
            raise UnavailableError(str(failure))
        self._confirmed_s[manager.endpoint] = now_s

    async def forget_swarm(self, name: str) -> None:
        """Forget which Swarm a cluster of the settings is."""
        self.outages.pop(name, None)
        if await self._store.get(SWARMS_PATH + name):
            await self._store.delete(SWARMS_PATH + name, term=self._term)
        if self._static.defines(name):
            self._static.forget_swarm(name)
            self._changed(name)

    def joined_by(self, group: str) -> str:
        return self._joined_by(group)

    async def _only(self) -> str:
        names = await self.names()
        if why := unplaced("", names):
            raise NotReadyError(why)
        return names[0]

    async def on_other_server(self, name: str) -> str:
        """Say that the cluster's managers live on another server, or return ""."""
        return "" if self._static.has(name) else await self.elsewhere(name)

    def in_other_swarm(self, name: str) -> str:
        """Say that only another Swarm responds for a cluster of the settings, or return ""."""
        other = self._static.other_swarm(name) if self._static.has(name) else ""
        return _is_another_swarm(self._static.known(name), other) if other else ""

    async def manager(self, name: str) -> Engine:
        """Return a manager that has a quorum, or raise NotReadyError.

        The last good one is trusted for TRUST_S. After that it is asked first, and then all others at once.
        """
        state = await self.state(name)
        if why := await self.on_other_server(state.name):
            raise NotReadyError(why)
        if not state.id and not self._static.has(state.name) and (state.bootstrap or not state.managers):
            raise NotReadyError(f"cluster {state.name} is not formed yet")
        last, asked_s = self._last_good.get(state.name, ("", 0.0))
        if last in {m.endpoint for m in state.managers} and self._clock.monotonic_s() - asked_s < TRUST_S:
            return self._engines.engine(last)
        ask = partial(self._first_usable, last, state)
        cohort = cohorts.current()
        if cohort:
            found = await cohort.once((state.name, "manager"), ask)
        else:
            found = await ask()
        if isinstance(found, SwarmOutage):
            self._last_good.pop(state.name, None)
            raise NotReadyError(self.in_other_swarm(state.name) or str(found))
        if not state.id:  # managers from a lost state report it only while they have a leader
            raise NotReadyError(f"skep has not read the ID of the Swarm of cluster {state.name} yet")
        self.trust(state.name, found)
        return self._engines.engine(found)

    async def _first_usable(self, last: str, state: ClusterState) -> str | SwarmOutage:
        """Return the endpoint of the first manager with a quorum, or why there is none."""
        limit_s = self._probe_wait_s.get(state.name, PROBE_WAIT_S)
        names = {m.endpoint: m.name for m in state.managers}
        asked: Probes = {}
        try:
            if last in names:
                asked[asyncio.create_task(self._probe(names[last], last, state.id))] = last
                await asyncio.wait(asked, timeout=HEDGE_S)
            if not _usable_endpoint(asked):
                for endpoint in [e for e in names if e != last]:
                    asked[asyncio.create_task(self._probe(names[endpoint], endpoint, state.id))] = endpoint
            deadline_s = self._clock.monotonic_s() + limit_s
            while not (good := _usable_endpoint(asked)):
                waiting = [task for task in asked if not task.done()]
                left_s = deadline_s - self._clock.monotonic_s()
                if not waiting or left_s <= 0:
                    break
                await asyncio.wait(waiting, timeout=left_s, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in asked:
                task.cancel()
        silent = [endpoint for task, endpoint in asked.items() if not task.done()]
        self._probe_wait_s[state.name] = min(2 * limit_s, PROBE_WAIT_MAX_S) if silent and not good else PROBE_WAIT_S
        if good:
            return good
        failures = [failure for task in asked if task.done() and (failure := task.result())]
        failures += [self._silence(state.name, names[endpoint], limit_s) for endpoint in silent]
        if self._static.has(state.name):
            failures += [failure for failure in self._static.failures(state.name) if failure.name not in names.values()]
        outage = await self.outage_of(state, failures)
        self.outages[state.name] = outage
        return outage

    def _silence(self, cluster: str, manager: str, limit_s: float) -> ManagerFailure:
        """Describe a manager that did not respond within `limit_s`.

        After a short probe it keeps its last answer, so that the reported cause does not alternate.
        """
        if limit_s > LEADERLESS_S:
            return ManagerFailure(manager, ManagerFault.UNREACHABLE, "no response")
        earlier = self.outages[cluster].failures if cluster in self.outages else ()
        unknown = ManagerFailure(manager, ManagerFault.SILENT)
        return next((failure for failure in earlier if failure.name == manager), unknown)

    async def outage_of(self, state: ClusterState, failures: Sequence[ManagerFailure]) -> SwarmOutage:
        """Describe an outage by the managers' failures and the cluster's origin, on which the way out depends."""
        name = state.name
        if self._static.has(name):
            return SwarmOutage(name, tuple(failures), in_settings=True, other_swarm=self._static.other_swarm(name))
        return SwarmOutage(name, tuple(failures), await self.manager_group(name), state.on_hosts)

    def trust(self, name: str, endpoint: str) -> None:
        """Use this manager without a probe: it has just reported a quorum."""
        self.outages.pop(name, None)
        self._last_good[name] = (endpoint, self._clock.monotonic_s())

    def doubt(self, name: str) -> None:
        """Drop the cached manager after a failed call."""
        endpoint, _ = self._last_good.pop(name, ("", 0.0))
        if self._static.has(name):
            for engine in self._static.known(name).engines:
                if engine.endpoint == endpoint:
                    self._static.doubt(name, engine.source, "a call of it failed")

    async def _probe(self, name: str, endpoint: str, swarm_id: str) -> ManagerFailure | None:
        """Return why the endpoint is no working manager of this Swarm, or None if it is one."""
        return failure_of(name, await ask_info(self._engines, endpoint, None), swarm_id)

    async def claim_bootstrap(self, name: str, member: str, lapsed: str = "") -> ClusterState:
        """Choose the only member that may initialise the Swarm. The first claim wins (N9).

        The claim of `lapsed` is overridden: the caller has verified that this member does not and will not exist.
        """

        def named(state: ClusterState) -> ClusterState:
            is_open = not state.id and state.bootstrap in ("", lapsed)
            return replace(state, bootstrap=member) if is_open else state

        return await self._update(name, named)

    async def learn(self, name: str, managers: tuple[ClusterManager, ...]) -> ClusterState:
        """Store the observed managers, and the Swarm's ID once it is formed.

        Managers are sorted by name, so that a reordered listing causes no write.
        """
        in_order = tuple(sorted(managers, key=lambda m: (m.name, m.endpoint)))
        state = await self._update(name, lambda s: replace(s, managers=in_order))
        if state.id:
            return state
        cluster_id = await self._formed_by(state)
        return await self._update(name, lambda s: replace(s, id=s.id or cluster_id)) if cluster_id else state

    async def register_hosts(self, name: str, managers: tuple[ClusterManager, ...], swarm_id: str) -> None:
        """Store the managers of a Swarm of hosts. The first `swarm_id` stays."""
        await self._update(name, lambda s: replace(s, id=s.id or swarm_id, managers=managers, on_hosts=True))

    def on_hosts(self) -> frozenset[str]:
        """The clusters whose managers are hosts, even if their group was freed."""
        return frozenset(self._static.taken_over)

    async def _formed_by(self, state: ClusterState) -> str:
        """Return the Swarm ID that the bootstrap manager reports, or "" until the Swarm is formed.

        Without a bootstrap manager, the Swarm predates this state, and the most commonly reported ID wins.
        """
        founders = [m.endpoint for m in state.managers if state.bootstrap in ("", m.name)]
        infos = await asyncio.gather(*map(self._info, founders))
        ids = Counter(info.cluster_id for info in infos if info and info.control)
        return ids.most_common(1)[0][0] if ids else ""

    async def _info(self, endpoint: str) -> EngineInfo | None:
        answer = await ask_info(self._engines, endpoint, INFO_S)
        return None if isinstance(answer, SkepError) else answer

    async def are_in_a_swarm(self, managers: Sequence[ClusterManager]) -> bool:
        """Whether any of the managers may be in a Swarm. Unreachable ones may be."""
        infos = await asyncio.gather(*(self._info(m.endpoint) for m in managers if m.endpoint))
        return len(infos) < len(managers) or any(info is None or info.swarm_state != "inactive" for info in infos)

    async def tokens_given(self, name: str) -> tuple[Role, ...]:
        """Return the roles whose join tokens need rotating. A static cluster has none."""
        stored = await self._store.get(cluster_path(name))
        return decode(ClusterState, stored.value).tokens_given if stored else ()

    async def note_tokens(self, name: str, role: Role) -> None:
        """Record that this role's token was issued. The first manager needs no token."""
        if await self._store.get(cluster_path(name)) is None:
            return

        def noted(state: ClusterState) -> ClusterState:
            is_adopted = state.on_hosts and not state.bootstrap  # other tools may depend on its tokens
            is_known = not state.id or is_adopted or role in state.tokens_given
            return state if is_known else replace(state, tokens_given=(*state.tokens_given, role))

        await self._update(name, noted)

    async def forget_tokens(self, name: str) -> None:
        await self._update(name, lambda state: replace(state, tokens_given=()))

    async def forget(self, name: str) -> None:
        """Delete the cluster's pins and document after its last manager is destroyed."""
        for pin in await self._store.list(pin_path(name)):
            await self._store.delete(pin.key, term=self._term)
        for known_as in (name, *(second for second, first in self._static.second_names.items() if first == name)):
            await self.forget_swarm(known_as)
        await self._store.delete(cluster_path(name), term=self._term)
        self._documented.discard(name)
        self._static.taken_over.discard(name)
        self._last_good.pop(name, None)
        self._changed(name)

    async def _update(self, name: str, change: Callable[[ClusterState], ClusterState]) -> ClusterState:
        """Apply `change` to the cluster's document, and return the result. A conflict repeats it."""
        while True:
            stored = await self._store.get(cluster_path(name))
            before = decode(ClusterState, stored.value) if stored else ClusterState(name)
            after = change(before)
            if stored is not None and after == before:
                return after
            try:
                version = stored.version if stored else 0
                await self._store.put(cluster_path(name), encode(after), version=version, term=self._term)
            except ConflictError:
                continue
            self._documented.add(name)
            if after.on_hosts:
                self._static.taken_over.add(name)
            self._changed(name)
            log.info("cluster changed", cluster=name, id=after.id, managers=[m.name for m in after.managers])
            return after


def _require_plain(cluster: str, infos: Mapping[str, EngineInfo | None]) -> None:
    """Raise RefusedError unless every engine responds and is outside any Swarm."""
    for endpoint, info in infos.items():
        if info is None or info.swarm_state != "inactive":
            raise RefusedError(
                f"the Swarm of cluster {cluster} may still run: {endpoint} is {'in a Swarm' if info else 'unreachable'}"
                ". To leave that engine behind, remove it from the settings first"
            )


def _is_another_swarm(snapshot: ClusterSnapshot, other: str) -> str:
    """The message for a cluster in which only the managers of the Swarm `other` respond."""
    errors = "; ".join(e.error for e in snapshot.engines if e.error)
    return (
        f"the Swarm of cluster {snapshot.name} does not respond: {errors}. If it is gone for good, run everything "
        f"on the new one with `skep cluster accept {snapshot.name} {other}`"
    )


def _usable_endpoint(asked: Probes) -> str:
    """Return the endpoint of a usable manager, or "" if none has responded yet."""
    return next((endpoint for task, endpoint in asked.items() if task.done() and not task.result()), "")


def _state_of(snapshot: ClusterSnapshot) -> ClusterState:
    """Return the state of a static Swarm. Raises NotReadyError if it is not a Swarm or has not responded yet."""
    if snapshot.kind is ClusterKind.UNKNOWN:
        errors = "; ".join(e.error for e in snapshot.engines if e.error)
        raise NotReadyError(f"no engine of cluster {snapshot.name} has responded yet{f': {errors}' if errors else ''}")
    if snapshot.kind is not ClusterKind.SWARM:
        raise NotReadyError(f"cluster {snapshot.name} is not a Swarm: {NO_SWARM[snapshot.kind]}")
    managers = [e for e in snapshot.engines if e.kind is ClusterKind.SWARM and e.answers]
    cluster_id = next((e.cluster_id for e in snapshot.engines if e.cluster_id), "")
    return ClusterState(
        snapshot.name, cluster_id, managers=tuple(ClusterManager(e.source, e.endpoint) for e in managers)
    )


async def _nobody() -> Collection[str]:
    return ()
