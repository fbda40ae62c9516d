"""The planner over a simulated world. One seed alone: SKEP_SIM_SEED=17 pytest tests/sim/core/test_planner_sim.py."""

import os

import pytest

from skep.model.plan import ActionKind, NoteKind, Plan, Reason
from skep.model.state import Desired, Ledger, Observed
from skep.planner.planner import plan
from tests.sim.core.planner_run import run
from tests.sim.planner_world import BrokenPromiseError
from tests.sim.seeds import batches

SEEDS = 600
BATCH = 50
NUMBERED = {
    ActionKind.STOP,
    Reason.STOPPING,
    NoteKind.CRASH_LOOPING,
    NoteKind.RETRIES_EXHAUSTED,
    NoteKind.UNPLACEABLE,
    NoteKind.PARTITION_SUSPECTED,
    NoteKind.IMAGE_PULL_FAILED,
    NoteKind.PROGRESS_DEADLINE_EXCEEDED,
    NoteKind.JOB_FAILED,
}
"""What only numbered members come to."""
OF_HOSTS = {NoteKind.HOST_DOWN}
"""test_own_hosts.py covers these."""
OF_SWARM_TASKS = {NoteKind.SERVER_EXITED}
"""test_service_alerts.py covers these."""
_ONE = os.environ.get("SKEP_SIM_SEED", "")


@pytest.mark.parametrize("first", [int(_ONE)] if _ONE else batches(SEEDS, BATCH, in_ci=50))
def test_the_planner_is_safe_while_the_world_fails_and_arrives_when_it_stops(first: int) -> None:
    for seed in [first] if _ONE else range(first, first + BATCH):
        try:
            run(seed, plan)
        except BrokenPromiseError as error:
            pytest.fail(f"seed {seed}: {error}\nalone: SKEP_SIM_SEED={seed} pytest tests/sim/core/test_planner_sim.py")


@pytest.mark.slow
def test_the_simulation_sees_every_kind_of_action_reason_and_note() -> None:
    """What never comes up is not tested, however many seeds pass."""
    seen: set[ActionKind | Reason | NoteKind] = set()

    def watched(desired: Desired, observed: Observed, ledger: Ledger, now_s: float) -> Plan:
        made = plan(desired, observed, ledger, now_s)
        seen.update(a.kind for a in made.actions)
        seen.update(a.reason for a in made.actions)
        seen.update(n.kind for n in made.notes)
        return made

    for seed in range(100):
        run(seed, watched)
    assert {*ActionKind, *Reason, *NoteKind} - seen == NUMBERED | OF_HOSTS | OF_SWARM_TASKS


def test_a_seed_gives_the_same_run_each_time() -> None:
    first, second = run(7, plan), run(7, plan)
    assert (first.world, first.failures, first.requests) == (second.world, second.failures, second.requests)
