"""Builds that share one image on a simulated Swarm: the image is copied once, and a lost tag returns."""

import pytest

from skep.model.builds.build_views import BuildState
from skep.model.builds.builds import BUILD_PREFIX
from skep.model.errors import UnavailableError
from tests.fakes.engine_local import LocalCalls
from tests.sim.stacks.test_builds import ONE, Site, story

WORKER = f"{BUILD_PREFIX}shop/worker:one"
ID = f"sha256:{ONE}"


async def release_both(site: Site) -> None:
    site.file["services"]["worker"] = {"image": WORKER}
    site.hosts[1].images[WORKER] = ID
    await site.release(ONE)


def untag(site: Site) -> None:
    for host in site.hosts:
        del host.images[ONE]


@story
async def test_a_shared_image_is_streamed_once_to_each_node(site: Site) -> None:
    await release_both(site)
    assert site.holders(ONE) == site.holders(WORKER) == site.hosts
    assert site.loads == 2


@story
async def test_a_tag_that_all_nodes_have_lost_returns_to_its_image(site: Site) -> None:
    await release_both(site)
    tasks = [task.id for task in site.swarm.services.tasks()]
    untag(site)
    await site.sleep(70)
    assert [host.images.get(ONE) for host in site.hosts] == [ID] * 3
    assert [task.id for task in site.swarm.services.tasks()] == tasks
    assert site.problems() == []


@story
async def test_a_new_leader_takes_a_lost_tag_from_a_container(site: Site) -> None:
    await release_both(site)
    await site.world.engine(site.machines[2]).create_container("web", {"Image": ONE})
    untag(site)
    await site.restart()
    await site.sleep(70)
    assert [host.images.get(ONE) for host in site.hosts] == [ID] * 3


@story
async def test_a_lost_tag_never_goes_to_another_image(site: Site) -> None:
    await release_both(site)
    untag(site)
    for host in site.hosts:
        host.images[WORKER] = "sha256:other"
    await site.sleep(70)
    assert site.holders(ONE) == []
    assert [problem.reason for problem in site.problems()] == ["BuildMissing"]


@story
async def test_a_tag_that_cannot_be_restored_is_missing_until_it_can(site: Site) -> None:
    async def refuse(engine: LocalCalls, image: str, name: str) -> None:
        raise UnavailableError("no space left on device")

    await release_both(site)
    untag(site)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(LocalCalls, "tag_image", refuse)
        await site.sleep(70)
        assert await site.states() == {ONE: BuildState.MISSING, WORKER: BuildState.READY}
    await site.sleep(70)
    assert site.holders(ONE) == site.hosts


@story
async def test_a_builders_temporary_tag_does_not_return(site: Site) -> None:
    await site.release(ONE)
    temporary = f"{ONE}-unchanged"
    site.hosts[1].images[temporary] = ID
    await site.sleep(70)
    del site.hosts[1].images[temporary]
    await site.sleep(70)
    assert site.holders(temporary) == []
