"""Backups and restores on simulated plain Engines."""

from dataclasses import replace

import pytest

from skep.model.errors import RefusedError
from skep.model.views.volume_views import VolumeRequest
from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferRequest, TransferStep
from tests.fakes.restic import REPOSITORY, Content, writers
from tests.sim.container_farm import Farm
from tests.sim.container_run import farm as simulated_farm
from tests.sim.loop import as_test

BACKUP = TransferRequest(TransferKind.BACKUP, "notes", "ann")
RESTORE = replace(BACKUP, kind=TransferKind.RESTORE, force=True)


def on_engines(test, engines: int = 1):
    async def main() -> None:
        site = Farm(simulated_farm(1, engines, None))
        site.sim.repositories[REPOSITORY.name] = REPOSITORY
        await test(site)
        assert site.sim.world.violations == []

    return as_test(main)


async def deploy(site: Farm):
    """Return the host of the workload, whose volume has one row."""
    await site.apply(1, name="db", Mounts=["notes:/data"])
    await site.sim.converged(60)
    [(host, _)] = site.containers("db")
    site.sim.world.restic.write(host, "notes", "first")
    return host


async def result(site: Farm, request: TransferRequest | None = None) -> Transfer:
    if request:
        await site.sim.core.transfers.start(request)
    return await site.sim.core.transfers.get("notes", wait_s=300)


@pytest.mark.parametrize("engines", [1, 2])
def test_a_volume_is_backed_up_and_restored_under_the_same_container(engines):
    async def test(site):
        restic = site.sim.world.restic
        async with site.sim.running() as core:
            host = await deploy(site)
            container = site.containers("db")[0][1].shown.id
            backup = await result(site, BACKUP)
            assert (backup.state, backup.services, backup.outage_s > 0) == ("succeeded", ("db",), True)
            restic.write(host, "notes", "second")
            assert (await result(site, RESTORE)).state == "succeeded"
            assert (restic.content(host, "notes").rows, restic.content(host, "notes").torn) == (("first",), False)
            assert [one.content.rows for one in restic.repository.tagged("skep.replaced")] == [("first", "second")]
            assert (await result(site, replace(RESTORE, as_name="copy", force=False))).state == "succeeded"
            assert [(one.shown.id, one.shown.state) for one in host.containers.values()] == [(container, "running")]
            listed = (await core.volumes.list()).volumes
            assert [(one.name, one.state, one.services) for one in listed] == [
                ("copy", "local", ()),
                ("notes", "local", ("db",)),
            ]
            assert (listed[1].size_bytes, listed[1].backup_s) == (4096, backup.snapshot_s)
            with pytest.raises(RefusedError, match="only a Swarm's volumes can move"):
                await core.transfers.start(replace(BACKUP, kind=TransferKind.MOVE, node=host.name))
            with pytest.raises(RefusedError, match="only Swarms have pins"):
                await core.volumes.remove(VolumeRequest("notes", "ann"))

    on_engines(test, engines)()


@on_engines
async def test_a_snapshot_whose_stop_no_server_has_watched_is_discarded(site):
    async with site.sim.running() as core:
        host = await deploy(site)
        await core.transfers.start(BACKUP)
        while (await core.transfers.get("notes")).step is not TransferStep.BACKUP:
            await site.clock.sleep(0.5)
        await site.clock.sleep(1)
    await site.clock.sleep(10)
    async with site.sim.running():
        done = await result(site)
    assert (done.state, "has not seen its containers stay stopped" in done.error) == ("failed", True)
    assert (len(writers(host, "notes")), site.sim.world.restic.repository.snapshots) == (1, [])


@on_engines
async def test_a_failed_restore_of_a_lost_volume_keeps_a_new_workload_stopped(site):
    restic = site.sim.world.restic
    async with site.sim.running() as core:
        [host] = site.hosts
        restic.put(host, "notes", Content(("first",), 4096))
        await result(site, BACKUP)
        del host.volumes["notes"]
        await core.transfers.start(RESTORE)
        restic.free_bytes[host.name] = 0
        assert (await result(site)).state == "failed"
        await site.apply(1, name="db", Mounts=["notes:/data"])
        await site.clock.sleep(60)
        assert (restic.content(host, "notes").torn, writers(host, "notes")) == (True, [])
        restic.free_bytes.clear()
        assert (await result(site, RESTORE)).state == "succeeded"
        assert (restic.content(host, "notes").rows, len(writers(host, "notes"))) == (("first",), 1)
