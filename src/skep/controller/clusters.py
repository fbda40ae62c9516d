"""Clusters by name, their managers, who lives where."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

import structlog

from skep.controller.engines import EngineBook
from skep.controller.machine_identity import REPLACE_TAG, fingerprint, made_of, replace_sha
from skep.model.engine import ClusterKind, ClusterSight, EngineInfo
from skep.model.errors import ConflictError, InvalidError, NotFoundError, NotReadyError, SkepError
from skep.model.machine import InstanceDescription, Membership
from skep.model.spec import GroupSpec, Key, Kind, Spec
from skep.model.state import ClusterManager, ClusterState, Record, Role
from skep.ports import Clock, Engine, Engines, Joins, Plugins, Store, can
from skep.specs.canonical import to_json
from skep.store.documents import TEXTS_MAX, SpecDocument, cluster_path, decode, encode, first_spec, spec_of

# --- Clusters: what is known of each Swarm, and the way to a manager of it.
#
# The document `cluster/NAME` is written by the turns of its manager group and read by all keys of the cluster. Swarms
# of the settings have none: what their engines say is all there is.

log = structlog.get_logger()


TRUST_S = 35.0
"""A manager that had a quorum is not asked again for so long, a little more than a resync, unless a call of it fails:
GET /info runs three programs on the engine's host, and a workload that converges is looked at every second."""

INFO_S = 10.0
"""How long a manager is asked which Swarm it has formed: one without a leader holds the question for 20 s."""

HEDGE_S = 0.5
"""The manager that answered last is asked alone for so long."""

PATIENCE_S = 1.5
"""How long managers are waited for at first: those that lost their leader hold all questions for up to 20 s."""

PATIENCE_MAX_S = 30.0
"""A busy host may be slow: each time that nobody answered in time, the next may take twice as long, up to this."""

NO_LEADER = "has no leader"

NO_SWARM = {
    ClusterKind.ENGINE: "it consists of plain Engines (`docker swarm init` creates a Swarm)",
    ClusterKind.WORKER: "the settings name a worker of a Swarm; name its managers",
    ClusterKind.CLASSIC: "it is a classic Swarm, which machines can't join",
    ClusterKind.MIXED: "its engines don't belong together; name the managers of one Swarm",
}

Formers = Callable[[], Awaitable[Collection[str]]]
JoinedBy = Callable[[str], str]


def _nothing(group: str) -> str:
    return ""


class ClusterBook:
    """Implements ports.Clusters. `changed` is called with a cluster's name when its document has changed."""

    def __init__(
        self, store: Store, engines: Engines, clock: Clock, changed: Callable[[str], None], static: EngineBook
    ) -> None:
        self._store, self._engines, self._clock, self._changed = store, engines, clock, changed
        self._static = static
        self._last_good: dict[str, tuple[str, float]] = {}
        self._patience_s: dict[str, float] = {}
        self._term: int | None = None
        self._formers: Formers = _nobody
        self._joined_by: JoinedBy = _nothing
        self._standing: set[str] = set()

    def attach(self, formers: Formers, joined_by: JoinedBy = _nothing) -> None:
        """`formers` tells the clusters that the manager groups of now form: a group that was just applied counts
        before it has a document, so that nobody who names no cluster is led to another one meanwhile. `joined_by` tells
        the cluster that a group's machines have joined: those stay whatever other clusters there come to be."""
        self._formers, self._joined_by = formers, joined_by

    async def begin(self, term: int) -> None:
        """From now on documents are written under this term only."""
        self._term = term
        self._standing = {decode(ClusterState, s.value).name for s in await self._store.list("cluster/")}

    def standing(self) -> frozenset[str]:
        """Those of the settings, and those with a document, which outlives the freeing of its manager group."""
        return frozenset(self._static.names()) | self._standing

    async def names(self) -> tuple[str, ...]:
        """All of them, those of the settings first."""
        others = self._standing | set(await self._formers())
        return tuple(dict.fromkeys((*self._static.names(), *sorted(others))))

    async def state(self, name: str) -> ClusterState:
        if not name:
            return await self.state(await self._only())
        if self._static.has(name):
            return _state_of(await self._static.sight(name))
        stored = await self._store.get(cluster_path(name))
        if stored is not None:
            return decode(ClusterState, stored.value)
        names = await self.names()
        raise NotReadyError(unplaced(name, names) or f"cluster {name} has no managers yet")

    def joined_by(self, group: str) -> str:
        return self._joined_by(group)

    async def _only(self) -> str:
        names = await self.names()
        if why := unplaced("", names):
            raise NotReadyError(why)
        return names[0]

    async def manager(self, name: str) -> Engine:
        """Ask all known managers at once and take the first that has a quorum; the last good one is asked first."""
        state = await self.state(name)
        if not state.id and not self._static.has(state.name):
            raise NotReadyError(_why_unknown(state))
        last, asked_s = self._last_good.get(state.name, ("", 0.0))
        if last in {m.endpoint for m in state.managers} and self._clock.monotonic_s() - asked_s < TRUST_S:
            return self._engines.engine(last)
        good, why = await self._first_good(last, state)
        if not good:
            self._last_good.pop(state.name, None)
            hint = f". If most of them are gone for good: skep recover {state.name}" if NO_LEADER in why else ""
            raise NotReadyError(f"no manager of cluster {state.name} answers with a quorum{why}{hint}")
        self._last_good[state.name] = (good, self._clock.monotonic_s())
        return self._engines.engine(good)

    async def _first_good(self, last: str, state: ClusterState) -> tuple[str, str]:
        """The endpoint of the first manager that says that it has a quorum; or empty, and how it is with each."""
        limit_s = self._patience_s.get(state.name, PATIENCE_S)
        names = {m.endpoint: m.name for m in state.managers}
        asked: dict[asyncio.Task[str], str] = {}
        try:
            if last in names:
                asked[asyncio.create_task(self._why_not(last, state.id))] = last
                await asyncio.wait(asked, timeout=HEDGE_S)
            for endpoint in [e for e in names if e != last] if not _good(asked) else ():
                asked[asyncio.create_task(self._why_not(endpoint, state.id))] = endpoint
            deadline_s = self._clock.monotonic_s() + limit_s
            while not (good := _good(asked)) and (waiting := [task for task in asked if not task.done()]):
                left_s = deadline_s - self._clock.monotonic_s()
                if left_s <= 0:
                    break
                await asyncio.wait(waiting, timeout=left_s, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in asked:
                task.cancel()
        silent = [endpoint for task, endpoint in asked.items() if not task.done()]
        self._patience_s[state.name] = min(2 * limit_s, PATIENCE_MAX_S) if silent and not good else PATIENCE_S
        told = sorted(f"{names[e]} {t.result() if t.done() else 'does not answer'}" for t, e in asked.items())
        return good, f": {', '.join(told)}" if told else ""

    def doubt(self, name: str) -> None:
        """A call of the manager of this cluster failed: ask all of them before the next."""
        endpoint, _ = self._last_good.pop(name, ("", 0.0))
        if self._static.has(name):
            for engine in self._static.known(name).engines:
                if engine.endpoint == endpoint:
                    self._static.doubt(name, engine.source, "a call of it failed")

    async def _why_not(self, endpoint: str, cluster_id: str) -> str:
        """Why this manager can't be asked for anything, as the end of a sentence; empty where it can."""
        try:
            info = await self._engines.engine(endpoint).info()
        except SkepError:
            return "does not answer"
        if info.control and info.cluster_id == cluster_id:
            return ""
        return "is in another Swarm" if info.control else NO_LEADER if info.error else "is not a manager"

    async def claim_bootstrap(self, name: str, member: str, lapsed: str = "") -> ClusterState:
        """Name the only member that may init this cluster; the first call wins for good (semantics.md N9).

        But for `lapsed`: who was named and neither is there nor will be, as the caller has seen, is named no more.
        """

        def named(state: ClusterState) -> ClusterState:
            is_open = not state.id and state.bootstrap in ("", lapsed)
            return replace(state, bootstrap=member) if is_open else state

        return await self._update(name, named)

    async def learn(self, name: str, managers: tuple[ClusterManager, ...]) -> ClusterState:
        """Write down the managers that machines were seen for, and the cluster's ID once one of them has formed it.

        In the order of their names: listings come in any order, and another order is no change.
        """
        in_order = tuple(sorted(managers, key=lambda m: (m.name, m.endpoint)))
        state = await self._update(name, lambda s: replace(s, managers=in_order))
        if state.id:
            return state
        cluster_id = await self._formed_by(state)
        return await self._update(name, lambda s: replace(s, id=s.id or cluster_id)) if cluster_id else state

    async def _formed_by(self, state: ClusterState) -> str:
        """The ID that the bootstrapping member's engine reports; empty until it has formed the Swarm. Where no member
        was chosen, the Swarm was formed before this state began: most managers tell its ID."""
        founders = [m.endpoint for m in state.managers if state.bootstrap in ("", m.name)]
        infos = await asyncio.gather(*map(self._info, founders))
        ids = Counter(info.cluster_id for info in infos if info and info.control)
        return ids.most_common(1)[0][0] if ids else ""

    async def _info(self, endpoint: str) -> EngineInfo | None:
        try:
            async with asyncio.timeout(INFO_S):
                return await self._engines.engine(endpoint).info()
        except (SkepError, TimeoutError):
            return None

    async def are_in_a_swarm(self, managers: Sequence[ClusterManager]) -> bool:
        """Whether some of them may be: not all say that they are in none."""
        infos = await asyncio.gather(*(self._info(m.endpoint) for m in managers if m.endpoint))
        return len(infos) < len(managers) or any(info is None or info.swarm_state != "inactive" for info in infos)

    async def tokens_given(self, name: str) -> tuple[Role, ...]:
        """The roles whose join tokens are to be rotated; none for a Swarm of the settings."""
        stored = await self._store.get(cluster_path(name))
        return decode(ClusterState, stored.value).tokens_given if stored else ()

    async def note_tokens(self, name: str, role: Role) -> None:
        """A machine gets the token of this role. Founders of a Swarm need none."""
        if await self._store.get(cluster_path(name)) is None:
            return

        def noted(state: ClusterState) -> ClusterState:
            is_known = not state.id or role in state.tokens_given
            return state if is_known else replace(state, tokens_given=(*state.tokens_given, role))

        await self._update(name, noted)

    async def forget_tokens(self, name: str) -> None:
        await self._update(name, lambda state: replace(state, tokens_given=()))

    async def forget(self, name: str) -> None:
        """The cluster's last manager is gone."""
        await self._store.delete(cluster_path(name), term=self._term)
        self._standing.discard(name)
        self._last_good.pop(name, None)
        self._changed(name)

    async def _update(self, name: str, change: Callable[[ClusterState], ClusterState]) -> ClusterState:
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
            self._standing.add(name)
            self._changed(name)
            log.info("cluster changed", cluster=name, id=after.id, managers=[m.name for m in after.managers])
            return after


def _why_unknown(state: ClusterState) -> str:
    """Managers without a chosen founder are of a lost state. They tell their Swarm only while it has a leader."""
    if state.bootstrap or not state.managers:
        return f"cluster {state.name} is not formed yet"
    return (
        f"no manager of cluster {state.name} has answered with a quorum yet. "
        f"If most of them are gone for good: skep recover {state.name}"
    )


def _good(asked: Mapping[asyncio.Task[str], str]) -> str:
    """The endpoint of one that can be asked; empty while there is none."""
    return next((endpoint for task, endpoint in asked.items() if task.done() and not task.result()), "")


def _state_of(sight: ClusterSight) -> ClusterState:
    """A Swarm of the settings; NotReadyError with the reason where it is none, or nobody has answered yet."""
    if sight.kind is ClusterKind.UNKNOWN:
        errors = "; ".join(e.error for e in sight.engines if e.error)
        raise NotReadyError(f"no engine of cluster {sight.name} has answered yet{f': {errors}' if errors else ''}")
    if sight.kind is not ClusterKind.SWARM:
        raise NotReadyError(f"cluster {sight.name} is not a Swarm: {NO_SWARM[sight.kind]}")
    managers = [e for e in sight.engines if e.kind is ClusterKind.SWARM and e.answers]
    cluster_id = next((e.cluster_id for e in sight.engines if e.cluster_id), "")
    return ClusterState(sight.name, cluster_id, managers=tuple(ClusterManager(e.source, e.endpoint) for e in managers))


def unplaced(name: str, names: Sequence[str]) -> str:
    """Why nothing can be on the cluster of this name, of the only one where it is empty, when these are all; empty
    where it can."""
    if name:
        return "" if name in names else f"there is no cluster {name}; {_in_words(names)}"
    if not names:
        return f"there is no cluster yet: {_in_words(names)}"
    return f"there are several clusters ({', '.join(names)}): set Cluster in the spec" if len(names) > 1 else ""


def _in_words(names: Sequence[str]) -> str:
    """Which clusters there are."""
    if names:
        return f"there {'are' if len(names) > 1 else 'is'} {', '.join(names)}"
    return "no manager group has been applied, and the settings name none (--cluster)"


async def _nobody() -> Collection[str]:
    return ()


# --- Which key lives on which cluster, told from the specs and from where their members are already.


def _nowhere_yet(key: Key) -> str:
    return ""


@dataclass(frozen=True, slots=True)
class Place:
    """`cluster` is empty for groups that join none of ours, and while it can't be told. `role` is None for workloads.

    `unclear`: it names none of several clusters, and nothing is known to be on one of them already.
    """

    key: Key
    cluster: str
    role: Role | None
    removed: bool
    unclear: bool = False


class Topology:
    """Every question is about the documents that are handed in; only what flavors said of a text is remembered.

    `standing` are the clusters that are there without a manager group: those of the settings, and those whose group
    was freed. `made_in` tells the cluster that members of a key were made on, empty where there are none yet: it goes
    before the only cluster that there is, so that another one moves nobody who names none. A workload stays there
    whatever it names.
    """

    def __init__(
        self,
        plugins: Plugins,
        standing: Callable[[], Collection[str]] = frozenset,
        made_in: Callable[[Key], str] = _nowhere_yet,
    ) -> None:
        self._plugins, self._standing, self._made_in = plugins, standing, made_in
        self._known: dict[bytes, tuple[Role | None, str | None]] = {}

    def places(self, documents: Sequence[SpecDocument]) -> tuple[Place, ...]:
        names = self.names(documents)
        return tuple(self._place(d, names) for d in documents)

    def _place(self, document: SpecDocument, names: Sequence[str]) -> Place:
        role, named = self._facts(document.spec)
        made_in = self._made_in(document.key)
        if document.fault and made_in:
            # Managers have a cluster of their own name, and are on no other: whoever was on one is a worker.
            return Place(document.key, made_in, role or _worker(document.key), document.removed)
        if made_in and (named is None or document.key.kind is Kind.WORKLOAD):
            return Place(document.key, made_in, role, document.removed)
        if named is not None:
            return Place(document.key, named, role, document.removed)
        return Place(document.key, _only(names), role, document.removed, unclear=len(names) > 1)

    def place_of(self, spec: GroupSpec, documents: Iterable[SpecDocument]) -> Place:
        """Where a group is, or would be, with this spec."""
        document = SpecDocument(spec.key, "", 0, False, to_json(spec), ())
        return self._place(document, self.names(documents))

    def cluster_of(self, document: SpecDocument, documents: Iterable[SpecDocument]) -> str:
        """The cluster that the spec of one key asks for, without a look at most of the others."""
        _, named = self._facts(document.spec)
        return _only(self.names(documents)) if named is None else named

    def names(self, documents: Iterable[SpecDocument]) -> tuple[str, ...]:
        """All clusters, also those that are still to be formed."""
        return tuple(sorted({*self._standing(), *self.formed(documents)}))

    def formed(self, documents: Iterable[SpecDocument]) -> frozenset[str]:
        """The clusters that manager groups form."""
        facts = [self._facts(d.spec) for d in documents if d.key.kind is Kind.GROUP]
        return frozenset(named for role, named in facts if role is Role.MANAGER and named)

    def _facts(self, document: bytes) -> tuple[Role | None, str | None]:
        """Its role and the cluster that it names, None for the only one; asked of the flavor once for each text."""
        if document not in self._known:
            if len(self._known) >= TEXTS_MAX:
                self._known.clear()
            spec = spec_of(document)
            try:
                self._known[document] = (self.role(spec), self._named_cluster(spec))
            except InvalidError:
                # Its flavor takes these properties no more. The turns of its own key say so; the others go on.
                return None, ""
        return self._known[document]

    def machines(self, cluster: str, documents: Sequence[SpecDocument]) -> int:
        """How many machines the groups of a cluster ask for, those that are being removed left out."""
        on_it = {p.key for p in self.places(documents) if p.cluster == cluster and not p.removed}
        specs = [spec_of(d.spec) for d in documents if d.key in on_it]
        return sum(s.allocation.count for s in specs if isinstance(s, GroupSpec))

    def membership(self, spec: GroupSpec) -> Membership | None:
        """What the group's machines are in a Swarm; None where its flavor joins none or is not there."""
        try:
            flavor = self._plugins.flavor(spec.flavor.plugin)
        except NotFoundError:
            return None
        return flavor.membership(spec.flavor.properties) if can(flavor, Joins) else None

    def role(self, spec: Spec) -> Role | None:
        """What the machines of a group are in a Swarm; None for workloads and for groups that join none."""
        membership = self.membership(spec) if isinstance(spec, GroupSpec) else None
        return membership.role if membership else None

    def needs_new_machines(self, old: GroupSpec, new: GroupSpec) -> bool:
        """Whether machines of the old spec would be OUTDATED under the new one."""
        return fingerprint(old) != fingerprint(new) and self.replace_sha(old) != self.replace_sha(new)

    def is_current(self, machine: InstanceDescription, spec: GroupSpec, before: SpecDocument) -> bool:
        """Whether this machine of the group `before` would stay as it is under the spec: planning.census.is_current."""
        made, needs = made_of(machine.tags, spec, first_spec(before)), machine.tags.get(REPLACE_TAG, "")
        return made == fingerprint(spec) or (bool(needs) and needs == self.replace_sha(spec))

    def replace_sha(self, spec: GroupSpec) -> str:
        """The hash of only what needs a new machine."""
        return replace_sha(spec, self._plugins.instance(spec.instance.plugin), self._plugins.flavor(spec.flavor.plugin))

    def _named_cluster(self, spec: Spec) -> str | None:
        if not isinstance(spec, GroupSpec):
            return spec.cluster or None
        membership = self.membership(spec)
        if membership is None:
            return ""
        if membership.role is Role.MANAGER:
            return membership.cluster or spec.id
        return "" if membership.elsewhere else membership.cluster or None


def _worker(key: Key) -> Role | None:
    return Role.WORKER if key.kind is Kind.GROUP else None


def _only(names: Sequence[str]) -> str:
    """The only cluster that there is; empty where there are none or more."""
    return names[0] if len(names) == 1 else ""


def why_astray(place: Place, record: Record, names: Sequence[str]) -> str:
    """Why it can't be told which Swarm a group of workers is of, or where that is; empty where it can."""
    if place.role is not Role.WORKER or not (place.unclear or record.made_in):
        return ""
    if place.unclear:
        return unplaced("", names) + (", or free the group" if place.removed else "")
    if place.cluster in names or place.cluster != record.made_in:
        return ""
    return (
        f"its machines joined cluster {place.cluster}, which no longer exists. Add it to the settings again, set "
        "Cluster to another one (this replaces the machines), or free the group. If the cluster was only renamed, "
        "free the group and apply it again"
    )


def removed_first(place: Place, places: Sequence[Place]) -> str:
    """What has to go before this group does: workloads, then workers, then managers (semantics.md N40)."""
    others = [p for p in places if p.cluster == place.cluster and p.key != place.key and place.cluster]
    first = [p for p in others if p.key.kind is Kind.WORKLOAD and p.removed]
    if place.role is Role.MANAGER:
        first = others
    return f"{', '.join(str(p.key) for p in first)} must be deleted first" if first else ""
