"""Pushes that succeed, idle polls, plans, pauses, installs and changes by hand."""

from dataclasses import replace

import pytest

from skep.model.errors import Fault, RefusedError
from skep.model.spec import StackSpec
from tests.fakes.engine import FakeEngine
from tests.sim.seeds import first_in_ci
from tests.sim.source.followed import BAD, BOB, INTERVAL_S, UNBUILT, Followed, play, scenario, stack
from tests.sim.stack_files import SHOP

ONE, TWO, THREE = (stack("shop", f"web:{n}") for n in (1, 2, 3))
BLOG = stack("blog")


@scenario
async def test_a_push_is_deployed_with_its_commit_and_author(site: Followed) -> None:
    assert await site.push(ONE, BLOG) == "synced"
    first, second = site.git.branches["main"], site.git.push(TWO, BLOG, author="Eve", subject="Ship 2")
    assert (await site.result(), site.images()) == ("synced", {"web": "web:2", "blog_web": "web:1"})
    newest = (await site.core.status.history(SHOP))[0]
    assert (newest.who, newest.why, newest.result) == ("Eve (git)", f"commit {second[:8]}: Ship 2", "succeeded")
    assert {view.name: view.commit for view in await site.sim.views() if view.commit} == {"blog": first, "shop": second}
    assert [view.confirmed for view in await site.core.deliveries.views()] == [True, True]
    events = [event.reason for event in site.core.event_log.since(0, "source/managers") if second[:8] in event.message]
    assert (events, await site.attention()) == (["CommitRead", "CommitSynced"], {})
    assert (await site.source.view()).earlier[0] == first


@pytest.mark.slow
def test_idle_polls_write_nothing_and_ask_no_registry(monkeypatch: pytest.MonkeyPatch) -> None:
    async def steps(site: Followed) -> None:
        await site.push(ONE, BLOG)
        await site.sleep(120)
        lookups = []
        monkeypatch.setattr(FakeEngine, "resolve_digest", lambda _, image: lookups.append(image))
        before, heads = (await site.sim.store.list(""), site.tasks(), site.git.reads), site.git.heads
        await site.sleep(101 * INTERVAL_S)
        assert (await site.sim.store.list(""), site.tasks(), site.git.reads) == before
        assert (site.git.heads - heads in (100, 101), lookups) == (True, [])

    play(steps)


def test_the_first_sync_awaits_the_install_and_replaces_nothing() -> None:
    async def steps(site: Followed) -> None:
        commit = site.git.push(ONE)
        await site.sleep(60)
        view = await site.source.view()
        assert (site.git.reads, view.has_synced, "skep install" in view.detail) == (0, False, True)
        await site.install(ONE)
        tasks = site.tasks()
        assert (await site.result(), await site.generation(), site.tasks()) == ("synced", 1, tasks)
        assert ((await site.source.view()).has_synced, (await site.view()).commit) == (True, commit)

    play(steps, is_installed=False)


def test_an_install_that_begins_during_the_first_fetch_comes_first() -> None:
    async def steps(site: Followed) -> None:
        site.git.delay_s = 5
        site.git.push(ONE)
        assert await site.actions() == {"shop": "deploy"}
        await site.install()
        await site.sleep(2)
        await site.core.installation.servers.announce()
        await site.sleep(30)
        assert (site.git.reads, (await site.source.view()).has_synced, site.images()) == (2, False, {})

    play(steps, is_installed=False)


@scenario
async def test_changed_settings_ask_for_an_install_which_polls_await(site: Followed) -> None:
    site.git.setup["skep.toml"] = "2"
    assert (await site.push(ONE), (await site.source.view()).needs_install) == ("synced", ("skep.toml",))
    assert await site.attention() == {"InstallNeeded": "needs-you"}
    await site.core.installation.servers.announce()
    site.git.push(TWO)
    await site.sleep(60)
    assert site.images() == {"web": "web:1"}
    await site.install()
    assert (await site.result(), site.images(), await site.attention()) == ("synced", {"web": "web:2"}, {})


@scenario
async def test_a_forced_push_returns_to_the_earlier_commit_after_a_sync(site: Followed) -> None:
    await site.push(ONE)
    first = site.git.branches["main"]
    await site.push(TWO)
    site.git.force(first)
    assert (await site.result(), site.images()) == ("failed", {"web": "web:2"})
    assert "has gone back" in (await site.source.plan()).hold
    assert (await site.sync(), site.images(), (await site.view()).commit) == ("synced", {"web": "web:1"}, first)


@scenario
async def test_a_restored_git_server_undoes_nothing(site: Followed) -> None:
    await site.push(ONE)
    unseen, newest = site.git.push(TWO), site.git.push(THREE)
    assert await site.result() == "synced"
    site.git.force(unseen)
    assert (await site.sync(), site.images()) == ("failed", {"web": "web:3"})
    await site.restart()
    await site.sleep(60)
    assert (await site.result(), site.images()) == ("failed", {"web": "web:3"})
    site.git.force(newest)
    assert (await site.result(), await site.generation()) == ("synced", 2)


@scenario
async def test_a_push_during_a_deploy_takes_its_place(site: Followed) -> None:
    await site.configure(interval_s=1)
    await site.push(ONE)
    site.git.push(stack("shop", BAD))
    await site.sim.until(lambda _: site.images() == {"web": BAD}, 30)
    assert (await site.push(THREE), site.images(), await site.alerts()) == ("synced", {"web": "web:3"}, [])


@scenario
async def test_a_stack_waits_for_the_maker_of_its_network(site: Followed) -> None:
    app = stack("app", networks=["edge"], top={"networks": {"edge": {"external": True, "name": "proxy_default"}}})
    site.git.push(app, stack("proxy"), branch="next")
    assert await site.actions("next") == {"app": "deploy", "proxy": "deploy"}
    site.git.push(app, stack("proxy", UNBUILT))
    await site.sleep(60)
    assert await site.states() == {"app": "pending", "proxy": "waiting"}
    assert await site.push(app, stack("proxy")) == "synced"


@scenario
async def test_a_plan_of_a_branch_changes_nothing(site: Followed) -> None:
    await site.push(ONE, BLOG, stack("old"))
    await site.sleep(30)
    site.git.push(TWO, BLOG, stack("new"), stack("late", UNBUILT), unreadable={"odd": "bad YAML"}, branch="next")
    before, plan = (await site.source.view()).stacks, await site.source.plan("next")
    rows = {row.name: row for row in plan.stacks}
    assert [f"{name} {row.action}" for name, row in rows.items()] == [
        *("blog unchanged", "late fail", "new deploy", "odd fail", "old keep", "shop deploy")
    ]
    site.git.push(ONE, BLOG, stack("new"), branch="renamed")
    [old] = (row for row in (await site.source.plan("renamed")).stacks if row.action == "remove")
    assert (rows["shop"].plan.stack.totals.restarts, old.plan.stack.totals.removed) == (1, 1)
    assert rows["odd"].faults == ("stacks/odd/compose.yaml: bad YAML",)
    assert rows["late"].notes == ("a sync waits up to 30m for the images",)
    await site.sleep(30)
    assert ((await site.source.view()).stacks, await site.generation()) == (before, 1)


# --- Anonymous volumes


def with_data(image: str, *others: str, mounts: tuple[str, ...] = (), **web: object) -> StackSpec:
    top = {"volumes": {"data": {}, "more": {}, "cache": {"x-skep": {"disposable": True}}}}
    return stack("shop", image, *others, volumes=["data:/data", *mounts], top=top, **web)


@pytest.mark.parametrize(
    ("before", "after", "is_refused"),
    [
        (with_data("web:2"), with_data("web:3"), True),
        (with_data("web:2"), with_data("web:2", mounts=("more:/files",)), False),
        (with_data("web:2"), with_data("web:2", deploy={"replicas": 0}), True),
        (with_data("web:2"), with_data("web:3", mounts=("cache:/files",)), False),
        (with_data("web:2"), with_data("web:2", "added", deploy={"labels": {"a": "b"}}), False),
        (with_data("web:1"), with_data("web:3"), False),
        (TWO, THREE, False),
    ],
    ids=["image", "fill", "scale", "disposable", "no restart", "unwritten", "cache"],
)
def test_only_a_user_gives_up_anonymous_data(before: StackSpec, after: StackSpec, is_refused: bool) -> None:
    async def steps(site: Followed) -> None:
        site.world.probes.image_volumes |= {f"web:{n}": {"/files": n > 1} for n in (1, 2, 3)}
        await site.push(before)
        tasks = site.tasks()
        assert await site.push(after) == ("failed" if is_refused else "synced")
        if is_refused:
            assert (await site.sync(), site.tasks(), "files in /files" in await site.detail()) == (
                "failed",
                tasks,
                True,
            )
            await site.by_hand(after, "shop_web")
            assert await site.sync() == "synced"

    play(steps)


# --- Pauses


@scenario
async def test_a_resume_without_a_pause_shows_no_earlier_success(site: Followed) -> None:
    await site.push(ONE)
    site.git.push(TWO)
    assert (await site.source.resume(BOB)).state == "syncing"


@scenario
async def test_a_pause_holds_pushes_and_outlasts_the_leader(site: Followed) -> None:
    await site.push(ONE)
    assert (await site.source.pause(BOB)).detail == "paused by bob: an incident"
    site.git.push(TWO)
    await site.restart()
    await site.sleep(60)
    assert (site.images(), await site.attention()) == ({"web": "web:1"}, {"SourcePaused": "on-purpose"})
    with pytest.raises(RefusedError, match="skep source resume"):
        await site.source.sync(BOB)
    assert (await site.source.resume(BOB)).state == "syncing"
    assert (await site.result(), site.images()) == ("synced", {"web": "web:2"})


@scenario
async def test_a_pause_stops_a_commit_between_two_stacks(site: Followed) -> None:
    site.git.push(BLOG, ONE)
    site.core.commands.on_applied.append(lambda _: site.source.pause(BOB))
    await site.sleep(90)
    assert await site.states() == {"blog": "synced", "shop": "pending"}


@scenario
async def test_the_source_of_a_rebuilt_site_stays_paused(site: Followed) -> None:
    await site.core.site_pause.pause("bob")
    site.git.push(ONE)
    await site.sleep(30)
    with pytest.raises(RefusedError, match="`skep resume` first"):
        await site.source.resume(BOB)
    await site.core.site_pause.resume("bob")
    await site.sleep(60)
    assert (site.images(), (await site.source.view()).state) == ({}, "paused")
    await site.source.resume(BOB)
    assert await site.result() == "synced"


# --- Changes by hand


@pytest.mark.parametrize("how", first_in_ci(["rollback", "deploy", "docker"]))
def test_a_change_by_hand_stays_until_a_commit_changes_that_stack(how: str) -> None:
    async def steps(site: Followed) -> None:
        await site.push(ONE)
        first = site.git.branches["main"]
        await site.push(TWO)
        if how == "docker":
            [live] = site.swarm.services.listed()
            site.swarm.services.update(live.name, live.version, ONE.contents.services[0].body)
        else:
            await (site.by_hand(ONE) if how == "deploy" else site.core.commands.rollback(SHOP, None, BOB))
        await site.sleep(60)
        assert (await site.push(TWO, BLOG), await site.sync(), site.images()["web"]) == ("synced", "synced", "web:1")
        assert ((await site.attention())["ChangedByHand"], (await site.actions())["shop"]) == ("on-purpose", "keep")
        assert (await site.view()).commit == ("" if how == "docker" else first)
        assert (await site.push(THREE, BLOG), site.images()["web"], await site.attention()) == ("synced", "web:3", {})

    play(steps)


@scenario
async def test_a_stack_that_was_removed_by_hand_returns_only_by_a_sync(site: Followed) -> None:
    await site.push(ONE)
    await site.core.commands.delete(SHOP, BOB)
    await site.sleep(60)
    assert (await site.push(ONE), site.images(), await site.detail()) == ("synced", {}, "removed by hand")
    assert (await site.sync(), site.images()) == ("synced", {"web": "web:1"})


@pytest.mark.parametrize("image", first_in_ci([BAD, UNBUILT]))
def test_a_fix_by_hand_stays_but_is_no_success_of_the_commit(image: str) -> None:
    async def steps(site: Followed) -> None:
        await site.push(ONE)
        site.git.push(stack("shop", image))
        await site.sleep(200)
        await site.by_hand(TWO)
        site.build()
        await site.sleep(60)
        assert (await site.push(stack("shop", image), BLOG), site.images()["web"]) == ("failed", "web:2")
        assert await site.attention() == {"ChangedByHand": "on-purpose"}

    play(steps)


@scenario
async def test_a_failed_deploy_by_hand_is_not_blamed_on_the_commit(site: Followed) -> None:
    await site.push(ONE)
    await site.by_hand(replace(stack("shop", BAD), rollback_on_failure=True))
    await site.sleep(200)
    assert (await site.states(), await site.attention()) == ({"shop": "synced"}, {"RollFailed": "needs-you"})


@pytest.mark.slow
@scenario
async def test_a_push_starts_no_stopped_stack(site: Followed) -> None:
    await site.push(ONE)
    await site.core.lifecycle.carry_out("stop", SHOP, (), BOB)
    await site.sleep(30)
    assert (await site.push(stack("shop", BAD)), site.tasks()) == ("synced", set())
    assert await site.detail() == "its stopped services have not run this version yet"
    await site.core.lifecycle.carry_out("start", SHOP, (), BOB)
    await site.sleep(300)
    assert await site.result() == "failed"


@scenario
async def test_a_paused_stack_gets_its_commit_when_it_resumes(site: Followed) -> None:
    await site.push(ONE)
    await site.core.commands.pause(SHOP, BOB)
    assert (await site.push(TWO), site.images(), await site.alerts()) == ("failed", {"web": "web:1"}, [])
    await site.core.commands.resume(SHOP, BOB)
    await site.sleep(60)
    assert (await site.result(), site.images()) == ("synced", {"web": "web:2"})


@scenario
async def test_the_readers_warnings_follow_each_commit(site: Followed) -> None:
    async def push(*messages: str) -> tuple[str, ...]:
        commit = site.git.commits[site.git.push(ONE)]
        warnings = tuple(Fault(message, file="compose.yaml") for message in messages)
        site.git.commits[commit.info.id] = replace(
            commit, stacks={"shop": replace(commit.stacks["shop"], warnings=warnings)}
        )
        assert await site.result() == "synced"
        return (await site.source.view()).stacks[0].warnings

    assert await push("a pipe") == ("compose.yaml: a pipe",)
    assert await push("a pipe", "ignored") == ("compose.yaml: a pipe", "compose.yaml: ignored")
    assert "warning: compose.yaml: ignored" in (await site.source.plan()).stacks[0].notes
    assert (await push(), await site.generation()) == ((), 1)
    events = [event for event in site.core.event_log.since(0, "source/managers") if event.reason == "CommitWarning"]
    assert [event.message for event in events] == ["compose.yaml: a pipe", "compose.yaml: ignored"]
    assert "has 5 more, which `skep source plan` shows" in (await push(*map(str, range(25))))[-1]
