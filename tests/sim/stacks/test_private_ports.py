"""Ports that a Swarm would open to everybody, although their file has not said so."""

import pytest

from skep.model.errors import InvalidError
from skep.model.stacks.risks import Road, Sender
from skep.model.views.views import ApplyOptions, Caller
from tests.sim.stack_files import SHOP, request
from tests.sim.stack_project import Project, simulated

REBUILD = ApplyOptions(sender=Sender(Road.RECOVERY))
PUBLIC = {"target": 5432, "published": 5432, "mode": "ingress"}


async def causes(project: Project) -> list[str]:
    project.sim.overview = True
    await project.restart()
    await project.sim.clock.sleep(10)
    return [one.cause for one in (await project.core.status.overview()).problems if one.reason == "PrivatePortOpen"]


@simulated
async def test_a_new_private_port_is_refused_until_it_has_a_mode_and_no_address(project: Project) -> None:
    project.db["ports"] = ["5432:5432"]
    with pytest.raises(InvalidError, match="would open port 5432 of db to everybody") as refusal:
        await project.send()
    assert "`{target: 5432, published: 5432, mode: ingress}`" in str(refusal.value)
    assert not project.swarm.services.find("shop_db")

    project.db["ports"] = [PUBLIC]
    await project.deploy()
    assert await causes(project) == []

    for entry in ({**PUBLIC, "host_ip": "127.0.0.1"}, "5432:5432"):
        project.db["ports"] = [entry]
        with pytest.raises(InvalidError, match="to everybody"):
            await project.send()


@simulated
async def test_a_port_that_a_take_over_finds_open_is_a_problem_until_the_file_decides(project: Project) -> None:
    project.db["ports"] = ["5432:5432"]
    await project.deploy_with_docker()
    assert (await project.deploy(adopt=True)).totals.restarts == 0
    assert await causes(project) == [
        "everybody can reach port 5432 of db: that exposes a database, even behind ufw",
    ]
    project.web["image"] = "web:2"
    await project.deploy()

    project.db["ports"] = ["127.0.0.1:5432:5432"]
    with pytest.raises(InvalidError, match="a Swarm ignores the address"):
        await project.send()

    project.db["ports"] = [PUBLIC]
    assert (await project.deploy()).totals.restarts == 0
    assert not [one for one in (await project.core.status.overview()).problems if one.reason == "PrivatePortOpen"]
    await project.core.commands.rollback(SHOP, 1, Caller("ann"))
    await project.settle()
    assert await causes(project) == []


@simulated
async def test_no_rebuild_or_rollback_is_refused_for_a_port(project: Project) -> None:
    project.db["ports"] = ["25:25"]
    await project.core.commands.apply(request(project.spec()), Caller("ann"), REBUILD)
    await project.settle()
    del project.db["ports"]
    await project.send()
    await project.settle()
    assert await causes(project) == []
    await project.core.commands.rollback(SHOP, 1, Caller("ann"))
    await project.settle()
    [cause] = await causes(project)
    assert "port 25 of db" in cause
