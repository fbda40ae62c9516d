"""A database in a container's own layer, and the deploys, stops and rollbacks that would delete it."""

from typing import Any

import pytest

from skep.cli.terminal.errors import CommandError
from skep.controller.unsaved.finds import LIST_S, Finds
from skep.model.stacks.risks import Road
from tests.fakes.restic import REPOSITORY
from tests.sim.installation.roads import Roads, Stacks
from tests.sim.installation.roads import roads as roads  # noqa: PLC0414 - a fixture
from tests.sim.source.followed import BAD

LOSS = "loses the database /app/db.sqlite3"
MOUNT = "web-database:/database"


def shop(image: str, **keys: Any) -> Stacks:
    return {"shop": {"services": {"web": {"image": image, **keys}}, "volumes": {"web-database": {}}}}


def give_database(roads: Roads, image: str) -> None:
    roads.site.world.probes.image_databases[image] = ["/app/db.sqlite3"]


def containers(roads: Roads) -> list[str]:
    tasks = roads.site.swarm.services.named("shop_web").tasks
    return [task.container_id for task in tasks if task.state == "running"]


def refusal(roads: Roads, verb: str) -> str:
    before = containers(roads)
    with pytest.raises(CommandError) as caught:
        roads.command(verb)
    assert containers(roads) == before
    return str(caught.value)


@pytest.mark.parametrize("road", [Road.INSTALL, Road.PUSH, Road.BY_HAND])
def test_the_advised_mount_gets_past_the_guard(roads: Roads, road: Road) -> None:
    roads.start(road, shop("web:1"))
    give_database(roads, "web:1")
    [container] = containers(roads)
    result = roads.send(road, shop("web:2"))
    assert (result.has_succeeded, containers(roads)) == (False, [container])
    assert LOSS in result.told and f"add `{MOUNT}`" in result.told

    result = roads.send(road, shop("web:2", volumes=[MOUNT]))
    assert (result.has_succeeded, LOSS in result.told) == (True, False), result.told
    files = roads.site.world.probes.files
    assert [*map(files.seen_by, files.running("shop_web"))] == [{"/database/db.sqlite3": container}]
    assert "would start without its data, which is in volume shop_web-database" in refusal(roads, "rollback")


COMMANDS = {
    "rollback": ("/v1/stacks/shop/rollback", {}),
    "stop": ("/v1/stacks/shop/stop", {}),
    "restart": ("/v1/stacks/shop/restart", {}),
    "restart a service": ("/v1/workloads/shop_web/restart", {}),
    "scale down": ("/v1/workloads/shop_web/scale", {"count": 0}),
    "delete": ("/v1/delete", {"files": [{"name": "s.json", "text": '{"Kind": "stack", "Name": "shop"}'}]}),
}


@pytest.mark.guard
@pytest.mark.parametrize(("path", "body"), COMMANDS.values(), ids=COMMANDS)
def test_a_command_that_ends_the_container_needs_its_name(roads: Roads, path: str, body: dict[str, Any]) -> None:
    roads.start(Road.INSTALL, shop("web:1"))
    roads.start(Road.INSTALL, shop("web:2"))
    give_database(roads, "web:2")
    before = containers(roads)
    assert "'losses': ['shop_web']" in repr(roads.laptop.post(f"{path}/plan", body))
    with pytest.raises(
        CommandError, match=rf"db.sqlite3.*add `{MOUNT}`.*unsaved: \[/app/db.sqlite3].*--accept-loss shop_web`"
    ):
        roads.laptop.post(path, {**body, "acceptLoss": ["shop_other"]})
    roads.laptop.run(roads.site.sleep(30))
    assert containers(roads) == before
    roads.laptop.post(path, {**body, "acceptLoss": ["shop_web"]})
    roads.laptop.run(roads.site.sleep(60))
    files = roads.site.world.probes.files
    assert not files.containers[before[0]].runs
    assert files.containers[before[0]].name.startswith("shop_web.1.")


def test_a_rollback_keeps_the_guard(roads: Roads) -> None:
    roads.start(Road.INSTALL, shop("web:1", **{"x-skep": {"unsaved": "ignore"}}))
    roads.start(Road.INSTALL, shop("web:2"))
    roads.command("rollback")
    give_database(roads, "web:1")
    assert "would delete the database" in refusal(roads, "stop")


def test_skep_starts_no_rollback_that_deletes_a_guarded_database(roads: Roads) -> None:
    def with_worker(web: str, worker: str) -> Stacks:
        stacks = shop(web)
        stacks["shop"]["services"]["worker"] = {"image": worker, "depends_on": ["web"]}
        return stacks

    roads.start(Road.INSTALL, with_worker("web:1", "web:1"))
    give_database(roads, "web:2")
    result = roads.send(Road.INSTALL, with_worker("web:2", BAD))
    roads.laptop.run(roads.site.sleep(60))
    assert (result.has_succeeded, roads.laptop.get("/v1/stacks/shop")["generation"]) == (False, 2)
    assert LOSS in result.told


@pytest.mark.slow
@pytest.mark.parametrize("way", ["consent", "ignore"])
def test_a_user_can_give_the_database_up(roads: Roads, way: str) -> None:
    roads.start(Road.INSTALL, shop("web:1"))
    give_database(roads, "web:1")
    blocked = roads.send(Road.INSTALL, shop("web:2"))
    if way == "consent":
        assert LOSS in roads.accept(blocked, Road.INSTALL, shop("web:2"))
    result = roads.send(Road.INSTALL, shop("web:2", **({"x-skep": {"unsaved": "ignore"}} if way == "ignore" else {})))
    assert (result.has_succeeded, roads.site.images()["web"]) == (True, "web:2"), result.told


@pytest.mark.parametrize(("path", "is_exempt"), [("/app/db", False), ("/app", True), ("/app/db.sqlite3", True)])
def test_a_listed_path_exempts_only_its_own_database(roads: Roads, path: str, is_exempt: bool) -> None:
    roads.start(Road.INSTALL, shop("web:1"))
    give_database(roads, "web:1")
    result = roads.send(Road.INSTALL, shop("web:2", **{"x-skep": {"unsaved": [path]}}))
    assert (result.has_succeeded, LOSS in result.told) == (is_exempt, not is_exempt), result.told


def test_a_retry_does_not_delete_a_database_that_has_appeared_since(roads: Roads) -> None:
    def behind_api(web: str, api: str) -> Stacks:
        stacks = shop(web, depends_on={"api": {"condition": "service_healthy"}})
        stacks["shop"]["services"]["api"] = {"image": api, "healthcheck": {"test": "true"}}
        return stacks

    roads.start(Road.INSTALL, behind_api("web:1", "web:1"))
    assert not roads.send(Road.BY_HAND, behind_api("web:2", BAD)).has_succeeded
    give_database(roads, "web:1")
    assert LOSS in refusal(roads, "retry")


def test_a_resume_does_not_delete_a_database_that_has_appeared_since(roads: Roads) -> None:
    roads.start(Road.INSTALL, shop("web:1"))
    roads.command("pause")
    assert not roads.send(Road.INSTALL, shop("web:2")).has_succeeded
    assert roads.laptop.get("/v1/stacks/shop")["generation"] == 2
    give_database(roads, "web:1")
    assert LOSS in refusal(roads, "resume")


def test_a_failed_listing_does_not_lift_the_guard(roads: Roads, monkeypatch: pytest.MonkeyPatch) -> None:
    roads.start(Road.INSTALL, shop("web:1"))
    give_database(roads, "web:1")
    refusal(roads, "stop")
    monkeypatch.setattr(Finds, "containers", lambda *_: roads.site.sleep(2 * LIST_S))
    assert "would delete the database" in refusal(roads, "stop")
    assert LOSS in roads.send(Road.INSTALL, shop("web:2")).told
    assert roads.site.images()["web"] == "web:1"


def test_the_backup_before_a_release_does_not_hold_a_fill(roads: Roads) -> None:
    def with_uploads(image: str, *mounts: str) -> Stacks:
        stacks = shop(image, volumes=["uploads:/uploads", *mounts])
        stacks["shop"]["volumes"]["uploads"] = {}
        stacks["shop"]["x-skep"] = {"backup": REPOSITORY.name}
        return stacks

    roads.site.sim.node_endpoints.clear()  # without a freeze, the backup needs the stop that would delete the database
    roads.start(Road.INSTALL, with_uploads("web:1"))
    give_database(roads, "web:1")
    result = roads.send(Road.INSTALL, with_uploads("web:2", MOUNT))
    assert (result.has_succeeded, roads.site.images()["web"]) == (True, "web:2"), result.told


@pytest.mark.parametrize(("has_image", "lists_files"), [(True, False), (False, True), (False, False)])
def test_the_guard_refuses_if_no_search_works(roads: Roads, has_image: bool, lists_files: bool) -> None:
    roads.start(Road.INSTALL, shop("web:1"))
    give_database(roads, "web:1")
    probes = roads.site.world.probes
    for node in roads.site.swarm.nodes.values():
        probes.hosts[node.host.name].error = "" if has_image else "no such image"
        probes.files.broken |= set() if lists_files else {node.host.name}
    told = refusal(roads, "stop")
    assert ("would delete the database" if has_image or lists_files else "could not search shop_web") in told


def test_a_swarm_that_is_too_slow_to_list_its_containers_blocks(roads: Roads, monkeypatch: pytest.MonkeyPatch) -> None:
    roads.start(Road.INSTALL, shop("web:1"))
    monkeypatch.setattr(Finds, "containers", lambda *_: roads.site.sleep(2 * LIST_S))
    assert "could not search shop_web" in refusal(roads, "stop")
