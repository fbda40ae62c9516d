"""A database in a container's own layer, and the deploys, stops and rollbacks that would delete it."""

from typing import Any

import pytest

from skep.cli.errors import CommandError
from skep.controller.node_facts.mounts import LIST_S
from skep.model.risks import Road
from tests.fakes.restic import REPOSITORY
from tests.sim.installation.roads import Roads, Stacks
from tests.sim.installation.roads import roads as roads  # noqa: PLC0414 - a fixture
from tests.sim.source.followed import BAD

LOSS = "loses the database /app/db.sqlite3"
MOUNT = "web-database:/database"


def shop(image: str, unsaved: str = "block", **keys: Any) -> Stacks:
    web = {"image": image, **keys}
    return {"shop": {"x-skep": {"unsaved": unsaved}, "services": {"web": web}, "volumes": {"web-database": {}}}}


def give_database(roads: Roads, image: str) -> None:
    roads.site.world.probes.image_databases[image] = ["/app/db.sqlite3"]
    roads.laptop.run(roads.site.sleep(61))  # an earlier look no longer counts


def containers(roads: Roads) -> list[str]:
    tasks = roads.site.swarm.services.named("shop_web").tasks
    return [task.container_id for task in tasks if task.state == "running"]


def refusal(roads: Roads, verb: str) -> str:
    before = containers(roads)
    with pytest.raises(CommandError) as caught:
        roads.command(verb)
    assert containers(roads) == before
    return str(caught.value)


@pytest.mark.parametrize("road", [Road.INSTALL, Road.PUSH])
def test_only_the_rescue_gets_past_the_guard(roads: Roads, road: Road) -> None:
    roads.start(road, shop("web:1"))
    give_database(roads, "web:1")
    [container] = containers(roads)
    rescued = shop("web:2", volumes=[MOUNT])
    for stacks in (shop("web:2"), rescued):
        result = roads.send(road, stacks)
        assert (result.has_succeeded, containers(roads)) == (False, [container])
        assert LOSS in result.told
        assert f"docker pause {container[:12]}" in result.told

    roads.site.world.probes.copies[container] = "shop_web-database"
    assert "finish the rescue" in roads.send(road, shop("web:2")).told
    assert containers(roads) == [container]
    result = roads.send(road, rescued)
    assert (result.has_succeeded, LOSS in result.told) == (True, False), result.told
    assert "would run without its database in volume shop_web-database" in refusal(roads, "rollback")


def test_a_guard_refuses_stops_restarts_and_rollbacks(roads: Roads) -> None:
    roads.start(Road.INSTALL, shop("web:1", "warn"))
    roads.start(Road.INSTALL, shop("web:2"))
    give_database(roads, "web:2")
    for verb in ("rollback", "stop", "restart"):
        told = refusal(roads, verb)
        assert all(way in told for way in (MOUNT, "unsaved: ignore", "`skep workload scale shop_web 0`")), told


def test_a_rollback_keeps_the_guard(roads: Roads) -> None:
    roads.start(Road.INSTALL, shop("web:1", "warn"))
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
    assert "shop_web would lose the database /app/db.sqlite3" in result.told


@pytest.mark.slow
@pytest.mark.parametrize("way", ["consent", "ignore", "scale"])
def test_a_user_can_give_the_database_up(roads: Roads, way: str) -> None:
    roads.start(Road.INSTALL, shop("web:1"))
    give_database(roads, "web:1")
    blocked = roads.send(Road.INSTALL, shop("web:2"))
    if way == "consent":
        assert LOSS in roads.accept(blocked, Road.INSTALL, shop("web:2"))
    elif way == "scale":
        roads.laptop.post("/v1/workloads/shop_web/scale", {"count": 0})
        roads.laptop.run(roads.site.sleep(30))
    result = roads.send(Road.INSTALL, shop("web:2", **({"x-skep": {"unsaved": "ignore"}} if way == "ignore" else {})))
    assert (result.has_succeeded, roads.site.images()["web"]) == (True, "web:2"), result.told


@pytest.mark.parametrize(("path", "is_exempt"), [("/app/db", False), ("/app", True), ("/app/db.sqlite3", True)])
def test_a_listed_path_exempts_only_its_own_database(roads: Roads, path: str, is_exempt: bool) -> None:
    roads.start(Road.INSTALL, shop("web:1"))
    give_database(roads, "web:1")
    result = roads.send(Road.INSTALL, shop("web:2", **{"x-skep": {"unsaved": [path]}}))
    assert (result.has_succeeded, LOSS in result.told) == (is_exempt, not is_exempt), result.told


def test_without_the_guard_a_known_database_warns(roads: Roads) -> None:
    roads.start(Road.INSTALL, shop("web:1", "warn"))
    give_database(roads, "web:1")
    give_database(roads, "web:2")
    doctor = roads.site.core.doctor
    roads.laptop.run(doctor.examine("managers"))
    result = roads.send(Road.INSTALL, shop("web:2", "warn"))
    assert (result.has_succeeded, f"arning: each new container of shop_web {LOSS}" in result.told) == (True, True)
    for verb in ("rollback", "restart", "stop"):
        roads.laptop.run(doctor.examine("managers"))
        assert f"arning: each new container of shop_web {LOSS}" in repr(
            roads.laptop.post(f"/v1/stacks/shop/{verb}", {})
        )
        roads.laptop.run(roads.site.sleep(60))


def test_a_deploy_by_hand_is_blocked_for_a_database_that_only_its_last_search_finds(roads: Roads) -> None:
    roads.start(Road.INSTALL, shop("web:1"))
    give_database(roads, "web:1")
    result = roads.send(Road.BY_HAND, shop("web:2"))
    assert (result.has_succeeded, result.told.count(LOSS)) == (False, 1), result.told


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
    monkeypatch.setattr(roads.site.core.doctor.mounts, "_list", lambda *_: roads.site.sleep(2 * LIST_S))
    assert "would delete the database" in refusal(roads, "stop")
    assert LOSS in roads.send(Road.INSTALL, shop("web:2")).told
    assert roads.site.images()["web"] == "web:1"


def test_the_backup_before_a_release_does_not_hold_a_rescue(roads: Roads) -> None:
    def with_uploads(image: str, *mounts: str) -> Stacks:
        stacks = shop(image, volumes=["uploads:/uploads", *mounts])
        stacks["shop"]["volumes"]["uploads"] = {}
        stacks["shop"]["x-skep"]["backup"] = REPOSITORY.name
        return stacks

    roads.site.sim.node_endpoints.clear()  # without a freeze, the backup needs the stop that would delete the database
    roads.start(Road.INSTALL, with_uploads("web:1"))
    give_database(roads, "web:1")
    roads.site.world.probes.copies[containers(roads)[0]] = "shop_web-database"
    result = roads.send(Road.INSTALL, with_uploads("web:2", MOUNT))
    assert (result.has_succeeded, roads.site.images()["web"]) == (True, "web:2"), result.told


def test_the_rescue_of_one_replica_names_the_loss_of_the_other(roads: Roads) -> None:
    roads.start(Road.INSTALL, shop("web:1", deploy={"replicas": 2}))
    give_database(roads, "web:1")
    roads.site.world.probes.copies[containers(roads)[0]] = "shop_web-database"
    result = roads.send(Road.INSTALL, shop("web:1", volumes=[MOUNT], deploy={"replicas": 1}))
    assert (result.has_succeeded, "another replica of shop_web" in result.told) == (True, True), result.told
