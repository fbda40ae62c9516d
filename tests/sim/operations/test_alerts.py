"""Alerts of the real controller: problems, outages of receivers, crashes and changes of leader."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from itertools import pairwise

import pytest

from skep.model.alerts import Receiver, ReceiverKind, Topic
from skep.model.docker.engine import StaticCluster
from skep.model.errors import NotFoundError, UnavailableError
from skep.model.runs.runs import RunRequest
from skep.model.views.views import Caller
from skep.planner.alerts.text import text_of, title_of
from skep.store.documents import OUTBOXES_PATH
from tests.fakes.instances import Machine
from tests.log_lines import capture_logs
from tests.sim import stack_files
from tests.sim.controller import Simulation, managers, simulation, workers, workload
from tests.sim.core.test_world import swarm_of
from tests.sim.loop import run
from tests.sim.processes import run_processes
from tests.sim.servers import Fleet

OPS = Receiver("ops", ReceiverKind.WEBHOOK, "https://example.org/ops")
OTHER = replace(OPS, name="other")
ALIVE = Receiver("alive", ReceiverKind.HEARTBEAT, "https://example.org/ping", on=())

ODD = workload("odd", 1) | {"Constraints": ["engine.labels.disk==tape"]}
"""No node fits it."""
ODD_ALERT, ODD_RESOLVED = "Needs you: workload odd in prod", "Resolved: workload odd in prod"


class Site:
    """A Swarm in the settings, with a manager and two workers that no group replaces."""

    machines: list[Machine]

    def __init__(self, *receivers: Receiver) -> None:
        self.sim: Simulation = simulation(1)
        self.sim.overview, self.sim.receivers, self.senders = True, receivers, self.sim.senders

    async def build(self) -> None:
        world = self.sim.world
        self.machines = await swarm_of(world, 1, 2)
        for machine in self.machines:
            machine.host.images |= world.host_images
        self.sim.static = (StaticCluster("prod", (world.engine(self.machines[0]).endpoint,)),)

    def titles(self, receiver: str = "ops") -> list[str]:
        return [title_of(message) for message in self.senders.accepted(receiver)]

    async def revive(self, machine: Machine) -> None:
        await self.sim.world.instances.start(machine.id)

    async def events(self, reason: str) -> list[str]:
        assert self.sim.core is not None
        return [f"{e.key}: {e.message}" for e in await self.sim.core.status.events(0, 0) if e.reason == reason]


def simulated(body: Callable[[Site], Awaitable[None]], *receivers: Receiver, runner: Callable[..., None] = run) -> None:
    async def main() -> None:
        site = Site(*(receivers or (OPS,)))
        await site.build()
        await body(site)

    with capture_logs() as logs:
        runner(main)
    assert not [line for line in logs if line["level"] == "error"]


def test_a_killed_node_is_one_alert_and_one_resolution() -> None:
    async def body(site: Site) -> None:
        async with site.sim.running():
            await site.sim.apply(workload("web", 6), workload("api", 3))
            await site.sim.converged(120)
            site.sim.world.stop(site.machines[1])
            await asyncio.sleep(120)
            await site.revive(site.machines[1])
            await asyncio.sleep(700)
        node = f"node {site.machines[1].host.name} in prod"
        assert site.titles() == [f"Needs you: {node}", f"Resolved: {node}"]
        first, second = site.senders.attempts
        assert first.message is not None
        assert 30 <= first.message.at_s - first.message.problems[0].since_s <= 33
        assert second.at_s - first.at_s == pytest.approx(300, abs=1)

    simulated(body)


@pytest.mark.slow
def test_deploys_removals_and_repairs_that_go_well_wake_nobody() -> None:
    async def main() -> None:
        sim = simulation(1)
        sim.overview, sim.receivers = True, (OPS,)
        async with sim.running():
            await sim.apply(managers(), workers(2), workload())
            await sim.converged(300)
            await sim.apply(workers(2, Note="new"), workload(image="web:2"))
            await sim.converged(300)
            sim.world.vanish(sim.world.group("workers")[0])
            await asyncio.sleep(120)
            await sim.delete(managers(), workers(2), workload())
            await asyncio.sleep(400)
        assert sim.senders.attempts == []

    run(main)


@pytest.mark.slow
def test_a_receiver_that_is_down_for_ten_minutes_misses_nothing_and_delays_nobody() -> None:
    async def body(site: Site) -> None:
        site.senders.down.add("ops")
        async with site.sim.running() as core:
            await site.sim.apply(ODD)
            await asyncio.sleep(60)
            await site.sim.delete(ODD)
            await asyncio.sleep(540)
            [problem] = await core.status.problems()
            assert (problem.id, problem.attention, problem.error) == ("receiver/ops", "needs-you", "HTTP 503")
            site.senders.down.clear()
            await asyncio.sleep(120)
            assert await core.status.problems() == ()
            await asyncio.sleep(120)
        assert site.titles() == [ODD_ALERT, ODD_RESOLVED]
        assert site.titles("other") == [ODD_ALERT, "Needs you: receiver ops", ODD_RESOLVED, "Resolved: receiver ops"]
        attempts = [one for one in site.senders.attempts if one.receiver == "ops"][:-1]
        assert len({one.message for one in attempts}) == 1
        assert [round(b.at_s - a.at_s) for a, b in pairwise(attempts)][:7] == [2, 4, 8, 16, 32, 60, 60]

    simulated(body, OPS, OTHER)


def test_a_silent_receiver_delays_nothing() -> None:
    async def body(site: Site) -> None:
        site.senders.silent.add("ops")
        async with site.sim.running():
            await site.sim.apply(ODD)
            await asyncio.sleep(40)
            assert (site.titles(), site.titles("other")) == ([], [ODD_ALERT])

    simulated(body, OPS, OTHER)


@pytest.mark.slow
def test_a_crash_at_any_write_loses_nothing_and_repeats_only_under_the_same_id() -> None:
    repeats = []

    async def body(site: Site, crash_in: int) -> None:
        async with site.sim.running():
            await site.sim.apply(ODD)
            await asyncio.sleep(1)
        life = site.sim.begin(crash_in)
        await asyncio.sleep(40)
        await life.kill()
        async with site.sim.running():
            await asyncio.sleep(70)
        messages = site.senders.accepted("ops")
        assert [title_of(message) for message in set(messages)] == [ODD_ALERT], crash_in
        repeats.append(len(messages) - 1)

    for act in range(1, 10):
        for crash_in in (act, -act):
            simulated(lambda site, crash_in=crash_in: body(site, crash_in))
    assert (max(repeats), repeats[-2:]) == (1, [0, 0])


def test_a_server_that_keeps_crashing_still_alerts() -> None:
    async def body(site: Site) -> None:
        for _ in range(4):
            async with site.sim.running():
                await site.sim.apply(ODD)
                await asyncio.sleep(15)
        assert site.titles() == [ODD_ALERT]

    simulated(body)


@pytest.mark.slow
@pytest.mark.parametrize("trouble", ["node", "workload"])
def test_a_new_server_that_cannot_look_resolves_nothing(trouble: str) -> None:
    async def body(site: Site) -> None:
        async with site.sim.running():
            if trouble == "workload":
                await site.sim.apply(ODD)
            else:
                site.sim.world.stop(site.machines[1])
            await asyncio.sleep(90)
        site.sim.world.cut(site.machines[0], 180)
        async with site.sim.running():
            await asyncio.sleep(320)
        told = [(one.kind, one.state) for message in site.senders.accepted("ops") for one in message.problems]
        assert [kind for kind, state in told if state == "new"] == [trouble, "cluster"]
        assert [kind for kind, state in told if state == "resolved"] == ["cluster"]

    simulated(body, replace(OPS, update_s=10))


def test_a_problem_that_ended_while_no_server_ran_is_resolved() -> None:
    async def body(site: Site) -> None:
        async with site.sim.running():
            site.sim.world.stop(site.machines[1])
            await asyncio.sleep(120)
        await site.revive(site.machines[1])
        await asyncio.sleep(300)
        async with site.sim.running():
            await asyncio.sleep(120)
        assert [title.split(":")[0] for title in site.titles()] == ["Needs you", "Resolved"]

    simulated(body)


def test_a_new_leader_delivers_the_message_and_only_leaders_send_heartbeats() -> None:
    async def body(site: Site) -> None:
        sim, senders = site.sim, site.senders
        fleet = Fleet(sim.world, sim.random, static=sim.static, overview=True, receivers=sim.receivers, senders=senders)
        try:
            fleet.start("a")
            fleet.start("b")
            senders.down.add("ops")
            sim.world.stop(site.machines[1])
            await asyncio.sleep(150)
            assert len([one for one in senders.attempts if one.receiver == "alive"]) == 3
            leader = fleet.leader()
            assert leader is not None
            leader.crash()
            senders.down.clear()
            await asyncio.sleep(400)
        finally:
            await fleet.close()
        assert [title.split(":")[0] for title in site.titles()] == ["Needs you"]
        assert len({one.message for one in senders.attempts if one.receiver == "ops"}) == 1
        beats = [one.at_s for one in senders.attempts if one.receiver == "alive"]
        assert [round(b - a) for a, b in pairwise(beats[3:])] == [60] * 6

    simulated(body, OPS, ALIVE, runner=run_processes)


def test_a_new_receiver_hears_of_open_problems_and_a_removed_one_loses_its_outbox() -> None:
    async def body(site: Site) -> None:
        site.senders.down.add("ops")
        async with site.sim.running():
            await site.sim.apply(ODD)
            await asyncio.sleep(45)
        site.sim.receivers = (OTHER,)
        async with site.sim.running():
            await asyncio.sleep(45)
            assert await site.events("AlertsDropped") == [
                "receiver/ops: it is no longer in the settings; undelivered problems and results: 1"
            ]
        assert site.titles("other") == [ODD_ALERT]
        assert [one.key for one in await site.sim.store.list(OUTBOXES_PATH)] == [f"{OUTBOXES_PATH}other"]

    simulated(body)


def test_an_unreadable_outbox_and_a_full_disk_stop_no_alert(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: object, **__: object) -> int:
        raise UnavailableError("the disk is full")

    async def body(site: Site) -> None:
        await site.sim.store.put(f"{OUTBOXES_PATH}ops", b"{")
        async with site.sim.running():
            await asyncio.sleep(5)
            monkeypatch.setattr(site.sim.store, "put", refuse)
            site.sim.world.stop(site.machines[1])
            await asyncio.sleep(120)
        assert [title.split(":")[0] for title in site.titles()] == ["Needs you"]

    simulated(body)


def test_a_failing_heartbeat_is_a_problem_that_a_test_ends() -> None:
    async def body(site: Site) -> None:
        site.senders.down.add("alive")
        async with site.sim.running() as core:
            await asyncio.sleep(130)
            assert (site.titles(), (await core.alerts.test("alive")).accepted) == (["Needs you: receiver alive"], False)
            site.senders.down.clear()
            assert (await core.alerts.test("alive")).accepted
            await asyncio.sleep(1)
            assert await core.status.problems() == ()
            with pytest.raises(NotFoundError, match=r"without \[notify.opz\]; did you mean ops\?"):
                await core.alerts.test("opz")

    simulated(body, OPS, ALIVE)


@pytest.mark.slow
def test_deploys_are_told_once_when_they_have_ended_even_across_a_crash() -> None:
    async def body(site: Site) -> None:
        async with site.sim.running() as core:
            stack = stack_files.request(stack_files.shop(stack_files.service("a"), stack_files.service("b")))
            await core.commands.apply(stack, Caller("ann", why="new prices"))
            await site.sim.apply(workload(), ODD)
            await asyncio.sleep(0.01)
        async with site.sim.running():
            await asyncio.sleep(400)
        [message] = site.senders.accepted("ops")
        assert sorted((one.key, one.reason, one.message) for one in message.events) == [
            ("stack/shop", "Deployed", "generation 1 by ann: new prices"),
            ("workload/web", "Deployed", "generation 1 by sim"),
        ]

    simulated(body, replace(OPS, on=(Topic.DEPLOYS,)))


def test_a_release_that_is_rolled_back_is_not_called_deployed() -> None:
    async def body(site: Site) -> None:
        careful = {"Updating": {"FailureAction": "rollback", "ProgressDeadline": "30s"}}
        async with site.sim.running():
            await site.sim.apply(workload() | careful)
            await asyncio.sleep(60)
            site.sim.world.mark_bad("web:2")
            await site.sim.apply(workload(image="web:2") | careful)
            await asyncio.sleep(700)
        reasons = [one.reason for message in site.senders.accepted("ops") for one in message.events]
        assert (reasons[0], reasons[-1], reasons.count("Deployed")) == ("Deployed", "RolledBack", 1)

    simulated(body, replace(OPS, on=(Topic.DEPLOYS,)))


def test_a_full_outbox_says_what_it_dropped() -> None:
    async def body(site: Site) -> None:
        site.senders.down.add("ops")
        async with site.sim.running() as core:
            for number in range(150):
                await core.event_log.announce("workload/report", "RunSucceeded", f"run {number}")
                await asyncio.sleep(10)
            site.senders.down.clear()
            await asyncio.sleep(70)
            first, second = site.senders.accepted("ops")
            assert len(first.events) + second.dropped + len(second.events) == 150
            assert f"dropped from a full outbox: {second.dropped}." in text_of(second)
            assert await site.events("AlertsDropped") == [
                f"receiver/ops: its outbox was full; dropped problems and results: {second.dropped}"
            ]

    simulated(body, replace(OPS, on=(Topic.JOBS,)))


def test_a_failed_run_is_a_result_and_a_problem_until_one_succeeds() -> None:
    job = workload("report", 0) | {"Schedule": "0 0 29 2 *"}

    async def body(site: Site) -> None:
        for code in (3, 0):
            async with site.sim.running() as core:
                await site.sim.apply(job | {"Command": ["sh", "-c", f"exit {code}"]})
                await asyncio.sleep(5)
                await core.runs.start(RunRequest("report", "ann"))
                await asyncio.sleep(150)
        assert sorted(site.titles()) == [
            "Needs you: workload report in prod",
            "Resolved: workload report in prod",
            "Run failed: workload report",
            "Run succeeded: workload report",
        ]

    simulated(body, replace(OPS, on=(Topic.NEEDS_YOU, Topic.RESOLVED, Topic.JOBS), update_s=10))
