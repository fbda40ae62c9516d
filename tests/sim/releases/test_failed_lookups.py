"""A registry that does not tell what a tag points to, or that lacks the tag."""

import pytest

from skep.model.docker.lookups import LookupFailure
from skep.model.errors import InvalidError
from skep.model.spec import Key, Kind
from skep.model.state import ConditionType
from skep.model.views.views import ApplyOptions, Caller
from tests.sim.container_farm import Farm, farmed
from tests.sim.releases.test_resolving import NEW, OLD, TAG, asked_again, from_registry, images
from tests.sim.releases.test_rollbacks import WEB, history
from tests.sim.stack_files import request
from tests.sim.stack_project import Project, simulated

FAILURES = [LookupFailure.REFUSED, LookupFailure.FAILING, LookupFailure.SILENT]


@pytest.mark.parametrize("failure", [*FAILURES, None])
def test_resolve_is_refused_if_the_registry_of_the_running_image_gives_no_digest(failure: LookupFailure | None) -> None:
    async def body(farm: Farm) -> None:
        from_registry(farm)
        await farm.up(3)
        farm.world.registry_failure = failure
        if failure is None:
            farm.world.registry.clear()
            for host in farm.hosts:  # a pull by digest sets no tag
                host.images[OLD] = host.images.pop(TAG, "")
        with pytest.raises(InvalidError, match=rf"sim:1: Image: .*{failure or 'has no image web:1'}.*--resolve"):
            await asked_again(farm.sim, 3)
        assert len(await history(farm)) == 1

    farmed(body, engines=2)


def test_a_lookup_that_fails_after_the_request_is_shown_until_the_next_change() -> None:
    async def body(farm: Farm) -> None:
        async def remarks() -> list[str]:
            assert farm.sim.core is not None
            conditions = (await farm.sim.core.status.view(WEB)).conditions
            return [one.message for one in conditions if one.type is ConditionType.IMAGE_UNRESOLVED]

        from_registry(farm)
        await farm.up(3)
        farm.world.registry[TAG] = "sha256:new"
        await asked_again(farm.sim, 3)
        farm.world.registry_failure = LookupFailure.FAILING
        await farm.right(60)
        assert images(farm) == {OLD}
        assert await remarks() == ["could not look up web:1: the registry is failing; the running build stays"]
        farm.world.registry_failure = None
        await asked_again(farm.sim, 3)
        await farm.right(60)
        assert (images(farm), await remarks()) == ({NEW}, [])

    farmed(body, engines=2)


def test_resolving_a_new_workload_asks_the_registry_although_the_engines_have_pulled_the_tag() -> None:
    async def body(farm: Farm) -> None:
        farm.world.registry[TAG] = "sha256:old"
        farm.world.registry_failure = LookupFailure.FAILING
        farm.watch.asked("web", 3, None)
        farm.wanted["web"] = 3, TAG
        await asked_again(farm.sim, 3)
        await farm.right(60)
        assert farm.sim.core is not None
        assert ConditionType.IMAGE_UNRESOLVED in {one.type for one in (await farm.sim.core.status.view(WEB)).conditions}
        assert images(farm) == {OLD}

    farmed(body, engines=2)


async def deploy_from_registry(p: Project) -> None:
    p.sim.world.registry["web:1"] = f"sha256:{'1' * 64}"
    await p.deploy()


@simulated
async def test_a_deploy_keeps_the_running_build_and_warns(p: Project) -> None:
    await deploy_from_registry(p)
    for failure in FAILURES:
        p.sim.world.registry_failure = failure
        told = f"could not look up web:1: the registry is {failure}; the running build stays"
        warnings = (f"warning: service db: {told}", f"warning: service web: {told}")
        assert ((await p.deploy()).notes, p.change) == (warnings, "unchanged")
        with pytest.raises(InvalidError, match=r"(?s)services\.db\.image: .*services\.web\.image: "):
            await p.core.commands.apply(request(p.spec()), Caller("ann"), ApplyOptions(resolve=True))
    p.web["environment"] = {"A": "1"}
    assert (await p.deploy()).notes == warnings
    assert {one.detail for one in (await p.core.status.view(Key(Kind.STACK, "shop"))).members} == {told}
    p.sim.world.registry_failure = None
    assert (await p.deploy()).totals.restarts == 0
    assert {one.detail for one in (await p.core.status.view(Key(Kind.STACK, "shop"))).members} == {""}


@simulated
async def test_a_missing_tag_of_the_running_repository_is_refused(p: Project) -> None:
    await deploy_from_registry(p)
    p.web["image"] = "web:typo"
    for send in (p.core.dry_runs.plan(request(p.spec())), p.core.commands.apply(request(p.spec()), Caller("ann"))):
        with pytest.raises(InvalidError, match=r"services\.web\.image: .*has no image web:typo.*--resolve-image never"):
            await send
    assert (await p.send(resolve_image="never")).totals.restarts == 3


@simulated
async def test_any_other_missing_tag_is_a_warning(p: Project) -> None:
    await deploy_from_registry(p)
    p.web["image"], p.file["services"]["new"] = "other:1", {"image": "third:1"}
    assert (await p.send()).notes == (
        "warning: service new: docker.io has no image third:1",
        "warning: service web: docker.io has no image other:1",
    )
