"""What waits for a cluster that never came to be can be removed all the same."""

from collections.abc import Sequence

import pytest

from tests.sim.controller import simulation, workers, workload
from tests.sim.loop import run


def elsewhere(document: dict[str, object]) -> dict[str, object]:
    """On a cluster that nobody has."""
    return document | {"Cluster": "nowhere"}


@pytest.mark.slow
@pytest.mark.parametrize("after_s", [0.0, 1.0, 5.0, 60.0])
@pytest.mark.parametrize(
    "documents",
    [
        [workers(2)],
        [workers(2), workload()],
        [workload()],
        [elsewhere(workload())],
        [workers(2), elsewhere(workload())],
    ],
    ids=["workers", "both", "workload", "workload elsewhere", "both, elsewhere"],
)
def test_what_was_applied_without_a_cluster_is_removed(documents: Sequence[dict[str, object]], after_s: float) -> None:
    async def main() -> None:
        sim = simulation(seed=1)
        async with sim.running():
            await sim.apply(*documents)
            await sim.clock.sleep(after_s)
            await sim.delete(*documents)
            await sim.until(lambda views: not views, 60)
        assert not sim.world.machines

    run(main)


@pytest.mark.parametrize("after_s", [1.0, 60.0])
def test_workers_without_a_cluster_are_scaled_to_zero(after_s: float) -> None:
    async def main() -> None:
        sim = simulation(seed=1)
        async with sim.running():
            await sim.apply(workers(2))
            await sim.clock.sleep(after_s)
            await sim.apply(workers(0))
            await sim.converged(60)
        assert not sim.world.machines

    run(main)
