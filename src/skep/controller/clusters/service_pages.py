"""Lists a workload's service and tasks.

Workloads that are reconciled together share their reads (`loop/cohorts.py`). Two calls then serve a whole *page* of
them.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from skep.controller.loop import cohorts
from skep.model.docker.engine import Node, Service, Task
from skep.model.errors import SkepError, UnavailableError
from skep.planner.render.service_spec import canary_name
from skep.ports import Engine


@dataclass(frozen=True, slots=True)
class _Page:
    """Services by name, and their tasks by service ID."""

    services: Mapping[str, Service]
    tasks: Mapping[str, Sequence[Task]]


async def services_of(engine: Engine, workload: str, *, canary: bool = False) -> Mapping[str, Service]:
    """Services by name. They include the workload's service and, with `canary`, its canary, if these exist."""
    if page := await _page(engine, workload):
        return page.services
    names = [workload, canary_name(workload)] if canary else [workload]
    return {service.name: service for service in await engine.services({"name": names})}


async def tasks_of(engine: Engine, service: Service) -> Sequence[Task]:
    """All tasks of a workload's service."""
    page = await _page(engine, service.name)
    if page and service.id in page.tasks:
        return page.tasks[service.id]
    return await engine.tasks({"service": [service.id]})


async def nodes_of(engine: Engine, service: Service) -> Sequence[Node]:
    """The nodes, read after the service and its tasks. An older list would hide the loss or drain that changed them."""
    cohort = cohorts.current()
    if cohort is None or not await _page(engine, service.name):
        return await engine.nodes()
    return await cohort.once((engine.endpoint, "nodes", cohort.page(service.name)[0]), engine.nodes)


async def _page(engine: Engine, workload: str) -> _Page | None:
    """The shared listing that covers the workload, or None if it must read for itself."""
    cohort = cohorts.current()
    if cohort is None:
        return None
    names = cohort.page(workload)
    if len(names) == 1:
        return None
    return await cohort.once((engine.endpoint, "services", names[0]), lambda: _read(engine, names))


async def _read(engine: Engine, names: Sequence[str]) -> _Page | None:
    """List a page. None if the request is rejected, for example because a service was removed between the two calls."""
    try:
        found = await engine.services({"name": [*names, *map(canary_name, names)]})
        services = {service.name: service for service in found}
        tasks: dict[str, list[Task]] = {services[name].id: [] for name in names if name in services}
        if tasks:
            for task in await engine.tasks({"service": list(tasks)}):
                tasks.setdefault(task.service_id, []).append(task)
    except UnavailableError:
        raise
    except SkepError:
        return None
    return _Page(services, tasks)
