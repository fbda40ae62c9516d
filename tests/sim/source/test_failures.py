"""Commits that fail, outages that are retried, and leaders that die."""

from itertools import count

import pytest

from skep.controller.source.changes import StackChanges
from skep.model.errors import RefusedError, RejectedError
from skep.model.source.source import IMAGE_WAIT_S
from skep.planner.source.reports import OUTAGE_S
from tests.fakes.restic import REPOSITORY
from tests.sim.recovery.test_restored_backups import backup
from tests.sim.source.followed import BAD, BOB, UNBUILT, Followed, play, scenario, stack

pytestmark = pytest.mark.slow

ONE, TWO, BROKEN, BLOG = stack(), stack("shop", "web:2"), stack("shop", BAD), stack("blog")
WITH_SECRET = stack("shop", "web:2", secrets=["token"], top={"secrets": {"token": {"file": "/token"}}})
NOWHERE = {"placement": {"constraints": ["node.hostname==none"]}}
URL = "https://shop.test/health"


@scenario
async def test_a_failed_commit_is_one_alert_and_is_not_tried_again(site: Followed) -> None:
    await site.push(ONE, BLOG)
    good, specs, odd = site.git.branches["main"], (BROKEN, stack("blog", BAD), stack("wiki")), {"odd": "bad YAML"}
    bad = site.git.push(*specs, unreadable=odd)
    assert (await site.result(), {*site.images().values()}, (await site.view()).commit) == ("failed", {"web:1"}, good)
    assert await site.states() == {"blog": "failed", "odd": "failed", "shop": "failed", "wiki": "synced"}
    await site.sleep(100)
    await site.restart()
    assert (await site.push(*specs, unreadable=odd), await site.generation()) == ("failed", 3)
    [alert] = await site.alerts()
    assert (alert.reason, bad[:8] in alert.cause) == ("CommitFailed", True)
    assert "`skep stack logs blog`" in alert.advice
    assert (await site.sync(), await site.generation()) == ("failed", 5)
    assert (await site.push(ONE, BLOG, stack("wiki")), await site.attention()) == ("synced", {})


@pytest.mark.parametrize("added", [{"image": BAD}, {"image": "web:1", "deploy": NOWHERE}])
def test_a_new_service_that_fails_slowly_is_one_alert(added: dict[str, object]) -> None:
    async def steps(site: Followed) -> None:
        await site.push(ONE)
        assert await site.push(stack(top={"services": {"web": {"image": "web:1"}, "added": added}})) == "failed"
        assert ([alert.reason for alert in await site.alerts()], [*site.images()]) == (["CommitFailed"], ["web"])

    play(steps)


@scenario
async def test_a_fix_that_awaits_its_image_repeats_no_alert(site: Followed) -> None:
    await site.push(ONE)
    await site.push(BROKEN)
    told = await site.alerts()
    site.git.push(stack("shop", UNBUILT))
    assert (await site.alerts(), len(told)) == (told, 1)


@scenario
async def test_an_unplaceable_first_deploy_has_only_its_usual_alert(site: Followed) -> None:
    assert (await site.push(stack(deploy=NOWHERE)), "not rolled back" in await site.detail()) == ("failed", True)
    [alert] = await site.alerts()
    assert (alert.reason, alert.advice.endswith("push a commit.")) == ("Unplaceable", True)
    assert (await site.push(ONE), len(await site.alerts())) == ("synced", 1)


@scenario
async def test_a_crashing_first_deploy_has_only_its_usual_alert(site: Followed) -> None:
    assert await site.push(BROKEN) == "failed"
    for _ in range(200):  # its container is up for a moment after each restart
        await site.sleep(0.5)
        assert "DeployFailed" not in [problem.reason for problem in await site.core.status.problems()]
    assert (await site.push(ONE), [alert.reason for alert in await site.alerts()]) == ("synced", ["CrashLooping"])


@pytest.mark.guard
@scenario
async def test_a_refused_commit_removes_nothing_and_is_read_once(site: Followed) -> None:
    await site.push(ONE)
    assert await site.push(refused="it has no folder prod") == "failed"
    reads, [alert] = site.git.reads, await site.alerts()
    assert (alert.error, site.git.reads, site.images()) == ("it has no folder prod", reads, {"web": "web:1"})
    assert (await site.push(ONE), await site.generation(), await site.attention()) == ("synced", 1, {})


@scenario
async def test_a_refused_stack_follows_once_its_port_is_free(site: Followed) -> None:
    shop, blog = stack(ports=["80:80"]), stack("blog", ports=["80:80"])
    await site.push(shop)
    assert (await site.push(shop, blog), "80" in await site.detail("blog")) == ("failed", True)
    assert await site.push(ONE, blog) == "synced"


@scenario
async def test_a_stack_is_refused_until_its_repository_has_opened(site: Followed) -> None:
    site.sim.repositories = {REPOSITORY.name: REPOSITORY}
    await site.restart()
    top = {"volumes": {"data": {"x-skep": {"backup": {"to": REPOSITORY.name, "schedule": "@daily"}}}}}
    assert await site.push(stack(volumes=["data:/data"], top=top), BLOG) == "failed"
    assert ("has not opened" in await site.detail(), [*site.images()]) == (True, ["blog_web"])


@scenario
async def test_a_commit_succeeds_only_once_its_url_answers(site: Followed) -> None:
    site.sim.url_probes.sites[URL] = lambda: 502
    assert await site.push(stack(**{"x-skep": {"url": URL}})) == "failed"
    assert f"{URL} (HTTP 502) did not answer within 2m" in await site.detail()
    assert [alert.reason for alert in await site.alerts()] == ["UrlFailing"]
    site.sim.url_probes.sites[URL] = lambda: 200
    await site.sleep(150)
    assert (await site.result(), await site.generation()) == ("synced", 1)


@scenario
async def test_a_job_that_fails_after_its_deploy_fails_the_commit(site: Followed) -> None:
    await site.push(stack(deploy={"restart_policy": {"condition": "none"}}))
    site.swarm.services.end("shop_web", 1, 3)
    await site.sleep(200)
    assert (await site.result(), await site.generation()) == ("failed", 1)


def test_a_bug_in_one_stack_holds_back_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    check = StackChanges.check
    monkeypatch.setattr(StackChanges, "check", lambda it, stacks: {"shop": check}[stacks[0].spec.name](it, stacks))

    async def steps(site: Followed) -> None:
        site.git.push(BLOG, ONE)
        await site.sleep(300)
        assert await site.states() == {"blog": "pending", "shop": "synced"}
        assert [*(await site.attention()).values()] == ["needs-you"]
        assert (await site.push(ONE), await site.attention()) == ("synced", {})

    play(steps, injects_bugs=True)


def test_a_refusal_shows_viewers_no_hidden_value(monkeypatch: pytest.MonkeyPatch) -> None:
    def reject(*_: object) -> None:
        raise RejectedError("the engine dislikes Zq7Xvalue")

    async def steps(site: Followed) -> None:
        await site.push(stack(environment={"TOKEN": "Zq7Xvalue"}))
        shown = f"{await site.alerts()} {await site.source.view()} {site.core.event_log.since(0)}"
        assert (shown.count("dislikes"), "Zq7X" in shown) == (3, False)

    monkeypatch.setattr(StackChanges, "deploy", reject)
    play(steps)


# --- Retries


@scenario
async def test_a_push_before_its_build_waits_for_the_image(site: Followed) -> None:
    await site.push(ONE)
    site.git.push(stack("shop", UNBUILT), stack("new", UNBUILT), BLOG)
    assert (await site.alerts(), await site.attention()) == ([], {"CommitWaiting": "under-way"})
    assert await site.states() == {"blog": "synced", "new": "waiting", "shop": "waiting"}
    site.build()
    assert (await site.result(), site.images()["web"]) == ("synced", UNBUILT)


@scenario
async def test_the_wait_for_an_image_ends_on_time_under_a_new_leader(site: Followed) -> None:
    site.git.push(stack("shop", UNBUILT))
    await site.sleep(IMAGE_WAIT_S - 60)
    await site.restart()
    assert (await site.states(), await site.result(120)) == ({"shop": "waiting"}, "failed")
    site.build()
    [alert] = await site.alerts()
    assert (f"has no image {UNBUILT}" in alert.error, site.images(), await site.sync()) == (True, {}, "synced")


@scenario
async def test_an_unreachable_git_server_is_retried_and_then_told(site: Followed) -> None:
    await site.push(ONE)
    site.git.is_reachable = False
    site.git.push(TWO)
    await site.source.sync(BOB)
    assert (await site.alerts(), (await site.source.view()).state) == ([], "unreachable")
    await site.restart()
    await site.sleep(OUTAGE_S - 150)
    assert [alert.reason for alert in await site.alerts()] == ["SourceUnreachable"]
    site.git.is_reachable = True
    assert (await site.result(), site.images(), await site.attention()) == ("synced", {"web": "web:2"}, {})


# --- Leaders and the store


@pytest.mark.parametrize(("spec", "result"), [(WITH_SECRET, ("synced", 2, "web:2")), (BROKEN, ("failed", 3, "web:1"))])
def test_a_crash_at_any_step_deploys_the_commit_once(spec, result: tuple[str, int, str]) -> None:
    crashes = []

    async def steps(site: Followed) -> None:
        await site.push(ONE, BLOG)
        site.life.gate.crash_in(len(crashes) + 1, after=True)
        if await site.life.unless_dead(site.push(spec)) is None or site.life.gate.dead.is_set():
            crashes.append(True)
        await site.restart()
        assert (await site.result(), await site.generation(), *site.images().values()) == result

    for attempt in count(1):
        play(steps)
        if len(crashes) < attempt:
            break
    assert len(crashes) > 10


def test_a_former_leader_deploys_no_outdated_commit(monkeypatch: pytest.MonkeyPatch) -> None:
    async def steps(site: Followed) -> None:
        old, check = site.life, StackChanges.check

        def freeze(changes: StackChanges, stacks):
            old.gate.pause()
            return check(changes, stacks)

        monkeypatch.setattr(StackChanges, "check", freeze)
        site.git.push(ONE)
        await site.sleep(30)
        site.git.push(BLOG)
        await site.start()
        await site.result()
        old.gate.go_on()
        await site.sleep(30)
        await old.kill()
        assert [stored.key for stored in await site.sim.store.list("spec/stack/")] == ["spec/stack/blog"]

    play(steps)


@pytest.mark.guard
@scenario
async def test_a_restored_store_pauses_the_source(site: Followed) -> None:
    await site.push(ONE)
    copy = await backup(site.sim)
    await site.push(TWO)
    site.sim.store, tasks = copy, site.tasks()
    await site.restart()
    await site.sleep(60)
    assert ((await site.source.view()).state, await site.generation()) == ("paused", 1)
    await site.source.resume(BOB)
    assert (await site.result(), site.tasks()) == ("synced", tasks)


@scenario
async def test_a_restored_stack_is_not_synced_while_another_version_runs(site: Followed) -> None:
    await site.push(ONE)
    copy = await backup(site.sim)
    await site.push(TWO)
    site.sim.store = copy
    await site.restart()
    site.git.push(refused="it has no folder prod")
    await site.source.resume(BOB)
    await site.result()
    assert (await site.push(ONE), site.images()) == ("failed", {"web": "web:2"})
    assert (await site.sync(), site.images()) == ("synced", {"web": "web:1"})


@scenario
async def test_an_unreadable_record_stops_only_the_source(site: Followed) -> None:
    await site.push(ONE)
    await site.sim.store.put("source/managers", b"{")
    site.git.push(TWO)
    await site.restart()
    await site.sleep(150)
    [alert] = await site.alerts()
    assert ("source/managers" in alert.error, (await site.view()).converged, await site.generation()) == (True, True, 1)
    with pytest.raises(RefusedError, match="does not overwrite"):
        await site.source.sync(BOB)
