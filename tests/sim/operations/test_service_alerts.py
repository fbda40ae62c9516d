"""Dead servers, occasional crashes and jobs that cannot start, as a receiver and a waiting command see them."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

import pytest

from skep.cli.views.tables import shown_state
from skep.controller.control_plane import ControlPlane
from skep.controller.workloads.swarm import completions
from skep.model.json import object_at
from skep.model.spec import Key, Kind
from skep.model.stack import Dependency, ServiceOptions, StackService
from skep.model.views.views import Caller
from tests.api.bodies import as_json
from tests.fakes.services import Orchestrator
from tests.sim.controller import workload
from tests.sim.data.transfer_run import BACKUP, Shop, with_shop
from tests.sim.loop import run
from tests.sim.operations.test_alerts import OPS, Site, simulated
from tests.sim.seeds import first_in_ci
from tests.sim.stack_files import SHOP, request, service, shop

ANN, WEB = Caller("ann"), Key(Kind.WORKLOAD, "shop_web")
SERVER = workload("web", 1) | {"Restart": "on-failure", "Ports": ["8080:80"]}


def swarm(site: Site) -> Orchestrator:
    return site.sim.world.swarms()[0].services


def told(site: Site) -> list[str]:
    """The state and reason of each alert."""
    return [f"{alert.state} {alert.reason}" for message in site.senders.accepted("ops") for alert in message.problems]


async def state(core: ControlPlane, key: Key) -> str:
    return shown_state(as_json(await core.status.view(key))).word


def server(**labels: str) -> StackService:
    body = service("web", Healthcheck={"Test": ["CMD", "true"], "Interval": 10**9}).body
    template = {**object_at(body, "TaskTemplate"), "RestartPolicy": {"Condition": "on-failure"}}
    return StackService("web", {**body, "TaskTemplate": template, "Labels": {**object_at(body, "Labels"), **labels}})


async def deploy(core: ControlPlane, *services: StackService) -> None:
    await core.commands.apply(request(shop(*services)), ANN)
    await asyncio.sleep(20)


# --- Servers


@pytest.mark.parametrize(
    "remedy",
    first_in_ci(
        [
            lambda core: core.commands.retry(SHOP, ANN),
            lambda core: core.commands.retry(WEB, ANN),
            lambda core: core.lifecycle.carry_out("restart", SHOP, (), ANN),
            lambda core: deploy(core, server(note="new")),
        ]
    ),
    ids=["stack retry", "workload retry", "restart", "changed spec"],
)
def test_a_dead_server_is_one_alert_until_a_user_starts_it(remedy: Callable[[ControlPlane], Awaitable[Any]]) -> None:
    async def body(site: Site) -> None:
        async with site.sim.running() as core:
            await deploy(core, server())
            swarm(site).end("shop_web", 1, 0)
            await asyncio.sleep(100)
            await deploy(core, server())
            assert (await state(core, SHOP), len(swarm(site).tasks())) == ("Failed", 1)
            assert [replica.state for replica in (await core.status.monitor.overview("", 0)).replicas] == ["dead"]
            await remedy(core)
            await asyncio.sleep(400)
            assert (await state(core, SHOP), len(swarm(site).tasks())) == ("Ready", 2)
            assert len(await site.events("DeployFailed")) == 1
        assert told(site) == ["new ServerExited", "resolved ServerExited"]
        assert "its health check failed" in site.senders.accepted("ops")[0].problems[0].error

    simulated(body)


@pytest.mark.parametrize(
    ("fields", "word"),
    [
        ({}, "Failed"),
        ({"Count": 2}, "Failed"),
        ({"Ports": []}, "Ready"),
        ({"Restart": "until-success"}, "Ready"),
        ({"Schedule": "0 0 29 2 *"}, "Ready"),
    ],
)
def test_exit_0_fails_only_a_server(fields: dict[str, Any], word: str) -> None:
    async def body(site: Site) -> None:
        async with site.sim.running() as core:
            await site.sim.apply(SERVER | fields)
            await asyncio.sleep(20)
            swarm(site).end("web", 1, 0)
            await asyncio.sleep(100)
            assert await state(core, replace(WEB, name="web")) == word
        assert told(site) == ["new ServerExited"] * (word == "Failed")

    simulated(body)


@pytest.mark.parametrize(
    ("labels", "options"),
    [
        ({"traefik.enable": "true"}, ServiceOptions()),
        ({}, ServiceOptions(url="https://shop.example.com/")),
    ],
    ids=["router", "url"],
)
def test_a_service_that_gets_requests_is_a_server(labels: dict[str, str], options: ServiceOptions) -> None:
    plain = worker(Condition="on-failure").body
    web = StackService("web", {**plain, "Labels": {**object_at(plain, "Labels"), **labels}}, options=options)

    async def body(site: Site) -> None:
        async with site.sim.running() as core:
            await deploy(core, web)
            swarm(site).end("shop_web", 1, 0)
            await asyncio.sleep(40)
            assert await state(core, WEB) == "Failed"
            await core.lifecycle.carry_out("restart", WEB, (), ANN)
            await asyncio.sleep(20)
            assert running(site) == 1

    simulated(body)


def test_an_awaited_service_completes_and_stays_so_as_an_orphan() -> None:
    async def body(site: Site) -> None:
        async with site.sim.running() as core:
            await deploy(core, server(), service("app", "web:1", Dependency("web", "completed")))
            swarm(site).end("shop_web", 1, 0)
            await asyncio.sleep(100)
            assert await state(core, SHOP) == "Ready"
            await deploy(core, service("app"))
            await asyncio.sleep(100)
        assert told(site) == []

    simulated(body)


def test_a_server_that_was_recorded_as_completed_is_reported() -> None:
    async def body(site: Site) -> None:
        with pytest.MonkeyPatch.context() as earlier_version:
            earlier_version.setattr(completions, "is_server", lambda spec: False)
            async with site.sim.running() as core:
                await deploy(core, server())
                swarm(site).end("shop_web", 1, 0)
                await asyncio.sleep(100)
        async with site.sim.running() as core:
            await asyncio.sleep(60)
            assert (told(site), len(swarm(site).tasks())) == (["new ServerExited"], 1)
            await core.lifecycle.carry_out("restart", WEB, (), ANN)
            await site.sim.converged(60)

    simulated(body)


@pytest.mark.slow
@with_shop
async def test_a_backup_neither_starts_a_dead_server_nor_resolves_its_alert(it: Shop) -> None:
    it.sim.overview, it.sim.receivers = True, (replace(OPS, wait_s=5, update_s=5),)
    it.db["ports"] = [{"target": 5432, "published": 5432, "mode": "ingress"}]
    it.db["deploy"]["restart_policy"] = {"condition": "on-failure"}
    it.restic.pass_s = it.restic.last_pass_s = 60
    await it.restart()
    await it.open()
    await asyncio.sleep(20)
    it.swarm.services.end("shop_db", 1, 0)
    await asyncio.sleep(80)
    await it.do(BACKUP)
    await asyncio.sleep(60)
    [message] = it.sim.senders.accepted("ops")
    assert ([alert.reason for alert in message.problems], it.runs_on()) == (["ServerExited"], [])


# --- Restarts of Docker


def worker(**policy: Any) -> StackService:
    body = service("web").body
    return StackService("web", {**body, "TaskTemplate": {**object_at(body, "TaskTemplate"), "RestartPolicy": policy}})


def running(site: Site) -> int:
    return sum(task.runs for task in swarm(site).tasks())


async def restart_docker(site: Site, *, exits_cleanly: bool) -> None:
    """Restart the engine of the newest task, before the Swarm misses its node."""
    newest = max(swarm(site).tasks(), key=lambda task: task.created_s)
    host = site.sim.world.swarms()[0].nodes[newest.node_id].host
    host.exits_cleanly = exits_cleanly
    host.halt()
    await asyncio.sleep(1)
    host.boot()
    await asyncio.sleep(100)


@pytest.mark.parametrize(
    ("web", "word", "replicas"),
    [(worker(Condition="on-failure"), "Ready", 1), (server(), "Ready", 1), (worker(Condition="none"), "Failed", 0)],
    ids=["worker", "server", "no restarts"],
)
def test_a_restart_of_docker_completes_no_replica(web: StackService, word: str, replicas: int) -> None:
    async def body(site: Site) -> None:
        async with site.sim.running() as core:
            await deploy(core, web)
            await restart_docker(site, exits_cleanly=True)
            assert running(site) == replicas
            assert await state(core, WEB) == word

    simulated(body)


def test_a_restart_of_docker_costs_no_attempt() -> None:
    async def body(site: Site) -> None:
        async with site.sim.running() as core:
            await deploy(core, worker(Condition="on-failure", MaxAttempts=1))
            await restart_docker(site, exits_cleanly=False)
            await crash(site, [1])
            await asyncio.sleep(100)
            assert running(site) == 1
            await crash(site, [1, 50])
            await asyncio.sleep(100)
            assert await state(core, WEB) == "Failed"

    simulated(body)


def test_a_restart_of_docker_repeats_no_finished_migration() -> None:
    async def body(site: Site) -> None:
        async with site.sim.running() as core:
            await deploy(core, worker(Condition="on-failure"))
        swarm(site).end("shop_web", 1, 0)
        await restart_docker(site, exits_cleanly=True)
        async with site.sim.running() as core:
            await asyncio.sleep(100)
            assert len(swarm(site).tasks()) == 1
            assert await state(core, WEB) == "Ready"

    simulated(body)


@pytest.mark.parametrize(("away_s", "replicas"), [(0, 2), (3600, 1)])
def test_only_a_recent_restart_of_docker_replaces_other_replicas(away_s: int, replicas: int) -> None:
    async def body(site: Site) -> None:
        async with site.sim.running():
            await site.sim.apply(SERVER | {"Ports": [], "Count": 2})
            await asyncio.sleep(20)
        await restart_docker(site, exits_cleanly=True)
        assert running(site) == 1
        site.sim.clock.step(away_s)
        async with site.sim.running():
            await asyncio.sleep(100)
            assert running(site) == replicas

    simulated(body)


# --- Crashes


async def crash(site: Site, pauses_s: list[int], code: int = 1, replicas: int = 1) -> None:
    for pause_s in pauses_s:
        await asyncio.sleep(pause_s)
        for slot in range(1, replicas + 1):
            swarm(site).end("shop_web", slot, code)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pauses_s", "code"), [([45] * 12, 1), ([90] * 6, 1), ([200] * 6, 255), ([620] * 3, 1), ([90, 90, 620, 400], 1)]
)
def test_crashes_every_few_minutes_are_one_alert(pauses_s: list[int], code: int) -> None:
    async def body(site: Site) -> None:
        async with site.sim.running() as core:
            await deploy(core, service("web"))
            await crash(site, pauses_s, code)
        async with site.sim.running() as core:
            await crash(site, pauses_s, code)
            await asyncio.sleep(1700)
            assert (told(site), await state(core, SHOP)) == (["new CrashLooping"], "Degraded")
            await asyncio.sleep(300)
            assert (told(site)[1:], await state(core, SHOP)) == (["resolved CrashLooping"], "Ready")
        [alert] = site.senders.accepted("ops")[0].problems
        assert alert.cause == "containers keep exiting (5 crashes in an hour)"
        assert alert.error == f"task: non-zero exit ({code})"

    simulated(body, runner=lambda main: run(main, 3 * 3600))


@pytest.mark.slow
@pytest.mark.parametrize(("times", "code", "events"), [(4, 1, 4), (7, 0, 0)], ids=["lost database", "recycled worker"])
def test_usual_exits_wake_nobody(times: int, code: int, events: int) -> None:
    async def body(site: Site) -> None:
        async with site.sim.running() as core:
            await deploy(core, service("web", replicas=5))
            await crash(site, [100] * times, code, replicas=5)
            await asyncio.sleep(100)
            assert (await site.events("NeedsYou"), len(await site.events("Ended"))) == ([], events)

    simulated(body)


def test_a_fixed_error_does_not_return_when_a_node_reboots() -> None:
    async def body(site: Site) -> None:
        async with site.sim.running() as core:
            await site.sim.apply(workload("shop_web", 1) | {"Constraints": ["node.role==worker"]})
            await crash(site, [10] * 3)
            await asyncio.sleep(150)
            [node] = [site.sim.world.swarms()[0].nodes[task.node_id] for task in swarm(site).tasks() if task.runs]
            swarm(site).host_returned(node, restarted=True)
            for _ in range(90):
                await asyncio.sleep(1)
                assert "CrashLooping" not in [p.reason for p in (await core.status.monitor.overview("", 0)).problems]

    simulated(body)


# --- Jobs


@pytest.mark.slow
def test_a_job_that_can_no_longer_start_is_one_alert() -> None:
    async def body(site: Site) -> None:
        async with site.sim.running():
            for image in ("web:1", "web:typo", "web:1"):
                await site.sim.apply(workload("report", 0, image) | {"Args": ["exit 0"], "Schedule": "* * * * *"})
                await asyncio.sleep(300)
        assert told(site) == ["new RunFailed", "resolved RunFailed"]
        assert site.senders.accepted("ops")[0].problems[0].error == "No such image: web:typo"

    simulated(body)
