"""Several servers in seeded trouble. One seed alone: SKEP_SIM_SEED=17 pytest tests/sim/failover/test_servers_sim.py."""

import os

import pytest

from skep.controller.groups.homes import GroupHomes
from skep.controller.leadership import election
from skep.controller.leadership.term import TermStore
from skep.controller.loop.late_calls import LateCalls
from tests.sim.failover.servers_run import run_seed
from tests.sim.seeds import batches
from tests.sim.servers import Fleet

SEEDS = 1000
BATCH = 10
_ONE = os.environ.get("SKEP_SIM_SEED", "")


@pytest.mark.parametrize("first", [int(_ONE)] if _ONE else batches(SEEDS, BATCH, in_ci=10))
def test_servers_stay_safe_through_hand_overs_and_then_converge(first: int) -> None:
    for seed in [first] if _ONE else range(first, first + BATCH):
        run_seed(seed)


async def unfenced_put(self: TermStore, key: str, value: bytes, version: int | None = None, **_: object) -> int:
    return await self._store.put(key, value, version=version)


async def at_home(self: GroupHomes, spec: object) -> str:
    return ""


MUTANTS = {
    "no fence": (Fleet, "fence", lambda self, term: None, "after its lease", 14),
    "no margin": (election, "ACTING_SHARE", 1.0, "inside their terms at once", 38),
    "no term check": (TermStore, "put", unfenced_put, "of an ended term", 14),
    "no homes": (GroupHomes, "elsewhere", at_home, "on several hosts", 3),
    "no wait for late calls": (LateCalls, "hold", lambda self, key: "", "not converged", 5),
}
"""A safeguard, its replacement, the breach that follows, and a seed that showed it."""


@pytest.mark.slow
@pytest.mark.parametrize("mutant", MUTANTS)
def test_the_simulation_notices_a_missing_safeguard(mutant: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A change of the controller alters what each seed does, so the search goes on from the known one."""
    owner, name, replacement, breach, known = MUTANTS[mutant]
    monkeypatch.setattr(owner, name, replacement)
    for seed in range(known, known + SEEDS):
        try:
            run_seed(seed)
        except AssertionError as error:
            if breach in str(error).partition("\n")[0]:
                return
    pytest.fail(f"no seed shows: {breach}")
