"""A push that drops a backed-up volume and adds an empty one, as a renamed folder or key does."""

import pytest

from skep.model.installation.installed import RepositoryAccess
from skep.model.spec import StackSpec
from skep.model.views.volume_views import VolumeRequest
from tests.fakes.restic import REPOSITORY
from tests.sim.source.followed import BOB, Followed, play, scenario, stack
from tests.sim.stack_files import SHOP

pytestmark = pytest.mark.slow

BLOG = stack("blog")
POLICY = {"x-skep": {"backup": {"to": REPOSITORY.name}}}


def with_data(name: str = "shop", key: str = "data", image: str = "web:1", /, **volume: str) -> StackSpec:
    return stack(name, image, volumes=[f"{key}:/data"], top={"volumes": {key: volume}, **POLICY})


async def open_shop(site: Followed, *others: StackSpec, prune: bool = True) -> None:
    site.sim.repositories[REPOSITORY.name] = REPOSITORY
    site.world.restic.add_secret(site.swarm)
    await site.configure(prune=prune)
    access = RepositoryAccess(REPOSITORY.url, REPOSITORY.env, REPOSITORY.network, REPOSITORY.secrets)
    await site.core.restic_jobs.repositories.access.put(REPOSITORY.name, access)
    assert await site.push(with_data(), *others) == "synced", await site.detail()


async def volumes(site: Followed) -> set[str]:
    return {*await site.core.pins.stored("managers")}


async def advice(site: Followed) -> str:
    await site.sleep(15)
    [problem] = (found for found in await site.core.status.problems() if found.kind == "source")
    assert problem.reason == "VolumeReplaced"
    return problem.advice


@pytest.mark.parametrize("prune", [True, False])
@pytest.mark.parametrize("others", [(), (BLOG,)], ids=["alone", "with another"])
def test_a_renamed_folder_is_held_until_it_names_its_volume(others: tuple[StackSpec, ...], prune: bool) -> None:
    async def steps(site: Followed) -> None:
        await open_shop(site, *others, prune=prune)
        tasks = site.tasks()
        assert (await site.push(with_data("store"), *others), await site.sync()) == ("failed", "failed")
        assert (await advice(site)).startswith("Add `name: shop_data` to volume data of stack store, which keeps")
        assert "`skep stack rm shop`" in await advice(site)
        assert (await site.actions())["store"] == "fail"
        assert (site.tasks(), await volumes(site)) == (tasks, {"shop_data"})
        assert [alert.reason for alert in await site.alerts()] == ["VolumeReplaced"]

        await site.push(with_data("store", name="shop_data"), *others)
        await site.core.commands.delete(SHOP, BOB)
        await site.sleep(60)
        assert (await site.result(), await volumes(site), await site.attention()) == ("synced", {"shop_data"}, {})
        assert "store_web" in site.images()

    play(steps)


@scenario
async def test_the_hold_outlasts_the_old_stack_later_commits_and_the_leader(site: Followed) -> None:
    await open_shop(site, BLOG)
    await site.push(BLOG, unreadable={"store": "bad YAML"})
    await site.core.commands.delete(SHOP, BOB)
    await site.sleep(60)
    await site.push(with_data("store"), BLOG)
    await site.restart()
    assert await site.push(with_data("store", "data", "web:2"), stack("blog", "web:2")) == "failed"
    assert (site.images(), await volumes(site)) == ({"blog_web": "web:2"}, {"shop_data"})


@scenario
async def test_a_pin_of_the_new_volume_is_no_consent_to_a_renamed_key(site: Followed) -> None:
    await open_shop(site)
    assert (await site.push(with_data("shop", "files")), await site.generation()) == ("failed", 1)
    assert "`name: shop_data` to volume files of stack shop" in await site.detail()
    [node] = site.swarm.nodes
    await site.core.volumes.pin(VolumeRequest("shop_files", "ann"), node)
    await site.sleep(60)
    assert (await site.result(), await site.generation()) == ("failed", 1)
    assert "--accept-loss shop_data" in await site.detail()


@scenario
async def test_a_volume_that_moves_to_a_running_stack_holds_the_removal(site: Followed) -> None:
    await open_shop(site, BLOG)
    assert await site.push(with_data("blog")) == "failed"
    assert await site.states() == {"blog": "failed", "shop": "held"}
    assert (await site.push(BLOG), {*site.images()}) == ("synced", {"blog_web"})


@pytest.mark.parametrize("prune", [True, False])
def test_a_volume_that_an_earlier_push_dropped_holds_nothing(prune: bool) -> None:
    async def steps(site: Followed) -> None:
        await open_shop(site, BLOG, prune=prune)
        assert (await site.push(BLOG), await site.push(BLOG, with_data("wiki"))) == ("synced", "synced")

    play(steps)
