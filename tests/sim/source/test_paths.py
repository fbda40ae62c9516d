"""Deliveries in which a `./path` changes its volume or its kind."""

from typing import Any

import pytest

from skep.model.docker.engine import Volume
from skep.model.errors import InvalidError
from skep.model.installation.installed import RepositoryAccess
from skep.model.spec import StackSpec
from skep.model.views.views import ApplyOptions
from tests.fakes.restic import REPOSITORY
from tests.sim.source.followed import BOB, Followed, scenario
from tests.sim.stack_files import request
from tests.specs.compose.path_stacks import shop

pytestmark = pytest.mark.slow

BY_HAND = "`skep stack deploy -c stacks/shop shop --resolve-image changed --wait --accept-loss {}`"


async def notes(site: Followed, spec: StackSpec) -> list[str]:
    [plan] = await site.core.dry_runs.plan(request(spec))
    assert plan.stack
    return list(plan.stack.notes)


@scenario
async def test_a_respelled_path_is_held_until_it_names_its_volume(site: Followed) -> None:
    assert "./data becomes volume shop_path.data" in await notes(site, shop("./data:/data"))
    assert await site.push(shop("./data:/data")) == "synced"
    assert await notes(site, shop("./data:/data", image="web:2")) == []
    tasks = site.tasks()

    [warning] = (note for note in await notes(site, shop("./db:/data")) if note.startswith("warning"))
    assert "would no longer have the data of volume shop_path.data" in warning
    with pytest.raises(InvalidError, match="the deploy is blocked"):
        await site.install(shop("./db:/data"))
    assert await site.push(shop("./db:/data")) == "failed"
    assert "`path.db: {name: shop_path.data}`" in await site.detail()
    assert ((await site.actions())["shop"], site.tasks()) == ("fail", tasks)

    assert await site.push(shop("./db:/data", volumes={"path.db": {"name": "shop_path.data"}})) == "synced"
    assert {*await site.core.pins.stored("managers")} == {"shop_path.data"}


@scenario
async def test_a_file_that_the_commit_lacks_is_held_until_a_deploy_by_hand(site: Followed) -> None:
    assert await site.push(shop("./settings:/etc/settings")) == "synced"
    lacking = shop("./settings:/etc/settings", has_file=False)
    assert await site.push(lacking) == "failed"
    assert "check that git does not ignore it" in await site.detail()
    assert BY_HAND.format("shop_web") in await site.detail()
    await site.by_hand(lacking, "shop_web")
    assert await site.sync() == "synced"
    assert await site.push(shop("./settings:/etc/settings")) == "failed"


@scenario
async def test_a_backed_up_path_has_the_same_way_past(site: Followed) -> None:
    site.sim.repositories[REPOSITORY.name] = REPOSITORY
    site.world.restic.add_secret(site.swarm)
    await site.configure()
    access = RepositoryAccess(REPOSITORY.url, REPOSITORY.env, REPOSITORY.network, REPOSITORY.secrets)
    await site.core.restic_jobs.repositories.access.put(REPOSITORY.name, access)
    policy: Any = {"x-skep": {"backup": {"to": REPOSITORY.name}}}
    assert await site.push(shop("./data:/data", **policy)) == "synced"
    assert {*await site.core.pins.set_policies("managers")} == {"shop_path.data"}

    respelled = shop("./db:/data", **policy)
    assert await site.push(respelled) == "failed"
    assert "CommitFailed" in await site.attention()
    assert BY_HAND.format("shop_path.data") in await site.detail() and "volume pin" not in await site.detail()
    await site.by_hand(respelled, "shop_path.data")
    assert await site.sync() == "synced"


@scenario
async def test_a_volume_that_was_filled_beforehand_is_found_and_pinned(site: Followed) -> None:
    [host] = (node.host for node in site.swarm.nodes.values())
    host.volumes["shop_path.uploads"] = Volume("shop_path.uploads", {}, 0.0)
    assert f"volume shop_path.uploads exists on {host.name}" in await notes(site, shop("./uploads:/uploads"))
    await site.install(shop("./uploads:/uploads"))
    assert (await site.core.pins.stored("managers"))["shop_path.uploads"].node_name == host.name


@scenario
async def test_an_adoption_does_not_replace_a_bind_mount_by_an_empty_volume(site: Followed) -> None:
    bound = shop("/srv/shop/data:/data")
    await site.by_hand(bound)
    await site.core.commands.free(bound.key, BOB)
    await site.sleep(40)
    tasks = site.tasks()
    adopt = ApplyOptions(adopt=True, marks={"shop": "1"})
    with pytest.raises(InvalidError, match=r"blocked.*/srv/shop/data.*first copy it.*--accept-loss shop_web`"):
        await site.core.commands.apply(request(shop("./data:/data")), BOB, adopt)
    await site.core.commands.apply(request(bound), BOB, adopt)
    await site.sleep(40)
    assert site.tasks() == tasks


@scenario
async def test_a_rollback_names_the_volume_that_it_leaves(site: Followed) -> None:
    await site.install(shop("./old:/data"))
    await site.by_hand(shop("./new:/data"), "shop_path.old")
    done = await site.core.commands.rollback(shop().key, None, BOB)
    assert done.stack and "no longer have the data of volume shop_path.new" in done.stack.notes[-1]
