"""Other settings or another name for a network that other stacks have joined."""

from typing import Any

import pytest

from skep.model.errors import InvalidError
from skep.model.lifecycle import Verb
from skep.model.spec import Key
from skep.model.views.views import Caller
from tests.sim.stack_project import Project, changes, simulated


async def deploy_site(project: Project, **web: Any) -> dict[str, Any]:
    """Deploy a proxy, and a shop on its network. Returns that network in the proxy's file, which stays selected."""
    network = {"name": "proxy"}
    traefik = {"image": "web:1", "ports": ["443:443"], "networks": ["proxy"]}
    proxy = {"services": {"traefik": traefik}, "networks": {"proxy": network}}
    project.web.update({"networks": ["default", "proxy"], **web})
    shop = {**project.file, "networks": {"proxy": {"external": True}}}
    for project.name, project.file in (("proxy", proxy), ("shop", shop), ("proxy", proxy)):
        await project.deploy()
    return network


async def ask(project: Project, verb: Verb, *services: str) -> None:
    for service in services:
        await project.core.lifecycle.carry_out(verb, Key.parse(f"workload/{service}"), (), Caller("ann"))
    await project.settle()


@pytest.mark.slow
@simulated
async def test_a_network_is_replaced_once_all_its_services_are_stopped(project: Project) -> None:
    network = await deploy_site(project)
    old = project.swarm.objects.ids("network")["proxy"]
    network["driver_opts"] = {"encrypted": ""}
    [plan] = (await project.deploy()).objects
    assert "`skep stack stop --wait proxy traefik; skep stack stop --wait shop web`" in plan.note

    await ask(project, "stop", "proxy_traefik")
    assert changes(await project.deploy()) == {"proxy": "differs"}
    await ask(project, "stop", "shop_web")
    database = project.tasks()
    assert changes(await project.deploy()) == {"proxy": "replaced"}

    await ask(project, "start", "proxy_traefik", "shop_web")
    new = project.swarm.objects.ids("network")["proxy"]
    assert new != old
    for service in ("proxy_traefik", "shop_web"):
        assert new in str(project.swarm.services.named(service).spec["TaskTemplate"]["Networks"])
    assert database < project.tasks()
    assert changes(await project.deploy()) == {}


@simulated
async def test_an_unmanaged_service_keeps_its_network(project: Project) -> None:
    network = await deploy_site(project)
    live = project.swarm.services.named("shop_web").spec
    project.swarm.services.create({**live, "Name": "guest", "Labels": {}})
    await ask(project, "stop", "proxy_traefik", "shop_web")
    network["attachable"] = True
    [plan] = (await project.deploy()).objects
    assert plan.change == "differs"
    assert "first take guest off it" in plan.note


@pytest.mark.slow
@simulated
async def test_the_proxy_may_not_leave_the_network_of_the_domains(project: Project) -> None:
    network = await deploy_site(project, **{"x-skep": {"domain": "shop.test", "port": 8080}})
    network["name"] = "proxy2"
    with pytest.raises(InvalidError, match=r"would take shop\.test down"):
        await project.send()


@simulated
async def test_a_renamed_network_warns_of_the_services_that_stay(project: Project) -> None:
    network = await deploy_site(project)
    network["name"] = "proxy2"
    assert "leaves its network proxy, and is cut off from shop_web" in "".join((await project.send()).notes)
