"""Rounds of maintenance that meet jobs, checkups, stale nodes, a change of the managers, or a restored store."""

from dataclasses import replace

import pytest

from skep.controller.state.records import RESTORED_PATH
from skep.model.docker.engine import StaticCluster
from skep.model.maintenance import Work
from skep.model.restic.restic import HELPER_IMAGE
from skep.model.runs.runs import RunRequest
from skep.planner.maintenance.plans import NO_PROBE
from tests.fakes.host_control import Outcome
from tests.sim.loop import run
from tests.sim.maintenance.maintained import ANN, DB, PATCH, Fleet, maintained
from tests.sim.maintenance.test_maintenance import next_due, scheduled, states
from tests.sim.own_hosts import A, B, C, D, E, managers, workers

slow = pytest.mark.slow


async def without_groups() -> Fleet:
    fleet = Fleet()
    fleet.sim.static = (StaticCluster("managers", tuple(f"sim://{host}" for host in (A, B, C))),)
    fleet.sim.node_endpoints = {"managers": "ssh://{address}"}
    await fleet.site.by_hand([A, B, C], [D])
    await fleet.clock.sleep(5)
    await fleet.begin()
    return fleet


def test_a_scheduled_job_with_a_pinned_volume_is_an_outage_of_the_plan() -> None:
    async def test(fleet: Fleet) -> None:
        job = {"Name": "dump", "Count": 0, "Schedule": "@yearly", "Restart": {"Policy": "never"}}
        await fleet.site.apply(DB | job)
        await fleet.sim.converged(300)
        [planned] = (await fleet.start(Work("true"), nodes=(fleet.db_host,))).nodes
        assert (await fleet.result()).error == ""
        assert [(one.service, one.needs_force) for one in planned.outages] == [("db", False), ("dump", False)]

    maintained(test)


@pytest.mark.slow
@pytest.mark.parametrize(("code", "alerts"), [(0, []), (1, ["MaintenanceStopped"])])
def test_an_outage_of_the_plan_needs_a_user_only_if_the_round_stops(code: int, alerts: list[str]) -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.site.apply({"Name": "proxy", "Image": "web:1", "Count": 1, "Constraints": [f"node.hostname=={B}"]})
        await fleet.sim.converged(300)
        fleet.systems[B].outcome = Outcome(code)
        await fleet.start(nodes=(B,), force=True)
        await fleet.result()
        await fleet.clock.sleep(30)
        assert [problem.reason for problem in await fleet.needs_you()] == alerts
        assert len(fleet.events("NeedsYou")) == len(alerts)

    maintained(test)


@pytest.mark.slow
def test_a_finished_run_does_not_hold_up_a_round() -> None:
    async def test(fleet: Fleet) -> None:
        job = await fleet.core.runs.start(RunRequest("web", "ann", command=("sh", "-c", "exit 0")))
        assert job is not None
        await fleet.clock.sleep(60)
        assert (await fleet.core.runs.get("web", job.name)).state == "succeeded"
        assert fleet.site.swarm.services.named(job.name).update_state == "updating"
        await fleet.start(nodes=(D,))
        assert ((await fleet.result(600)).state, await fleet.needs_you()) == ("succeeded", [])

    maintained(test)


def test_a_manager_is_not_rebooted_once_only_two_are_left() -> None:
    async def main() -> None:
        fleet = await without_groups()
        await fleet.start(nodes=(B,))
        await fleet.until(lambda _: fleet.runs()[B])
        engine = fleet.sim.world.engines.engine(f"sim://{A}")
        [node] = await engine.nodes({"id": [fleet.node(C).id]})
        await engine.update_node(node.id, node.version, role="worker")
        round = await fleet.result()
        assert (fleet.reboots()[B], "one of two managers" in round.error) == (0, True)
        assert ((await fleet.resume(force=True)).state, fleet.runs()[B], fleet.reboots()[B]) == ("succeeded", 1, 1)
        await fleet.life.kill()

    run(main)


@slow
def test_no_manager_follows_an_ignored_one_whose_command_still_runs() -> None:
    async def test(fleet: Fleet) -> None:
        fleet.systems[B].outcome = Outcome(takes_s=400)
        await fleet.start(replace(PATCH, timeout_s=60), nodes=(B, C))
        await fleet.result()
        round = await fleet.resume(B)
        assert (fleet.order, "quorum" in round.error) == ([B], True)
        await fleet.clock.sleep(400)
        assert states(await fleet.resume()) == {B: "skipped", C: "done"}

    maintained(test)


@slow
def test_cancelling_a_stopped_round_waits_for_a_command_that_still_runs() -> None:
    async def test(fleet: Fleet) -> None:
        fleet.systems[B].outcome = Outcome(takes_s=100)
        await fleet.start(replace(PATCH, timeout_s=60), nodes=(B, C))
        await fleet.result()
        await fleet.rounds.cancel("managers", ANN)
        await fleet.clock.sleep(20)
        assert fleet.out() == {B}
        assert ((await fleet.result()).state, fleet.out(), fleet.reboots()[B]) == ("cancelled", set(), 0)

    maintained(test)


@pytest.mark.slow
def test_a_plan_has_the_next_round_and_a_stopped_round_names_its_outage() -> None:
    async def test(fleet: Fleet) -> None:
        [plan] = await fleet.site.plan(scheduled(workers(D, E)))
        assert 0 < plan.next_run_s - fleet.clock.wall_s() <= 3600
        fleet.systems[fleet.db_host].outcome = Outcome(exit_code=1)
        await fleet.start(nodes=(fleet.db_host,))
        await fleet.result()
        [problem] = await fleet.needs_you()
        assert "outage of db" in problem.cause
        assert "the command failed" in (await fleet.cancel()).nodes[0].note

    maintained(test)


def test_the_plan_warns_if_no_overlay_can_be_tested() -> None:
    async def main() -> None:
        fleet = await without_groups()
        for host in fleet.site.hosts.values():
            del host.engine.images[HELPER_IMAGE]
        assert (await fleet.rounds.plan(fleet.request())).warnings == (NO_PROBE,)
        await fleet.life.kill()

    run(main)


def test_ignoring_a_name_means_its_stale_node() -> None:
    async def main() -> None:
        fleet = await without_groups()
        stale = fleet.node(D).id
        fleet.site.build(D, docker=True)
        tokens = await fleet.sim.world.engines.engine(f"sim://{A}").join_tokens()
        await fleet.sim.world.engines.engine(f"sim://{D}").join_swarm(D, f"{A}:2377", tokens.worker)
        await fleet.clock.sleep(60)
        plan = await fleet.rounds.plan(fleet.request(ignored=(D,)))
        assert (plan.obstacles, [one.id for one in plan.nodes if one.state == "skipped"]) == ((), [stale])

        fleet.systems[D].outcome = Outcome(exit_code=1)
        await fleet.start(Work("true"), nodes=(D,), ignored=(D,))
        assert "exited with code 1" in (await fleet.result()).error
        assert states(await fleet.resume(D)) == {D: "skipped"}
        await fleet.life.kill()

    run(main)


@slow
def test_a_scheduled_checkup_does_not_report_the_manager_that_reboots() -> None:
    async def test(fleet: Fleet) -> None:
        fleet.sim.doctor = {"managers": "@yearly"}
        await fleet.restart()
        fleet.systems[B].off_s = 200
        await fleet.start(nodes=(B,))
        await fleet.until(lambda _: fleet.node(B).state == "down")
        assert not (await fleet.core.doctor.examine("managers")).passed
        await fleet.result()
        assert (await fleet.needs_you(), fleet.events("NeedsYou")) == ([], [])

    maintained(test)


@slow
def test_a_restored_store_starts_no_round_that_was_due_before() -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.site.apply(scheduled(managers(A), Reboot="never", AllowOutages=True))
        await fleet.clock.sleep(10)
        await next_due(fleet)
        await fleet.result()
        await fleet.life.kill()
        await fleet.sim.store.delete("maintenance/managers")
        await fleet.sim.store.put(RESTORED_PATH, b"1")
        await fleet.begin()
        await fleet.clock.sleep(60)
        [problem] = await fleet.needs_you()
        assert (fleet.runs()[A], "may have run already" in problem.error) == (1, True)
        await next_due(fleet)
        await fleet.until(lambda _: fleet.runs()[A] == 2)

    maintained(test, managers(A), workers(D, E))
