"""The overview's use of services, on a Swarm and on plain Engines."""

import pytest

from skep.model.docker.engine import NO_COMPUTE, Compute
from skep.model.views.overview import ServiceUse
from tests.sim.container_run import farm
from tests.sim.controller import managers, simulation, workers, workload
from tests.sim.loop import run
from tests.web.engines import ConsoleEngines

MIB = 1 << 20
WEB = workload(count=3) | {"Resources": {"Limits": {"Cpus": 0.5, "Memory": "512MiB"}}}


@pytest.mark.parametrize("is_swarm", [True, False])
def test_use_counts_only_the_replicas_that_are_measured_now(is_swarm: bool) -> None:
    async def main() -> None:
        sim = simulation(1) if is_swarm else farm(1, 3, None)
        engines = ConsoleEngines(sim.world)
        sim.overview, sim.make_engines = True, lambda *_: engines

        async def uses() -> tuple[ServiceUse, ...]:
            await core.status.overview()
            await sim.clock.sleep(12)
            return (await core.status.overview()).uses

        async with sim.running() as core:
            await sim.apply(*([managers(), workers(2)] if is_swarm else []), WEB)
            await sim.converged(120)
            [service] = (await core.status.overview()).services
            assert (service.cpus_limit, service.memory_limit) == (0.5, 512 * MIB)
            first, second, third = (replica.container for replica in await core.replicas.running("web"))
            engines.uses[first] = Compute(10**8, 500 * MIB)
            assert await uses() == (ServiceUse("web", 3, 3, 0.5, 0.2, 900 * MIB, 500 * MIB),)
            engines.uses[first] = NO_COMPUTE
            assert await uses() == (ServiceUse("web", 3, 2, 0.4, 0.2, 400 * MIB, 200 * MIB),)
            engines.uses |= {second: NO_COMPUTE, third: NO_COMPUTE}
            assert await uses() == ()
            engines.uses.clear()
            assert await uses()
            await sim.apply(WEB | {"Count": 0})
            await sim.converged(120)
            assert await uses() == ()

    run(main)
