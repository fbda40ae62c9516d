"""The stores of earlier releases, with the engines that they left: today's skep reads all, and does nothing."""

import asyncio
import json
import shutil
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from skep.cli.connection.client import Client
from skep.cli.install.stacks.plan import plan_stacks
from skep.planner.installation.refusals import release_order
from tests.conditions import until
from tests.e2e.machine import ask
from tests.upgrades import laptop
from tests.upgrades.recorded import RECORDED, RELEASES, Object, digest, observed, told_by
from tests.upgrades.stored import lost, unread
from tests.upgrades.upgraded import STORES, WITHIN_S, Upgraded, upgraded

pytestmark = pytest.mark.ci

VIEW = ("generation", "observedGeneration", "converged", "desired", "current", "ready", "outdated", "completed")
REVISION = ("generation", "who", "whenSeconds", "why", "removed", "spec", "result", "image", "restorable")
"""Fields of the API that hold facts. The others are messages, which a release may reword."""

NEWEST = max(RECORDED, key=release_order)
IN_CI = {(min(RECORDED, key=release_order), "sqlite"), *((NEWEST, store) for store in STORES)}
"""A server costs several seconds, so .ci/run serves only the oldest and the newest release. It reads all."""
SERVED = [
    pytest.param(release, store, marks=() if (release, store) in IN_CI else pytest.mark.slow)
    for release in RECORDED
    for store in STORES
]
SERVED_FROM_SQLITE = [
    pytest.param(release, marks=() if (release, "sqlite") in IN_CI else pytest.mark.slow) for release in RECORDED
]


def facts(views: Mapping[str, Object]) -> Object:
    return {
        key: {name: view[name] for name in VIEW}
        | {"paused": bool(view["paused"]), "stopped": bool(view.get("stopped"))}
        | {"members": sorted((one["id"], one["current"]) for one in view["members"])}
        for key, view in views.items()
    }


def revisions(history: list[Object]) -> list[Object]:
    return [{name: one[name] for name in REVISION} | {"person": one.get("person", "")} for one in history]


async def get(skep: Upgraded, path: str) -> Any:
    return await asyncio.to_thread(ask, skep.socket, f"/v1/{path}")


async def shown(skep: Upgraded) -> Object:
    """An act fails the test at once, instead of at the deadline."""
    assert skep.acts == []
    return facts(await asyncio.to_thread(observed, skep.socket))


def machine_files(state: Path) -> dict[str, bytes]:
    """The machines of the file plugin, and the tags of the others."""
    return {file.name: file.read_bytes() for file in (*state.glob("instances/*"), *state.glob("m/*.tags.json"))}


def test_the_recordings_are_found() -> None:
    assert sorted(folder.name for folder in RELEASES.iterdir()) == ["0.1.0", *RECORDED]
    assert "0.2.0" in RECORDED


@pytest.mark.parametrize("store", STORES)
@pytest.mark.parametrize("release", RECORDED)
async def test_every_field_of_every_document_is_read(release: str, store: str) -> None:
    wanted = dict(told_by(release)["documents"][store])
    async with upgraded(release, store) as skep:
        documents = skep.documents
    if store == "backup":  # a restore leaves a mark, and asks the managers about their Swarm again
        del documents["restored"], wanted["cluster/managers"]
    assert {path: digest(value) for path, value in documents.items()} == wanted
    assert [field for path, value in documents.items() for field in unread(path, value)] == []


@pytest.mark.parametrize(("release", "store"), SERVED)
async def test_the_server_shows_the_same_and_changes_nothing(release: str, store: str) -> None:
    told = told_by(release)
    async with upgraded(release, store) as skep:
        async with skep.serving():
            await until(lambda: shown(skep), facts(told["views"]), within_s=WITHIN_S)
            for key, history in told["histories"].items():
                assert revisions(await get(skep, f"{key.replace('/', 's/')}/history")) == revisions(history), key
            for route, answer in told.get("answers", {}).items():
                assert lost(answer, await get(skep, route), route) == []
            assert await get(skep, "status?fresh=true")
            await until(lambda: shown(skep), facts(told["views"]), within_s=WITHIN_S)
            events = await get(skep, "events")
        stored = [json.loads(value)["body"] for path, value in skep.documents.items() if path.startswith("event/")]
        assert [event["message"] for event in events[: len(stored)]] == [event["message"] for event in stored]
        # Members are unseen after a restore, and if a busy host delays an engine's first response by two seconds.
        news = {"Unavailable", "Available"} | ({"LeaderChanged"} if store in ("etcd", "swarm") else set())
        unusual = [event for event in events[len(stored) :] if event["reason"] not in news]
        # A recorded policy without a schedule is a problem, whose event may have come by now.
        assert [event["message"] for event in unusual if "no backup is scheduled for" not in event["message"]] == []
        assert (skep.acts, machine_files(skep.state)) == ([], machine_files(skep.recording / "state"))


def with_two_repositories(skep: Upgraded) -> Upgraded:
    """With exactly one, a deploy adds the usual backups, whose jobs no recorded engine can run.

    tests/e2e/upgrades/test_usual_backups.py covers that case.
    """
    file = skep.state / "skep.toml"
    if file.exists() and len(tomllib.loads(settings := file.read_text()).get("repositories", {})) == 1:
        second = 'url = "/srv/second"\nsecrets = {RESTIC_PASSWORD_FILE = "password"}\ncheck = "never"'
        file.write_text(f"{settings}\n[repositories.second]\n{second}\n")
    return skep


@pytest.mark.parametrize("release", SERVED_FROM_SQLITE)
async def test_the_same_files_change_nothing_and_rotate_nothing(release: str) -> None:
    told = told_by(release)
    async with upgraded(release) as skep, with_two_repositories(skep).serving():
        shutil.copytree(skep.recording / "files", skep.state / "files")
        await until(lambda: shown(skep), facts(told["views"]), within_s=WITHIN_S)
        for command in told["commands"]:
            changes = json.loads(await skep.run(*map(skep.moved, command), "-o", "json"))
            assert {one["change"] for one in changes} == {"unchanged"}, changes
        if "folder" in told:
            delivered = laptop.delivered(skep.recording / "laptop")
            plan = await asyncio.to_thread(plan_stacks, Client(skep.socket), delivered)
            assert [line for line in plan.lines if any(name in line for name in laptop.DELIVERED)] == []
        assert await get(skep, "status?fresh=true")
        assert await shown(skep) == facts(told["views"])


@pytest.mark.parametrize("release", SERVED_FROM_SQLITE)
async def test_paused_changes_roll_out_after_a_resume(release: str) -> None:
    """This also proves that the other tests would notice an update or a replaced machine."""
    async with upgraded(release) as skep, skep.serving():
        await until(lambda: shown(skep), facts(told_by(release)["views"]), within_s=WITHIN_S)
        services = {f"POST services/{one['ID']}/update": one for one in skep.engines["own"].answers["services"]}
        before = list(skep.state.glob("instances/*"))
        for kind, name in (("group", "files"), ("workload", "held"), ("stack", "blog")):
            await skep.run(kind, "resume", name)

        async def changed() -> tuple[set[str], bool]:
            updated = {services[act]["Spec"]["Name"] if act in services else act for act in skep.acts}
            return updated, any(file.exists() for file in before)

        assert before
        await until(changed, ({"held", "blog_web"}, False), within_s=WITHIN_S)


async def test_the_state_of_0_1_0_is_current_and_nothing_is_done() -> None:
    async def current() -> Object:
        views = await asyncio.to_thread(observed, skep.socket)
        return {key: (view["converged"], view["outdated"], view["waiting"]) for key, view in views.items()}

    workloads = ("agent", "api", "everywhere", "once", "report", "site", "web")
    keys = ["group/managers", "group/workers", *(f"workload/{name}" for name in workloads)]
    async with upgraded("0.1.0", home="/STATE") as skep:
        host = f"unix://{skep.state / 'e.sock'}"
        skep.settings |= {"SKEP_CONTROLLER": "eaca5f055", "SKEP_ENGINE": host, "SKEP_CLUSTER": f"plain={host}"}
        async with skep.serving():
            await until(current, dict.fromkeys(keys, (True, 0, [])), within_s=WITHIN_S)
            assert (skep.acts, (await get(skep, "events"))[-1]["seq"]) == ([], 40)
