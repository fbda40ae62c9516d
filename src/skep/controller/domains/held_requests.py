"""Lets the requests of a service wait in the proxies while an update has stopped it.

`planner/held_requests/` has the rules.

Nothing is stored. The hold's Swarm service is its own record, so a new leader finds it in the listings of the proxies.
"""

import asyncio
from base64 import b64decode
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from weakref import WeakValueDictionary

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.domains.held_request_checks import Held, HoldChecks
from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.supervisor import Supervisor
from skep.controller.stacks.failed_releases import release_of
from skep.controller.state.events import EventLog
from skep.controller.state.stack_history import current_deploy, stack_of
from skep.model.docker.engine import Service, Task
from skep.model.domains.held_requests import BLACKOUT_MAX_S, HOLD_LABEL, HoldEnd, hold_name, is_hold
from skep.model.errors import NotFoundError, SkepError, StaleTermError
from skep.model.json import JsonObject
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.stack import ServiceOptions
from skep.model.swarm.service_drain import is_updating
from skep.planner.domains.proxies import has_domain, is_proxy_spec
from skep.planner.domains.proxy_abilities import read_configs
from skep.planner.explain.object_problems import listing
from skep.planner.held_requests.obstacles import (
    changes_routing,
    has_blackout,
    hold_obstacle,
    is_scaled_to_zero,
    may_route_to,
    may_stop_containers,
)
from skep.planner.held_requests.progress import Blackout, Look, is_over, is_unused, why_given_up, with_look, with_update
from skep.planner.held_requests.routers import CONTROLLER_LABEL, hold_spec, pace_for
from skep.planner.releases.changes import Change
from skep.planner.render.stack_service import origin_of
from skep.planner.stacks.deploy import OPEN, Gated
from skep.planner.volumes.sites import SwarmData
from skep.ports import Clock, Engine
from skep.store.documents import SpecDocument
from skep.system.logs import log

HOLDS = "the holds of requests"
"""The name of this work in problems."""

NOT_HELD = "NotHeld"
"""The reason of the event that a hold has failed some visitors, although no plan could know that."""

POLL_S = 0.5
WITHDRAWAL_POLL_S = 0.1


@dataclass(slots=True)
class _Hold:
    """A hold that this leader has placed or found. `placed_s` is monotonic, and `blackout` None before the update.

    token: the value of its header. It is empty for an earlier leader's hold, and if its creation has failed.
    is_confirmed: all working proxies have it.
    """

    held: Held
    placed_s: float
    token: str = ""
    is_confirmed: bool = False
    blackout: Blackout | None = None


class Holds:
    """Places, follows and removes the holds of all services. Implements `RequestHolds`.

    `specs` returns the workloads that have a domain. The listeners in `on_end` get each hold that has seen a blackout.
    `rate_of` returns the recent requests per second of a service, if they are known.
    """

    def __init__(
        self,
        specs: Callable[[], Sequence[WorkloadSpec]],
        clusters: ClusterRegistry,
        checks: HoldChecks,
        rate_of: Callable[[str], float | None],
        event_log: EventLog,
        supervisor: Supervisor,
        clock: Clock,
        controller: str,
    ) -> None:
        self._specs = specs
        self._clusters = clusters
        self._checks = checks
        self._rate_of = rate_of
        self._event_log = event_log
        self._clock = clock
        self._controller = controller
        self._holds: dict[str, _Hold] = {}
        self._gated: dict[Key, int] = {}
        self._failures: dict[str, tuple[float, str]] = {}
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._tasks = KeyedTasks(supervisor, HOLDS, self._step)
        self._early = KeyedTasks(supervisor, HOLDS, self._place_early)
        self._leftovers = KeyedTasks(supervisor, HOLDS, self._take_over)
        self.on_end: list[Callable[[HoldEnd], None]] = []

    def is_holding(self, service: str) -> bool:
        """Whether all visitors of the service wait if it has no container.

        A hold on an unreachable Swarm cannot be removed. It stops counting when its visitors' time is up.
        """
        hold = self._holds.get(service)
        if hold is None or not hold.is_confirmed:
            return False
        served_s = hold.blackout.served_s if hold.blackout else hold.placed_s
        return self._clock.monotonic_s() - served_s < BLACKOUT_MAX_S

    def failure_since(self, workload: Key, since_s: float) -> str:
        """Why visitors may have got errors in the workload's last update, if that came after this wall time."""
        at_s, failure = self._failures.get(workload.name, (0.0, ""))
        return failure if at_s >= since_s else ""

    def _options_of(self, service: str) -> ServiceOptions | None:
        """The settings of the service. None if it has no domain or URL, or if skep no longer manages it."""
        return next((origin_of(spec).options for spec in self._specs() if spec.name == service), None)

    def _lock(self, service: str) -> asyncio.Lock:
        return self._locks.setdefault(service, asyncio.Lock())

    # --- The beginning

    async def gate(self, document: SpecDocument, cluster: str) -> Gated:
        """Implements `reconciler.Gate`, and never closes: place a deploy's holds beside its backup and migration."""
        if self._gated.get(document.key) == document.generation:
            return OPEN
        services = [service for service in stack_of(document.spec).contents.services if service.options.domains]
        if services:
            self._gated[document.key] = document.generation
            changes = release_of(document, cluster, current_deploy(document).images).changes()
            for service in (one for one in services if Change.CONTAINERS in changes.get(one.name, Change.NONE)):
                held = Held(cluster, str(service.body["Name"]), service.options)
                self._early.start(held.service, (held, service.body))
        return OPEN

    async def _place_early(self, work: tuple[Held, JsonObject]) -> None:
        """Try once. The update tries again, and reports a failure."""
        held, body = work
        if not has_blackout(body, held.options, 1):
            return
        async with self._lock(held.service):
            try:
                manager = await self._clusters.manager(held.cluster)
                live, tasks = await _service_with_tasks(manager, held.service)
                if live and has_blackout(body, held.options, sum(task.runs for task in tasks)):
                    await self._place(held, live, body)
            except StaleTermError:
                raise
            except SkepError as error:
                log.debug("cannot place a hold early", service=held.service, error=str(error))

    async def before_update(
        self, cluster: str, live: Service, tasks: Sequence[Task], spec: JsonObject, options: ServiceOptions
    ) -> None:
        """Place the hold that the update needs. A failure to do so is reported, and stops no release.

        A failure to remove an earlier hold does stop it, since that hold could let visitors past a new login.
        """
        if not has_domain(live):
            return
        if changes_routing(live.spec, spec) or is_scaled_to_zero(spec) or not options.hold:
            await self.end(cluster, live)
            return
        running = sum(task.runs for task in tasks) or int(live.name in self._holds)  # a hold stands in for a replica
        if not (may_stop_containers(live.spec, spec) and has_blackout(spec, options, running)):
            return
        async with self._lock(live.name):
            try:
                failure = await self._place(Held(cluster, live.name, options), live, spec)
            except StaleTermError:
                raise
            except SkepError as error:
                failure = str(error)
            if hold := self._holds.get(live.name):
                hold.blackout = with_update(hold.blackout, tasks, self._clock.monotonic_s())
        self._failures.pop(live.name, None)
        if failure:
            message = f"its requests may not have waited for the new container: {failure}"
            self._failures[live.name] = self._clock.wall_s(), message
            await self._report(live.name, message)

    async def _place(self, held: Held, live: Service, spec: JsonObject) -> str:
        """Place the service's hold unless it has one, and wait for the proxies. Returns why it may not work, or "".

        An obstacle ends an earlier hold. It is not returned, because the plan has named it.
        """
        manager = await self._clusters.manager(held.cluster)
        others = [service.spec for service in await manager.services() if service.name != held.service]
        if hold_obstacle(live.spec, spec, held.options, others):
            await self._remove(held.cluster, held.service)
            return ""
        hold = self._holds.get(held.service)
        if hold and hold.is_confirmed:
            return ""
        if not await self._checks.proxies.of(held.cluster, held.service):
            return "skep finds no running proxy that shares a network with it"
        if hold is None or not hold.token:
            if config := await _config_with_router(manager, held, others):
                return f"the proxy's config {config} may have a router for it, whose middlewares a hold would skip"
            connections = await self._checks.connections(held)
            if cut_off := [node for node, has_connected in connections.items() if not has_connected]:
                return f"the proxy on {listing(cut_off)} cannot connect to {held.service}:{held.options.port}"
            hold = await self._create(manager, held, live)
        lacking = await self._checks.lacking(held, hold.token, self._clock.monotonic_s() - hold.placed_s)
        hold.is_confirmed = not lacking
        return f"the proxy on {listing(lacking)} has not confirmed that it holds requests" if lacking else ""

    async def _create(self, manager: Engine, held: Held, live: Service) -> _Hold:
        """Create the hold's service. Its token is new, because a proxy may still have the last hold."""
        await self._remove(held.cluster, held.service)
        hold = _Hold(held, self._clock.monotonic_s())
        self._follow(hold)  # first, because a creation that fails may still take effect
        token = f"{self._clock.wall_s():.3f}"
        pace = pace_for(self._rate_of(held.service))
        await manager.create_service(hold_spec(live.spec, held.options, self._controller, token, pace), "")
        hold.token = token
        return hold

    def note_listing(self, cluster: str, swarm: SwarmData) -> None:
        """Take over the holds in a listing of the Swarm that this leader does not know."""
        for service in filter(self._is_own, swarm.services):
            if (name := service.labels[HOLD_LABEL]) not in self._holds:
                self._leftovers.start(name, (cluster, name))

    async def _take_over(self, work: tuple[str, str]) -> None:
        """Follow an earlier leader's hold to its end, since visitors may be waiting on it."""
        cluster, service = work
        async with self._lock(service):
            found = await self._find(cluster, service)
            if found is None or service in self._holds:
                return
            options = self._options_of(service)
            age_s = max(0.0, self._clock.wall_s() - found.created_s)
            if options is None or not options.domains or age_s >= BLACKOUT_MAX_S:
                await self._remove(cluster, service)
                return
            _, tasks = await _service_with_tasks(await self._clusters.manager(cluster), service)
            placed_s = self._clock.monotonic_s() - age_s
            blackout = with_update(None, [task for task in tasks if task.created_s < found.created_s], placed_s)
            self._follow(_Hold(Held(cluster, service, options), placed_s, blackout=blackout))

    async def until_withdrawn(self, service: str) -> bool:
        """Wait until no proxy can connect to the held service. False if a proxy cannot tell, or the hold has ended."""
        while (hold := self._holds.get(service)) and self.is_holding(service):
            proxies = await self._checks.proxies.of(hold.held.cluster, service) or ()
            connections = await self._checks.connections(hold.held)
            if not proxies or len(connections) < len(proxies):
                return False
            if not any(connections.values()):
                return True
            await self._clock.sleep(WITHDRAWAL_POLL_S)
        return False

    # --- The end

    def _follow(self, hold: _Hold) -> None:
        self._holds[hold.held.service] = hold
        self._tasks.start(hold.held.service, hold.held.service)
        self._tasks.wake(hold.held.service)

    async def _step(self, service: str) -> float | None:
        """Look at a held service once, and remove its hold if that is over."""
        if (hold := self._holds.get(service)) is None:
            return None
        if self._options_of(service) is None:  # at once, because no later leader would look for this hold
            async with self._lock(service):
                await self._remove(hold.held.cluster, service)
            return None
        blackout = hold.blackout
        look = await self._look(hold.held, is_stopped=blackout is not None)
        async with self._lock(service):
            if self._holds.get(service) is not hold or hold.blackout is not blackout:
                return POLL_S  # an update was sent meanwhile, so the look is out of date
            hold.blackout = with_look(blackout, look) if blackout else None
            if not (is_over(hold.blackout, look) if hold.blackout else is_unused(hold.placed_s, look)):
                return POLL_S
            await self._remove(hold.held.cluster, service)
        if blackout and not look.is_serving:
            await self._report(service, f"{why_given_up(blackout, look)}, so its visitors no longer wait")
        return None

    async def _look(self, held: Held, *, is_stopped: bool) -> Look:
        """Observe the service. Only after its stop are the proxies asked whether it serves."""
        manager = await self._clusters.manager(held.cluster)
        live, tasks = await _service_with_tasks(manager, held.service)
        is_serving = any(task.runs for task in tasks)
        is_certain = True
        if is_serving and is_stopped:
            connections = await self._checks.connections(held)
            is_serving = all(connections.values()) if connections else await self._checks.answers(held)
            is_certain = bool(connections) or not held.options.middlewares
        return Look(self._clock.monotonic_s(), tasks, live is not None and is_updating(live), is_serving, is_certain)

    async def end(self, cluster: str, live: Service) -> None:
        """Remove the service's hold, whichever leader has placed it."""
        if has_domain(live):
            async with self._lock(live.name):
                await self._remove(cluster, live.name)

    async def _remove(self, cluster: str, service: str) -> None:
        """Remove the hold's service, if it exists. Requests that are waiting in a proxy go on waiting."""
        if found := await self._find(cluster, service):
            with suppress(NotFoundError):
                await (await self._clusters.manager(cluster)).remove_service(found.id)
        hold = self._holds.pop(service, None)
        if hold and hold.is_confirmed and hold.blackout and hold.blackout.longest:
            began_s, length_s = hold.blackout.longest
            stopped_s = self._clock.wall_s() - (self._clock.monotonic_s() - began_s)
            for note_end in self.on_end:
                note_end(HoldEnd(service, stopped_s, length_s, is_answered=not hold.blackout.is_open))

    async def _find(self, cluster: str, service: str) -> Service | None:
        manager = await self._clusters.manager(cluster)
        return next(filter(self._is_own, await manager.services({"name": [hold_name(service)]})), None)

    def _is_own(self, service: Service) -> bool:
        return is_hold(service) and service.labels.get(CONTROLLER_LABEL) == self._controller

    async def _report(self, service: str, message: str) -> None:
        await self._event_log.announce(str(Key(Kind.WORKLOAD, service)), NOT_HELD, message)


async def _config_with_router(manager: Engine, held: Held, specs: Sequence[JsonObject]) -> str:
    """The name of a config in which one of the proxies among `specs` may have a router for the service, or ""."""
    for name in (name for proxy in filter(is_proxy_spec, specs) for name in read_configs(proxy)):
        content = b64decode(str((await manager.config(name)).spec.get("Data", "")))
        if may_route_to(content.decode(errors="replace"), held.service, held.options):
            return name
    return ""


async def _service_with_tasks(manager: Engine, name: str) -> tuple[Service | None, Sequence[Task]]:
    live = next((service for service in await manager.services({"name": [name]}) if service.name == name), None)
    return live, await manager.tasks({"service": [live.id]}) if live else ()
