"""Containers that end with data are kept, and a release fills a new volume from a service's containers."""

import pytest

from skep.model.errors import InvalidError, RefusedError
from skep.model.unsaved import KEPT_PREFIX
from skep.model.views.views import ApplyOptions, Caller
from skep.planner.unsaved.keeping import KEPT_MAX
from tests.fakes.container_files import COPY_S
from tests.sim.data.notes import ANN, DATABASE, SHOP, Notes, with_notes
from tests.sim.stack_files import request


@pytest.mark.guard
@with_notes
async def test_uploads_are_reported_blocked_and_filled(notes: Notes) -> None:
    notes.write(a="1")
    assert "add `web-media:/app/media` to the volumes of web" in (await notes.problems())["UnsavedFiles"]
    assert [ages.unsaved for ages in await notes.project.core.backup_ages.all()] == [("shop_web:/app/media",)]
    notes.web["environment"]["RELEASE"] = "2"
    with pytest.raises(InvalidError, match="loses the uploads in /app/media"):
        await notes.send()
    notes.mount()
    first = notes.container.id
    assert f"volume shop_data gets the files in /app/media from container {first[:12]}" in await notes.send()
    notes.write(b="after the plan")
    await notes.project.settle()
    assert notes.container.id != first
    assert notes.seen() == {"/app/media/a": "1", "/app/media/b": "after the plan"}
    assert (await notes.problems(), notes.kept()) == ({}, [])
    events = [event.reason for event in notes.project.core.event_log.since(0, "workload/shop_web")]
    assert [reason for reason in events if reason in ("NeedsYou", "Filled", "Resolved")] == [
        "NeedsYou",
        "Filled",
        "Resolved",
    ]


@with_notes
async def test_a_database_beside_the_code_moves_only_with_its_setting(notes: Notes) -> None:
    notes.write(db="rows")
    notes.files.write(notes.container, f"{DATABASE}-wal", "more rows")
    notes.web["volumes"] = ["data:/database"]
    with pytest.raises(InvalidError, match=r"Change DB so that the application opens /database/db.sqlite3"):
        await notes.send()
    notes.mount("/database")
    await notes.deploy()
    assert notes.seen() == {"/database/db.sqlite3": "rows", "/database/db.sqlite3-wal": "more rows"}
    with pytest.raises(RefusedError, match="would start without its data, which is in volume shop_data"):
        await notes.project.core.commands.rollback(SHOP, None, ANN)


@with_notes
async def test_files_that_releases_have_left_behind_come_back(notes: Notes) -> None:
    for release, files in enumerate(({"a": "old", "b": "old"}, {"b": "new"})):
        for name, content in files.items():
            notes.files.write(notes.container, f"/app/reports/{name}", content)
        notes.web["environment"]["RELEASE"] = str(release)
        await notes.deploy()
    assert notes.seen() == {}
    notes.mount("/app/reports")
    assert "and the missing files from" in await notes.deploy()
    assert notes.seen() == {"/app/reports/a": "old", "/app/reports/b": "new"}


@with_notes
async def test_a_volume_starts_empty_on_request_or_if_nothing_was_written(notes: Notes) -> None:
    notes.write(a="1")
    notes.mount()
    with pytest.raises(InvalidError, match="--accept-loss shop_web"):
        await notes.send(fill="none")
    await notes.deploy("shop_web", fill="none")
    assert (notes.seen(), notes.kept(), await notes.problems()) == ({}, [], {})
    notes.project.file["volumes"]["other"] = {}
    notes.web["volumes"].append("other:/other")
    assert "shop_other gets" not in await notes.deploy()


@with_notes
async def test_a_volume_with_files_is_not_filled(notes: Notes) -> None:
    """A copy that a user has made by hand is such a volume."""
    notes.write(db="rows")
    host = notes.container.host
    await notes.project.sim.world.engines.engine(f"sim://{host.name}").create_volume("shop_data", {})
    notes.files.volume(host, "shop_data")["db.sqlite3"] = "a copy"
    notes.mount("/database")
    with pytest.raises(InvalidError, match="does not fill volume shop_data, because that has files"):
        await notes.send()
    await notes.deploy("shop_web")
    assert notes.seen() == {"/database/db.sqlite3": "a copy"}


@pytest.mark.guard
@with_notes
async def test_the_first_database_outlasts_ten_crashes(notes: Notes) -> None:
    notes.files.image_databases["web:1"] = [DATABASE]
    notes.write(db="forty rows")
    first = await notes.crash(90)
    assert first[:12] in (await notes.problems(5))["ContainerKept"]
    for _ in range(10):
        await notes.crash(40)
    assert notes.kept() == [first]
    notes.mount("/database")
    with pytest.raises(InvalidError, match=rf"Choose one with `--fill shop_data=CONTAINER`.*{first[:12]} started"):
        await notes.send("shop_web")
    with pytest.raises(InvalidError, match="no container abcdef has files"):
        await notes.send(fill="abcdef")
    assert "It does not get the database of" in await notes.deploy(fill=first[:12])
    assert notes.seen() == {"/database/db.sqlite3": "forty rows"}
    assert (notes.kept(), await notes.problems(900)) == ([], {})


@with_notes
async def test_a_database_that_was_passed_over_stays_until_it_is_removed(notes: Notes) -> None:
    notes.files.image_databases["web:1"] = [DATABASE]
    first = await notes.crash(90)
    for _ in range(6):
        await notes.crash()
    notes.mount("/database")
    await notes.deploy(fill=notes.container.id)
    assert f"docker cp {KEPT_PREFIX}shop_web-{first[:12]}:{DATABASE}" in (await notes.problems())["ContainerKept"]
    notes.files.containers[first].is_removed = True
    assert "ContainerKept" not in await notes.problems()


@with_notes
async def test_a_power_cut_does_not_erase_the_find(notes: Notes) -> None:
    notes.write(a="1")
    await notes.sleep(60)
    await notes.project.life.kill()
    first = await notes.crash()
    await notes.project.restart()
    assert "ContainerKept" in await notes.problems()
    notes.write(b="2")
    notes.mount()
    await notes.deploy()
    assert (notes.seen(), notes.kept()) == ({"/app/media/a": "1", "/app/media/b": "2"}, [])
    assert notes.files.containers[first].exists  # Swarm has it again


@with_notes
async def test_a_container_that_its_host_has_renamed_stays_kept_however_short_its_life(notes: Notes) -> None:
    notes.write(a="1")
    first = await notes.crash(after_s=90)
    notes.write(b="2")
    second = notes.container
    await notes.project.core._core.finds.look(next(iter(notes.project.core._core.unsaved.documents.known)))
    second.name = f"{KEPT_PREFIX}shop_web-{second.id[:12]}"
    await notes.crash()
    await notes.sleep(600)
    notes.mount()
    await notes.deploy()
    assert (notes.seen(), notes.kept()) == ({"/app/media/a": "1", "/app/media/b": "2"}, [])
    assert not any(notes.files.containers[id].name.startswith(KEPT_PREFIX) for id in (first, second.id))


@pytest.mark.guard
@pytest.mark.parametrize("is_readable", [True, False])
def test_a_kept_container_stays_for_files_that_came_after_its_last_search(is_readable: bool) -> None:
    @with_notes
    async def run(notes: Notes) -> None:
        notes.write(db="rows")
        await notes.sleep(1000)
        notes.write(a="1")
        notes.files.unlisted |= set() if is_readable else {notes.container.id}
        first = await notes.crash()
        assert ("/app/media" in (await notes.problems(5))["ContainerKept"]) is is_readable
        notes.mount("/database")
        await notes.deploy()
        assert (notes.seen(), notes.kept()) == ({"/database/db.sqlite3": "rows"}, [first])
        notes.files.unlisted.clear()
        assert "add `web-media:/app/media`" in (await notes.problems(120))["ContainerKept"]
        notes.web["volumes"].append("media:/app/media")
        notes.project.file["volumes"]["media"] = {}
        await notes.deploy()
        assert (notes.seen(), notes.kept()) == ({"/database/db.sqlite3": "rows", "/app/media/a": "1"}, [])

    run()


@with_notes
async def test_the_plan_of_a_deploy_names_all_data_at_once(notes: Notes) -> None:
    notes.write(db="rows")
    await notes.sleep(1000)
    notes.write(a="1")
    notes.web["environment"]["RELEASE"] = "2"
    [plan] = await notes.project.core.dry_runs.plan(request(notes.project.spec()), ApplyOptions(deploy_follows=True))
    assert f"loses the database {DATABASE} and the uploads in /app/media" in "\n".join(plan.stack.notes)


@with_notes
async def test_a_container_that_is_gone_is_reported_as_a_loss(notes: Notes) -> None:
    notes.write(a="1")
    await notes.sleep(60)
    notes.container.is_removed = True
    await notes.crash()
    assert "shop_web has lost the uploads in /app/media" in (await notes.problems())["FilesLost"]


@pytest.mark.slow
@with_notes
async def test_only_so_many_containers_are_kept(notes: Notes) -> None:
    notes.files.image_databases["web:1"] = [DATABASE]
    for _ in range(KEPT_MAX + 1):
        await notes.crash(90)
    assert len(notes.kept()) == KEPT_MAX
    assert f"it keeps {KEPT_MAX} already" in (await notes.problems(10))["FilesLost"]


@with_notes
async def test_a_kept_container_goes_only_with_a_removal_that_accepts_that(notes: Notes) -> None:
    notes.write(a="1")
    first = await notes.crash(90)
    await notes.project.core.lifecycle.carry_out("restart", SHOP, (), Caller("ann", accepted_losses=("shop_web",)))
    await notes.sleep(60)
    with pytest.raises(RefusedError, match="removing shop_web would delete the uploads"):
        await notes.project.core.commands.delete(SHOP, ANN)
    assert notes.kept() == [first]
    await notes.project.core.commands.delete(SHOP, Caller("ann", accepted_losses=("shop_web",)))
    assert (await notes.problems(), notes.files.containers[first].exists) == ({}, False)


@with_notes
async def test_an_accepted_loss_keeps_no_container_and_is_still_one_problem(notes: Notes) -> None:
    notes.files.image_databases["web:1"] = [DATABASE]
    await notes.sleep(90)
    notes.web["environment"]["RELEASE"] = "2"
    await notes.deploy("shop_web")
    assert ([*await notes.problems(300)], notes.kept()) == (["UnsavedDatabase"], [])
    events = notes.project.core.event_log.since(0)
    assert [event.reason for event in events if DATABASE in event.message] == ["NeedsYou"]


def with_migration(notes: Notes, image: str = "web:1") -> None:
    job = {"image": image, "command": ["sh", "-c", "exit 0"], "volumes": notes.web["volumes"]}
    job["deploy"] = {"restart_policy": {"condition": "none"}}
    notes.project.file["services"]["migrate"] = job
    notes.web["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}


@with_notes
async def test_a_migration_runs_on_the_filled_volume_while_the_old_version_stays_stopped(notes: Notes) -> None:
    notes.write(db="rows")
    notes.mount("/database")
    with_migration(notes)
    known = len(notes.files.containers)
    await notes.send()
    for _ in range(600):
        for container in [*notes.files.containers.values()][known:]:
            assert notes.files.seen_by(container) == {"/database/db.sqlite3": "rows"}
        await notes.sleep(0.1)
    assert [container.service.name for container in notes.files.containers.values()][known:] == [
        "shop_migrate",
        "shop_web",
    ]


@pytest.mark.parametrize("seconds", [0.05, 0.5, 1, 2, 4, 2 * COPY_S, 3 * COPY_S + 1, 3 * COPY_S + 4])
def test_a_fill_outlasts_its_leader(seconds: float) -> None:
    @with_notes
    async def test(notes: Notes) -> None:
        notes.write(a="1", b="2", c="3")
        notes.mount()
        known = len(notes.files.containers)
        await notes.send()
        await notes.sleep(seconds)
        await notes.project.life.kill()
        await notes.sleep(30)
        await notes.project.restart()
        await notes.project.settle()
        assert notes.seen() == {"/app/media/a": "1", "/app/media/b": "2", "/app/media/c": "3"}
        assert (len(notes.files.containers), notes.kept()) == (known + 1, [])

    test()


@pytest.mark.parametrize("way", ["Swarm's", "skep's", "by hand"])
def test_no_rollback_drops_a_filled_mount(way: str) -> None:
    @with_notes
    async def test(notes: Notes) -> None:
        notes.write(a="1")
        notes.mount()
        notes.project.sim.world.mark_bad("web:2")
        notes.web["image"] = "web:2"
        if way == "Swarm's":
            notes.web["deploy"] = {"update_config": {"failure_action": "rollback"}}
        await notes.send(rollback_on_failure=way == "skep's")
        await notes.sleep(400)
        if way == "by hand":
            await notes.project.core.commands.rollback(SHOP, None, ANN)
            await notes.sleep(100)
        assert (notes.container.image, notes.seen()) == ("web:1", {"/app/media/a": "1"})

    test()


@with_notes
async def test_a_failed_release_never_starts_the_old_version_without_its_moved_database(notes: Notes) -> None:
    notes.write(db="rows")
    notes.mount("/database")
    notes.project.sim.world.mark_bad("web:2")
    notes.web |= {"image": "web:2", "deploy": {"update_config": {"failure_action": "rollback"}}}
    known = len(notes.files.containers)
    await notes.send(rollback_on_failure=True)
    assert "RevisionFailed" in await notes.problems(400)
    assert "would start without its data" in (await notes.project.core.status.view(SHOP)).deploy.cannot_undo
    assert "web:1" not in [container.image for container in notes.files.containers.values()][known:]
    notes.web["image"] = "web:1"
    await notes.deploy()
    assert notes.seen() == {"/database/db.sqlite3": "rows"}


@with_notes
async def test_a_fill_that_cannot_go_on_is_a_problem_and_can_be_given_up(notes: Notes) -> None:
    notes.write(a="1", b="2")
    first = notes.container
    notes.mount()
    await notes.send()
    await notes.sleep(COPY_S + 3)
    notes.files.broken.add(first.host.name)
    await notes.project.restart()
    assert "the storage driver has failed" in (await notes.problems(120))["WaitingForVolume"]
    assert notes.files.running("shop_web") == []
    del notes.web["volumes"]
    with pytest.raises(InvalidError, match="would start without its data"):
        await notes.send()
    await notes.deploy("shop_data")
    assert (notes.seen(), notes.kept(), "ContainerKept" in await notes.problems()) == ({}, [first.id], True)
    notes.files.broken.clear()
    notes.mount()
    await notes.deploy()
    assert notes.seen() == {"/app/media/a": "1", "/app/media/b": "2"}


@pytest.mark.parametrize(("placement", "is_pinned"), [({}, True), ({"max_replicas_per_node": 2}, False)])
def test_each_replica_gets_the_uploads_of_all(placement: dict[str, int], is_pinned: bool) -> None:
    async def test(notes: Notes) -> None:
        notes.web["deploy"] = {"replicas": 3, "placement": placement}
        await notes.deploy()
        for number, container in enumerate(notes.files.running("shop_web")):
            notes.files.write(container, f"/app/media/{number}", "x")
        notes.mount()
        await notes.deploy()
        containers = notes.files.running("shop_web")
        assert [len(notes.files.seen_by(container)) for container in containers] == [3, 3, 3]
        assert (len({container.host.name for container in containers}) == 1) == is_pinned

    with_notes(test)()
