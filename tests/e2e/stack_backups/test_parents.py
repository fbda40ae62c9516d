"""Frozen backups read only what has changed, and miss no write: with real restic, on the ext4 of a real host.

`back_up` compares each restore with the volume. A write before the freeze makes it stage links.
"""

from functools import partial
from random import Random

import pytest

from skep.model.restic.restic import CACHE_VOLUME
from skep.system.ssh.freezer import SshFreezer
from tests.e2e.stack_backups.frozen_volume import FrozenVolume
from tests.engines import restic
from tests.engines.host_systems import WITH_SYSTEMD
from tests.engines.ssh_hosts import ssh_hosts
from tests.engines.sshd import closing_ssh

pytestmark = [pytest.mark.docker, pytest.mark.slow]


@pytest.fixture(scope="module")
def host(host_engine):
    with ssh_hosts(host_engine) as network:
        [host] = network.create(1, WITH_SYSTEMD)
        host.load_image(restic.build_restic(host_engine))
        yield host


@pytest.fixture
async def volume(host):
    """It has one backup, of a staged copy."""
    async with closing_ssh((*host.network.enter, "ssh")) as ssh:
        volume = FrozenVolume(host, SshFreezer(ssh))
        with volume.memory:
            assert (await volume.back_up({"freeze": volume.write})).full_reads == ["draft"]
            yield volume
    host.docker("volume", "prune", "--all", "--force")


async def test_unchanged_files_are_not_read_again(volume):
    volume.upload_old_file()
    volume.shell("mv note 'new name'")
    backup = await volume.back_up()
    assert backup.full_reads == []
    assert backup.stored.items[0].changed_bytes == 3 * 4096
    assert (await volume.back_up({"freeze": volume.write})).full_reads == []


async def test_a_busy_volume_misses_no_write_without_a_draft(volume):
    backup = await volume.back_up_while_busy(volume.write_mapped)
    assert (backup.stored.serial, backup.full_reads) == (1, [])
    volume.shell("rm ballast")  # full copies follow, which may get the inodes of the last one
    for write in (volume.write_mapped, volume.write_in_secret, volume.write_in_secret):
        volume.write_mapped()
        assert (await volume.back_up_while_busy(write)).stored.serial == 1


async def test_a_torn_draft_or_failed_backup_is_no_parent(volume):
    tearing = {"draft": volume.write_mapped, "freeze": volume.write_mapped}
    await volume.back_up(tearing, cancel_at="freeze")
    assert (await volume.back_up()).full_reads == []
    await volume.back_up(tearing, cancel_at="compare", cleans=False)
    volume.upload_old_file()
    assert (await volume.back_up(tearing)).full_reads == []


async def test_a_write_that_keeps_size_and_mtime_costs_a_full_read(volume):
    for write in (volume.write_in_secret, volume.replace_twice):
        write()
        assert (await volume.back_up()).full_reads == ["draft"]


async def test_links_excuse_no_write_that_came_before_them(volume):
    await volume.back_up({"freeze": volume.write_in_secret}, cancel_at="staged-backup")
    assert (await volume.back_up({"freeze": volume.write, "done": volume.write_in_secret})).full_reads == ["draft"]
    assert (await volume.back_up()).full_reads == ["draft"]


async def test_the_rename_of_a_folder_hides_no_write(volume):
    volume.shell("mv folder away")
    volume.write_in_secret("away/note")
    await volume.back_up({"freeze": volume.write}, cancel_at="staged-backup")
    backup = await volume.back_up({"draft": partial(volume.shell, "mv away folder")})
    assert backup.stored.attempt == 2


async def test_a_stop_reads_only_the_changes_and_leaves_a_parent(volume):
    calls = {"freeze": volume.outgrow_freeze, "draft 2": volume.write_mapped, "stop": volume.write_mapped}
    backup = await volume.back_up(calls)
    assert backup.stored.halted_s
    assert backup.full_reads == []
    volume.write_mapped()
    assert (await volume.back_up()).full_reads == []


async def test_a_removed_parent_costs_only_a_full_read(volume):
    volume.restic("forget", volume.parents[0].snapshot, "--prune")
    await volume.back_up()  # the node's cache still has the parent, so restic misses only its trees
    volume.restic("forget", volume.parents[0].snapshot)
    volume.host.docker("volume", "rm", CACHE_VOLUME)
    assert (await volume.back_up()).full_reads == ["draft"]
    assert (await volume.back_up()).full_reads == []


async def test_each_repository_has_its_own_parent(volume):
    assert (await volume.back_up({"freeze": volume.write}, repository="second")).full_reads == ["draft"]
    assert (await volume.back_up()).full_reads == []
    volume.write_in_secret()
    await volume.back_up({"freeze": volume.write})
    assert (await volume.back_up(repository="second")).full_reads == ["draft"]


async def test_the_links_of_an_older_skep_cost_a_full_read(volume):
    volume.shell("cp --archive --link . ../staged; rm -r ../staged")
    assert (await volume.back_up()).full_reads == ["draft"]


@pytest.mark.parametrize("seed", [0, 2])
async def test_random_writes_and_failures_leave_each_restore_exact(volume, seed):
    rng = Random(seed)
    weights = {
        volume.write: 6,
        volume.write_mapped: 10,
        volume.upload_old_file: 3,
        partial(volume.shell, "rm -f upload"): 1,
        partial(volume.shell, "mv folder away || mv away folder"): 2,
        partial(volume.shell, "mv note new; mv log note; mv new log"): 1,
        volume.write_in_secret: 2,
        volume.replace_twice: 1,
        volume.outgrow_freeze: 3,
    }
    moments = ("watch", "draft", "draft 2", "freeze", "staged-backup", "stop", "start", "done")
    backups = []
    for _ in range(10):
        calls = {moment: rng.choices([*weights], [*weights.values()])[0] for moment in rng.sample(moments, 5)}
        cancel_at = rng.choice(("freeze", "staged-backup", "compare", "backup")) if rng.random() < 0.4 else ""
        backups.append(await volume.back_up(calls, cancel_at=cancel_at, cleans=rng.random() < 0.7))
    assert any(backup.stored.outcome for backup in backups), "this seed fails no backup"
    assert any(not backup.stored.outcome and not backup.full_reads for backup in backups)
