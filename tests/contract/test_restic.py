"""What restic's jobs promise, on a Swarm and on a plain Engine: simulated, and with the real restic and rclone."""

import asyncio
import json
import os
import re
import stat
import struct
import subprocess
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from skep.model.backup_policy import Keep
from skep.model.errors import RejectedError
from skep.model.restic.restic import (
    HELPER_LABEL,
    Backup,
    Cause,
    Check,
    Confirm,
    CopyVolume,
    Discard,
    Done,
    Forget,
    Init,
    JobFailure,
    Listing,
    ListSnapshots,
    Lock,
    Measure,
    Prune,
    Pruned,
    Read,
    Restore,
    Snapshot,
    SnapshotKind,
    Space,
)
from skep.planner.volume_backups.restic_requests import service_body
from skep.planner.volume_backups.retention import surplus_backups
from tests.contract.batch_checks import BATCH_CHECKS
from tests.contract.change_checks import (
    a_read_of_changes_finds_each_missing_pack,
    a_read_skips_only_what_its_base_has,
    changes_of_any_name_are_read_singly,
    the_read_of_a_small_snapshot_finds_missing_packs,
)
from tests.contract.engine_bed import WITHIN_S, name
from tests.contract.restic_beds import CLUSTER, Bed, RealBed, cause, listed, new_volume, real_bed, saved, sim_bed
from tests.contract.set_checks import (
    SET_CHECKS,
    a_listing_counts_the_snapshots_that_it_cannot_read,
    a_seal_needs_no_run_of_restic_for_the_id,
    plain_restic_gets_a_set_out_and_may_tag_it,
)
from tests.engines.certificates import Authority
from tests.engines.host import NAME_SERVER
from tests.engines.restic import build_rclone, rclone_serve, rest_server
from tests.sim.loop import run

DRAFT, BACKUP, REPLACED, *_ = SnapshotKind
KINDS = ("swarm", "engine")


async def back_up(bed: Bed, volume: str, kind: SnapshotKind = BACKUP) -> Snapshot:
    draft = saved(await bed.run(Backup(volume, read_all=True)))
    return saved(await bed.run(Confirm(volume, draft.id, kind)))


# --- Checks for the fake and the real restic


async def last_passes_carry_writes_that_change_no_time(bed: Bed) -> None:
    assert await bed.run(Init()) == Done()
    bed.write_mapped(volume := name(), "one")
    copy = name()
    first = saved(await bed.run(Backup(volume)))
    assert await bed.run(Restore(copy, first.id, volume)) == Done()
    assert bed.rows(copy) == ["one"]

    bed.write_mapped(volume, "two")
    last = saved(await bed.run(Backup(volume, read_all=True)))
    assert await bed.run(Restore(copy, last.id, volume, read_all=True)) == Done()
    assert bed.rows(copy) == ["one", "two"]


async def only_a_confirmed_draft_is_a_backup(bed: Bed) -> None:
    volume = await new_volume(bed)
    first, last = saved(await bed.run(Backup(volume))), saved(await bed.run(Backup(volume, read_all=True)))
    assert (last.kind, last.volume, last.cluster) == (DRAFT, volume, CLUSTER)
    assert min(last.size_bytes, first.added_bytes, len(last.origin)) > 0
    assert 0 < bed.clock.wall_s() - last.time_s < WITHIN_S

    backup = saved(await bed.run(Confirm(volume, last.id)))
    assert backup == replace(last, id=backup.id, kind=BACKUP)
    assert await bed.run(Confirm(volume, last.id)) == backup
    assert await bed.run(ListSnapshots(volume)) == Listing((first, backup), last.origin)

    assert await bed.run(Discard(volume)) == Done()
    assert listed(await bed.jobs.run(replace(bed.order(ListSnapshots()), node=""), WITHIN_S)) == (backup,)
    assert cause(await bed.run(Confirm(volume, first.id))) is Cause.NO_SNAPSHOT
    assert cause(await bed.run(Restore(volume, first.id, volume))) is Cause.NO_SNAPSHOT

    bed.write(volume, "later")
    assert await bed.run(Restore(volume, backup.id, volume, read_all=True)) == Done()
    assert bed.rows(volume) == ["one"]


async def a_missing_volume_is_neither_saved_nor_created(bed: Bed) -> None:
    volume = name()
    assert cause(await bed.run(Backup(volume))) is Cause.NO_VOLUME
    space = await bed.run(Measure(volume), "")
    assert isinstance(space, Space), space
    assert (space.exists, space.is_empty, space.size_bytes, space.free_bytes > 0) == (False, True, 0, True)
    expected = await bed.jobs.measure(CLUSTER, bed.node, volume, is_expected=True)
    assert isinstance(expected, Space), expected
    assert (expected.exists, expected.free_bytes > 0) == (False, True)
    assert bed.rows(volume) is None


async def a_measurement_tells_empty_from_filled(bed: Bed) -> None:
    bed.write(filled := name(), "one")
    await bed.engine.create_volume(empty := name(), {})
    for volume, is_empty in ((filled, False), (empty, True)):
        space = await bed.run(Measure(volume), "")
        assert isinstance(space, Space), space
        assert (space.exists, space.is_empty, space.size_bytes == 0) == (True, is_empty, is_empty)
        assert space.files == (0 if is_empty else 1)


async def retention_takes_only_this_clusters_backups(bed: Bed) -> None:
    volume = await new_volume(bed)
    bed.write(other := name(), "one")
    old = await back_up(bed, volume)
    others = [await back_up(bed, other), await back_up(bed, volume, REPLACED)]
    new = await back_up(bed, volume)
    draft = saved(await bed.run(Backup(volume)))
    bed.save_foreign(volume, CLUSTER, "skep.backup", f"skep.volume={volume}", "skep.origin=lost")
    bed.save_foreign(volume, "staging", "skep.draft", f"skep.volume={volume}", "skep.origin=staging")
    bed.save_foreign(volume, CLUSTER, "by-hand")
    listing = await bed.run(ListSnapshots(volume))
    assert isinstance(listing, Listing)
    surplus = surplus_backups(listing, CLUSTER, volume, Keep(last=1, yearly=1), (), bed.clock.wall_s())
    assert (surplus, await bed.run(Forget((*surplus,)))) == ([old.id], Done())

    left = listed(await bed.run(ListSnapshots(volume)))
    assert left[:3] == (others[1], new, draft)
    foreign = [(one.cluster, one.origin, one.kind) for one in left[3:]]
    assert foreign == [(CLUSTER, "lost", BACKUP), ("staging", "staging", DRAFT)]
    assert (await bed.run(Discard(volume)), type(await bed.run(Prune()))) == (Done(), Pruned)
    assert listed(await bed.run(ListSnapshots())) == (*others, new, *left[3:])
    assert await bed.run(Restore(name(), left[3].id, volume)) == Done()


async def a_listing_tells_manual_backups_and_a_prune_what_it_has_deleted(bed: Bed) -> None:
    volume = await new_volume(bed)
    for day in ("2026-01-01", ""):
        await bed.run(Confirm(volume, saved(await bed.run(Backup(volume))).id, manual_on=day))
    backups = listed(await bed.run(ListSnapshots(volume)))
    assert [backup.reason for backup in backups] == ["manual", "schedule"]
    assert await bed.run(Prune()) == Pruned(has_deleted=False)
    await bed.run(Forget(tuple(backup.id for backup in backups)))
    assert await bed.run(Prune()) == Pruned(has_deleted=True)


async def the_files_of_postgres_overrule_its_image(bed: Bed) -> None:
    bed.make_postgres(volume := await new_volume(bed), "17")
    for image in ("postgres:17.5", "postgres:18", ""):
        saved(await bed.run(Backup(volume, read_all=True, image=image)))
    assert [one.image for one in listed(await bed.run(ListSnapshots(volume)))] == ["postgres:17.5", "postgres:17", ""]


async def a_repository_that_is_made_anew_has_another_id(bed: Bed) -> None:
    async def id_after(action: Confirm | ListSnapshots) -> str:
        await bed.jobs.create(order := bed.order(action))
        state = await bed.until(order, lambda state: state.outcome)
        await bed.jobs.remove(order)
        assert state.backups_s == ((draft.time_s,) if isinstance(action, Confirm) else ())
        return state.repository_id

    draft = saved(await bed.run(Backup(await new_volume(bed))))
    first = await id_after(Confirm(draft.volume, draft.id))
    assert await id_after(ListSnapshots()) == first
    bed.empty()
    assert await bed.run(Init()) == Done()
    assert await id_after(ListSnapshots()) not in ("", first)


async def each_trouble_has_its_cause(bed: Bed) -> None:
    bed.write(volume := name(), "one")
    bed.write(volume, "two")
    assert cause(await bed.run(Backup(volume))) is Cause.NO_REPOSITORY
    assert (await bed.run(Init()), await bed.run(Init())) == (Done(), Done())
    assert cause(await bed.run(Init(), "wrong")) is Cause.WRONG_PASSWORD
    assert cause(await bed.run(Backup(volume), "wrong")) is Cause.WRONG_PASSWORD
    draft = saved(await bed.run(Backup(volume)))
    bed.make_tiny(tiny := name())
    assert cause(await bed.run(Restore(tiny, draft.id, volume))) is Cause.DISK_FULL
    assert await bed.run(Check(read_percent=100)) == Done()
    assert (await bed.run(Read(draft.id)), cause(await bed.run(Read("0" * 64)))) == (Done(), Cause.NO_SNAPSHOT)
    bed.damage()
    assert cause(await bed.run(Read(draft.id))) is Cause.DAMAGED
    assert cause(await bed.run(Check())) is Cause.DAMAGED


async def an_unreachable_repository_is_not_named(bed: Bed) -> None:
    failure = await bed.run(Init(), "cut")
    assert isinstance(failure, JobFailure)
    assert (failure.cause, "connection refused" in failure.message) == (Cause.UNREACHABLE, True), failure
    assert not [part for part in (bed.path, "8001", "10.", "backups.test") if part in failure.message], failure


async def every_step_can_be_repeated_by_another_server(bed: Bed) -> None:
    volume = await new_volume(bed)
    order = bed.order(Backup(volume))
    assert await bed.jobs.observe(order) is None
    assert await bed.jobs.stop(order)
    for _ in range(2):
        await bed.jobs.create(order)
        bed.restart()
    ended = await bed.until(order, lambda state: state.outcome)
    await bed.jobs.create(order)
    await bed.stop(order)
    assert (await bed.jobs.observe(order), ended.may_run) == (ended, False)
    for _ in range(2):
        await bed.jobs.remove(order)
    assert await bed.jobs.observe(order) is None
    assert listed(await bed.run(ListSnapshots())) == (ended.outcome,)


async def a_stopped_job_gives_its_lock_back(bed: Bed) -> None:
    assert await bed.run(Init()) == Done()
    bed.make_endless(volume := name())
    await bed.jobs.create(order := bed.order(Backup(volume)))
    state = await bed.until(order, lambda state: state.done_bytes and state.total_bytes)
    assert (state.may_run, state.total_bytes) == (True, 2**40)
    await bed.stop(order)
    state = await bed.until(order, lambda state: state.outcome)
    assert (cause(state.outcome), state.may_run) == (Cause.INTERRUPTED, False)
    await bed.jobs.remove(order)
    assert await bed.run(Discard(volume)) == Done()


async def only_its_own_lane_removes_a_young_lock(bed: Bed) -> None:
    assert await bed.run(Init()) == Done()
    bed.make_endless(volume := name())
    await bed.jobs.create(order := bed.order(Backup(volume), lane="first"))
    await bed.until(order, lambda state: state.done_bytes)
    bed.signal(order, "STOP")
    locked = await bed.run(Discard(volume), lane="second")
    assert cause(locked) is Cause.LOCKED
    assert re.search(r"locked by \w*@skep-\w+ \(PID \d+\), whose lock is \d+m\d+s old", str(locked)), locked
    assert await bed.run(Lock(), lane="second") == Done()
    bed.write(other := name(), "one")
    replaced = saved(await bed.run(Backup(other, read_all=True, is_replaced=True), lane="second"))
    assert [(one.id, one.kind) for one in listed(await bed.run(ListSnapshots()))] == [(replaced.id, REPLACED)]
    bed.signal(order, "KILL")
    assert cause((await bed.until(order, lambda state: state.outcome)).outcome) is Cause.INTERRUPTED
    await bed.jobs.remove(order)
    assert await bed.run(Discard(volume), lane="first") == Done()


async def the_next_server_removes_a_passing_job_that_has_ended(bed: Bed) -> None:
    order = bed.order(ListSnapshots(), "cut")
    running = asyncio.create_task(bed.jobs.run(order, WITHIN_S))
    await bed.until(order, lambda state: state.has_started)
    running.cancel()
    await asyncio.wait([running])
    await bed.jobs.create(stored := bed.order(Measure(name())))
    bed.restart()
    assert isinstance(await bed.run(Measure(name())), Space)
    assert await bed.until(order, lambda state: state.may_run)
    await bed.stop(order)
    assert isinstance(await bed.run(Measure(name())), Space)
    assert (await bed.jobs.observe(order), await bed.jobs.observe(stored) is None) == (None, False)
    await bed.jobs.remove(stored)


async def missing_settings_are_named(bed: Bed) -> None:
    with pytest.raises(RejectedError, match=r"no \[repositories.ofsite\]; did you mean offsite"):
        await bed.jobs.create(bed.order(Init(), "ofsite"))
    good = bed.repositories["offsite"]
    bed.repositories["offsite"] = replace(good, secrets={"RESTIC_PASSWORD_FILE": "gone"}, files={}, network="far")
    failure = await bed.run(Init())
    assert isinstance(failure, JobFailure)
    assert failure.cause is Cause.NOT_STARTED
    assert ("needs secret gone and network far" if bed.is_swarm else "add `files`") in failure.message


CHECKS: list[Callable[[Bed], Awaitable[None]]] = [
    last_passes_carry_writes_that_change_no_time,
    a_missing_volume_is_neither_saved_nor_created,
    only_a_confirmed_draft_is_a_backup,
    a_measurement_tells_empty_from_filled,
    retention_takes_only_this_clusters_backups,
    a_listing_tells_manual_backups_and_a_prune_what_it_has_deleted,
    the_files_of_postgres_overrule_its_image,
    a_repository_that_is_made_anew_has_another_id,
    each_trouble_has_its_cause,
    a_read_skips_only_what_its_base_has,
    the_read_of_a_small_snapshot_finds_missing_packs,
    an_unreachable_repository_is_not_named,
    every_step_can_be_repeated_by_another_server,
    a_stopped_job_gives_its_lock_back,
    only_its_own_lane_removes_a_young_lock,
    the_next_server_removes_a_passing_job_that_has_ended,
    missing_settings_are_named,
    *SET_CHECKS,
    *BATCH_CHECKS,
]


# --- Checks for the real restic

_ACL = struct.pack("<I", 2) + b"".join(
    struct.pack("<HHi", *entry) for entry in ((1, 6, -1), (2, 4, 1234), (4, 0, -1), (16, 4, -1), (32, 0, -1))
)
"""The kernel's form of u::rw,u:1234:r,g::-,m::r,o::-."""


def _fill(top: Path) -> None:
    (top / "sub").mkdir(0o2750)
    (top / "sub/-odd name\n{{.x}}").write_text("text")
    (top / "hard").hardlink_to(top / "one")
    (top / "large").write_bytes(os.urandom(12 * 2**20))
    (top / "sub/large").hardlink_to(top / "large")
    (top / "soft").symlink_to("/etc/passwd")
    os.mkfifo(top / "pipe")
    with (top / "holes").open("wb") as file:
        file.seek(2**25)
        file.write(b"end")
    os.setxattr(top / "holes", "system.posix_acl_access", _ACL)
    os.setxattr(top / "sub", "system.posix_acl_default", _ACL)
    for path in (top, top / "one", top / "soft", top / "sub"):
        os.chown(path, 70, 71, follow_symlinks=False)
    for path, mode in ((top, 0o700), (top / "one", 0o4750)):
        os.setxattr(path, "user.note", b"kept")
        path.chmod(mode)


def _facts(top: Path) -> dict[Path, tuple[Any, ...]]:
    def of(path: Path) -> tuple[Any, ...]:
        info = path.lstat()
        attributes = {key: os.getxattr(path, key) for key in os.listxattr(path, follow_symlinks=False)}
        content = path.readlink() if path.is_symlink() else stat.S_ISREG(info.st_mode) and hash(path.read_bytes())
        return info.st_mode, info.st_uid, info.st_gid, info.st_nlink, info.st_mtime_ns, attributes, content

    return {path.relative_to(top): of(path) for path in (top, *top.rglob("*"))}


async def a_copy_keeps_owners_modes_links_attributes_and_holes(bed: RealBed) -> None:
    volume, copy = await new_volume(bed), name()
    _fill(bed.folder(volume))
    for read_all in (False, True):
        with (bed.folder(volume) / "large").open("r+b") as file:
            file.write(os.urandom(4096))
        draft = saved(await bed.run(Backup(volume, read_all)))
        assert await bed.run(Restore(copy, draft.id, volume, read_all, {"team": "{{.Node.ID}}"})) == Done()
        assert _facts(bed.folder(copy)) == _facts(bed.folder(volume))
        assert (bed.folder(copy) / "holes").stat().st_blocks * 512 < 2**24
        bed.folder(copy).chmod(0o777)
        (bed.folder(copy) / "sub/surplus").touch()
    assert await bed.run(Read(draft.id)) == Done()
    before = _facts(bed.folder(copy))
    assert cause(await bed.run(Restore(copy, "0" * 64, volume))) is Cause.NO_SNAPSHOT
    assert _facts(bed.folder(copy)) == before
    assert [one.name for one in await bed.engine.volumes({"team": "{{.Node.ID}}"})] == [copy]


async def a_local_copy_keeps_owners_modes_and_links(bed: RealBed) -> None:
    def kept(volume: str) -> dict[Path, object]:
        return {path: (*facts[:4], facts[-1]) for path, facts in _facts(bed.folder(volume)).items()}

    bed.write(source := name(), "one")
    _fill(bed.folder(source))
    os.mknod(bed.folder(source) / "socket", stat.S_IFSOCK | 0o777)
    copy = name()
    for _ in range(2):
        assert await bed.run(CopyVolume(copy, source, {"copy": "{{.Node.ID}}"}), "") == Done()
        assert kept(copy) == kept(source)
        bed.folder(copy).chmod(0o777)
        (bed.folder(copy) / "sub/surplus").symlink_to("/source")
    assert [volume.name for volume in await bed.engine.volumes({"copy": "{{.Node.ID}}"})] == [copy]


async def a_read_finds_a_missing_tree_that_the_cache_hides(bed: RealBed) -> None:
    volume = await new_volume(bed)
    _fill(bed.folder(volume))
    saved(await bed.run(Backup(volume)))
    trees = min((bed.server.folder / bed.path).glob("data/*/*"), key=lambda pack: pack.stat().st_size)
    bed.write(volume, "two")
    draft = saved(await bed.run(Backup(volume)))
    assert await bed.run(Read(draft.id)) == Done()
    trees.unlink()
    assert await bed.run(Restore(name(), draft.id, volume)) == Done()
    assert cause(await bed.run(Read(draft.id))) is Cause.DAMAGED


async def a_slow_read_shows_progress_and_can_be_stopped(bed: RealBed) -> None:
    volume = await new_volume(bed)
    for number in range(30):
        (bed.folder(volume) / str(number)).write_bytes(os.urandom(2**20))
    draft = saved(await bed.run(Backup(volume)))
    with rest_server(bed.host, bed.server.folder, "--bwlimit=300k", port=805) as server:
        bed.add("offsite", f"{server.url}/{bed.path}")
        await bed.jobs.create(order := bed.order(Read(draft.id)))
        await bed.until(order, lambda state: state.done_bytes)
        await bed.stop(order)
        assert cause((await bed.until(order, lambda state: state.outcome)).outcome) is Cause.INTERRUPTED
        await bed.jobs.remove(order)


async def plain_restic_gets_the_data_out(bed: RealBed) -> None:
    volume, out = await new_volume(bed), bed.host.folder / name()
    await back_up(bed, volume)
    bed.write(volume, "torn")
    saved(await bed.run(Backup(volume)))
    chosen = ("--host", CLUSTER, "--tag", f"skep.backup,skep.volume={volume}")
    bed.server.restic(bed.path, "restore", "latest:/volumes", *chosen, "--target", str(out))
    assert {one.name for one in (out / volume).iterdir()} == {"one"}


async def a_long_listing_arrives_whole(bed: RealBed) -> None:
    volume = await new_volume(bed)
    bed.save_foreign(volume, CLUSTER, "skep.backup", f"skep.volume={volume}", "é" * 50_000)
    bed.save_foreign(volume, CLUSTER, "skep.backup", f"skep.volume={volume}", "x" * 100_000)
    assert len(listed(await bed.run(ListSnapshots()))) == 2


async def a_login_comes_from_secrets_and_stays_text(bed: RealBed) -> None:
    word = "$(touch /tmp/x) `id` '\"; {{.x}} *"
    bed.add_secret("user", "backup\n")
    bed.add_secret("login", word)
    with rest_server(bed.host, bed.server.folder, "--user=backup", f"--pass={word}", port=802) as server:
        url = f"{server.url}/{bed.path}$HOME;{{{{.Node.ID}}}}"
        bed.add("offsite", url, RESTIC_REST_USERNAME="user", RESTIC_REST_PASSWORD="login")
        await bed.jobs.create(order := bed.order(Init()))
        assert (await bed.until(order, lambda state: state.outcome)).outcome == Done()
        shown = bed.host.docker("inspect", *bed.host.docker("ps", "-aq", "--filter", f"label={HELPER_LABEL}").split())
        assert "touch" not in json.dumps(shown)
        await bed.jobs.remove(order)
        assert (bed.server.folder / url.rpartition("/")[2] / "config").exists()
        bed.add("offsite", url, RESTIC_REST_USERNAME="user", RESTIC_REST_PASSWORD="other")
        failure = await bed.run(ListSnapshots())
        assert isinstance(failure, JobFailure)
        assert ("401" in failure.message, NAME_SERVER in failure.message) == (True, False), failure


async def a_repository_may_have_a_private_ca(bed: RealBed) -> None:
    files = Authority(bed.keys / bed.path).issue("server", NAME_SERVER)
    bed.add_secret("ca", _text(files.ca))
    with rest_server(bed.host, bed.server.folder, f"--cert={files.cert}", f"--key={files.key}", port=803):
        bed.add("offsite", f"rest:https://{NAME_SERVER}:803/{bed.path}", RESTIC_CACERT="ca")
        assert await bed.run(Init()) == Done()


def _text(path: Path | str) -> str:
    return Path(path).read_text()


def _ssh_key(path: Path) -> Path:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path], check=True)
    return path


async def a_repository_may_be_reached_by_sftp(bed: RealBed) -> None:
    host, user = _ssh_key(bed.keys / "host-key"), _ssh_key(bed.keys / "user-key")
    bed.add_secret("ssh-key", _text(user))
    bed.add_secret("known-hosts", f"[{NAME_SERVER}]:804 {_text(f'{host}.pub')}")
    bed.add_secret("mistaken-hosts", f"[{NAME_SERVER}]:804 {_text(f'{user}.pub')}")
    url = f"sftp://backup@{NAME_SERVER}:804/{bed.path}"
    with rclone_serve(bed.host, 804, "sftp", f"--key={host}", f"--authorized-keys={user}.pub", str(bed.server.folder)):
        bed.add("offsite", url, SSH_KEY_FILE="ssh-key", SSH_KNOWN_HOSTS_FILE="mistaken-hosts")
        assert cause(await bed.run(Init())) is Cause.UNREACHABLE
        bed.add("offsite", url, SSH_KEY_FILE="ssh-key", SSH_KNOWN_HOSTS_FILE="known-hosts")
        assert (await back_up(bed, await new_volume(bed))).id in bed.server.restic(bed.path, "snapshots", "--json")


async def a_repository_may_be_a_folder(bed: RealBed) -> None:
    (bed.server.folder / bed.path).mkdir()
    bed.add("offsite", str(bed.server.folder / bed.path))
    draft = saved(await bed.run(Backup(await new_volume(bed))))
    assert draft.id in bed.server.restic(bed.path, "snapshots", "--json")


async def a_repository_may_run_in_the_cluster(bed: RealBed) -> None:
    network, serve = name(), (build_rclone(bed.host), "serve", "restic", "--addr", ":8000", "/tmp")
    bed.host.docker("network", "create", *(("--driver=overlay", "--attachable") if bed.is_swarm else ()), network)
    bed.host.docker("run", "--detach", "--network", network, "--name", bed.path, *serve)
    bed.on_network(network, f"rest:http://{bed.path}:8000/skep")
    saved(await bed.run(Backup(await new_volume(bed))))
    bed.host.docker("rm", "--force", bed.path)


async def a_false_start_is_repeated_by_a_swarm(bed: RealBed) -> None:
    """Docker's race cannot be provoked, so a missing program takes its place."""
    order = bed.order(Init())

    def without_program(*arguments: Any) -> Any:
        body: Any = service_body(*arguments)
        body["TaskTemplate"]["ContainerSpec"]["Command"] = ["/absent"]
        return body

    with (
        patch("skep.controller.volume_backups.restic_jobs.service_body", without_program),
        patch("skep.model.docker.swarm_errors._BUSY_SECRETS", re.compile("/absent")),
    ):
        await bed.jobs.create(order)
        state = await bed.until(order, lambda state: state.outcome)
        tasks = await bed.engine.tasks({"service": [order.name]})
        assert (cause(state.outcome), [task.state for task in tasks]) == (Cause.NOT_STARTED, ["failed"] * 3)
        await bed.jobs.remove(order)

        await bed.jobs.create(order := bed.order(Init()))
        async with asyncio.timeout(WITHIN_S):
            while not any(task.error for task in await bed.engine.tasks({"service": [order.name]})):  # noqa: ASYNC110
                await asyncio.sleep(0.1)
        await bed.stop(order)
        await bed.jobs.remove(order)


REAL_CHECKS: list[Callable[[RealBed], Awaitable[None]]] = [
    a_copy_keeps_owners_modes_links_attributes_and_holes,
    a_read_finds_a_missing_tree_that_the_cache_hides,
    changes_of_any_name_are_read_singly,
    a_read_of_changes_finds_each_missing_pack,
    a_slow_read_shows_progress_and_can_be_stopped,
    plain_restic_gets_the_data_out,
    plain_restic_gets_a_set_out_and_may_tag_it,
    a_local_copy_keeps_owners_modes_and_links,
    a_long_listing_arrives_whole,
    a_listing_counts_the_snapshots_that_it_cannot_read,
    a_login_comes_from_secrets_and_stays_text,
    a_repository_may_have_a_private_ca,
    a_repository_may_be_reached_by_sftp,
    a_seal_needs_no_run_of_restic_for_the_id,
    a_repository_may_be_a_folder,
    a_repository_may_run_in_the_cluster,
]

QUICK = {
    "swarm": (last_passes_carry_writes_that_change_no_time, a_missing_volume_is_neither_saved_nor_created),
    "engine": (a_copy_keeps_owners_modes_links_attributes_and_holes, changes_of_any_name_are_read_singly),
}


@pytest.mark.parametrize("check", CHECKS, ids=lambda check: check.__name__)
@pytest.mark.parametrize("kind", KINDS)
def test_simulated(kind: str, check: Callable[[Bed], Awaitable[None]]) -> None:
    async def main() -> None:
        await check(await sim_bed(kind))

    run(main)


@pytest.fixture(scope="module")
def on_real_bed(request: pytest.FixtureRequest) -> Iterator[Callable[[Any], None]]:
    """Runs a check on a real engine, which all checks of its kind share."""
    with asyncio.Runner() as runner:
        context = real_bed(request.param)
        bed = runner.run(context.__aenter__())

        def run_check(check: Any) -> None:
            runner.run(bed.begin())
            runner.run(check(bed))

        try:
            yield run_check
        finally:
            runner.run(context.__aexit__(None, None, None))


@pytest.mark.docker
@pytest.mark.parametrize(
    ("on_real_bed", "check"),
    [
        pytest.param(kind, check, id=f"{kind}-{check.__name__}", marks=() if check in QUICK[kind] else pytest.mark.slow)
        for kind in KINDS
        for check in (*CHECKS, *REAL_CHECKS, *([a_false_start_is_repeated_by_a_swarm] if kind == "swarm" else ()))
    ],
    indirect=["on_real_bed"],
    scope="module",
)
def test_real(on_real_bed: Callable[[Any], None], check: Any) -> None:
    on_real_bed(check)
