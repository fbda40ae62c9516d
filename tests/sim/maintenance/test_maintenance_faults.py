"""The server dies or loses its lead at each step of a round, and calls fail. `maintained.py` has the checks."""

from dataclasses import replace

import pytest

from skep.model.maintenance import RoundStep
from skep.planner.maintenance import checks, steps
from tests.sim.maintenance.maintained import Fleet, maintained
from tests.sim.own_hosts import A, B, C
from tests.sim.seeds import each

QUICK = {(RoundStep.RUN, "kill"), (RoundStep.REBOOT, "leader"), (RoundStep.MOVE, "kill")}


@pytest.mark.ci
@pytest.mark.parametrize(
    ("step", "fault"),
    [
        pytest.param(step, fault, marks=() if (step, fault) in QUICK else pytest.mark.slow)
        for step in RoundStep
        for fault in ("kill", "leader")
    ],
)
def test_a_new_server_continues_a_round_at_any_step(step: RoundStep, fault: str) -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.start(nodes=(A,))
        await fleet.reach(step)
        await fleet.clock.sleep(0.1)
        await (fleet.restart() if fault == "kill" else fleet.hand_over())
        await check_one(fleet)

    maintained(test)


async def check_one(fleet: Fleet) -> None:
    round = await fleet.result()
    assert (round.state, round.error, fleet.runs()[A], fleet.reboots()[A]) == ("succeeded", "", 1, 1)
    assert (fleet.lowest, set(fleet.replicas().values())) == (5, {1})
    await fleet.check_tidy()


@pytest.mark.slow
@pytest.mark.parametrize("acts", range(1, 80, 3))
def test_a_crash_beside_any_act_only_delays_a_round(acts: int) -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.start(nodes=(A,))
        fleet.life.gate.crash_in(acts, after=acts % 2 == 1)
        await fleet.clock.sleep(200)
        assert fleet.life.gate.dead.is_set()
        await fleet.restart()
        await check_one(fleet)

    maintained(test)


@pytest.mark.parametrize("seed", each(range(1, 9), in_ci=2))
def test_lost_and_refused_calls_and_crashes_only_delay_a_whole_round(seed: int) -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.start()
        faults = fleet.sim.world.kernel.faults
        faults.refuse = faults.lose = 0.1
        for _ in range(4):
            await fleet.clock.sleep(fleet.sim.random.uniform(20, 200))
            await fleet.restart()
        round = await fleet.result()
        faults.refuse = faults.lose = 0.0
        await fleet.check_end(round)

    maintained(test, seed=seed)


def _without_drain(stored, facts):
    return replace(
        stored, round=replace(stored.round, step=RoundStep.RUN), visit=replace(stored.visit, endpoint=f"ssh://{B}")
    )


def test_the_checks_notice_a_missing_drain(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.start(nodes=(B,))
        await fleet.until(lambda _: fleet.runs()[B])

    monkeypatch.setattr(steps, "_STEPS", {**steps._STEPS, RoundStep.DRAIN: _without_drain})
    monkeypatch.setattr(steps, "_unsafe", lambda stored, facts: None)
    with pytest.raises(AssertionError, match="which is not empty"):
        maintained(test)


def test_the_checks_notice_a_risk_to_the_quorum(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(fleet: Fleet) -> None:
        fleet.may_be_out = {C}
        fleet.site.switch(C, on=False)
        await fleet.clock.sleep(30)
        await fleet.start(nodes=(B,), ignored=(C,))
        await fleet.until(lambda _: fleet.runs()[B])

    monkeypatch.setattr(checks, "quorum_fault", lambda node, nodes: "")
    with pytest.raises(AssertionError, match="which the quorum needs"):
        maintained(test)
