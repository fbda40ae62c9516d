"""Rounds of maintenance on simulated hosts. `maintained.py` has the rules that all of them keep."""

import json
from dataclasses import replace

import pytest

from skep.model.docker.engine import StaticCluster
from skep.model.errors import InvalidError, NotFoundError, RefusedError
from skep.model.hosts.hosts import EngineVersions
from skep.model.maintenance import RoundStep, Work
from skep.model.spec import Key
from tests.fakes.host_control import Outcome
from tests.sim import controller
from tests.sim.loop import run
from tests.sim.maintenance.maintained import ANN, BOB, COMMAND, HOSTS, PATCH, WEB, Fleet, maintained
from tests.sim.own_hosts import A, B, C, D, E, managers, workers

slow = pytest.mark.slow


def states(round) -> dict[str, str]:
    return {one.name: one.state for one in round.nodes}


def notes(round) -> dict[str, str]:
    return {one.name: one.note for one in round.nodes}


# --- Whole rounds


@slow
def test_a_round_takes_one_node_at_a_time_alarms_nobody_and_ends_balanced() -> None:
    async def test(fleet: Fleet) -> None:
        ids = fleet.site.node_ids()
        started = await fleet.start()
        [outage] = next(one for one in started.nodes if one.name == fleet.db_host).outages
        assert (outage.service, outage.needs_force) == ("db", False)
        round = await fleet.result()
        await fleet.check_end(round)
        assert fleet.order == [one.name for one in started.nodes] == [B, C, A, D, E]
        assert (fleet.site.node_ids(), round.moved) == (ids, 1)
        assert not fleet.events("NeedsYou", "UnderWay", "MaintenanceStopped")
        assert len(fleet.events("NodeMaintained")) == 5
        assert [one.partition(" was ")[2] for one in fleet.events("Drained")] == [
            "drained by ann: maintenance (new kernel)"
        ] * 5

    maintained(test)


@slow
def test_only_a_host_that_asks_for_it_is_rebooted() -> None:
    async def test(fleet: Fleet) -> None:
        fleet.systems[E].outcome = Outcome(needs_reboot=True, output="a secret")
        await fleet.start(Work(COMMAND, "if-required"), nodes=(D, E))
        round = await fleet.result()
        assert notes(round) == {D: "the command succeeded; not rebooted", E: "the command succeeded; rebooted"}
        assert (fleet.order, sum(fleet.reboots().values())) == ([D, E], 1)
        assert [one.output for one in fleet.systems[E].commands.values()] == [""]
        await fleet.check_tidy()

    maintained(test)


@slow
def test_many_small_services_are_spread_too() -> None:
    async def test(fleet: Fleet) -> None:
        names = [f"app{n}" for n in range(4)]
        await fleet.site.apply(*({**WEB, "Name": name, "Count": 1} for name in names), {**WEB, "Count": 10})
        await fleet.sim.converged(300)
        await fleet.start(Work("true"), nodes=(B, C))
        assert (await fleet.result()).state == "succeeded"
        totals = [sum(fleet.replicas(name)[host] for name in (*names, "web", "db")) for host in HOSTS]
        assert (fleet.replicas(), totals) == (dict.fromkeys(HOSTS, 2), [3] * 5)

    maintained(test)


@slow
def test_a_swarm_without_groups_is_reached_through_its_settings() -> None:
    async def main() -> None:
        fleet = Fleet()
        fleet.sim.static = (StaticCluster("managers", tuple(f"sim://{host}" for host in (A, B, C))),)
        fleet.sim.node_endpoints = {"managers": "ssh://{address}"}
        await fleet.site.by_hand([A, B, C], [D])
        await fleet.clock.sleep(5)
        await fleet.begin()
        await fleet.start(nodes=(A, D))
        assert states(await fleet.result()) == {A: "done", D: "done"}
        assert (fleet.reboots()[A], fleet.reboots()[D], fleet.out(), await fleet.needs_you()) == (1, 1, set(), [])
        await fleet.life.kill()

    run(main)


# --- Plans


@slow
def test_a_plan_names_all_obstacles_and_changes_nothing() -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.site.apply({**WEB, "Name": "proxy", "Count": 1, "Constraints": [f"node.hostname=={A}"]})
        fleet.systems[B].has_sudo = False
        fleet.systems[D].versions = EngineVersions("28.5.2", "29.1.0")
        fleet.site.switch(C, on=False)
        await fleet.clock.sleep(60)
        before = fleet.sim.world.acts.copy()
        plan = await fleet.rounds.plan(fleet.request())
        with pytest.raises(RefusedError) as refusal:
            await fleet.start()
        assert str(refusal.value).splitlines()[1:] == list(plan.obstacles)
        told = (f"node {C} is down", "would lose its quorum", "sudo: a password", f"node {A} needs --force: proxy")
        assert [part in one for part, one in zip(told, plan.obstacles, strict=True)] == [True] * 4
        [warning] = plan.warnings
        assert f"{D} may change from 28.5.2 to 29.1.0. Encrypted overlay" in warning
        forced = await fleet.rounds.plan(fleet.request(ignored=(C,), nodes=(A,), force=True))
        assert ["would lose its quorum" in one for one in forced.obstacles] == [True]
        searches = {"create container", "start container", "remove container"}
        assert {*(fleet.sim.world.acts - before)} == searches
        assert {service.name for service in fleet.site.swarm.services.listed()} == {"web", "db", "proxy"}
        with pytest.raises(NotFoundError, match="has had no round"):
            await fleet.rounds.get("managers")

        fleet.may_be_out = {C}
        await fleet.start(ignored=(C,), nodes=(D,))
        assert states(await fleet.result()) == {D: "done"}

    maintained(test)


@slow
def test_a_single_manager_needs_force_and_takes_skep_down_with_it() -> None:
    async def test(fleet: Fleet) -> None:
        with pytest.raises(RefusedError, match=f"node {A} needs --force: it is the only manager"):
            await fleet.start()
        await fleet.start(force=True)
        await fleet.until(lambda _: not fleet.node(A).host.running)
        await fleet.restart(after_s=45)
        await fleet.check_end(await fleet.result())

    maintained(test, managers(A), workers(B, C, D, E))


def test_the_machines_of_a_group_are_never_rebooted() -> None:
    async def main() -> None:
        fleet = Fleet()
        await fleet.begin()
        await fleet.sim.apply(controller.managers(), controller.workers(1))
        await fleet.sim.converged(300)
        plan = await fleet.rounds.plan(fleet.request(force=True))
        assert plan.nodes[1].note == "group workers updates its machines by replacing them"
        assert plan.obstacles == ("all of its nodes would be skipped",)
        await fleet.life.kill()

    run(main)


# --- Failures


@slow
def test_a_failed_command_stops_the_round_delays_nothing_and_runs_again_on_resume() -> None:
    async def test(fleet: Fleet) -> None:
        fleet.systems[C].outcome = Outcome(100, "E: hunter2hunter2 is locked")
        await fleet.start()
        round = await fleet.result()
        assert (round.state, round.error) == ("stopped", f"the command on node {C} exited with code 100")
        assert (round.output, fleet.order, fleet.out()) == ("E: hunter2hunter2 is locked", [B, C], {C})
        [problem] = await fleet.needs_you()
        assert (problem.reason, problem.error) == ("MaintenanceStopped", round.error)
        assert f"node {C} may still be drained" in problem.cause
        with pytest.raises(RefusedError, match="an earlier round has stopped"):
            await fleet.start()
        await fleet.site.apply({**WEB, "Image": "web:2"})
        await fleet.sim.converged(300)
        await fleet.restart()
        await fleet.clock.sleep(60)
        assert [one.reason for one in await fleet.needs_you()] == ["MaintenanceStopped"]
        assert "hunter2" not in repr((fleet.core.event_log.since(0), await fleet.core.status.monitor.problems()))

        fleet.systems[C].outcome = Outcome()
        assert set(states(await fleet.resume()).values()) == {"done"}
        assert fleet.runs() == dict.fromkeys(HOSTS, 1) | {C: 2}
        await fleet.check_tidy()

    maintained(test)


@slow
def test_a_command_that_outlasts_its_limit_is_not_started_a_second_time() -> None:
    async def test(fleet: Fleet) -> None:
        fleet.systems[B].outcome = Outcome(takes_s=100, output="unpacking")
        await fleet.start(replace(PATCH, timeout_s=60), nodes=(B,))
        round = await fleet.result()
        assert (round.error, round.output) == (f"the command is still running on node {B} after 1m", "unpacking")
        assert ((await fleet.resume()).state, fleet.runs()[B], fleet.reboots()[B]) == ("succeeded", 1, 1)

    maintained(test)


@slow
def test_a_manager_that_does_not_return_stops_the_round_and_no_other_manager_follows() -> None:
    async def test(fleet: Fleet) -> None:
        fleet.systems[B].off_s = None
        await fleet.start(replace(PATCH, reboot_timeout_s=120))
        assert (await fleet.result()).error.startswith(f"node {B} has not returned from its reboot within 2m")
        assert (await fleet.resume()).error == f"node {B} is down, for 2m"
        fleet.may_be_out = {B}
        round = await fleet.resume(B)
        assert (fleet.node(B).availability, fleet.order) == ("active", [B])
        assert "would lose its quorum" in round.error
        assert "would lose its quorum" in (await fleet.resume(force=True)).error
        round = await fleet.resume(A, C)
        assert states(round) == dict.fromkeys((A, B, C), "skipped") | {D: "done", E: "done"}

    maintained(test)


@slow
def test_a_manager_that_dies_during_the_command_keeps_the_reboot_back() -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.start(nodes=(B,))
        await fleet.until(lambda _: fleet.runs()[B])
        fleet.may_be_out = {C}
        fleet.site.switch(C, on=False)
        assert ("would lose its quorum" in (await fleet.result()).error, fleet.reboots()[B]) == (True, 0)
        fleet.site.switch(C, on=True)
        assert ((await fleet.resume()).state, fleet.runs()[B], fleet.reboots()[B]) == ("succeeded", 1, 1)

    maintained(test)


def test_a_failed_reboot_stops_the_round_at_once() -> None:
    async def test(fleet: Fleet) -> None:
        fleet.systems[B].reboot_error = "operation inhibited"
        await fleet.start(nodes=(B,))
        assert "operation inhibited" in (await fleet.result(120)).error
        assert (await fleet.cancel()).state == "cancelled"
        await fleet.check_tidy()

    maintained(test)


@slow
def test_a_node_that_is_removed_holds_nothing() -> None:
    async def test(fleet: Fleet) -> None:
        [idle] = {D, E} - {fleet.db_host}
        fleet.systems[idle].off_s = None
        await fleet.start(nodes=(D, E))
        await fleet.until(lambda _: fleet.node(idle).state == "down")
        await fleet.site.apply(workers(fleet.db_host))
        round = await fleet.result(400)
        assert (round.state, notes(round)[idle], fleet.runs()[fleet.db_host]) == (
            "succeeded",
            "it has left the Swarm",
            1,
        )
        assert [one.name for one in round.nodes if one.has_left] == [idle]

    maintained(test)


def test_a_replica_that_fails_on_its_new_node_stops_the_round_although_a_database_may_stop() -> None:
    async def test(fleet: Fleet) -> None:
        for host in set(HOSTS) - {fleet.db_host}:
            del fleet.site.hosts[host].engine.images["web:1"]
        await fleet.start(nodes=(fleet.db_host,))
        round = await fleet.result()
        assert "was not drained: the drain was cancelled: a replica of web failed" in round.error
        assert (fleet.order, fleet.lowest, fleet.replicas("db").total()) == ([], 5, 1)

    maintained(test)


@slow
def test_a_database_that_does_not_start_again_stops_the_round() -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.start(nodes=(fleet.db_host,))
        await fleet.reach(RoundStep.REBOOT)
        del fleet.site.hosts[fleet.db_host].engine.images["web:1"]
        assert (await fleet.result()).error.startswith("db lacks replicas since node")

    maintained(test)


def test_a_round_from_a_restored_store_waits_for_a_user() -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.start()
        await fleet.reach(RoundStep.RUN)
        await fleet.rounds.driver.begin(is_restored=True)
        assert "restored from a backup" in (await fleet.result(1)).error

    maintained(test)


@slow
def test_an_outage_that_the_plan_did_not_have_waits_for_force() -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.start(Work("true"), nodes=(B, C))
        await fleet.reach(RoundStep.RUN, B)
        await fleet.site.apply({**WEB, "Name": "proxy", "Count": 1, "Constraints": [f"node.hostname=={C}"]})
        assert ((await fleet.result()).error.startswith(f"node {C} would cause an outage: proxy"), fleet.order) == (
            True,
            [B],
        )
        assert ((await fleet.resume(force=True)).state, fleet.replicas("proxy")) == ("succeeded", {C: 1})
        assert fleet.lowest == 5

    maintained(test)


@slow
def test_a_forced_round_still_moves_the_other_services_first() -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.site.apply({**WEB, "Name": "proxy", "Count": 1, "Constraints": [f"node.hostname=={B}"]})
        await fleet.sim.converged(300)
        await fleet.start(Work("true"), nodes=(B,), force=True)
        assert ((await fleet.result()).state, fleet.replicas("proxy"), fleet.lowest) == ("succeeded", {B: 1}, 5)

    maintained(test)


def test_a_broken_overlay_stops_the_round_until_a_user_overrides_it() -> None:
    async def test(fleet: Fleet) -> None:
        fleet.sim.world.probes.hosts[B].blocks_data = True
        await fleet.start(Work("true"), nodes=(B, C))
        assert (await fleet.result()).error.startswith(f"the overlay of node {B} has failed its test")
        assert (fleet.order, fleet.out()) == ([B], set())
        await fleet.rounds.resume("managers", ANN, force=True)
        fleet.sim.world.probes.hosts[B].blocks_data = False
        round = await fleet.result()
        assert (round.state, notes(round)[B].endswith("its overlay has not passed the test")) == ("succeeded", True)

    maintained(test)


@slow
def test_a_replica_that_fails_on_the_emptied_node_stays_where_it_was() -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.start(Work("true"), nodes=(B,))
        await fleet.reach(RoundStep.RUN)
        del fleet.site.hosts[B].engine.images["web:1"]
        assert "a replica of web failed on its new node" in (await fleet.result()).error
        assert {node.availability for node in fleet.site.swarm.nodes.values()} == {"active"}
        assert ((await fleet.resume()).state, fleet.lowest) == ("succeeded", 5)
        await fleet.check_tidy()

    maintained(test)


@slow
def test_a_node_whose_round_is_lost_with_the_store_needs_a_user() -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.start(nodes=(B,))
        await fleet.reach(RoundStep.RUN)
        await fleet.life.kill()
        await fleet.sim.store.delete("maintenance/managers")
        await fleet.begin()
        await fleet.clock.sleep(90)
        assert [(one.reason, one.name) for one in await fleet.needs_you()] == [("NodeLeftDrained", B)]
        await fleet.start(Work("true"), nodes=(B,))
        await fleet.result()
        await fleet.check_tidy()

    maintained(test)


# --- Users


@pytest.mark.parametrize("step", [RoundStep.RUN, *(pytest.param(one, marks=slow) for one in (None, RoundStep.DRAIN))])
def test_a_node_that_a_user_has_drained_stays_drained(step: RoundStep | None) -> None:
    async def test(fleet: Fleet) -> None:
        if step:
            await fleet.start(nodes=(B,))
            await fleet.reach(step)
            await fleet.clock.sleep(1)
        await fleet.core.nodes.drain(B, "", BOB)
        if not step:
            await fleet.start(nodes=(B,))
        assert notes(await fleet.result()) == {B: "the command succeeded; rebooted; it stays drained"}
        view = await fleet.core.nodes.find_alive(B, "")
        assert (view.availability, view.drained_by) == ("drained", "bob")

    maintained(test)


@slow
def test_a_node_that_is_activated_in_mid_round_is_drained_again_before_its_reboot() -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.start(nodes=(B,))
        await fleet.until(lambda _: fleet.runs()[B])
        await fleet.core.nodes.activate(B, "", BOB)
        await fleet.site.apply({**WEB, "Count": 10})
        assert ("somebody has activated" in (await fleet.result()).error, fleet.reboots()[B]) == (True, 0)
        assert ((await fleet.resume()).state, fleet.runs()[B], fleet.reboots()[B]) == ("succeeded", 1, 1)

    maintained(test)


QUICK_CANCELS = (RoundStep.DRAIN, RoundStep.RUN)


@pytest.mark.parametrize("step", [pytest.param(one, marks=() if one in QUICK_CANCELS else slow) for one in RoundStep])
def test_a_cancel_at_any_step_leaves_nothing_behind(step: RoundStep) -> None:
    async def test(fleet: Fleet) -> None:
        def watch(what: str, by_us: bool) -> str | None:
            system, node = fleet.systems[B], fleet.node(B)
            is_busy = not node.host.running or any(one.exit_code is None for one in system.commands.values())
            return "activated too early" if is_busy and node.availability == "active" else None

        fleet.sim.world.watch(watch)
        await fleet.start(nodes=(B,))
        await fleet.reach(step)
        await fleet.clock.sleep(0.3 if step is not RoundStep.ACTIVATE else 0)
        round = await fleet.cancel()
        assert (round.state, round.cancelled_by, fleet.lowest) == ("cancelled", "by ann", 5)
        await fleet.check_tidy()
        with pytest.raises(RefusedError, match="has ended"):
            await fleet.rounds.resume("managers", ANN)

    maintained(test)


def test_a_forced_cancel_does_not_wait_for_the_command() -> None:
    async def test(fleet: Fleet) -> None:
        fleet.systems[B].outcome = Outcome(takes_s=None)
        await fleet.start()
        await fleet.until(lambda _: fleet.runs()[B])
        await fleet.rounds.cancel("managers", ANN, force=True)
        assert (await fleet.result(10)).state == "cancelled"
        await fleet.check_tidy()

    maintained(test)


# --- Turns


def job(host: str) -> dict[str, object]:
    constraints = [f"node.hostname=={host}"]
    return {"Name": "job", "Image": "web:1", "Count": 1, "Restart": {"Policy": "never"}, "Constraints": constraints}


@slow
def test_a_node_with_a_long_job_lets_all_others_go_first() -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.site.apply(job(B))
        await fleet.clock.sleep(10)
        assert notes(await fleet.start(nodes=(B, C, D)))[B] == "the round waits for job job"
        await fleet.until(lambda round: states(round)[D] == "done" and "waiting for job job" in round.message)
        assert (fleet.order, fleet.replicas("job")) == ([C, D], {B: 1})
        fleet.site.swarm.services.end("job", 1, 0)
        assert ((await fleet.result()).state, fleet.order) == ("succeeded", [C, D, B])

    maintained(test)


@slow
def test_a_release_a_drain_and_a_group_get_their_turns_between_two_nodes() -> None:
    async def test(fleet: Fleet) -> None:
        [idle], web = {D, E} - {fleet.db_host}, fleet.site.swarm.services.named("web")
        await fleet.start(nodes=(A, B, C))
        await fleet.reach(RoundStep.RUN, B)
        await fleet.site.apply({**WEB, "Image": "web:2"})
        await fleet.reach(RoundStep.SETTLE, B)
        assert web.image.startswith("web:1")

        await fleet.reach(RoundStep.RUN, C)
        assert (web.image[:5], web.updating) == ("web:2", False)
        await fleet.core.nodes.drain(idle, "", BOB)
        await fleet.reach(RoundStep.SETTLE, C)
        assert f"node {C} is being maintained" in (await fleet.core.nodes.find_alive(idle, "")).detail

        await fleet.until(lambda _: fleet.node(idle).availability == "drain")
        await fleet.core.nodes.activate(idle, "", BOB)
        await fleet.reach(RoundStep.RUN, A)
        await fleet.site.apply(workers(fleet.db_host))
        await fleet.reach(RoundStep.SETTLE, A)
        assert fleet.node(idle).availability == "active"
        assert (await fleet.result()).state == "succeeded"
        await fleet.sim.converged(300)
        assert (idle not in fleet.site.node_ids(), fleet.lowest) == (True, 5)

    maintained(test)


# --- Schedules


def scheduled(group: dict, **fields: object) -> dict:
    policy = {"Schedule": "@every 1h", "Run": COMMAND, "Reboot": "always", **fields}
    return {**group, "Properties": {**group["Properties"], "Maintenance": policy}}


async def next_due(fleet: Fleet) -> None:
    """A scheduler notices within a minute that the clock has jumped."""
    fleet.clock.step(3600 - fleet.clock.wall_s() % 3600 - 65)
    await fleet.clock.sleep(70)


@slow
def test_scheduled_rounds_take_the_managers_first_and_skip_the_database() -> None:
    async def test(fleet: Fleet) -> None:
        before = fleet.sim.world.acts.copy()
        await fleet.site.apply(scheduled(workers(D, E)), scheduled(managers(A, B, C)))
        await fleet.clock.sleep(60)
        assert fleet.sim.world.acts == before
        await next_due(fleet)
        await fleet.restart()
        await fleet.until(lambda round: round.group == "workers" and round.state == "succeeded")
        assert fleet.order == [B, C, A, *({D, E} - {fleet.db_host})]
        [problem] = await fleet.needs_you()
        assert (problem.reason, "does not set AllowOutages (db:" in problem.error) == ("MaintenanceIncomplete", True)
        await fleet.start(nodes=(fleet.db_host,))
        await fleet.result()
        assert fleet.runs() == dict.fromkeys(HOSTS, 1)
        await fleet.check_tidy()

    maintained(test)


@slow
def test_no_node_begins_after_the_window_and_a_group_may_allow_outages() -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.site.apply(scheduled(managers(A, B, C), Window="1m"), scheduled(workers(D, E), Window="30s"))
        await next_due(fleet)
        round = await fleet.result()
        assert (fleet.order, notes(round)[A], notes(round)[C]) == ([B], *["the window had closed"] * 2)
        assert any(
            "group workers" in one and "another round was running" in one for one in fleet.events("MaintenanceSkipped")
        )
        await fleet.site.apply(managers(A, B, C), scheduled(workers(D, E), AllowOutages=True))
        await next_due(fleet)
        assert states(await fleet.result()) == {D: "done", E: "done"}

    maintained(test)


def test_viewers_never_see_the_command_of_a_group_and_only_hosts_may_have_one() -> None:
    async def test(fleet: Fleet) -> None:
        key, status = Key.parse("group/workers"), fleet.core.status
        for command in ("patch Zq7X1", "patch Zq7X2"):
            await fleet.site.apply(scheduled(workers(D, E), Run=command))
        assert "Zq7X2" in await status.spec(key) and "Zq7X2" in repr(await status.history(key))
        hidden = await status.spec(key, hidden=True)
        assert "Zq7X" not in hidden + repr((await status.history(key, hidden=True), fleet.core.event_log.since(0)))
        with pytest.raises(InvalidError, match=r"Maintenance\.Run: is the hash"):
            await fleet.site.apply(json.loads(hidden))
        with pytest.raises(InvalidError, match="Maintenance: works only with instance-ssh"):
            await fleet.site.apply(scheduled(controller.group("pool", {"Size": 1}, "worker")))
        with pytest.raises(InvalidError) as invalid:
            await fleet.site.apply(scheduled(workers(D, E), Schedule="often", Run="", Reboot="never", Window=0))
        paths = {one.path.removeprefix("Properties.Maintenance") for one in invalid.value.faults}
        assert paths == {"", ".Schedule", ".Window"}

    maintained(test)
