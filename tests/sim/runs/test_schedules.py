"""Scheduled workloads under the real controller: deploys, pauses, outages, clocks, and a month of crashes."""

import asyncio
from dataclasses import replace
from datetime import UTC, datetime
from random import Random
from typing import Any

import pytest

from skep.model.docker.engine import StaticCluster
from skep.model.errors import RefusedError
from skep.model.spec import Key, Kind
from skep.model.views.views import Caller, DryRun
from skep.specs.parse import SourceFile
from tests.sim.controller import simulation, texts
from tests.sim.processes import run_processes
from tests.sim.runs.schedule_run import DAY, HOUR, SLOW, Account, Site, job, on_site
from tests.sim.seeds import each
from tests.sim.servers import Fleet, Server
from tests.sim.stack_project import Project, changes, simulated

JOB, SHOP, ANN = Key(Kind.WORKLOAD, "job"), Key(Kind.STACK, "shop"), Caller("ann")


@pytest.mark.parametrize(
    ("outage_s", "expected"),
    [
        (HOUR + 59 * 60, [("succeeded", 1)]),
        (2 * HOUR + 1, [("missed", 1)]),
        (2 * DAY + HOUR, [("missed", 2), ("succeeded", 1)]),
    ],
)
def test_outage_is_followed_by_one_run_if_that_is_less_than_an_hour_late(outage_s: int, expected: list[Any]) -> None:
    async def body(site: Site) -> None:
        await site.sim.apply(job("0 9 * * *"))
        await site.outage(outage_s)
        await site.sleep(60)
        assert [(one.state, one.count) for one in site.account.of()] == expected

    on_site(body)


def test_run_that_ended_during_an_outage_does_not_block_the_next() -> None:
    async def body(site: Site) -> None:
        await site.sim.apply(job("@hourly", Image=SLOW))
        await site.sleep(HOUR + 10)
        await site.outage(HOUR)
        await site.sleep(600)
        assert site.account.states() == ["succeeded", "succeeded"]

    on_site(body)


def test_new_changed_or_returning_schedule_does_not_catch_up() -> None:
    async def body(site: Site) -> None:
        await site.sleep(60)
        for schedule in ("0 8 * * *", "5 8 * * *"):
            await site.sim.apply(job(schedule))
            await site.sleep(600)
        await site.core.commands.delete(JOB, ANN)
        await site.sleep(60)
        assert not await site.sim.store.list("schedule/")
        await site.sim.apply(job("5 8 * * *"))
        await site.outage(60)
        await site.sleep(DAY - HOUR)
        assert not site.account.runs
        await site.sleep(HOUR)
        assert site.account.states() == ["succeeded"]

    on_site(body)


@pytest.mark.parametrize(
    ("overlap", "expected", "most"),
    [
        ("skip", ["succeeded", "skipped", "skipped", "running"], 1),
        ("allow", ["succeeded", "running", "running", "running"], 3),
        ("replace", ["cancelled", "cancelled", "cancelled", "running"], 1),
    ],
)
def test_overlap(overlap: str, expected: list[str], most: int) -> None:
    async def body(site: Site) -> None:
        site.sim.world.kernel.timings = replace(site.sim.world.kernel.timings, grace_s=5)
        await site.sleep(1)
        await site.sim.apply(job("* * * * *", Image=SLOW, Overlap=overlap))
        running = []
        for _ in range(260):
            await site.sleep(1)
            running.append(sum(one.shown.state == "running" for one in site.account.host.containers.values()))
        assert (site.account.states(), max(running)) == (expected, most)

    on_site(body)


@pytest.mark.parametrize(
    ("step_s", "expected"),
    [
        (-2 * HOUR + 600, ["succeeded"]),
        (HOUR + 600, ["succeeded", "succeeded", "succeeded"]),
        (400 * DAY, ["succeeded", "missed", "succeeded", "succeeded"]),
    ],
)
def test_clock_that_jumps_repeats_nothing_and_starts_at_most_one_late_run(step_s: int, expected: list[str]) -> None:
    async def body(site: Site) -> None:
        await site.sleep(1)
        await site.sim.apply(job("@hourly"))
        await site.sleep(HOUR + 60)
        site.clock.step(step_s)
        await site.sleep(HOUR + 60)
        assert site.account.states() == expected

    on_site(body)


def test_schedule_goes_on_after_a_clock_that_was_far_ahead_is_corrected() -> None:
    async def body(site: Site) -> None:
        site.clock.step(400 * DAY)
        await site.sim.apply(job("@hourly"))
        await site.sleep(4 * HOUR + 60)
        site.clock.step(-400 * DAY)
        await site.sleep(2 * HOUR)
        [view] = await site.core.schedules.list()
        assert (view.last.state, view.last.due_s) == ("succeeded", view.next_s - HOUR)
        assert 0 < view.next_s - site.clock.wall_s() < HOUR
        assert site.account.states() == ["succeeded"] * 6

    on_site(body)


@pytest.mark.parametrize("state", ["paused", "stopped"])
def test_suspended_workload_runs_nothing_and_does_not_catch_up(state: str) -> None:
    async def body(site: Site) -> None:
        commands, carry_out = site.core.commands, site.core.lifecycle.carry_out
        await site.sleep(1)
        await site.sim.apply(job("@hourly"))
        await (commands.pause(JOB, ANN) if state == "paused" else carry_out("stop", JOB, (), ANN))
        await site.sleep(HOUR + 60)
        [view] = await site.core.schedules.list()
        assert (view.suspended, view.next_s, view.last.message) == (state, 0, f"the workload was {state} by ann")
        await (commands.resume(JOB, ANN) if state == "paused" else carry_out("start", JOB, (), ANN))
        await site.sleep(HOUR)
        assert site.account.states() == ["skipped", "succeeded"]

    on_site(body)


def test_change_of_a_schedule_replaces_no_container() -> None:
    async def body(site: Site) -> None:
        for settings in ({"Schedule": "@yearly"}, {"Schedule": "@monthly", "Timezone": "Asia/Tokyo", "Timeout": "1m"}):
            await site.sim.apply(job("", Image=SLOW, Count=1, Restart="none") | settings)
            await site.sleep(30)
        assert site.account.starts.total() == 1

    on_site(body)


def test_scheduled_workload_cannot_be_scaled_into_a_server() -> None:
    async def body(site: Site) -> None:
        await site.sim.apply(job("@hourly"))
        with pytest.raises(RefusedError, match="skep job run job"):
            await site.core.commands.scale(JOB, 1, ANN)

    on_site(body)


def test_plan_and_apply_of_a_workload_show_its_next_run() -> None:
    async def body(site: Site) -> None:
        files = [SourceFile("job", texts([job("0 18 * * *", Timezone="Asia/Tokyo")]))]
        due_s = site.clock.wall_s() // HOUR * HOUR + HOUR
        [plan], [change] = await site.core.dry_runs.plan(files), await site.core.commands.apply(files, ANN)
        assert (plan.next_run_s, change.next_run_s) == (due_s, due_s)

    on_site(body)


@pytest.mark.slow
def test_a_thousand_idle_schedules_cause_no_engine_call(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(site: Site) -> None:
        await site.sim.apply(*(job(f"{n % 60} {n % 24} 1 7 *", f"job{n}") for n in range(1000)))
        await site.sleep(60)
        assert len(await site.core.schedules.list()) == 1000
        calls, through = [], site.life.gate.through
        monkeypatch.setattr(
            site.life.gate, "through", lambda name, *a, **k: calls.append(name) or through(name, *a, **k)
        )
        await site.sleep(HOUR)
        assert set(calls) <= {"get", "list"}
        assert len(calls) < 1000

    on_site(body)


# --- Stacks


def report(**settings: str) -> dict[str, Any]:
    deploy = {"replicas": 0, "restart_policy": {"condition": "none"}}
    return {"image": "web:1", "command": ["exit 0"], "deploy": deploy, "x-skep": settings}


def test_change_of_a_schedule_is_in_the_plan_and_touches_no_service() -> None:
    async def body(project: Project) -> None:
        project.file["services"]["report"] = report(schedule="0 12 * * *")
        noon_s = project.sim.clock.wall_s() // DAY * DAY + 12 * HOUR
        plan = await project.deploy()
        assert {one.name: one.next_run_s for one in plan.services} == {
            "shop_db": 0,
            "shop_report": noon_s,
            "shop_web": 0,
        }
        live = project.swarm.services.named("shop_report")
        version = live.version
        project.file["services"]["report"] = report(schedule="0 13 * * *")
        plan = await project.deploy()
        [(field,)] = [one.fields for one in plan.services if one.next_run_s == noon_s + HOUR]
        assert (field.file_key, field.old, field.new) == ("x-skep.schedule", "0 12 * * *", "0 13 * * *")
        assert changes(plan) == {"shop_report": "configured"}
        assert (live.version, live.tasks, await project.core.runs.listed("shop_report")) == (version, [], ())

    simulated(body)()


def test_change_of_a_schedule_does_not_run_a_completed_job_again() -> None:
    async def body(project: Project) -> None:
        seen = []
        for schedule in ("@yearly", "@monthly"):
            project.file = {"services": {"report": report(schedule=schedule)}}
            project.file["services"]["report"]["deploy"]["replicas"] = 1
            await project.deploy()
            seen.append([(task.id, task.state) for task in project.swarm.services.tasks()])
        assert (seen[1], [state for _, state in seen[0]]) == (seen[0], ["complete"])

    simulated(body)()


@pytest.mark.slow
def test_overview_follows_runs_and_the_pause_of_a_stack() -> None:
    async def shown(project: Project) -> Any:
        await project.sim.clock.sleep(2)
        [service] = (await project.core.status.overview()).services
        assert service.schedule == (await project.core.status.view(Key(Kind.WORKLOAD, "shop_report"))).schedule
        return service.schedule

    async def body(project: Project) -> None:
        project.sim.overview = True
        await project.restart()
        project.file = {"services": {"report": report(schedule="*/10 * * * *", timezone="Asia/Tokyo")}}
        await project.deploy()
        first = await shown(project)
        assert (first.timezone, first.last) == ("Asia/Tokyo", None)
        await project.sim.clock.sleep(600)
        second = await shown(project)
        assert (second.last.state, second.last.due_s, second.next_s) == ("succeeded", first.next_s, first.next_s + 600)
        assert await project.core.status.problems() == ()
        [plan] = await project.core.dry_runs.of_command(SHOP, DryRun("pause"))
        [note] = (await project.core.commands.pause(SHOP, ANN)).notes
        assert (note, note in plan.notes) == ("no scheduled run of shop_report starts until you resume", True)
        assert (await shown(project)).suspended == "paused"
        await project.sim.clock.sleep(600)
        assert (await shown(project)).last.message == "the stack was paused by ann"

    simulated(body)()


def test_service_that_swarm_cronjob_has_run_is_taken_over_without_a_run() -> None:
    async def body(project: Project) -> None:
        service = report()
        service["deploy"]["labels"] = {"swarm.cronjob.enable": "true", "swarm.cronjob.schedule": "0 0 12 * * ?"}
        project.file = {"services": {"report": service}}
        await project.deploy_with_docker()
        live = project.swarm.services.named("shop_report")
        project.swarm.services.update(live.name, live.version, live.spec | {"Mode": {"Replicated": {"Replicas": 1}}})
        await project.sim.clock.sleep(30)
        project.file["x-skep"] = {"schedule": "labels"}
        tasks = {task.id for task in live.tasks}
        await project.send(adopt=True)
        await project.settle()
        assert not [name for name in live.spec["Labels"] if name.startswith("swarm.cronjob.")]
        assert (live.replicas, {task.id for task in live.tasks} - tasks) == (0, set())
        assert [one.schedule for one in await project.core.schedules.list()] == ["0 0 12 * * ?"]

    simulated(body)()


# --- Crashes and changes of leader

MONTH = (
    job("30 2 * * *", "nightly", Timezone="Europe/Berlin"),
    job("@every 7h", "interval"),
    job("15 0,1 9 * * MON-FRI", "slow", Image=SLOW),
)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_each_due_time_of_a_month_runs_once_or_is_recorded(seed: int) -> None:
    """Each fault strikes in the middle of a due time's work. The month includes a change of the clocks."""

    async def body(site: Site) -> None:
        rng, since_s = Random(seed), datetime(2027, 10 if seed % 2 else 3, 12, tzinfo=UTC).timestamp()
        site.clock.step(since_s - site.clock.wall_s())
        await site.sim.apply(*MONTH)
        while site.clock.wall_s() < since_s + 31 * DAY:
            old = site.life
            old.gate.crash_in(rng.randint(1, 14))
            await old.gate.dead.wait()
            await site.outage(rng.choice([1, 1, 20, 20, 600, 600, HOUR - 60, 9 * HOUR]))
        until_s = site.clock.wall_s()
        await site.sleep(HOUR)
        for spec in MONTH:
            site.account.check(spec, since_s, until_s)
        assert {one.state for one in site.account.runs.values()} >= {"succeeded", "missed", "skipped"}

    on_site(body, seed)


@pytest.mark.parametrize("seed", each(range(40), in_ci=2))
def test_each_due_time_runs_once_or_is_recorded_while_leaders_change(seed: int) -> None:
    """Under the real election, leaders crash or freeze at a write or a call, and the store loses responses."""

    async def main() -> None:
        rng, sim, spec = Random(seed), simulation(seed), job("@every 10s")
        account = Account(sim.world)
        fleet = Fleet(sim.world, sim.random, 4.0, (StaticCluster("farm", ("sim://e1",)),))
        try:
            for name in "ab":
                fleet.start(name)
            await fleet.ask(lambda core: core.commands.apply([SourceFile("job", texts([spec]))], ANN))
            since_s = sim.clock.wall_s()
            for _ in range(8):
                await strike(fleet, rng)
            until_s = sim.clock.wall_s()
            await asyncio.sleep(120)
        finally:
            await fleet.close()
        for _, written in fleet.replicas.log:
            for one in filter(None, written.values()):
                account.note(one.key, one.value)
        account.check(spec, since_s, until_s)
        assert not sim.world.kernel.violations
        assert fleet.replicas.head.lease.term > 4

    run_processes(main)


async def strike(fleet: Fleet, rng: Random) -> None:
    """Hit the leader within its next few writes and calls."""
    hit: asyncio.Future[Server] = asyncio.get_running_loop().create_future()
    left, fault = rng.randint(1, 8), rng.choice(["crash", "freeze", "freeze", "lose"])

    def step(server: Server, name: str) -> None:
        nonlocal left
        if (left := left - 1) == 0:
            if fault == "lose":
                server.driver.next_commits.append(rng.choice(["dropped", "unanswered", "delayed"]))
            else:
                server.process.pause(rng.randint(0, 3))
            hit.set_result(server)

    fleet.on_step = step
    server = await hit
    await asyncio.sleep(rng.uniform(5, 25))
    if fault == "crash":
        server.crash()
        fleet.start(server.name)
    else:
        server.process.resume(rng)
