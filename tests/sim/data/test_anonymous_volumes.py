"""Files in an image's `VOLUME`, which Swarm deletes with a task, and the commands that would stop such a task."""

import pytest

from skep.model.doctor.doctor import Check
from skep.model.errors import RefusedError
from skep.model.restic.restic import HELPER_IMAGE
from skep.model.spec import Key
from skep.model.views.views import Caller
from skep.model.volume_backups.transfers import TransferRequest, TransferStep
from tests.sim.data.transfer_run import BACKUP, MOVE, RESTORE, Shop, with_shop
from tests.sim.database import VOLUME

DB, ANN = Key.parse("workload/shop_db"), Caller("ann")


def give_volume(shop: Shop, path: str, *, is_written: bool) -> dict[str, bool]:
    shop.sim.world.probes.image_volumes["web:1"] = paths = {path: is_written}
    return paths


def tasks(shop: Shop) -> list[tuple[str, str]]:
    return [(task.id, task.state) for task in shop.swarm.services.named("shop_db").tasks]


async def checked(shop: Shop) -> set[str]:
    return {
        found.result for found in (await shop.core.doctor.examine("managers")).findings if found.check is Check.MOUNTS
    }


async def lose_endpoints(shop: Shop) -> None:
    """Only a job can then search the workers."""
    shop.swarm.leader.host.images[HELPER_IMAGE] = "sha256:3"
    await shop.core.commands.free(Key.parse("group/workers"), ANN)
    await shop.restart()


def with_overview(test):
    return with_shop(test, overview=True)


@with_shop
async def test_no_command_stops_a_service_once_it_has_written_there(shop):
    paths = give_volume(shop, "/config", is_written=False)
    source, target = await shop.open()
    await shop.do(BACKUP)
    paths["/config"], before = True, tasks(shop)
    for command in (
        lambda: shop.start(BACKUP),
        lambda: shop.start(MOVE, node=target.id),
        lambda: shop.start(RESTORE, force=True),
        lambda: shop.start(RESTORE, force=True, node=target.id),
        lambda: shop.core.lifecycle.carry_out("stop", DB, (), ANN),
        lambda: shop.core.lifecycle.carry_out("restart", DB, (), ANN),
        lambda: shop.core.nodes.drain(source.id, "", ANN),
        lambda: shop.core.nodes.drain(source.id, "", ANN, force=True),
        lambda: shop.core.nodes.drain(source.id, "", ANN, force=True, move_data=True),
    ):
        with pytest.raises(RefusedError, match=r"add `db-config:/config`.*unsaved: \[/config].*--accept-loss shop_db"):
            await command()
    assert "would delete the files" in (await shop.start(BACKUP, due_s=shop.sim.clock.wall_s())).error
    await shop.do(BACKUP, during="running")
    assert (tasks(shop), await checked(shop)) == (before, {"ok", "failed"})


@with_shop
async def test_files_that_appear_after_the_plan_fail_the_backup_before_its_stop(shop):
    paths = give_volume(shop, "/config", is_written=False)
    await shop.open()
    await shop.start(BACKUP)
    paths["/config"], before = True, tasks(shop)
    await shop.restart()
    async with shop.core.node_facts.session("managers"):  # a slow checkup must not make the backup skip its look
        await shop.sim.clock.sleep(100)
    done = await shop.result()
    assert (done.state, done.failed_step, tasks(shop)) == ("failed", TransferStep.WAIT, before)
    assert "would delete the files in /config" in done.error


@with_shop
async def test_a_backup_warns_only_if_skep_has_no_way_to_the_engine(shop):
    give_volume(shop, "/config", is_written=False)
    source, _ = await shop.open()
    probes = shop.sim.world.probes
    probes.hosts[source.host.name].error = error = "bind mounts are forbidden"
    probes.files.broken.add(source.host.name)
    assert await checked(shop) == {"ok", "unknown"}
    with pytest.raises(RefusedError, match="could not search shop_db"):
        await shop.start(BACKUP)
    await lose_endpoints(shop)
    await shop.start(BACKUP)
    done = await shop.result()
    assert (done.state, "could not search shop_db" in done.warning, error in done.warning) == ("succeeded", 1, 1)


@with_shop
async def test_a_drain_needs_the_name_of_the_service_unless_its_node_is_down(shop):
    shop.file["services"] = {"notes": {"image": "web:1", "deploy": shop.db["deploy"]}}
    await shop.send()
    await shop.sim.converged(100)
    shop.sim.world.probes.image_databases["web:1"] = ["/app/db.sqlite3"]
    first = shop.node("shop_notes")
    with pytest.raises(RefusedError, match="--accept-loss shop_notes"):
        await shop.core.nodes.drain(first.id, "", ANN, force=True)
    await shop.core.nodes.drain(first.id, "", Caller("ann", accepted_losses=("shop_notes",)), force=True)
    assert "ContainerKept" not in await shop.problems(120)
    second = shop.node("shop_notes")
    assert second is not first
    with pytest.raises(RefusedError, match="--accept-loss shop_notes"):
        await shop.core.lifecycle.carry_out("stop", Key.parse("stack/shop"), (), ANN)
    machine = shop.sim.world.machines[second.host.name]
    await lose_endpoints(shop)  # so that no group starts the machine again
    shop.sim.world.stop(machine)
    await shop.sim.clock.sleep(40)
    await shop.core.nodes.drain(second.id, "", ANN, force=True)


@with_shop
async def test_a_node_without_an_endpoint_is_read_by_the_job(shop):
    give_volume(shop, "/config", is_written=True)
    await shop.open()
    await lose_endpoints(shop)
    with pytest.raises(RefusedError, match="would delete"):
        await shop.start(BACKUP)


@pytest.mark.slow
@with_overview
async def test_a_service_that_writes_no_named_volume_is_only_named(shop):
    give_volume(shop, "/data", is_written=True)
    shop.file["services"]["cache"] = {"image": "web:1", "volumes": ["data:/read:ro"]}
    _, target = await shop.open()
    note = "each new container of shop_cache loses the files in /data, which is an anonymous volume"
    assert note in (await shop.core.transfers.plan(TransferRequest(MOVE, VOLUME, "ann", node=target.id))).notes
    assert note in (await shop.core.lifecycle.plan("stop", Key.parse("workload/shop_cache"), (), None))[0].notes
    assert (await checked(shop), await shop.problems()) == ({"ok", "warning"}, {})
    shop.file["services"]["cache"]["environment"] = {"RELEASE": "2"}
    assert note in repr(await shop.send())
    await shop.sim.converged(100)
    await shop.do(MOVE, node=target.id)


@with_overview
async def test_a_covered_volume_is_one_problem_from_its_first_file_to_its_mount(shop):
    paths, shop.sim.disk_check_s = give_volume(shop, "/data/pg", is_written=False), 60
    shop.swarm.leader.host.images[HELPER_IMAGE] = "sha256:3"
    await shop.restart()
    await shop.open()
    assert "VolumeCovered" not in await shop.problems(70)
    paths["/data/pg"] = True
    assert "`db-pg:/data/pg`" in (await shop.problems(110))["VolumeCovered"].advice
    await shop.restart()
    assert "VolumeCovered" in await shop.problems(80)
    shop.db["volumes"].append("db-pg:/data/pg")
    shop.file["volumes"]["db-pg"] = {}
    assert "volume shop_db-pg gets the files in /data/pg" in repr(await shop.send())
    assert "VolumeCovered" not in await shop.problems(80)
    told = [event.reason for event in shop.core.event_log.since(0) if "anonymous" in event.message]
    assert told == ["NeedsYou", "Resolved"]


async def watch_notes(shop: Shop, **options: str) -> None:
    """Deploy a service without a volume, on a site that watches its containers."""
    shop.sim.disk_check_s = 600
    shop.swarm.leader.host.images[HELPER_IMAGE] = "sha256:3"
    shop.file["services"] = {"notes": {"image": "web:1", "x-skep": options}}
    await shop.restart()
    await shop.send()
    await shop.sim.converged(100)


@with_overview
async def test_a_database_in_a_layer_is_one_problem_across_releases_until_its_fill(shop):
    shop.sim.world.probes.image_databases["web:1"] = ["/app/db.sqlite3"]
    await watch_notes(shop)
    assert "shop_notes loses the database /app/db.sqlite3" in (await shop.problems(90))["UnsavedDatabase"].cause
    assert [ages.unsaved for ages in await shop.core.backup_ages.all()] == [("shop_notes:/app/db.sqlite3",)]
    shop.file["services"]["notes"]["environment"] = {"RELEASE": "2"}
    await shop.send(losses=("shop_notes",))
    await shop.problems(120)
    await shop.restart()
    assert "UnsavedDatabase" in await shop.problems(80)
    shop.file["services"]["notes"]["volumes"] = ["notes-database:/database"]
    shop.file["volumes"]["notes-database"] = {}
    [newest] = shop.sim.world.probes.files.running("shop_notes")
    await shop.send(fills={"shop_notes-database": newest.id})
    assert "UnsavedDatabase" not in await shop.problems(80)
    told = [event.reason for event in shop.core.event_log.since(0) if "db.sqlite3" in event.message]
    assert told == ["NeedsYou", "Resolved"]


@pytest.mark.slow
@with_overview
async def test_a_database_that_appears_later_is_found_by_ever_rarer_jobs(shop):
    await watch_notes(shop)
    assert await shop.problems(2 * 3600) == {}
    logs = shop.sim.world.probes.logs.values()
    assert 7 <= sum(log[-1].text == "end" for _, log in logs) <= 10
    shop.sim.world.probes.image_databases["web:1"] = ["/app/db.sqlite3"]
    assert "UnsavedDatabase" in await shop.problems(3700)


@with_overview
async def test_a_service_can_opt_out_of_the_watch(shop):
    shop.sim.world.probes.image_databases["web:1"] = ["/app/db.sqlite3"]
    await watch_notes(shop, unsaved="ignore")
    assert await shop.problems(200) == {}


@with_shop
async def test_skep_does_not_stop_a_service_with_a_guarded_database(shop):
    source, target = await shop.open()
    shop.sim.world.probes.image_databases["web:1"] = ["/app/db.sqlite3"]
    before = tasks(shop)
    for command in (
        lambda: shop.start(BACKUP),
        lambda: shop.start(MOVE, node=target.id),
        lambda: shop.core.nodes.drain(source.id, "", ANN),
    ):
        with pytest.raises(RefusedError, match=r"the database /app/db.sqlite3.*--accept-loss shop_db"):
            await command()
    assert tasks(shop) == before
