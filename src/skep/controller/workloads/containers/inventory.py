"""Lists a workload's containers on all engines of a cluster, and corrects stale listings.

An engine may be unreachable, and a classic Swarm answers from a cache (F9). A container that vanishes, reappears or
runs again after an exit is therefore inspected by ID before the listing is trusted. Unowned containers with the
workload's name are listed too.
"""

import asyncio
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from skep.controller.clusters.static import PROBES_MIN, Brake, Silence, StaticClusters, judge
from skep.controller.loop import cohorts
from skep.controller.workloads.containers.engine_choices import EngineChoices
from skep.controller.workloads.containers.engine_listings import NO_LISTING, EngineListings, ListingCalls, WholeListing
from skep.controller.workloads.containers.kept_volumes import KeptVolumes
from skep.model.docker.engine import KILLED_CODE, ClusterSnapshot, Container
from skep.model.errors import UnavailableError
from skep.model.state import Life
from skep.planner.render import container_spec, service_spec

# --- Unreachable nodes of a classic Swarm


@dataclass(frozen=True, slots=True)
class NodeOutages:
    """Unreachable and lost nodes, by name. `partitioned`: too many are unreachable to declare more lost (W36)."""

    silent: frozenset[str] = frozenset()
    lost: frozenset[str] = frozenset()
    partitioned: bool = False


class DownNodes:
    """Tracks the nodes whose containers a classic Swarm lists as Host Down. These containers may still run.

    Like an engine, a node is first unreachable and then lost (W35). The timers restart with the process.
    """

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._since_s: dict[str, float] = {}
        self._lost: frozenset[str] = frozenset()
        self._brake = Brake()

    def listed(self, down: Collection[str]) -> None:
        """Set the nodes that are down. The manager has already retried them."""
        now_s = self._now_s()
        self._since_s = {node: self._since_s.get(node, now_s) for node in down}
        self._lost &= set(down)

    def judged(self, nodes: Mapping[str, bool]) -> NodeOutages:
        """Classify the nodes, given whether each is reachable. Empty nodes count only to detect a partition."""
        now_s = self._now_s()
        unreached = {*self._since_s, *(node for node, reached in nodes.items() if not reached)}
        silences = [
            Silence(node, PROBES_MIN, now_s - self._since_s.get(node, now_s), node in self._lost)
            for node in sorted(unreached)
        ]
        loss = judge(silences, len(nodes.keys() | unreached), self._brake, now_s)
        self._lost = loss.lost
        self._brake = loss.brake
        return NodeOutages(frozenset(self._since_s) - loss.lost, loss.lost, loss.partitioned)


# --- The cache of a classic Swarm

CLASSIC_AGE_S = 75.0
"""A classic Swarm refreshes its cache within a minute. The rest allows for the request to the engine."""

REMEMBERED_MAX = 2000
"""Maximum containers and requests remembered. Fewer are created during one cache period."""


class UnlistedContainers:
    """Tracks containers that a classic Swarm's cached list may not show yet (semantics.md 5.4).

    age_s: maximum age of the cache; 0 for plain Engines, which have none.
    unknown_before: an earlier skep process may have just created containers.
    """

    def __init__(self, age_s: float, now_s: Callable[[], float], *, unknown_before: bool) -> None:
        self.is_possible = age_s > 0
        self._age_s = age_s
        self._now_s = now_s
        self._since_start_s = now_s() + age_s if unknown_before else now_s()
        self._made: dict[str, float] = {}
        self._unanswered: dict[str, float] = {}
        self._missed: dict[str, float] = {}

    def made(self, container: str, request: str) -> None:
        """Record a new container that the cache may not show yet."""
        if not self.is_possible:
            return
        for name in (container, request):
            self._made.setdefault(name, self._now_s() + self._age_s)
        while len(self._made) > REMEMBERED_MAX:
            del self._made[next(iter(self._made))]

    def unanswered(self, request: str) -> None:
        """Record a creation whose result is unknown until the cache refreshes (W26)."""
        if self.is_possible:
            self._unanswered[request] = self._now_s() + self._age_s

    def listed(self, requests: Collection[str], containers: Collection[str]) -> None:
        """Drop listed and expired entries. Missing containers stay longer, so that `misses` sees them expire."""
        now_s = self._now_s()
        self._unanswered = {r: s for r, s in self._unanswered.items() if s > now_s and r not in requests}
        self._missed = {c: s for c, s in self._missed.items() if s > now_s - self._age_s and c not in containers}

    def misses(self, container: str) -> bool:
        """Whether a container that vanished without an event may still exist.

        A manager's cache is empty after it restarts or reconnects to an engine.
        """
        if not self.is_possible:
            return False
        until_s = self._missed.setdefault(container, self._now_s() + self._age_s)
        if until_s <= self._now_s() or len(self._missed) > REMEMBERED_MAX:
            del self._missed[container]
            return False
        return True

    def may_hide(self, container: str) -> bool:
        """Whether the container is too new for the cache."""
        return self._made.get(container, 0.0) > self._now_s()

    def may_be_done(self, request: str) -> bool:
        """Whether the request may have created a container that is not listed yet."""
        until_s = max(self._since_start_s, self._unanswered.get(request, 0.0), self._made.get(request, 0.0))
        return until_s > self._now_s()

    def any(self) -> bool:
        """Whether unknown containers may be missing from the list."""
        return max([self._since_start_s, *self._unanswered.values()]) > self._now_s()


# --- Listings

ENDED = frozenset({"exited", "dead"})
"""States of containers that have exited."""

GONE_MAX = 1000
"""Removed containers remembered per engine. Fewer are removed during one cache period (60 s)."""


@dataclass(slots=True)
class _EngineCache:
    """The known containers of one engine, by ID. `gone` holds the IDs of removed ones."""

    containers: dict[str, Container] = field(default_factory=dict)
    gone: dict[str, None] = field(default_factory=dict)

    def doubts(self, listed: Container) -> bool:
        """Whether the listed state looks stale: the container was removed, or was further along in its lifecycle."""
        known = self.containers.get(listed.id)
        return listed.id in self.gone or (known is not None and _stage(listed) < _stage(known))

    def with_cause(self, listed: Container) -> Container:
        """Add what an inspection has told about the container's exit."""
        known = self.containers.get(listed.id)
        is_told = known is not None and known.oom_killed is not None and known.exit_code == listed.exit_code
        return replace(listed, oom_killed=known.oom_killed) if known and is_told else listed

    def drop(self, container: str) -> None:
        self.containers.pop(container, None)
        self.gone[container] = None
        while len(self.gone) > GONE_MAX:
            del self.gone[next(iter(self.gone))]


@dataclass(frozen=True, slots=True)
class Found:
    """A container and its engine. `stale`: the engine is unreachable, and this is the last known state."""

    source: str
    container: Container
    stale: bool = False


@dataclass(frozen=True, slots=True)
class Listing:
    """A workload's containers. Other fields are as in `Observed`, and include the nodes of a classic Swarm."""

    found: tuple[Found, ...]
    silent: frozenset[str]
    unlisted: frozenset[str]
    lost: frozenset[str]
    partitioned: bool


class ClusterEngines:
    """The state that all workloads on one cluster share."""

    def __init__(self, static: StaticClusters, cluster: str) -> None:
        self.listings = EngineListings(static, cluster)
        self._choices: EngineChoices | None = None

    def choices(self, snapshot: ClusterSnapshot) -> EngineChoices:
        if self._choices is None or self._choices.snapshot is not snapshot:
            self._choices = EngineChoices(snapshot)
        return self._choices


class ContainerInventory:
    """The in-memory inventory of one workload's containers on one cluster.

    `labels` distinguish this skep's containers from others with the workload's name. `hidden` tracks those that a
    classic Swarm may not list yet.
    """

    def __init__(
        self,
        static: StaticClusters,
        cluster: str,
        workload: str,
        labels: Mapping[str, str],
        hidden: UnlistedContainers,
        shared: ClusterEngines | None = None,
    ) -> None:
        self.cluster = cluster
        self.hidden = hidden
        self.volumes = KeptVolumes(workload)
        self._static = static
        self._workload = workload
        self._labels = labels
        self._down = DownNodes(static.now_s)
        self._caches: dict[str, _EngineCache] = {}
        self._calls = ListingCalls(static, cluster)
        self._shared = shared or ClusterEngines(static, cluster)

    async def take(self, snapshot: ClusterSnapshot, busy: Collection[str] = ()) -> Listing:
        """List the reachable engines concurrently. Unreachable and late engines keep their last known containers.

        In a large cluster, only the engines that may hold a container are listed. `busy` have actions in flight.
        """
        cohort = cohorts.current()
        is_large = self._static.is_large(self.cluster)
        shares = cohort is not None and (is_large or len(cohort.page(self._workload)) > 1)
        whole = await self._shared.listings.of_cohort(cohort) if cohort and shares else NO_LISTING
        late = whole.silent
        if is_large:
            late = late | await self._shared.listings.catch_up()
        choices = self._shared.choices(snapshot)
        sources = self._holding(choices, busy) if is_large else list(choices.order)
        asked = [source for source in sources if source not in choices.away and source not in late]
        answers = await self._answers(asked, whole)
        lost = choices.lost
        silent = (choices.away | late | {source for source in asked if not answers[source]}) - lost
        found = self._found([source for source in sources if source not in lost], silent)
        unlisted = set(sources) - choices.away if self.hidden.any() else set(filter(self._is_unlisted, silent))
        away = self._away(snapshot)
        there = tuple(f for f in found if f.container.node not in away.lost)
        partitioned = snapshot.partitioned or away.partitioned
        return Listing(there, silent | away.silent, frozenset(unlisted), lost | away.lost, partitioned)

    async def last_seen(self, snapshot: ClusterSnapshot) -> list[Container]:
        """Return the known containers. Lists them only if that has never succeeded."""
        if not self._caches:
            await self.take(snapshot)
        return [container for cache in self._caches.values() for container in cache.containers.values()]

    def _holding(self, choices: EngineChoices, busy: Collection[str]) -> list[str]:
        """The engines that may hold a container of this workload, in the order of the settings."""
        known = (source for source, cache in self._caches.items() if cache.containers)
        sources = {*known, *busy, *self._static.locations(self.cluster).of(self._workload)}
        return sorted((source for source in sources if source in choices.order), key=choices.order.__getitem__)

    def _is_unlisted(self, source: str) -> bool:
        """Whether the engine may hold containers that this process has never seen."""
        if source in self._caches:
            return False
        locations = self._static.locations(self.cluster)
        is_empty = source in locations.listed and source not in locations.of(self._workload)
        return not (is_empty and self._static.is_large(self.cluster))

    async def _answers(self, sources: Sequence[str], whole: WholeListing) -> Mapping[str, bool]:
        """Update the inventory, and return whether each engine responded in time."""
        answers = {}
        calls = {}
        for source in sources:
            shared = whole.containers[source].get(self._workload, ()) if source in whole.containers else None
            if shared is not None and self._accepts(source, shared):
                answers[source] = True
            else:
                calls[source] = self._calls.answers(source, partial(self._list, source))
        return answers | dict(zip(calls, await asyncio.gather(*calls.values()), strict=True))

    def _accepts(self, source: str, answer: Sequence[Container]) -> bool:
        """Take the engine's part of a shared listing, unless a container needs a closer look."""
        cache = self._caches.get(source, _EngineCache())
        listed = self._listed(cache, answer)
        if self._doubted(cache, listed, self._static.changed(self.cluster, source, listed)):
            return False
        self._note_listed(listed)
        self._caches[source] = cache
        _merge(cache, listed, {})
        return True

    def _away(self, snapshot: ClusterSnapshot) -> NodeOutages:
        """Classify a classic Swarm's nodes. Probes the manager again to detect a partition before any is lost."""
        if not self.hidden.is_possible:
            return NodeOutages()
        away = self._down.judged({node: reached for e in snapshot.engines for node, reached in e.nodes})
        if away.silent:
            for engine in snapshot.engines:
                self._static.suspect(self.cluster, engine.source)
        return away

    def _found(self, sources: Sequence[str], silent: Collection[str]) -> tuple[Found, ...]:
        """Return each container once, preferring reachable sources. An engine may be configured under two URLs."""
        found: dict[str, Found] = {}
        for source in sorted(sources, key=lambda s: s in silent):
            for container in self._cache(source).containers.values():
                found.setdefault(container.id, Found(source, container, stale=source in silent))
        return tuple(found.values())

    def made(self, source: str, container: Container) -> None:
        """Record a new container, overriding stale listings. An engine's first listing is always trusted."""
        self.hidden.made(container.id, container.labels.get(container_spec.REQUEST_LABEL, ""))
        if self._static.is_large(self.cluster):
            self._static.locations(self.cluster).note(source, self._workload)
        cache = self._caches.get(source)
        if cache is not None and not cache.doubts(container):
            cache.containers[container.id] = container

    def started(self, source: str, container: str) -> None:
        """Record a start, overriding stale listings. Health is `starting` until the engine reports it (W42)."""
        cache = self._cache(source)
        if container in cache.containers:
            self.made(source, replace(cache.containers[container], state="running", health="starting"))

    def removed(self, source: str, container: str) -> None:
        """Record a removal, overriding stale listings."""
        if source in self._caches:
            self._caches[source].drop(container)

    def _cache(self, source: str) -> _EngineCache:
        return self._caches.get(source) or _EngineCache()

    async def _list(self, source: str) -> None:
        """List the workload's containers on one engine, inspect the doubtful ones, and update the inventory."""
        engine = self._static.engine(self.cluster, source)
        answer = await engine.containers({service_spec.STATE_LABEL: self._workload})
        # Read after the response, to include containers created or removed during the request.
        cache = self._caches.get(source, _EngineCache())
        listed = self._listed(cache, answer)
        self._note_listed(listed)
        doubted = self._doubted(cache, listed, self._static.pop_changed(self.cluster, source, listed))
        looks = await asyncio.gather(*(self._inspect(source, cache.containers.get(id) or listed[id]) for id in doubted))
        self._caches[source] = cache
        _merge(cache, listed, dict(zip(doubted, looks, strict=True)))

    def _listed(self, cache: _EngineCache, answer: Sequence[Container]) -> dict[str, Container]:
        """Keep the containers of an engine's answer that matter to this workload, by ID."""
        return {c.id: cache.with_cause(c) for c in answer if _counts(c) and self._concerns(c)}

    def _note_listed(self, listed: Mapping[str, Container]) -> None:
        self.hidden.listed({c.labels.get(container_spec.REQUEST_LABEL, "") for c in listed.values()}, listed)
        self._down.listed({c.node for c in listed.values() if not _is_node_up(c)})

    def _doubted(self, cache: _EngineCache, listed: Mapping[str, Container], changed: Collection[str]) -> list[str]:
        """The containers to inspect before a listing is trusted. `changed` had events."""
        vanished = [id for id in cache.containers if id not in listed]
        late = {*changed, *_revived(cache, listed), *self._first_seen(cache, listed)}
        late |= {id for id, c in listed.items() if c.exit_code == KILLED_CODE and c.oom_killed is None}
        return vanished + [id for id, c in listed.items() if _is_node_up(c) and (id in late or cache.doubts(c))]

    def _concerns(self, container: Container) -> bool:
        """Whether the container is ours or unowned."""
        ours = all(container.labels.get(name) == value for name, value in self._labels.items())
        return ours or container_spec.is_unowned(container)

    def _first_seen(self, cache: _EngineCache, listed: Mapping[str, Container]) -> set[str]:
        """Return new containers of a classic Swarm. Its list may be a minute old, but inspecting by ID is current."""
        return set(listed) - set(cache.containers) if self.hidden.is_possible else set()

    async def _inspect(self, source: str, known: Container) -> Container | None:
        """Inspect a container. A classic Swarm fails if the node is down, and reports uncached ones as missing."""
        try:
            found = await self._static.engine(self.cluster, source).container(known.id)
        except UnavailableError:
            if not self.hidden.is_possible:
                raise
            return _unsure_of(known)
        if found is not None or self._static.is_destroyed(self.cluster, source, known.id):
            return found
        if self.hidden.misses(known.id):
            return known if self.hidden.may_hide(known.id) else _unsure_of(known)
        return None


def _unsure_of(known: Container) -> Container:
    """Mark the container's state as unknown, unless it has exited."""
    return known if known.state in ENDED else replace(known, state="unknown")


def _is_node_up(listed: Container) -> bool:
    """Whether the container's node is reachable. A classic Swarm also lists containers that it cannot inspect."""
    return listed.state != "unknown"


def _revived(cache: _EngineCache, listed: Mapping[str, Container]) -> Iterator[str]:
    """Yield exited containers that are listed as alive: they were restarted by hand, or the listing is stale."""
    for id, container in listed.items():
        before = cache.containers.get(id)
        if before is not None and before.state in ENDED and container.state not in ENDED:
            yield id


def _merge(cache: _EngineCache, listed: Mapping[str, Container], looks: Mapping[str, Container | None]) -> None:
    """Update the inventory. Inspections and skep's own recent actions override the listing."""
    for id, container in listed.items():
        if not cache.doubts(container) and cache.containers.get(id) != container:
            cache.containers[id] = container
    for id, found in looks.items():
        if found is None or not _counts(found):
            cache.drop(id)
        else:
            cache.containers[id] = found
            cache.gone.pop(id, None)


def _stage(container: Container) -> int:
    """Return the lifecycle stage: created, running or exited."""
    return _STAGES.get(container_spec.life_of(container), 1)


_STAGES = {Life.STOPPED: 0, Life.RUNNING: 1, Life.DEAD: 2}


def _counts(container: Container) -> bool:
    """Whether to count the container. Swarm tasks and containers being removed are ignored (W29)."""
    return container.state != "removing" and not container_spec.is_task(container)
