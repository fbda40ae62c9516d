"""A push that changes the rules by which a running stack is read, and a pull of moved tags beside the source."""

from dataclasses import replace

import pytest

from skep.model.spec import StackSpec
from skep.model.views.views import ApplyOptions
from tests.fakes.source import mark_of
from tests.sim.source.followed import BOB, Followed, scenario, stack
from tests.sim.stack_files import request

pytestmark = pytest.mark.slow


def with_key(spec: StackSpec) -> StackSpec:
    services = tuple(replace(one, options=replace(one.options, compose=True)) for one in spec.contents.services)
    return replace(spec, contents=replace(spec.contents, services=services))


@scenario
async def test_a_push_that_adds_or_removes_the_key_waits_for_a_user(site: Followed) -> None:
    quoted = stack(environment={"PASSWORD": '"hunter2"'})
    unquoted = with_key(stack(environment={"PASSWORD": "hunter2"}))
    blog = with_key(stack("blog"))
    assert await site.push(quoted, blog) == "synced"
    for spec in (unquoted, quoted):
        tasks = site.tasks()
        assert (await site.push(spec, blog), await site.sync(), site.tasks()) == ("failed", "failed", tasks)
        assert "`skep stack deploy -c " in await site.detail()
        [held] = (row for row in (await site.source.plan("")).stacks if row.name == "shop")
        assert held.action == "fail"
        assert held.plan and held.plan.stack
        assert [field.file_key for field in held.plan.stack.services[0].fields] == ["environment.PASSWORD"]
        await site.by_hand(spec, "shop")
        assert await site.sync() == "synced"


@scenario
async def test_a_pull_leaves_the_source_synced(site: Followed) -> None:
    assert await site.push(stack()) == "synced"
    tasks = site.tasks()
    site.build("web:1")
    options = ApplyOptions(resolve=True, marks={"shop": mark_of(stack())})
    await site.core.commands.apply(request(stack()), BOB, options)
    await site.sleep(60)
    assert site.tasks() != tasks
    assert (await site.states(), await site.attention()) == ({"shop": "synced"}, {})
