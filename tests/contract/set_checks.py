"""Checks of the jobs for the sets of stacks. `test_restic.py` runs them on the fake and on real restic."""

import os
import re
import subprocess
from dataclasses import replace
from pathlib import Path

from skep.model.builds.build_record import BuildRecord
from skep.model.builds.saved_builds import SavedRelease
from skep.model.builds.stack_records import named
from skep.model.restic.backup_sets import BackupSet, Part, SetName, SetReason
from skep.model.restic.restic import (
    Backup,
    Cause,
    CopyVolume,
    Discard,
    Done,
    Forget,
    Listing,
    ListSets,
    ListSnapshots,
    Restore,
    SaveRelease,
    Seal,
    SnapshotKind,
)
from tests.contract.engine_bed import WITHIN_S, name
from tests.contract.restic_beds import CLUSTER, Bed, RealBed, cause, listed, new_volume, saved
from tests.engines.restic import PASSWORD, programs

NAME = SetName("shop", "0123456789abcdef")
IMAGES = {"shop_db": f"postgres:17@sha256:{'a' * 64}", "shop_web": "registry.test:5000/web:1"}
NODE = "a, b&c=$(id) {{.Node.ID}} é "


async def sets(bed: Bed, action: ListSets | ListSnapshots) -> tuple[BackupSet, ...]:
    listing = await bed.run(action)
    assert isinstance(listing, Listing), listing
    return listing.sets


async def unsealed(bed: Bed, volume: str) -> BackupSet:
    """Save the volume, and a dump of `shop_data`."""
    bed.write(scratch := name(), "dump")
    dump = saved(await bed.run(Backup(scratch, True, NAME, dump_of="shop_data")))
    files = saved(await bed.run(Backup(volume, True, NAME)))
    parts = Part(dump.volume, dump.id, "worker-1", 4, "shop_db", 4096), Part(files.volume, files.id, NODE, 3)
    return BackupSet(NAME.id, NAME.stack, 1_700_000_000.5, parts, SetReason.SCHEDULE, 7, IMAGES)


async def a_set_counts_only_while_it_is_sealed_and_whole(bed: Bed) -> None:
    volume = await new_volume(bed)
    first = saved(await bed.run(Backup(volume, part_of=NAME)))
    backup = await unsealed(bed, volume)
    assert await bed.run(Discard(volume)) == Done()
    assert [found.kind for found in listed(await bed.run(ListSnapshots(volume)))] == [SnapshotKind.DRAFT] * 2
    assert await sets(bed, ListSets("shop")) == ()

    for count in (1, 2):
        sealed = await bed.run(Seal(backup))
        assert isinstance(sealed, BackupSet), sealed
        assert sealed == replace(backup, cluster=CLUSTER, origin=first.origin, seals=sealed.seals)
        assert len(sealed.seals) == count
    assert await sets(bed, ListSets()) == (sealed,)
    kinds = {found.id: found.kind for found in listed(await bed.run(ListSnapshots(volume)))}
    assert kinds == {first.id: SnapshotKind.DRAFT, backup.parts[1].snapshot: SnapshotKind.PART}

    assert await bed.run(Forget(("0" * 64, backup.parts[1].snapshot))) == Done()
    assert await bed.run(Forget((backup.parts[1].snapshot,))) == Done()
    assert cause(await bed.run(Seal(backup))) is Cause.NO_SNAPSHOT
    assert [found.missing for found in await sets(bed, ListSnapshots())] == [(volume,)]


async def releases_keep_their_records_and_their_order(bed: Bed) -> None:
    await new_volume(bed)
    bare = BuildRecord("v1", "", False, "", "", "2026-01-01T00:00:00Z")
    full = BuildRecord("v2", "a" * 40, True, "keys", "fd00::1", bare.time, (NODE, "\udcff"), healthcheck=True)
    builds = named({"shop/web": full, "shop/api": bare})
    tenth = await bed.run(SaveRelease(SavedRelease("shop", 10, builds)))
    ninth = await bed.run(SaveRelease(SavedRelease("shop", 9, builds[:1])))
    assert isinstance(tenth, SavedRelease), tenth
    assert (tenth.cluster, tenth.builds) == (CLUSTER, builds)
    assert await bed.run(ListSets("shop")) == Listing((), tenth.origin, releases=(ninth, tenth))


async def a_seal_tells_the_id_of_its_own_repository(bed: Bed) -> None:
    async def id_after(action: Seal | ListSets) -> str:
        await bed.jobs.create(order := bed.order(action))
        state = await bed.until(order, lambda state: state.outcome)
        await bed.jobs.remove(order)
        return state.repository_id

    backup = await unsealed(bed, await new_volume(bed))
    first = await id_after(Seal(backup))
    bed.empty()
    await new_volume(bed)
    second = await id_after(Seal(backup))
    assert second == await id_after(ListSets())
    assert first not in ("", second)


async def a_set_is_read_without_a_write_and_no_dump_as_files(bed: Bed) -> None:
    volume, scratch = await new_volume(bed), name()
    backup = await unsealed(bed, volume)
    sealed, (dump, files) = await bed.run(Seal(backup)), backup.parts
    with bed.without_writes():
        assert await sets(bed, ListSets("shop")) == (sealed,)
        assert await bed.run(Restore(scratch, dump.snapshot, dump.volume, is_dump=True, no_cache=True)) == Done()
        assert cause(await bed.run(Restore(volume, dump.snapshot, dump.volume))) is Cause.OTHER
        assert cause(await bed.run(Restore(scratch, files.snapshot, volume, is_dump=True))) is Cause.OTHER
    assert (bed.rows(volume), bed.rows(scratch)) == (["one"], ["dump"])


async def a_restore_without_the_cache_finds_missing_packs(bed: Bed) -> None:
    volume = await new_volume(bed)
    part = saved(await bed.run(Backup(volume, True, NAME)))
    with bed.without_packs("data"):
        assert cause(await bed.run(Restore(name(), part.id, volume, no_cache=True))) is Cause.DAMAGED
    with bed.without_packs("tree"):
        assert await bed.run(Restore(name(), part.id, volume)) == Done()
        assert cause(await bed.run(Restore(name(), part.id, volume, no_cache=True))) is Cause.DAMAGED


async def a_local_copy_replaces_a_volume_only_with_data(bed: Bed) -> None:
    source, volume, empty, absent, tiny = (name() for _ in range(5))
    for target, row in ((source, "one"), (source, ".two"), (volume, ".surplus")):
        bed.write(target, row)
    bed.make_empty(empty)
    assert cause(await bed.run(CopyVolume(volume, absent), "")) is Cause.NO_VOLUME
    assert cause(await bed.run(CopyVolume(volume, empty), "")) is Cause.OTHER
    assert (bed.rows(volume), bed.rows(absent)) == ([".surplus"], None)
    assert await bed.run(CopyVolume(volume, source), "cut") == Done()
    assert bed.rows(volume) == bed.rows(source) == [".two", "one"]
    bed.make_tiny(tiny)
    assert cause(await bed.run(CopyVolume(tiny, source), "")) is Cause.DISK_FULL


SET_CHECKS = (
    a_set_counts_only_while_it_is_sealed_and_whole,
    a_seal_tells_the_id_of_its_own_repository,
    releases_keep_their_records_and_their_order,
    a_set_is_read_without_a_write_and_no_dump_as_files,
    a_restore_without_the_cache_finds_missing_packs,
    a_local_copy_replaces_a_volume_only_with_data,
)


async def a_seal_needs_no_run_of_restic_for_the_id(bed: RealBed) -> None:
    order = bed.order(Seal(await unsealed(bed, await new_volume(bed))))
    await bed.jobs.create(order)
    state = await bed.until(order, lambda state: state.outcome)
    assert _stderr_of(bed, order.name) == f'"id": "{state.repository_id}"\n'
    await bed.jobs.remove(order)


def _stderr_of(bed: RealBed, job: str) -> str:
    container = bed.host.docker("ps", "--all", "--quiet", "--latest", f"--filter=name={job}")
    command = ["docker", "-H", bed.host.endpoint, "logs", container]
    return subprocess.run(command, capture_output=True, text=True, check=True).stderr


def _follow_guide(bed: RealBed) -> dict[str, str]:
    """Run the guide's commands, and return the files that they restore."""
    guide = (Path(__file__).parents[2] / "docs/reference/backup-format.md").read_text().partition("## Dumps")[0]
    (folder := bed.host.folder / name()).mkdir()
    env = {"PATH": f"{programs()}:{os.defpath}", "HOME": str(folder), "RESTIC_PASSWORD": PASSWORD}
    env["RESTIC_REPOSITORY"] = str(bed.server.folder / bed.path)
    commands = "\n".join(re.findall(r"^    (.+)", guide, re.MULTILINE))
    subprocess.run(["sh", "-ec", commands], cwd=folder, env=env, check=True, timeout=WITHIN_S)
    return {str(file.parent.relative_to(folder)): file.read_text() for file in folder.glob("restored/*/*/*")}


async def plain_restic_gets_a_set_out_and_may_tag_it(bed: RealBed) -> None:
    await new_volume(bed)
    bed.write("shop_uploads", "one")
    await bed.run(Seal(await unsealed(bed, "shop_uploads")))
    (bed.folder("shop_uploads") / "one").write_text("torn")
    saved(await bed.run(Backup("shop_uploads", part_of=NAME)))
    assert _follow_guide(bed) == {"restored/volumes/shop_uploads": "one", "restored/dumps/shop_data": "dump"}
    bed.server.restic(bed.path, "tag", "--add=audited")
    (backup,) = await sets(bed, ListSets())
    assert backup.is_whole
    assert await bed.run(Restore(name(), backup.parts[1].snapshot, "shop_uploads")) == Done()


async def a_listing_counts_the_snapshots_that_it_cannot_read(bed: RealBed) -> None:
    part = saved(await bed.run(Backup(await new_volume(bed), part_of=NAME)))
    (bed.server.folder / bed.path / "snapshots" / ("0" * 63 + "1")).write_bytes(bytes(100))
    listing = await bed.run(ListSets("shop"))
    assert listing == Listing((part,), part.origin, unread=1), listing
