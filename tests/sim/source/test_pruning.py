"""Stacks and services that a commit removes, and all that keeps them."""

import pytest

from skep.model.spec import Key
from tests.sim.source.followed import BAD, BOB, UNBUILT, Followed, play, scenario, stack
from tests.sim.stack_files import SHOP, service

ONE, BLOG, WIKI = stack(), stack("blog", "web:2"), stack("wiki")


@scenario
async def test_only_the_stacks_of_the_source_are_pruned_and_no_volume(site: Followed) -> None:
    await site.by_hand(WIKI)
    await site.push(stack(volumes=["data:/data"], top={"volumes": {"data": {}}}), BLOG, unreadable={"wiki": "bad YAML"})
    pins = await site.core.pins.stored("managers")
    assert (await site.push(BLOG), {*site.images()}) == ("synced", {"blog_web", "wiki_web"})
    assert (await site.states(), await site.core.pins.stored("managers"), len(pins)) == ({"blog": "synced"}, pins, 1)


@scenario
async def test_a_stack_that_a_user_has_made_anew_is_not_pruned(site: Followed) -> None:
    await site.push(ONE, BLOG)
    await site.core.commands.delete(SHOP, BOB)
    await site.sleep(60)
    await site.by_hand(ONE)
    assert (await site.push(BLOG), {*site.images()}) == ("synced", {"web", "blog_web"})


@scenario
async def test_nothing_is_removed_until_prune_is_on(site: Followed) -> None:
    await site.configure(prune=False)
    await site.push(stack("shop", "web:1", "db"), BLOG, WIKI)
    await site.by_hand(ONE)
    assert (await site.push(ONE), len(site.images())) == ("synced", 4)
    assert await site.attention() == {"NotInSource": "on-purpose", "Orphaned": "needs-you"}
    await site.core.commands.scale(Key.parse("workload/shop_db"), 0, BOB)
    await site.sleep(60)
    assert (await site.attention())["Orphaned"] == "on-purpose"
    await site.by_hand(stack("wiki", "web:2"))
    await site.configure(prune=True)
    await site.sleep(60)
    assert {*site.images()} == {"web", "db", "wiki_web"}


@scenario
async def test_an_unreadable_stack_is_not_a_removed_one(site: Followed) -> None:
    await site.push(ONE, BLOG)
    tasks = site.tasks()
    assert await site.push(BLOG, unreadable={"shop": "bad YAML"}) == "failed"
    assert (await site.push(ONE, BLOG), site.tasks(), await site.generation()) == ("synced", tasks, 1)


@scenario
async def test_a_commit_that_removes_most_stacks_is_held(site: Followed) -> None:
    await site.push(ONE, BLOG, WIKI)
    tasks = site.tasks()
    assert (await site.push(stack("shop", "web:2")), await site.sync(), site.tasks()) == ("failed", "failed", tasks)
    [alert] = await site.alerts()
    assert (alert.reason, alert.error) == ("CommitHeld", (await site.source.plan()).hold)
    for name, images in (("blog", {"web": "web:1", "wiki_web": "web:1"}), ("wiki", {"web": "web:2"})):
        await site.core.commands.delete(Key.parse(f"stack/{name}"), BOB)
        await site.sleep(60)
        assert site.images() == images
    assert (await site.result(), await site.attention()) == ("synced", {})


@pytest.mark.slow
@scenario
async def test_a_renamed_stack_serves_until_the_new_one_has_succeeded(site: Followed) -> None:
    await site.push(ONE, BLOG)
    assert (await site.push(BLOG, unreadable={"my store": "bad name"}), "web" in site.images()) == ("failed", True)
    assert (await site.push(stack("store", BAD), BLOG), "web" in site.images()) == ("failed", True)
    site.git.push(stack("store", UNBUILT), BLOG)
    await site.restart()
    await site.sleep(40)
    assert "web" in site.images()
    site.build()
    assert (await site.result(), {*site.images()}) == ("synced", {"store_web", "blog_web"})


@scenario
async def test_a_renamed_stack_keeps_its_port_until_a_user_removes_it(site: Followed) -> None:
    await site.push(stack(ports=["80:80"]), BLOG)
    assert (await site.push(stack("store", ports=["80:80"]), BLOG), await site.sync()) == ("failed", "failed")
    assert await site.actions() == {"blog": "unchanged", "shop": "keep", "store": "fail"}
    assert await site.attention() == {"CommitFailed": "needs-you", "NotInSource": "on-purpose"}
    await site.core.commands.delete(SHOP, BOB)
    await site.sleep(40)
    assert (await site.result(), {*site.images()}) == ("synced", {"store_web", "blog_web"})


@scenario
async def test_a_stack_that_was_broken_before_holds_back_no_removal(site: Followed) -> None:
    await site.push(ONE, BLOG, unreadable={"odd": "bad YAML"})
    assert (await site.push(BLOG, unreadable={"odd": "bad YAML"}), {*site.images()}) == ("failed", {"blog_web"})


@pytest.mark.slow
@pytest.mark.parametrize("is_reverted", [False, True])
def test_a_removal_that_cannot_end_fails_the_commit(is_reverted: bool) -> None:
    async def steps(site: Followed) -> None:
        app = stack("app", networks=["edge"], top={"networks": {"edge": {"external": True, "name": "shop_default"}}})
        await site.push(ONE, app)
        assert (await site.push(app), await site.sync()) == ("failed", "failed")
        assert "shop_default" in await site.detail()
        await site.sleep(250)
        assert [alert.reason for alert in await site.alerts()] == ["Held"]
        assert await site.push(*((ONE, app) if is_reverted else (stack("app"),))) == "synced"

    play(steps)


@scenario
async def test_a_service_that_left_its_file_is_pruned(site: Followed) -> None:
    await site.push(stack("shop", "web:1", "db"))
    assert (await site.push(ONE), {*site.images()}) == ("synced", {"web"})


@pytest.mark.parametrize("removes", ["stack", "service"])
@pytest.mark.parametrize(
    ("risk", "words"),
    [
        ("files", "the files in /data"),
        ("added", "another tool has deployed shop_extra"),
        ("taken", "another tool has deployed shop_db"),
    ],
)
def test_pruning_takes_nothing_that_no_commit_brings_back(removes: str, risk: str, words: str) -> None:
    async def steps(site: Followed) -> None:
        site.world.probes.image_volumes["web:1"] = {"/data": risk == "files"}
        await site.push(stack("shop", "web:1", "db"), BLOG)
        if risk == "added":
            site.swarm.services.create(service("extra").body)
        elif risk == "taken":
            [live] = (live for live in site.swarm.services.listed() if live.name == "shop_db")
            site.swarm.services.update(live.name, live.version, service("db", "web:2").body)
        await site.sleep(60)
        images = site.images()
        if removes == "stack":
            assert (await site.push(BLOG), await site.sync()) == ("failed", "failed")
            assert (words in await site.detail(), (await site.attention())["PruneHeld"]) == (True, "needs-you")
        else:
            assert await site.push(ONE, BLOG) == "synced"
            assert any(words in event.message for event in site.core.event_log.since(0, "source/managers"))
        assert site.images() == images

    play(steps)


@scenario
async def test_a_stack_stays_until_its_anonymous_volumes_are_seen(site: Followed) -> None:
    [node], probes = site.swarm.nodes.values(), site.world.probes
    probes.image_volumes["web:1"], host = {"/data": False}, probes.hosts[node.host.name]
    await site.push(ONE, BLOG)
    host.error = "no space left on device"
    probes.files.broken.add(node.host.name)
    assert (await site.push(BLOG), "could not search" in await site.detail()) == ("failed", True)
    host.error = ""
    assert (await site.sync(), {*site.images()}) == ("synced", {"blog_web"})
