"""Runs on a simulated Swarm."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import pytest

from skep.controller.control_plane import ControlPlane
from skep.model.errors import NotFoundError, RefusedError
from skep.model.runs.runs import RUN_LABEL, Run, RunFailure, RunRequest, RunState
from skep.model.spec import Key, Kind
from skep.model.views.views import Caller
from skep.model.volumes.volumes import pins_of
from tests.fakes.swarm import SimNode
from tests.fakes.tasks import SimTask
from tests.sim.controller import workers
from tests.sim.database import VOLUME, Database, with_database
from tests.sim.seeds import each
from tests.sim.stack_files import request

JOB = "shop_report"
IDLE = {"replicas": 0, "restart_policy": {"condition": "none"}, "placement": {"constraints": ["node.role==worker"]}}
FOREVER = ("sleep", "infinity")


async def with_job(shop: Database, command: str = "exit 0", **more: Any) -> dict[str, Any]:
    """Deploy the database and an idle service `report`. In the simulation, a command without `exit` never ends."""
    job = {"image": "web:1", "command": ["sh", "-c", command], "deploy": IDLE, **more}
    shop.file["services"]["report"] = job
    await shop.send()
    await shop.settle()
    return job


async def start(core: ControlPlane, workload: str = JOB, *command: str, **options: Any) -> Run:
    run = await core.runs.start(RunRequest(workload, "ann", command=command, **options))
    assert run is not None
    return run


async def result(core: ControlPlane, run: Run, within_s: float = 60) -> Run:
    return await core.runs.get(run.workload, run.name, within_s)


async def running(shop: Database, workload: str = JOB, *command: str, **options: Any) -> Run:
    run = await result(shop.core, await start(shop.core, workload, *command, **options), 5)
    assert run.state is RunState.RUNNING, run
    return run


def jobs(shop: Database) -> set[str]:
    return {one.name for one in shop.swarm.services.listed() if RUN_LABEL in one.labels}


def started(shop: Database, run: Run) -> list[SimTask]:
    return [task for task in shop.swarm.services.named(run.name).tasks if task.started_s is not None]


def node_of(shop: Database, run: Run) -> SimNode:
    return shop.swarm.nodes[started(shop, run)[0].node_id]


def reasons(shop: Database) -> list[str]:
    return [event.reason for event in shop.core.event_log.since(0) if event.reason.startswith(("Run", "Command"))]


@with_database
async def test_a_copy_has_the_secrets_and_networks_of_its_service_and_takes_no_traffic(shop):
    labels = {"traefik.enable": "true", "team": "sales"}
    shop.file |= {"secrets": {"key": {"file": "key"}}}
    shop.file["services"]["web"] = {
        "image": "web:1",
        "ports": ["80:80"],
        "secrets": ["key"],
        "environment": {"WHO": "{{.Service.Name}}"},
        "healthcheck": {"test": ["CMD", "true"]},
        "labels": labels,
        "deploy": {"replicas": 2, "labels": labels},
    }
    await shop.deploy()
    run = await running(shop, "shop_web", "app", "migrate")
    job, web = (shop.swarm.services.named(name).spec for name in (run.name, "shop_web"))
    container = job["TaskTemplate"]["ContainerSpec"]
    assert job["Labels"] == container["Labels"] == {"team": "sales", RUN_LABEL: run.name, "skep.controller": "skep"}
    assert (job["EndpointSpec"], job["Mode"]) == ({"Mode": "dnsrr"}, {"Replicated": {"Replicas": 1}})
    assert job["TaskTemplate"]["Networks"] == [{"Target": web["TaskTemplate"]["Networks"][0]["Target"]}]
    assert container["Secrets"] == web["TaskTemplate"]["ContainerSpec"]["Secrets"]
    assert (container["Args"], container["Env"]) == (["app", "migrate"], ["WHO=shop_web"])
    assert container["Healthcheck"] == {"Test": ["NONE"]}
    assert not any(b"migrate" in one.value for one in await shop.sim.store.list(""))


@pytest.mark.slow
@with_database
async def test_three_successes_and_one_failure_are_kept(shop):
    job, runs = await with_job(shop, "exit 3"), []
    for number in range(7):
        if number == 2:
            job["command"] = ["sh", "-c", "exit 0"]
            await shop.send()
        runs.append(await result(shop.core, await start(shop.core, due_s=shop.sim.clock.wall_s())))
        await shop.sim.clock.sleep(10)
    assert [run.exit_code for run in runs] == [3, 3, 0, 0, 0, 0, 0]
    assert (runs[0].failure, runs[0].message) == (RunFailure.EXITED, "exited with code 3")
    kept = [runs[number] for number in (6, 5, 4, 1)]
    assert list((await shop.core.runs.history(JOB)).runs) == kept
    assert jobs(shop) == {run.name for run in kept}
    assert reasons(shop) == ["RunFailed"] * 2 + ["RunSucceeded"] * 5
    assert [task for task in asyncio.all_tasks() if task.get_name().startswith("runs ")] == []  # so no engine is called


@with_database
async def test_a_due_time_gets_one_run_even_after_that_is_no_longer_kept(shop):
    await with_job(shop)
    first_s = shop.sim.clock.wall_s()
    first = await start(shop.core, due_s=first_s)
    assert (await start(shop.core, due_s=first_s)).name == first.name
    for number in range(1, 4):
        await shop.sim.clock.sleep(10)
        await start(shop.core, due_s=first_s + number)
    await shop.sim.clock.sleep(10)
    await shop.restart()
    assert await shop.core.runs.start(RunRequest(JOB, "schedule", due_s=first_s)) is None
    await shop.core.runs.pass_over(JOB, RunState.MISSED, first_s + 3, "too late")
    await shop.core.runs.pass_over(JOB, RunState.SKIPPED, first_s + 9, "still running", 2)
    assert reasons(shop) == ["RunSucceeded"] * 4 + ["RunSkipped"]


@with_database
async def test_a_run_is_stopped_at_its_deadline_and_its_task_stays(shop):
    await with_job(shop, "serve", **{"x-skep": {"timeout": "30s"}})
    run = await result(shop.core, await running(shop))
    assert (run.failure, run.message, run.exit_code) == (RunFailure.TIMED_OUT, "did not end within 30s", None)
    assert [task.state for task in started(shop, run)] == ["shutdown"]


@pytest.mark.slow
@with_database
async def test_a_run_fails_when_its_node_is_down_and_starts_nowhere_else(shop):
    await with_job(shop, "serve")
    run = await running(shop)
    node_of(shop, run).host.sicken(True)
    run = await result(shop.core, run, 25)
    assert run.failure is RunFailure.NODE_DOWN
    await shop.sim.clock.sleep(300)
    assert len(started(shop, run)) == 1


@pytest.mark.slow
@with_database
async def test_a_run_that_waits_for_a_paused_node_fails_and_does_not_start_later(shop):
    await with_job(shop)
    for node in shop.workers:
        shop.set_node(node, availability="pause")
    run = await result(shop.core, await start(shop.core), 30)
    assert (run.state, run.message) == (RunState.STARTING, "no suitable node")
    run = await result(shop.core, run, 600)
    assert (run.failure, run.message) == (RunFailure.NOT_STARTED, "no node took it within 10m: no suitable node")
    await shop.sim.clock.sleep(1)
    for node in shop.workers:
        shop.set_node(node, availability="active")
    await shop.sim.clock.sleep(60)
    assert started(shop, run) == []


@with_database
async def test_a_job_that_is_removed_with_docker_fails_and_is_not_created_again(shop):
    await with_job(shop, "serve")
    run = await running(shop)
    shop.swarm.services.remove(run.name)
    assert ((await result(shop.core, run)).failure, jobs(shop)) == (RunFailure.INTERRUPTED, set())


@with_database
async def test_a_cancelled_run_ends_when_its_container_has_stopped(shop):
    await with_job(shop, "serve")
    run = await running(shop)
    with pytest.raises(RefusedError, match=f"run {run.name} has not ended"):
        await start(shop.core)
    assert (await shop.core.runs.cancel(JOB, run.name, "bob", "wrong month")).state is RunState.RUNNING
    run = await result(shop.core, run)
    assert (run.state, run.message) == (RunState.CANCELLED, "by bob: wrong month")
    assert [task.state for task in started(shop, run)] == ["shutdown"]
    assert await shop.core.runs.cancel(JOB, run.name, "eve") == run


@with_database
async def test_a_global_workload_runs_once_on_each_node(shop):
    await with_job(shop, deploy={"mode": "global", "restart_policy": {"condition": "none"}})
    run = await result(shop.core, await start(shop.core))
    assert (run.state, len({task.node_id for task in started(shop, run)})) == (RunState.SUCCEEDED, 3)


@with_database
async def test_a_deploy_neither_kills_a_run_nor_keeps_what_ended_runs_have_used(shop):
    shop.file |= {"configs": {"site": {"file": "site"}}, "networks": {"back": {}}}
    job = await with_job(shop, "serve", configs=["site"], networks=["back"])
    ended = await result(shop.core, await start(shop.core, JOB, "exit 0"))
    active = await running(shop)
    del job["configs"], job["networks"], shop.file["configs"], shop.file["networks"]
    plan = await shop.send(prune=True)
    await shop.settle()
    assert [one.name for one in plan.services] == ["shop_db", JOB]
    assert jobs(shop) == {ended.name, active.name}
    assert ([task.state for task in started(shop, active)], await shop.problems()) == (["running"], {})
    await shop.core.runs.cancel(JOB, active.name, "ann")
    await result(shop.core, active)
    shop.db["image"] = "web:2"
    await shop.send(prune=True)
    await shop.settle()
    assert "shop_back" not in shop.names("network")


@with_database
async def test_a_run_outlives_the_prune_of_its_service_and_is_removed_when_it_ends(shop):
    await with_job(shop, "serve")
    await result(shop.core, await start(shop.core, JOB, "exit 0"))
    active = await running(shop)
    del shop.file["services"]["report"]
    await shop.send(prune=True)
    await shop.settle()
    assert (jobs(shop), shop.swarm.services.find(JOB)) == ({active.name}, None)
    shop.swarm.services.end(active.name, 1, 0)
    await shop.sim.clock.sleep(10)
    assert (jobs(shop), reasons(shop)[-1], list(await shop.sim.store.list("runs/"))) == (set(), "RunSucceeded", [])


@with_database
async def test_removing_the_stack_stops_and_removes_its_runs(shop):
    await with_job(shop, "serve")
    await result(shop.core, await start(shop.core, JOB, "exit 0"))
    await running(shop)
    await shop.core.commands.delete(Key(Kind.STACK, "shop"), Caller("ann"))
    await shop.sim.until(lambda views: all(view.kind == "group" for view in views), 60)
    assert (shop.swarm.services.listed(), list(await shop.sim.store.list("runs/"))) == ([], [])
    with pytest.raises(NotFoundError):
        await shop.core.runs.listed(JOB)


@with_database
async def test_freeing_the_stack_lets_a_run_end_and_then_removes_it(shop):
    await with_job(shop, "serve")
    await result(shop.core, await start(shop.core, JOB, "exit 0"))
    active = await running(shop)
    await shop.core.commands.free(Key(Kind.STACK, "shop"), Caller("ann"))
    await shop.sim.clock.sleep(90)
    assert (jobs(shop), [task.state for task in started(shop, active)]) == ({active.name}, ["running"])
    shop.swarm.services.end(active.name, 1, 0)
    await shop.sim.clock.sleep(10)
    assert (jobs(shop), list(await shop.sim.store.list("runs/"))) == (set(), [])


# --- Problems

NEVER_SOON = {"x-skep": {"schedule": "0 0 29 2 *"}}


@pytest.mark.slow
@with_database
async def test_a_failed_run_is_a_problem_until_one_succeeds(shop):
    job = await with_job(shop, "exit 3", **NEVER_SOON)
    await result(shop.core, await start(shop.core, JOB, "exit 4"))
    assert await shop.problems() == {}
    await result(shop.core, await start(shop.core))
    await result(shop.core, await start(shop.core, JOB, "exit 0"))
    await shop.restart()
    job["command"] = ["sh", "-c", "exit 0"]
    await shop.send()
    problem = (await shop.problems())["RunFailed"]
    assert (problem.attention, problem.error) == ("needs-you", "exited with code 3")
    assert problem.command == f"skep job logs {JOB} --failed"
    await result(shop.core, await start(shop.core))
    assert await shop.problems() == {}


@pytest.mark.slow
@with_database
async def test_a_failed_run_is_no_problem_without_a_schedule(shop):
    job = await with_job(shop, "exit 3", **NEVER_SOON)
    await result(shop.core, await start(shop.core))
    del job["x-skep"]
    await shop.core.dry_runs.plan(request(shop.spec()))
    assert list(await shop.problems()) == ["RunFailed"]
    await shop.send()
    assert await shop.problems() == {}


# --- Volumes and drains


@with_database
async def test_a_run_opens_a_pinned_volume_beside_its_service_only_on_request(shop):
    await shop.deploy()
    plan = await shop.core.runs.plan(RunRequest("shop_db", "ann", command=FOREVER))
    assert (plan.needs_sharing, [plan.node], plan.volumes) == (True, shop.runs_on(), (VOLUME,))
    with pytest.raises(RefusedError, match=f"volume {VOLUME} while shop_db still does"):
        await start(shop.core, "shop_db", *FOREVER)
    assert (jobs(shop), await shop.core.runs.listed("shop_db")) == (set(), ())
    run = await running(shop, "shop_db", *FOREVER, share_volumes=True)
    assert (shop.pins(run.name), [run.node]) == ((VOLUME,), shop.runs_on())


@with_database
async def test_a_command_shares_only_the_volumes_that_have_two_writers(shop):
    shop.file["volumes"]["uploads"] = {}
    shop.file["services"]["db"]["volumes"].append("uploads:/uploads")
    shop.file["services"]["web"] = {"image": "web:1", "volumes": ["uploads:/uploads"]}
    await shop.deploy()
    assert not (await shop.core.runs.plan(RunRequest("shop_web", "ann", command=FOREVER))).refusal
    run = await running(shop, "shop_web", *FOREVER)
    assert [run.node] == shop.runs_on()
    with pytest.raises(RefusedError, match=f"volume {VOLUME} while shop_db still does.*`skep exec shop_db"):
        await start(shop.core, "shop_db", *FOREVER)


@with_database
async def test_neither_a_service_nor_another_run_starts_on_the_volume_of_a_run(shop):
    await shop.deploy()
    db = Key(Kind.WORKLOAD, "shop_db")
    await shop.core.lifecycle.carry_out("stop", db, (), Caller("ann"))
    await shop.settle()
    run = await running(shop, "shop_db", *FOREVER)
    with pytest.raises(RefusedError, match=f"while run {run.name} still does"):
        await start(shop.core, "shop_db", *FOREVER)
    await shop.restart()
    assert "Held" not in await shop.problems()
    await shop.core.lifecycle.carry_out("start", db, (), Caller("ann"))
    assert f"until run {run.name} has ended" in (await shop.problems())["Held"].error
    assert shop.runs_on() == []
    shop.swarm.services.end(run.name, 1, 0)
    await shop.sim.converged(30)
    assert shop.runs_on() == shop.copies() == [run.node]


@with_database
async def test_jobs_share_a_volume_but_wait_for_a_command_on_it(shop):
    shop.file["services"] = {"dump": {"image": "web:1", "volumes": ["data:/data"], "deploy": IDLE}}
    await with_job(shop, volumes=["data:/data"])
    dump = await running(shop, "shop_dump")
    assert (await result(shop.core, await start(shop.core))).state is RunState.SUCCEEDED
    with pytest.raises(RefusedError, match=f"while run {dump.name} still does"):
        await start(shop.core, JOB, *FOREVER)
    shop.swarm.services.end(dump.name, 1, 0)
    await shop.sim.clock.sleep(5)
    command = await running(shop, "shop_dump", *FOREVER)
    due = await result(shop.core, await start(shop.core, due_s=shop.sim.clock.wall_s()), 30)
    assert (due.state, f"until run {command.name} has ended" in due.message) == (RunState.STARTING, True)
    shop.swarm.services.end(command.name, 1, 0)
    assert (await result(shop.core, due)).state is RunState.SUCCEEDED


@with_database
async def test_a_run_pins_a_volume_that_its_deploy_could_not(shop):
    shop.file = {"services": {}, "volumes": {"out": {}}}
    for node in shop.workers:
        shop.set_node(node, availability="pause")
    await with_job(shop, volumes=["out:/out"])
    for node in shop.workers:
        shop.set_node(node, availability="active")
    assert pins_of(shop.swarm.services.named(JOB).spec) == ()
    for _ in range(3):
        run = await result(shop.core, await start(shop.core))
        assert (run.state, shop.copies("shop_out"), shop.labelled("shop_out")) == ("succeeded", [run.node], [run.node])


@with_database
async def test_a_group_lets_a_run_end_before_it_removes_the_machine(shop):
    shop.file = {"services": {}}
    await with_job(shop, "serve")
    run = await running(shop)
    await shop.sim.apply(workers(0))
    await shop.sim.clock.sleep(100)
    shop.swarm.services.end(run.name, 1, 0)
    assert (await result(shop.core, run)).state is RunState.SUCCEEDED
    await shop.sim.converged(300)


@with_database
async def test_a_drain_waits_for_a_run(shop):
    shop.db["deploy"] = {"placement": {"constraints": ["node.role==manager"]}}
    await with_job(shop, "serve")
    run = await running(shop)
    node = node_of(shop, run)
    await shop.core.nodes.drain(node.id, "", Caller("ann"))
    await shop.sim.clock.sleep(100)
    [view] = [one for one in (await shop.core.nodes.list("")).nodes if one.id == node.id]
    assert (node.availability, view.detail) == ("pause", f"waiting for run {run.name} to end")
    shop.swarm.services.end(run.name, 1, 0)
    await shop.sim.clock.sleep(20)
    assert ((await result(shop.core, run)).state, node.availability) == (RunState.SUCCEEDED, "drain")


@with_database
async def test_a_forced_drain_interrupts_a_run(shop):
    await with_job(shop, "serve")
    run = await running(shop)
    await shop.core.nodes.drain(node_of(shop, run).id, "", Caller("ann"), force=True)
    run = await result(shop.core, run)
    assert (run.failure, run.message) == (RunFailure.INTERRUPTED, f"node {run.node} was drained")


@with_database
async def test_a_drain_is_refused_for_the_volume_of_a_scheduled_service(shop):
    shop.file["services"].clear()
    await with_job(shop, volumes=["data:/data"], **NEVER_SOON)
    with pytest.raises(RefusedError, match=f"{JOB}: its scheduled runs would fail without volume {VOLUME}"):
        await shop.core.nodes.drain(shop.labelled()[0], "", Caller("ann"))


# --- Crashes


def crashing_at(act: int) -> Callable[[Database], Awaitable[None]]:
    async def test(shop: Database) -> None:
        await with_job(shop)
        due = RunRequest(JOB, "schedule", due_s=shop.sim.clock.wall_s())
        shop.life.gate.crash_in(act, after=True)
        await shop.life.unless_dead(shop.core.runs.start(due))
        await shop.sim.clock.sleep(20)
        assert shop.life.gate.dead.is_set()
        await shop.restart()
        await shop.core.runs.start(due)
        await shop.sim.clock.sleep(20)
        [run] = (await shop.core.runs.history(JOB)).runs
        assert (run.state, len(started(shop, run))) == (RunState.SUCCEEDED, 1)
        assert [one.run for one in shop.swarm.services.tasks() if one.state == "pending"] == [""]

    return test


@pytest.mark.parametrize("act", each(range(1, 9), in_ci=4))
def test_a_crash_after_any_step_neither_doubles_nor_loses_a_run(act: int) -> None:
    with_database(crashing_at(act))()


@partial(with_database, limit_s=7200)
async def test_a_run_that_no_server_has_started_within_an_hour_is_missed(shop):
    await with_job(shop)
    run = await start(shop.core, due_s=shop.sim.clock.wall_s())
    await shop.life.kill()
    await shop.sim.clock.sleep(3700)
    await shop.restart()
    assert ((await result(shop.core, run)).state, jobs(shop)) == (RunState.MISSED, set())


@with_database
async def test_a_result_counts_even_if_it_is_seen_after_the_deadline(shop):
    await with_job(shop, "serve")
    run = await running(shop, timeout_s=60)
    await shop.life.kill()
    await shop.sim.clock.sleep(20)
    shop.swarm.services.end(run.name, 1, 0)
    await shop.sim.clock.sleep(600)
    await shop.restart()
    run = await result(shop.core, run)
    assert (run.state, run.ended_s - run.started_s < 30) == (RunState.SUCCEEDED, True)


@with_database
async def test_a_start_that_fails_by_chance_is_repeated_only_for_a_single_replica(shop):
    await with_job(shop)
    shop.swarm.services.false_starts = 1
    run = await result(shop.core, await start(shop.core))
    assert (run.state, len(started(shop, run))) == (RunState.SUCCEEDED, 1)
    shop.swarm.services.false_starts = 1
    run = await result(shop.core, await start(shop.core, replicas=2))
    assert (run.failure, len(started(shop, run))) == (RunFailure.NOT_STARTED, 1)
