"""The life of a stack's networks, configs and secrets."""

import asyncio
import re
from base64 import b64encode
from contextlib import suppress
from copy import deepcopy
from dataclasses import replace
from typing import Any

import pytest

from skep.model.errors import SkepError
from skep.model.views.views import Caller, FieldView
from skep.store.memory import MemoryStore
from tests.fakes.kernel import Faults
from tests.sim.stack_files import SHOP, request
from tests.sim.stack_project import SECRET, Project, changes, simulated


async def remove(p: Project) -> None:
    await p.core.commands.delete(SHOP, Caller("ann"))
    await p.sim.clock.sleep(90)


async def status(p: Project) -> str:
    await p.sim.clock.sleep(90)
    return str((await p.core.status.view(SHOP)).conditions)


@simulated
async def test_objects_come_and_go_with_the_stack(p: Project) -> None:
    assert set(changes(await p.deploy()).values()) == {"created"}
    assert set(p.swarm.objects.all) == {("network", "shop_default"), ("config", "shop_site"), ("secret", "shop_key")}
    await remove(p)
    assert not p.swarm.objects.all


@simulated
async def test_changed_content_rolls_out_under_a_new_name(p: Project) -> None:
    p.file["secrets"]["key"]["name"] = longest = "k" * 64
    await p.deploy()
    p.contents["key"] = b"rotated"
    assert changes(await p.deploy()) == {"shop_db": "configured", longest: "rotated"}
    name, *file = p.mounted("shop_db", "Secret")
    assert re.fullmatch("k{55}-[0-9a-f]{8}", name)
    assert file == ["key", b"rotated"]
    p.contents["key"] = SECRET
    assert changes(await p.deploy())[longest] == "rotated"
    assert p.mounted("shop_db", "Secret") == (longest, "key", SECRET)


@simulated
async def test_naming_the_version_in_use_restarts_nothing(p: Project) -> None:
    await p.deploy()
    p.contents["site"] = b"second"
    await p.deploy()
    p.file["configs"]["site"]["name"] = p.mounted("shop_web", "Config")[0]
    assert (await p.deploy()).totals.restarts == 0


@simulated
async def test_a_template_driver_rotates_a_config_but_a_label_does_not(p: Project) -> None:
    await p.deploy()
    p.file["configs"]["site"]["labels"] = {"team": "a"}
    assert changes(await p.deploy()) == {"shop_site": "configured"}
    assert p.swarm.objects.all["config", "shop_site"].labels["team"] == "a"
    p.file["configs"]["site"]["template_driver"] = "golang"
    assert changes(await p.deploy())["shop_site"] == "rotated"


@pytest.mark.slow
@simulated
async def test_a_version_stays_for_kept_revisions_and_previous_specs(p: Project) -> None:
    await p.deploy()
    p.contents["site"] = b"second"
    for release in range(12):
        p.contents["key"] = b"%d" % release
        await p.deploy()
    assert len(p.names("secret")) == len(await p.core.status.history(SHOP)) == 10
    assert "shop_site" in p.names("config")
    p.web["image"] = "web:2"
    assert changes(await p.deploy())["shop_site"] == "removed"
    await p.restart()
    await p.core.commands.rollback(SHOP, 5, Caller("ann"))
    await p.settle()
    assert p.mounted("shop_db", "Secret")[2] == b"3"


@simulated
async def test_a_lost_state_keeps_the_names_in_use(p: Project) -> None:
    await p.deploy()
    p.contents |= {"site": b"second", "key": b"second"}
    await p.deploy()
    p.sim.store = MemoryStore()
    await p.restart()
    await p.form_swarm()
    plan = await p.deploy()
    assert (plan.totals.adopted, plan.totals.restarts) == (2, 0)
    assert not {"created", "rotated"} & set(changes(plan).values())


@simulated
async def test_a_version_is_reused_after_docker_has_removed_its_label(p: Project) -> None:
    await p.deploy()
    p.contents["key"] = b"second"
    await p.deploy()
    version, objects = p.mounted("shop_db", "Secret")[0], p.swarm.objects.all
    found = objects["secret", version]
    objects[found.ref] = replace(found, labels={"com.docker.stack.namespace": "shop"})
    plan = await p.deploy()
    assert (plan.totals.restarts, changes(plan)) == (0, {"shop_key": "configured"})


@simulated
async def test_the_running_version_is_preferred_to_that_of_the_previous_spec(p: Project) -> None:
    await p.deploy()
    copy = replace(p.swarm.objects.all["secret", "shop_key"], id="copy", name="shop_key-0123abcd")
    p.swarm.objects.all[copy.ref] = replace(copy, spec={**copy.spec, "Name": copy.name})
    p.swarm.objects.contents[copy.id] = SECRET
    live = next(one for one in p.swarm.services.listed() if one.name == "shop_db")
    spec: Any = deepcopy(live.spec)
    spec["TaskTemplate"]["ContainerSpec"]["Secrets"][0] |= {"SecretID": copy.id, "SecretName": copy.name}
    spec["Labels"] = {name: value for name, value in live.labels.items() if not name.startswith("skep.")}
    p.swarm.services.update(live.id, live.version, spec)
    assert "DeployedElsewhere" in await status(p)
    assert ((await p.deploy()).totals.restarts, p.mounted("shop_db", "Secret")[0]) == (0, copy.name)


@simulated
async def test_foreign_and_external_objects_are_never_touched(p: Project) -> None:
    p.swarm.objects.create("config", {"Name": "shop_site"}, b"first")
    p.swarm.objects.create("secret", {"Name": "shop_key"}, b"another value")
    foreign = dict(p.swarm.objects.all)
    await p.deploy()
    assert p.mounted("shop_web", "Config")[0] == "shop_site"
    assert p.mounted("shop_db", "Secret")[2] == SECRET
    p.file["networks"] = {"default": {"external": True, "name": "shop_default"}}
    await p.deploy(prune=True)
    await remove(p)
    assert p.swarm.objects.all.pop(("network", "shop_default"))
    assert p.swarm.objects.all == foreign


@simulated
async def test_objects_in_no_file_go_only_with_prune(p: Project) -> None:
    p.db["networks"], p.file["networks"] = ["back"], {"back": {}}
    await p.deploy()
    del p.file["services"]["db"], p.file["networks"], p.file["secrets"]
    assert changes(await p.deploy()) == dict.fromkeys(("shop_db", "shop_back", "shop_key"), "orphaned")
    assert changes(await p.deploy(prune=True)) == {"shop_db": "removed", "shop_back": "removed", "shop_key": "orphaned"}
    await p.core.commands.rollback(SHOP, 1, Caller("ann"))
    await p.settle()
    assert p.mounted("shop_db", "Secret")[2] == SECRET


@simulated
async def test_a_deleted_stack_leaves_a_secret_that_another_stack_declares(p: Project) -> None:
    p.file["secrets"]["key"]["name"] = "shared"
    await p.deploy()
    p.name = "blog"
    del p.db["secrets"]
    await p.deploy()
    await remove(p)
    assert (p.names("secret"), p.names("config")) == ({"shared"}, {"blog_site"})


@pytest.mark.slow
@simulated
async def test_the_removal_of_a_network_in_use_is_retried(p: Project) -> None:
    await p.deploy()
    await p.sim.apply({"Name": "guest", "Image": "web:1", "Count": 1, "Networks": ["shop_default"]})
    await p.settle()
    await remove(p)
    assert "network shop_default is still in use by guest" in await status(p)
    await p.sim.delete({"Name": "guest", "Image": "web:1", "Count": 1})
    await p.settle()
    assert not p.swarm.objects.all


@simulated
async def test_a_network_that_differs_is_reported_and_kept(p: Project) -> None:
    await p.deploy()
    p.file["networks"] = {"default": {"attachable": True}}
    for change in ("configured", "unchanged"):
        network = (await p.deploy()).objects[0]
        assert (p.change, network.change) == (change, "differs")
        assert network.fields == (FieldView("Attachable", "added", "", "true"),)


@simulated
async def test_objects_are_left_alone_after_another_tool_has_deployed(p: Project) -> None:
    await p.deploy()
    for live in p.swarm.services.listed():
        labels = {name: value for name, value in live.labels.items() if not name.startswith("skep.")}
        p.swarm.services.update(live.id, live.version, {**live.spec, "Labels": labels})
    assert "DeployedElsewhere" in await status(p)
    for live in p.swarm.services.listed():
        p.swarm.services.remove(live.id)
    p.swarm.objects.all.clear()
    await p.sim.clock.sleep(120)
    assert not p.swarm.objects.all
    assert set(changes(await p.deploy()).values()) == {"created"}


async def rotate_during_an_outage(p: Project) -> None:
    await p.deploy()
    p.sim.world.cut(p.sim.world.group("managers")[0], 200)
    p.contents["key"] = SECRET * 2
    [done] = await p.core.commands.apply(request(p.spec()), Caller("ann"))
    assert done.stack is not None
    assert "the deploy waits" in done.stack.notes[0]
    assert changes(done.stack) == {"shop_db": "configured", "shop_key": "rotated"}


@simulated
async def test_content_waits_in_memory_for_an_unreachable_cluster(p: Project) -> None:
    await rotate_during_an_outage(p)
    stored = b"".join(one.value for one in await p.sim.store.list("")) + str(await p.core.status.history(SHOP)).encode()
    assert SECRET not in stored
    assert b64encode(SECRET) not in stored
    await p.settle()
    assert p.mounted("shop_db", "Secret")[2] == SECRET * 2


@simulated
async def test_content_lost_in_a_restart_asks_for_another_deploy(p: Project) -> None:
    await rotate_during_an_outage(p)
    await p.restart()
    await p.sim.clock.sleep(200)
    assert "Deploy the stack again" in await status(p)
    assert p.mounted("shop_db", "Secret")[2] == SECRET
    await p.deploy()
    assert p.mounted("shop_db", "Secret")[2] == SECRET * 2


@simulated
async def test_collection_waits_for_a_deploy_in_flight(p: Project) -> None:
    await p.deploy()
    p.contents |= {"site": b"second", "key": b"second"}
    deploy = asyncio.create_task(p.core.commands.apply(request(p.spec()), Caller("ann")))
    while len(p.names("config")) == 1 and not deploy.done():
        await p.sim.clock.sleep(0.001)
    assert not deploy.done()
    await p.core.stacks.objects.collect(SHOP, "managers", prune=False)
    await deploy
    assert len(p.names("config")) == 2


@pytest.mark.ci
@pytest.mark.parametrize("seed", [1, *(pytest.param(n, marks=pytest.mark.slow) for n in range(2, 30))])
def test_the_last_deploy_wins_despite_faults_and_crashes(seed: int) -> None:
    async def scenario(p: Project) -> None:
        rng = p.sim.random
        p.sim.world.kernel.faults = Faults(refuse=0.1, lose=0.15, silent=0.03)
        for _ in range(14):
            p.contents[rng.choice(["site", "key"])] = b"%d" % rng.randrange(5)
            with suppress(SkepError):
                await p.core.commands.apply(request(p.spec()), Caller("ann"))
            await p.sim.clock.sleep(rng.choice([0, 1, 30]))
            if rng.random() < 0.2:
                await p.restart()
        p.sim.world.calm()
        await p.core.commands.apply(request(p.spec()), Caller("ann"))
        await p.settle()
        assert p.mounted("shop_web", "Config")[2] == p.contents["site"]
        assert p.mounted("shop_db", "Secret")[2] == p.contents["key"]
        await remove(p)
        assert not p.swarm.objects.all

    simulated(scenario, seed)()
