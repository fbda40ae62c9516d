"""Tells `docker stack rm` from the loss of single services, which skep creates again.

Docker removes a stack's services one by one. A missing service therefore waits until the others have stayed for a
moment. If none stays, all of them wait for the user: their next generation creates them again.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.loop.reconciler import backup_block
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import stack_of
from skep.controller.workloads.swarm.actuator import Timers, service_named
from skep.controller.workloads.swarm.workload import ServiceWorkload
from skep.model.docker.engine import Service
from skep.model.errors import NotFoundError, NotReadyError, UnavailableError
from skep.model.spec import Key, Kind
from skep.model.stack import NAMESPACE_LABEL
from skep.model.state import Record
from skep.model.swarm.spec_time import spec_ms_of
from skep.planner.render.service_spec import writes_to_data
from skep.planner.stacks.deploy import removal_block
from skep.ports import Clock, Engine
from skep.store.documents import SpecDocument

QUIET_S = 3.0
"""How long the other services must stay before a missing one is created again.

Docker needs one request for each service, which takes well under a second even over SSH.
"""

UNDECIDED = "checking whether the whole stack is being removed"
_TIMER = "others"


def declared_names(stack: SpecDocument) -> frozenset[str]:
    """The full names of the services in the stack file."""
    return frozenset(str(service.body["Name"]) for service in stack_of(stack.spec).contents.services)


def surviving(stack: SpecDocument, services: Iterable[Service]) -> frozenset[str]:
    """The declared services that exist."""
    return declared_names(stack) & {service.name for service in services}


async def has_newer_service(catalog: SpecCatalog, stack: SpecDocument, labelled: Iterable[Service]) -> bool:
    """Whether a service of the stack is newer than its stored spec."""
    times = {one.name: spec_ms_of(one.labels) for one in labelled}
    catalog.note_time(max(times.values(), default=0))
    for name, spec_ms in times.items():
        workload = await catalog.get(Key(Kind.WORKLOAD, name))
        if spec_ms > max(stack.spec_ms, workload.spec_ms if workload else 0):
            return True
    return False


async def _labelled(stack: SpecDocument, manager: Engine) -> Sequence[Service]:
    return await manager.services({"label": [f"{NAMESPACE_LABEL}={stack.key.name}"]})


class StackRemovals:
    """Decides whether a stack's missing service may be created again. `timers` are shared between reconciles."""

    def __init__(self, catalog: SpecCatalog, clusters: ClusterRegistry, clock: Clock, timers: Timers) -> None:
        self._catalog = catalog
        self._clusters = clusters
        self._clock = clock
        self._timers = timers

    async def check(
        self, stack: SpecDocument, workload: ServiceWorkload, record: Record, *, is_expected: bool
    ) -> tuple[Record, str]:
        """Return the record with `seen_on` and `vanished`, and the reason to hold the workload, if any.

        `is_expected`: this generation has reached the service.
        """
        try:
            if is_expected and await self._may_be_renamed(stack, workload):
                return record, backup_block(stack.key)
            if stack.fault or len(stack_of(stack.spec).contents.services) < 2:
                return replace(record, seen_on=""), ""
            return await self._check(stack, workload, record, is_expected)
        except (UnavailableError, NotFoundError, NotReadyError) as error:
            self._clusters.doubt(workload.cluster)
            return record, str(error)

    async def _may_be_renamed(self, stack: SpecDocument, workload: ServiceWorkload) -> bool:
        """Whether a deploy that the store does not know may have given the missing service's data to another one."""
        engine = workload.engine
        spec = workload.spec
        if engine is None or not writes_to_data(spec) or await service_named(engine, spec.name):
            return False
        return await has_newer_service(self._catalog, stack, await _labelled(stack, engine))

    async def _check(
        self, stack: SpecDocument, workload: ServiceWorkload, record: Record, is_expected: bool
    ) -> tuple[Record, str]:
        """Note that the service exists, or else decide whether it was removed alone or with its whole stack."""
        engine = workload.engine
        generation = workload.owner.generation
        if engine is None or not (is_expected or (workload.is_asked_anew and record.seen_on)):
            return record, ""
        swarm = (await self._clusters.state(workload.cluster)).id
        if await service_named(engine, workload.spec.name):
            self._timers.reset(record.key, _TIMER)
            return replace(record, seen_on=swarm, vanished=0), ""
        if record.vanished == generation:
            return record, removal_block(stack.key.name)
        if is_expected and record.seen_on == swarm:
            if not (others := await self._others(stack, workload.cluster, engine)):
                self._timers.reset(record.key, _TIMER)
                return replace(record, seen_on="", vanished=generation), removal_block(stack.key.name)
            if self._timers.elapsed_s(record.key, _TIMER, others, self._clock.monotonic_s()) < QUIET_S:
                return record, UNDECIDED
        self._timers.reset(record.key, _TIMER)
        return replace(record, seen_on=""), ""

    async def _others(self, stack: SpecDocument, cluster: str, manager: Engine) -> frozenset[str]:
        """Return the stack's declared services that still exist."""
        services = await _labelled(stack, manager)
        await self._clusters.confirm(cluster, manager)
        return surviving(stack, services)
