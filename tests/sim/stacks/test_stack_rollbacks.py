"""Rollbacks of a stack: services of other files, jobs, and an unreachable cluster."""

from typing import Any

import pytest

from skep.cli.views.stack_tables import plan_lines
from skep.model.docker.images import unaliased
from skep.model.views.views import Caller
from tests.api.bodies import as_json
from tests.sim.stack_files import SHOP, request
from tests.sim.stack_project import Project, simulated

ONCE = {"restart_policy": {"condition": "none"}}


async def with_overview(p: Project) -> None:
    p.sim.overview = True
    await p.restart()


def image(p: Project, service: str) -> str:
    return unaliased(p.swarm.services.named(f"shop_{service}").image)


def runs(p: Project) -> int:
    return len(p.swarm.services.named("shop_migrate").tasks)


async def fail_and_roll_back(p: Project, **options: Any) -> None:
    await p.send(rollback_on_failure=True, **options)
    await p.sim.clock.sleep(200)
    await p.settle()
    assert (await p.core.status.history(SHOP))[0].automatic


@simulated
async def test_a_service_of_an_earlier_file_gets_back_its_spec(p: Project) -> None:
    first = p.file
    await p.deploy()
    p.file = {"services": {"other": {"image": "web:1"}}}
    await p.deploy()
    p.file, p.web["image"], p.contents["site"] = first, "missing:1", b"second"
    first["services"]["new"] = {"image": "web:1"}
    await fail_and_roll_back(p)
    assert (image(p, "web"), p.mounted("shop_web", "Config")[2]) == ("web:1", b"first")
    assert {one.name for one in p.swarm.services.listed()} == {"shop_web", "shop_db", "shop_other"}
    assert len(p.tasks()) == 5
    assert (await p.core.commands.rollback(SHOP, None, Caller("ann"))).stack.restores == 1  # type: ignore[union-attr]


@simulated
async def test_an_adopted_service_gets_back_the_spec_that_docker_deployed(p: Project) -> None:
    p.file = {"services": {"other": {"image": "web:1"}}}
    await p.deploy()
    p.file = {"services": {"app": {"image": "web:2", "user": "ann"}}}
    await p.deploy_with_docker()
    p.file = {"services": {"app": {"image": "missing:1"}}}
    await fail_and_roll_back(p, adopt=True)
    assert (image(p, "app"), "ann" in p.swarm.services.named("shop_app").template) == ("web:2", True)


@pytest.mark.parametrize("is_adopted", [False, True])
def test_a_rollback_to_a_deploy_of_docker_knows_the_host_network(is_adopted: bool) -> None:
    async def body(p: Project) -> None:
        app = {"image": "web:1", "networks": ["outside"]}
        p.file = {
            "services": {"other": {"image": "web:1"}},
            "networks": {"outside": {"external": True, "name": "host"}},
        }
        p.file["services"] |= {} if is_adopted else {"app": app}
        await p.deploy()
        p.file["services"]["app"] = app | {"image": "web:2"}
        await p.deploy_with_docker()
        await p.sim.clock.sleep(60)
        p.file["services"]["app"] = app | {"image": "missing:1"}
        await fail_and_roll_back(p, adopt=is_adopted)
        assert image(p, "app") == "web:2"
        assert not [one for one in await p.core.status.problems() if "does not exist" in one.error + one.cause]

    simulated(body)()


@pytest.mark.parametrize("rollback", ["restore", "keep"])
def test_a_rollback_names_the_jobs_that_it_runs_again_unless_they_are_kept(rollback: str) -> None:
    async def body(p: Project) -> None:
        migrate = {"image": "web:1", "command": ["exit 0"], "deploy": ONCE}
        p.file["services"]["migrate"] = migrate
        await p.deploy()
        migrate |= {"image": "web:2", "x-skep": {"rollback": rollback}}
        p.web["image"] = "web:2"
        await p.send()
        await p.settle()
        plan = (await p.core.commands.rollback(SHOP, None, Caller("ann"))).stack
        await p.settle()
        assert plan is not None
        named = any("runs these jobs again: migrate" in note for note in plan.notes)
        expected = (False, 2, "web:2") if rollback == "keep" else (True, 3, "web:1")
        assert (named, runs(p), image(p, "migrate"), image(p, "web")) == (*expected, "web:1")

    simulated(body)()


@pytest.mark.slow
@simulated
async def test_a_rollback_neither_retries_nor_removes_a_kept_job_that_failed(p: Project) -> None:
    await p.deploy()
    migrate = {"image": "web:1", "command": ["exit 1"], "deploy": ONCE, "x-skep": {"rollback": "keep"}}
    p.file["services"]["migrate"], p.web["image"] = migrate, "web:2"
    await p.send(rollback_on_failure=True)
    await p.sim.clock.sleep(300)
    assert (runs(p), image(p, "web"), (await p.core.status.view(SHOP)).converged) == (1, "web:1", True)


@pytest.mark.slow
@simulated
async def test_a_migration_that_fails_after_the_deploy_shows_in_the_history(p: Project) -> None:
    p.file["services"]["migrate"] = {"image": "web:1", "deploy": ONCE}
    await p.deploy()
    assert (await p.core.status.history(SHOP))[0].result == "succeeded"
    p.swarm.services.end("shop_migrate", 1, 1)
    await p.sim.clock.sleep(90)
    await p.deploy()
    again, failed = await p.core.status.history(SHOP)
    assert (again.result, failed.result, failed.changed[0]) == (
        "succeeded",
        "failed",
        "migrate failed after the deploy",
    )


@pytest.mark.slow
@pytest.mark.parametrize("is_port_taken", [False, True])
def test_a_rollback_during_an_outage_is_checked_when_the_cluster_responds(is_port_taken: bool) -> None:
    async def body(p: Project) -> None:
        p.web["ports"] = ["8080:80"]
        await p.deploy()
        p.web |= {"image": "web:2", "ports": []}
        await p.deploy()
        if is_port_taken:
            ports = {"Ports": [{"PublishedPort": 8080, "TargetPort": 80, "Protocol": "tcp", "PublishMode": "ingress"}]}
            template = {"ContainerSpec": {"Image": "web:1"}}
            p.swarm.services.create({"Name": "proxy", "TaskTemplate": template, "EndpointSpec": ports})
        p.sim.world.cut(p.sim.world.group("managers")[0], 200)
        await p.sim.clock.sleep(70)
        lines = plan_lines(as_json((await p.core.commands.rollback(SHOP, None, Caller("ann"))).stack))
        assert lines[-1].endswith("restarts unknown")
        assert "no restart" not in "".join(lines)
        await p.sim.clock.sleep(400)
        messages = "".join(one.message for one in (await p.core.status.view(SHOP)).conditions)
        assert (image(p, "web"), "8080" in messages) == (("web:2", True) if is_port_taken else ("web:1", False))
        if is_port_taken:
            p.swarm.services.remove("proxy")
            await p.core.commands.retry(SHOP, Caller("ann"))
            await p.settle()
            assert image(p, "web") == "web:1"

    simulated(body)()


@simulated
async def test_a_secret_that_waits_in_memory_is_named_and_its_loss_asks_for_the_files(p: Project) -> None:
    await with_overview(p)
    await p.deploy()
    p.sim.world.cut(p.sim.world.group("managers")[0], 200)
    p.contents["key"] = b"other"
    [done] = await p.core.commands.apply(request(p.spec()), Caller("ann"))
    assert done.stack is not None
    assert done.stack.notes[1].startswith("the content of secret shop_key waits only in this server's memory")
    await p.restart()
    await p.sim.clock.sleep(300)
    [problem] = [one for one in await p.core.status.problems() if one.kind == "stack"]
    assert (problem.command, "corrected" in problem.advice) == ("skep stack deploy -c FILE shop", False)
