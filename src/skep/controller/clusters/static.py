"""Tracks the engines of static clusters: their kind, and whether they are reachable, unreachable or lost.

Static clusters are defined in the settings. Their engines are probed on demand and rarely, since any successful call
proves that an engine is reachable. A *source* is an engine's name within its cluster. An unreachable engine is
*silent*. After long enough it is *lost*, and its containers are replaced elsewhere.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field, replace
from math import inf
from urllib.parse import urlsplit

from skep.controller.clusters.container_locations import ContainerLocations
from skep.controller.loop.turnstile import Turnstile
from skep.model.docker.engine import ClusterKind, ClusterSnapshot, EngineInfo, EngineState, StaticCluster
from skep.model.errors import NotFoundError, SkepError, UnavailableError
from skep.model.state import FEW_ENGINES
from skep.planner.explain.swarm_outage import ManagerFailure, ManagerFault, failure_of
from skep.ports import Clock, Engine, Engines
from skep.system.logs import log

# --- Lost engines and partitions

# An engine is lost once both limits are reached: failed probes and seconds unreachable (W35).
PROBES_MIN = 3
SILENCE_MIN_S = 30.0

SILENT_MAX_PERCENT = 55
"""If more of a cluster's engines are unreachable, skep assumes a network partition (W36)."""


@dataclass(frozen=True, slots=True)
class Silence:
    """An unreachable engine. `lost`: it was already declared lost."""

    source: str
    failed_probes: int
    silent_s: float
    lost: bool = False


@dataclass(frozen=True, slots=True)
class Brake:
    """The guard against network partitions (W36). While it is `on`, no engine of the cluster is declared lost.

    `released_s` is when it last turned off.
    """

    on: bool = False
    released_s: float = -inf

    def turned(self, on: bool, now_s: float) -> "Brake":
        return Brake(on, now_s if self.on and not on else self.released_s)


@dataclass(frozen=True, slots=True)
class Loss:
    """The lost engines. `partitioned`: the brake prevented a loss. `brake` is the input for the next call."""

    lost: frozenset[str]
    partitioned: bool
    brake: Brake


def judge(silences: Sequence[Silence], engines: int, brake: Brake, now_s: float) -> Loss:
    """Decide which unreachable engines are lost. `engines` is the size of the whole cluster.

    A partition never affects all engines at exactly the same time. Newly unreachable engines therefore count towards
    the brake, and all timeouts restart when it is released. A lost engine stays lost until it responds.
    """
    before = frozenset(s.source for s in silences if s.lost)
    due = frozenset(s.source for s in silences if _is_due(s, s.silent_s))
    brake = brake.turned(len(silences) * 100 > engines * SILENT_MAX_PERCENT, now_s)
    if brake.on:
        return Loss(before, bool(due - before), brake)
    free_s = now_s - brake.released_s
    return Loss(before | {s.source for s in silences if _is_due(s, min(s.silent_s, free_s))}, False, brake)


def due_s(silent_since_s: float, brake: Brake) -> float:
    """Return when an unreachable engine counts as lost, provided that its probes fail and the brake is off."""
    return max(silent_since_s, brake.released_s) + SILENCE_MIN_S


def _is_due(silence: Silence, silent_s: float) -> bool:
    return silence.failed_probes >= PROBES_MIN and silent_s >= SILENCE_MIN_S


# --- Probing


TRUST_S = 35.0
"""Probe interval for a reachable engine, slightly longer than a resync.

Its kind rarely changes (`docker swarm init`), and GET /info runs three programs on its host.
"""

PROBE_S = 3.0
"""Probe interval for an unreachable engine. PROBES_MIN probes must fit into SILENCE_MIN_S."""

PROBE_TIMEOUT_S = 10.0
"""The timeout of one probe. Three probes that time out take SILENCE_MIN_S."""

PROBE_WAIT_S = 2.0
"""How long callers wait for a recently started probe. They do not wait if the previous probe failed."""

BATCH_S = 0.2
"""In a large cluster, probes start and changes are announced at most this often, since either visits every engine."""

EVENTS_MAX = 1000
"""Container events remembered per engine. This exceeds the containers that skep runs on one."""


REASONS_MAX = 10
"""Maximum distinct errors logged per outage. Some error texts differ every time."""


@dataclass(slots=True)
class _Endpoint:
    """The probe state of one engine.

    due_s, asked_s: time of the next probe, and of the start of the last one.
    heard_s: time of the last successful call other than a probe.
    silent_since_s, failed_probes, reasons: describe the current outage.
    other_swarm: the ID of its Swarm, if that is not the cluster's. It then counts as unreachable.
    failure: why its last probe found no manager of the cluster's Swarm.
    with_events, destroyed: the IDs of containers with recent events, oldest first.
    """

    state: EngineState
    due_s: float = float("-inf")
    asked_s: float = float("-inf")
    heard_s: float = float("-inf")
    silent_since_s: float | None = None
    failed_probes: int = 0
    other_swarm: str = ""
    failure: ManagerFailure | None = None
    reasons: set[str] = field(default_factory=set)
    probe: asyncio.Task[None] | None = None
    with_events: dict[str, None] = field(default_factory=dict)
    destroyed: dict[str, None] = field(default_factory=dict)


@dataclass(slots=True)
class _Cluster:
    """The probe state of a cluster.

    silent: the engines that are in an outage.
    snapshot: the current state, until an engine's state changes. `shown` is the last one that was announced.
    probing, probed_s, announcing, wakes: the batches of a large cluster.
    swarm_id: the Swarm that its managers must belong to, or "" for any. With it, the cluster stays a Swarm.
    """

    name: str
    endpoints: dict[str, _Endpoint]
    locations: ContainerLocations
    swarm_id: str = ""
    silent: dict[str, _Endpoint] = field(default_factory=dict)
    snapshot: ClusterSnapshot | None = None
    probing: asyncio.Task[object] | None = None
    probed_s: float = -inf
    announcing: bool = False
    wakes: bool = False
    partitioned: bool = False
    brake: Brake = field(default_factory=Brake)
    shown: ClusterSnapshot | None = field(default=None)

    @property
    def is_large(self) -> bool:
        return len(self.endpoints) > FEW_ENGINES

    def update(self, endpoint: _Endpoint, state: EngineState) -> None:
        if state != endpoint.state:
            endpoint.state = state
            self.snapshot = None


class StaticClusters:
    """The engines of all static clusters. Calls `changed` with a cluster's name when its state changes.

    Unknown names and sources raise NotFoundError.
    """

    def __init__(
        self, static: Sequence[StaticCluster], engines: Engines, clock: Clock, changed: Callable[[str], None]
    ) -> None:
        self._engines = engines
        self._clock = clock
        self._changed = changed
        self._turnstile = Turnstile()
        self._clusters: dict[str, _Cluster] = {}
        for cluster in static:
            endpoints = _endpoints(cluster)
            self._clusters[cluster.name] = _Cluster(cluster.name, endpoints, ContainerLocations(endpoints))
        self.taken_over: set[str] = set()
        """The clusters whose managers a group of hosts holds. They do not count as static while it does."""
        self.second_names: dict[str, str] = {}
        """The clusters that are hidden because their Swarm has another name, with that name (`identities.py`)."""

    def names(self) -> tuple[str, ...]:
        """Return the cluster names in the order of the settings."""
        return tuple(filter(self.has, self._clusters))

    def declared(self) -> tuple[str, ...]:
        """Like `names`, but with the second names."""
        return tuple(name for name in self._clusters if name not in self.taken_over)

    def has(self, name: str) -> bool:
        """Whether the cluster counts as static: it is in the settings, and neither taken over nor a second name."""
        return name in self._clusters and name not in self.taken_over and name not in self.second_names

    def defines(self, name: str) -> bool:
        """Whether the settings have the cluster, even if it is taken over."""
        return name in self._clusters

    def swarm_id(self, name: str) -> str:
        """Return the ID of the Swarm that the cluster must be, or ""."""
        return self._cluster(name).swarm_id

    def expect(self, name: str, swarm_id: str) -> None:
        """Use only the managers of this Swarm from now on. "" admits any."""
        cluster = self._cluster(name)
        if swarm_id == cluster.swarm_id:
            return
        cluster.swarm_id = swarm_id
        cluster.snapshot = None
        for endpoint in cluster.endpoints.values():
            is_outside = endpoint.failure is not None and endpoint.failure.fault is ManagerFault.NO_SWARM
            if is_outside or endpoint.other_swarm or endpoint.state.cluster_id not in ("", swarm_id):
                endpoint.due_s = -inf
                endpoint.failed_probes = 0
                endpoint.other_swarm = ""

    def forget_swarm(self, name: str) -> None:
        """Let the next probes decide on the cluster's kind, as at the first start."""
        self.expect(name, "")
        cluster = self._cluster(name)
        for endpoint in cluster.endpoints.values():
            endpoint.due_s = -inf
            endpoint.failure = None
            cluster.update(endpoint, EngineState(endpoint.state.source, endpoint.state.endpoint))

    def failures(self, name: str) -> list[ManagerFailure]:
        """Describe the endpoints that do not respond as managers."""
        return [
            endpoint.failure or ManagerFailure(source, ManagerFault.SILENT)
            for source, endpoint in self._cluster(name).endpoints.items()
            if not (endpoint.state.answers and endpoint.state.kind is ClusterKind.SWARM)
        ]

    def other_swarm(self, name: str) -> str:
        """Return the ID of another Swarm if only its managers respond, otherwise ""."""
        endpoints = self._cluster(name).endpoints.values()
        if any(e.state.answers and e.state.kind is ClusterKind.SWARM for e in endpoints):
            return ""
        return next((e.other_swarm for e in endpoints if e.other_swarm), "")

    async def snapshot(self, name: str) -> ClusterSnapshot:
        """Probe the engines that are due, concurrently, and return the cluster's state.

        Concurrent callers share a probe. Results later than PROBE_WAIT_S are reported through `changed`.
        """
        cluster = self._cluster(name)
        if not cluster.is_large:
            awaited: Sequence[asyncio.Task[object]] = self._probes(cluster)
        else:
            if self.now_s() >= cluster.probed_s + BATCH_S:
                cluster.probed_s = self.now_s()
                if probes := self._probes(cluster):
                    cluster.probing = asyncio.create_task(
                        asyncio.wait(probes, timeout=PROBE_WAIT_S), name=f"ask {name}"
                    )
            awaited = [cluster.probing] if cluster.probing and not cluster.probing.done() else []
        if awaited:
            await asyncio.wait(awaited, timeout=PROBE_WAIT_S)
            await self._turnstile.enter()
        return self.known(name)

    def _probes(self, cluster: _Cluster) -> list[asyncio.Task[None]]:
        return [task for e in cluster.endpoints.values() if (task := self._probe(cluster, e)) is not None]

    def known(self, name: str) -> ClusterSnapshot:
        """Return the cluster's state without probing. It stays the same object until the state changes."""
        cluster = self._cluster(name)
        self._judge(cluster)
        return _snapshot(cluster)

    def is_large(self, name: str) -> bool:
        return self._cluster(name).is_large

    def answers(self, name: str, source: str) -> bool:
        return self._endpoint(name, source).state.answers

    def locations(self, name: str) -> ContainerLocations:
        return self._cluster(name).locations

    def announce(self, name: str) -> None:
        """Call `changed` for a large cluster, even if its state is the same. Calls within BATCH_S are merged."""
        cluster = self._cluster(name)
        cluster.wakes = True
        self._notify(cluster)

    def engine(self, name: str, source: str) -> Engine:
        return self._engines.engine(self._endpoint(name, source).state.endpoint)

    def doubt(self, name: str, source: str, reason: str) -> None:
        """Mark an engine unreachable after a failed call or a broken event stream."""
        cluster = self._cluster(name)
        endpoint = self._endpoint(name, source)
        if endpoint.silent_since_s is not None:
            return
        self._mark_unreachable(cluster, endpoint, reason, self._clock.monotonic_s())
        endpoint.due_s = endpoint.asked_s + PROBE_S
        self._notify(cluster)

    def suspect(self, name: str, source: str) -> None:
        """Schedule an early probe, without marking the engine unreachable."""
        endpoint = self._endpoint(name, source)
        endpoint.due_s = min(endpoint.due_s, endpoint.asked_s + PROBE_S)

    def mark_changed(self, name: str, source: str, container: str) -> None:
        """Record a container event that listings may not reflect yet."""
        _remember(self._endpoint(name, source).with_events, container)

    def destroyed(self, name: str, source: str, container: str) -> None:
        """Record a destroy event. Listings may still show the container."""
        self.mark_changed(name, source, container)
        _remember(self._endpoint(name, source).destroyed, container)

    def is_destroyed(self, name: str, source: str, container: str) -> bool:
        """Whether a recent event reported the container as destroyed."""
        return container in self._endpoint(name, source).destroyed

    def changed(self, name: str, source: str, among: Collection[str]) -> list[str]:
        """Return the containers in `among` that had events."""
        with_events = self._endpoint(name, source).with_events
        return sorted(container for container in among if container in with_events)

    def pop_changed(self, name: str, source: str, among: Collection[str]) -> list[str]:
        """Like `changed`, but clears the events. The caller inspects each container."""
        taken = self.changed(name, source, among)
        for container in taken:
            del self._endpoint(name, source).with_events[container]
        return taken

    def heard(self, name: str, source: str) -> None:
        """Record a successful call. An engine of unknown kind still needs a probe to become reachable."""
        cluster = self._cluster(name)
        endpoint = self._endpoint(name, source)
        endpoint.heard_s = self._clock.monotonic_s()
        if endpoint.silent_since_s is None or not endpoint.state.heard:
            return
        self._mark_reachable(cluster, endpoint)
        endpoint.due_s = min(endpoint.due_s, self._clock.monotonic_s() + TRUST_S)
        self._notify(cluster)

    def now_s(self) -> float:
        """Return the monotonic time."""
        return self._clock.monotonic_s()

    def silences(self, name: str) -> dict[str, float]:
        """Return how many seconds each unreachable engine has been unreachable."""
        now_s = self.now_s()
        endpoints = self._cluster(name).silent
        return {s: now_s - e.silent_since_s for s, e in endpoints.items() if e.silent_since_s is not None}

    def losses(self, name: str) -> dict[str, float]:
        """Return the monotonic time at which each unreachable engine counts as lost."""
        cluster = self._cluster(name)
        since = {source: e.silent_since_s for source, e in cluster.silent.items()}
        return {source: due_s(since_s, cluster.brake) for source, since_s in since.items() if since_s is not None}

    def _cluster(self, name: str) -> _Cluster:
        if name not in self._clusters:
            raise NotFoundError(f"the settings have no cluster {name}")
        return self._clusters[name]

    def _endpoint(self, name: str, source: str) -> _Endpoint:
        endpoints = self._cluster(name).endpoints
        if source not in endpoints:
            raise NotFoundError(f"cluster {name} of the settings has no engine {source}")
        return endpoints[source]

    def _probe(self, cluster: _Cluster, endpoint: _Endpoint) -> asyncio.Task[None] | None:
        """Start a probe if one is due. Returns the running probe if the caller should wait for it."""
        known_silent = endpoint.failed_probes > 0
        now_s = self._clock.monotonic_s()
        if endpoint.probe is None and now_s >= endpoint.due_s:
            endpoint.asked_s = now_s
            endpoint.probe = asyncio.create_task(self._ask(cluster, endpoint), name=f"ask {endpoint.state.endpoint}")
        return None if known_silent or now_s >= endpoint.asked_s + PROBE_WAIT_S else endpoint.probe

    async def _ask(self, cluster: _Cluster, endpoint: _Endpoint) -> None:
        try:
            answer = await ask_info(self._engines, endpoint.state.endpoint, PROBE_TIMEOUT_S)
        finally:
            endpoint.probe = None
        endpoint.failure = failure_of(endpoint.state.source, answer, cluster.swarm_id)
        if isinstance(answer, SkepError):
            self._failed(cluster, endpoint, str(answer))
        else:
            self._answered(cluster, endpoint, answer)
        self._notify(cluster)

    def _answered(self, cluster: _Cluster, endpoint: _Endpoint, info: EngineInfo) -> None:
        """Record a probe's response.

        An engine outside the cluster's Swarm counts as unreachable: its Docker may be stopping or starting.
        """
        state = _described(endpoint.state, info)
        if cluster.swarm_id and state.cluster_id not in ("", cluster.swarm_id):
            cluster.update(endpoint, replace(state, cluster_id="", heard=False))
            error = f"{state.endpoint} manages another Swarm ({state.cluster_id}, not {cluster.swarm_id})"
            self._failed(cluster, endpoint, error, other_swarm=state.cluster_id)
        elif cluster.swarm_id and state.kind is not ClusterKind.SWARM and info.swarm_state != "active":
            cluster.update(endpoint, replace(endpoint.state, heard=False))
            self._failed(cluster, endpoint, str(endpoint.failure))
        else:
            cluster.update(endpoint, state)
            endpoint.due_s = self._clock.monotonic_s() + TRUST_S
            endpoint.other_swarm = ""
            self._mark_reachable(cluster, endpoint)

    def _failed(self, cluster: _Cluster, endpoint: _Endpoint, error: str, other_swarm: str = "") -> None:
        """Record a failed probe. The outage counts from the start of the probe, not from its timeout."""
        endpoint.other_swarm = other_swarm
        if endpoint.silent_since_s is None:
            self._mark_unreachable(cluster, endpoint, error, max(endpoint.asked_s, endpoint.heard_s))
        endpoint.failed_probes += 1
        _set_error(cluster, endpoint, error)
        endpoint.due_s = endpoint.asked_s + PROBE_S

    def _mark_unreachable(self, cluster: _Cluster, endpoint: _Endpoint, error: str, since_s: float) -> None:
        endpoint.silent_since_s = since_s
        cluster.silent[endpoint.state.source] = endpoint
        cluster.locations.due.add(endpoint.state.source)
        cluster.update(endpoint, replace(endpoint.state, answers=False))
        _set_error(cluster, endpoint, error)

    def _mark_reachable(self, cluster: _Cluster, endpoint: _Endpoint) -> None:
        endpoint.silent_since_s = None
        endpoint.failed_probes = 0
        cluster.silent.pop(endpoint.state.source, None)
        endpoint.reasons.clear()
        cluster.update(endpoint, replace(endpoint.state, answers=True, lost=False, error=""))

    def _judge(self, cluster: _Cluster) -> None:
        """Update which engines are lost. This changes with time, even without a probe."""
        now_s = self._clock.monotonic_s()
        endpoints = cluster.endpoints
        silences = [
            Silence(source, e.failed_probes, now_s - e.silent_since_s, e.state.lost)
            for source, e in cluster.silent.items()
            if e.silent_since_s is not None
        ]
        loss = judge(silences, len(endpoints), cluster.brake, now_s)
        if loss.partitioned != cluster.partitioned:
            cluster.snapshot = None
        cluster.partitioned = loss.partitioned
        cluster.brake = loss.brake
        for source in loss.lost:
            if not endpoints[source].state.lost:
                cluster.update(endpoints[source], replace(endpoints[source].state, lost=True))

    def _notify(self, cluster: _Cluster) -> None:
        """Announce a possible change: at once, or for a large cluster within BATCH_S."""
        if not cluster.is_large:
            self._announce(cluster)
        elif not cluster.announcing:
            cluster.announcing = True
            asyncio.get_running_loop().call_later(BATCH_S, self._announce, cluster)

    def _announce(self, cluster: _Cluster) -> None:
        """Call `changed` if the cluster's state has changed, ignoring error texts."""
        wakes = cluster.wakes
        cluster.announcing = False
        cluster.wakes = False
        self._judge(cluster)
        seen = _snapshot(cluster)
        shown = replace(seen, engines=tuple(replace(e, error="") if e.error else e for e in seen.engines))
        if shown != cluster.shown:
            same = set(cluster.shown.engines) if cluster.shown and cluster.is_large else set()
            lines = [_in_words(e) for e, plain in zip(seen.engines, shown.engines, strict=True) if plain not in same]
            log.info("engines changed", cluster=cluster.name, kind=seen.kind, engines=lines)
        elif not wakes:
            return
        cluster.shown = shown
        self._changed(cluster.name)


async def ask_info(engines: Engines, endpoint: str, timeout_s: float | None) -> EngineInfo | SkepError:
    """Return an engine's info, or the error of the call."""
    try:
        async with asyncio.timeout(timeout_s):
            return await engines.engine(endpoint).info()
    except TimeoutError:
        return UnavailableError(f"{endpoint}: no response within {timeout_s or 0:.0f} s")
    except SkepError as error:
        return error


def _set_error(cluster: _Cluster, endpoint: _Endpoint, error: str) -> None:
    """Set the engine's error, and log it if it is new. The first error of an outage may not show the cause."""
    cluster.update(endpoint, replace(endpoint.state, error=error))
    if error not in endpoint.reasons and len(endpoint.reasons) < REASONS_MAX:
        endpoint.reasons.add(error)
        log.warning("an engine is unreachable", engine=endpoint.state.source, reason=error)


def _remember(known: dict[str, None], container: str) -> None:
    """Add the container, and evict the oldest above the limit."""
    known[container] = None
    while len(known) > EVENTS_MAX:
        del known[next(iter(known))]


def _endpoints(static: StaticCluster) -> dict[str, _Endpoint]:
    """Index the engines by source: the URL's host if that is unique, otherwise the whole URL."""
    urls = tuple(dict.fromkeys(static.endpoints))
    hosts = [urlsplit(url).hostname or url for url in urls]
    often = Counter(hosts)
    sources = [host if often[host] == 1 else url for host, url in zip(hosts, urls, strict=True)]
    return {s: _Endpoint(EngineState(s, url)) for s, url in zip(sources, urls, strict=True)}


def _described(state: EngineState, info: EngineInfo) -> EngineState:
    """Apply a probe's result. A manager without a quorum reports no Swarm ID, so it keeps the previous one."""
    kind = kind_of(info)
    same = state.cluster_id if kind is ClusterKind.SWARM else ""
    return replace(
        state,
        kind=kind,
        heard=True,
        id=info.id,
        cluster_id=info.cluster_id or same,
        hostname=info.name,
        version=info.version,
        api_version=info.api_version,
        operating_system=info.operating_system,
        os_type=info.os_type,
        architecture=info.architecture,
        labels=tuple(sorted(info.labels.items())),
        nodes=info.nodes,
        capacity=info.capacity,
        node_id=info.node_id,
    )


def kind_of(info: EngineInfo) -> ClusterKind:
    """Classify an engine. One that is joining or in a Swarm error state counts as a worker, and is not used."""
    if info.classic:
        return ClusterKind.CLASSIC
    if info.swarm_state in ("", "inactive"):
        return ClusterKind.ENGINE
    is_manager = info.control or bool(info.cluster_id) or info.lacks_leader
    return ClusterKind.SWARM if is_manager or info.swarm_state == "locked" else ClusterKind.WORKER


def _snapshot(cluster: _Cluster) -> ClusterSnapshot:
    if cluster.snapshot is None:
        states = tuple(e.state for e in cluster.endpoints.values())
        kind = ClusterKind.SWARM if cluster.swarm_id else _kind_of_all(states)
        cluster.snapshot = ClusterSnapshot(cluster.name, kind, states, cluster.partitioned)
    return cluster.snapshot


def _kind_of_all(states: Sequence[EngineState]) -> ClusterKind:
    """Classify a cluster. Workers listed beside managers are assumed to be demoted, and are ignored.

    Two classic managers are MIXED, because they may manage different engines.
    """
    kinds = [s.kind for s in states if s.kind is not ClusterKind.UNKNOWN]
    if not kinds:
        return ClusterKind.UNKNOWN
    if set(kinds) <= {ClusterKind.SWARM, ClusterKind.WORKER}:
        swarms = {s.cluster_id for s in states if s.cluster_id}
        if len(swarms) > 1:
            return ClusterKind.MIXED
        return ClusterKind.SWARM if ClusterKind.SWARM in kinds else ClusterKind.WORKER
    if len(set(kinds)) > 1 or kinds.count(ClusterKind.CLASSIC) > 1:
        return ClusterKind.MIXED
    return kinds[0]


def _in_words(state: EngineState) -> str:
    if not state.answers and not state.error:
        return f"{state.source} is being probed"
    if state.answers:
        return f"{state.source} is reachable"
    return f"{state.source} is lost" if state.lost else f"{state.source} is unreachable"
