"""The drivers' lulls save calls, and delay no transfer."""

from dataclasses import dataclass
from functools import partial

import pytest

from skep.controller.volume_backups import job_work
from skep.model.stack_backups.stack_transfers import StackTransferKind
from tests.fakes.engine import FakeEngine
from tests.sim.seeds import first_in_ci
from tests.sim.stack_backups.application import BACKUP, DRILL, RESTORE
from tests.sim.stack_backups.five_volumes import FiveVolumes, run_five


@dataclass(frozen=True)
class Cost:
    duration_s: float
    outage_s: float
    listings: int


async def cost_of(kind: StackTransferKind, lull_max_s: float, app: FiveVolumes) -> Cost:
    """Run a transfer with lulls of at most this length. With 0, the drivers leave no pass out."""
    listings = 0
    read_swarm = FakeEngine._read_swarm

    async def counted(engine: FakeEngine):
        nonlocal listings
        listings += 1
        return await read_swarm(engine)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(job_work, "LULL_MAX_S", lull_max_s)
        patch.setattr(FakeEngine, "_read_swarm", counted)
        began_s = app.sim.clock.monotonic_s()
        transfer = await app.do(kind, force=kind is RESTORE)
        return Cost(app.sim.clock.monotonic_s() - began_s, transfer.outage_s, listings)


@pytest.mark.parametrize(
    ("kind", "mode", "swaps"),
    first_in_ci(
        [
            (BACKUP, "stopped", False),
            (BACKUP, "frozen", False),
            (RESTORE, "frozen", False),
            (RESTORE, "frozen", True),
            (DRILL, "frozen", False),
        ]
    ),
)
def test_a_transfer_is_as_fast_with_fewer_listings(kind: StackTransferKind, mode: str, swaps: bool) -> None:
    with_lulls, without = (
        run_five(partial(cost_of, kind, lull_max_s), mode=mode, swaps=swaps) for lull_max_s in (job_work.LULL_MAX_S, 0)
    )
    assert with_lulls.duration_s <= without.duration_s + job_work.POLL_MIN_S
    assert with_lulls.outage_s <= without.outage_s + job_work.POLL_MIN_S
    assert with_lulls.listings < 0.75 * without.listings
