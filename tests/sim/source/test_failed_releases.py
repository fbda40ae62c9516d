"""Under the new defaults, a push rolls a failed release back by the rule of an install."""

from dataclasses import replace
from typing import Any

from skep.model.defaults import NEW_DEFAULTS
from skep.model.spec import StackSpec
from tests.sim.source.followed import BAD, Followed, scenario, stack


def shop(image: str, **volume: Any) -> StackSpec:
    spec = stack("shop", image, top={"volumes": {"data": {"x-skep": volume}}}, volumes=["data:/data"])
    return replace(spec, contents=replace(spec.contents, defaults=NEW_DEFAULTS))


@scenario
async def test_a_push_is_not_rolled_back_over_data(site: Followed) -> None:
    assert await site.push(shop("web:1")) == "synced"
    assert await site.push(shop(BAD)) == "failed"
    assert "(not rolled back: web has changed, and writes a volume)" in await site.detail()
    assert await site.alerts()
    assert [*site.images().values()] == [BAD]


@scenario
async def test_a_push_is_rolled_back_over_a_disposable_volume(site: Followed) -> None:
    assert await site.push(shop("web:1", disposable=True)) == "synced"
    assert await site.push(shop(BAD, disposable=True)) == "failed"
    assert [*site.images().values()] == ["web:1"]
