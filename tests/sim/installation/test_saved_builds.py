"""Builds in the repository of a simulated site: their backups, drills, retention and loads, and rebuilds from them."""

import asyncio
import copy
import shutil
from collections.abc import Iterator
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from skep.cli.install.builds import loadable_builds
from skep.cli.install.rebuild import Rebuilder
from skep.cli.install.repositories import deliver_repositories
from skep.cli.install.terminal import Terminal
from skep.cli.terminal.errors import CommandError
from skep.controller.builds import backups
from skep.installation.surroundings import LackingBuildsError
from skep.model.builds.build_record import BuildRecord, image_of
from skep.model.defaults import NEW_DEFAULTS, OLD_DEFAULTS
from skep.model.disks.disks import DiskUse
from skep.model.installation.rebuild import Rebuild
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferKind, StackTransferRequest
from skep.planner.installation.rebuild_stacks import as_it_ran, choose_images
from skep.planner.volume_backups.restic_tags import BUILD_TAG, ORIGIN_TAG
from tests.fakes.engine_local import LocalCalls
from tests.fakes.restic import REPOSITORY, SimRepository, SimSnapshot
from tests.installation.old_records import write_records
from tests.sim.installation.test_rebuild import DB, WEB, Admin, new_site, retag

POLICY = {"x-skep": {"backup": {"to": REPOSITORY.name, "keep": {"last": 1}}}}
BUILT = {"build": "../../../source"}
FILES = BUILT | {"volumes": ["uploads:/uploads"]}
BACK = {"shop_data": ("first",), "shop_uploads": ("first",)}
NAMES = ("shop/files", "shop/worker", "docs/web")


def write_folder(admin: Admin, tag: str, **services: dict[str, Any]) -> None:
    """The shop has a set, and two services with one image. The docs have a policy, and no volume."""
    admin.folder.marker = admin.folder.marker.with_defaults(NEW_DEFAULTS)
    shutil.rmtree(admin.folder.stacks_path)
    services = {name: body for name, body in ({"db": DB, "files": FILES, "worker": BUILT} | services).items() if body}
    admin.write("shop", top=POLICY | {"volumes": {"data": {}, "uploads": {}, "index": {}}}, **services)
    admin.write("docs", top=POLICY, web=BUILT)
    record = BuildRecord(tag, "", False, "", "", "2026-01-01T00:00:00Z")
    write_records(admin.folder, dict.fromkeys(NAMES, record))


def build(admin: Admin, tag: str) -> None:
    admin.engines[0].images |= {image_of(name, tag): f"sha256:{name.partition('/')[0]}{tag}" for name in NAMES}


def release(admin: Admin, tag: str) -> None:
    write_folder(admin, tag)
    build(admin, tag)
    admin.install()


def transfer(admin: Admin, kind: StackTransferKind = StackTransferKind.BACKUP) -> StackTransfer:
    admin.run(admin.site.core.sets.start(StackTransferRequest(kind, "shop", "ann")))
    return admin.run(admin.site.core.sets.get("shop", wait_s=600))


def wait(admin: Admin, seconds: float = 60) -> None:
    admin.run(asyncio.sleep(seconds))


def snapshots(admin: Admin, stack: str = "shop") -> list[SimSnapshot]:
    return [saved for saved in admin.restic.repository.tagged(BUILD_TAG) if saved.path == f"/builds/{stack}"]


def saved_tags(admin: Admin, stack: str = "shop") -> list[str]:
    return sorted(str(saved.content.rows[0]).split()[0].rpartition(":")[2] for saved in snapshots(admin, stack))


def running_tag(admin: Admin, service: str = "shop_files") -> str:
    return admin.running_image(service).rpartition(":")[2]


def has_data(admin: Admin) -> bool:
    return any(admin.restic.content(engine, "shop_data") for engine in admin.engines)


def unsaved(admin: Admin) -> list[str]:
    checkup = admin.run(admin.site.core.doctor.examine("managers"))
    return [gap.name for gap in checkup.gaps if gap.kind == "source"]


def rebuilder(admin: Admin, **options: Any) -> Rebuilder:
    return Rebuilder(admin.settings, admin.read(), Terminal(is_confirmed=True), **options)


def begin(admin: Admin) -> None:
    assert not deliver_repositories(admin, admin.settings)
    release(admin, "v1")
    admin.add_row("first")


# --- A running site


@pytest.fixture
def live(tmp_path: Path) -> Iterator[Admin]:
    with new_site(tmp_path) as admin:
        begin(admin)
        yield admin


@pytest.mark.slow
def test_each_image_is_saved_once_and_again_after_its_loss(live: Admin) -> None:
    wait(live)
    assert saved_tags(live) == saved_tags(live, "docs") == ["v1"]
    assert not unsaved(live)
    assert not [name for host in live.engines for name in host.volumes if "scratch" in name]
    live.restart_server()
    assert transfer(live).warning == ""
    [saved] = snapshots(live)
    live.restic.repository.snapshots.remove(saved)
    assert "lacks build shop/files:v1" in transfer(live, StackTransferKind.DRILL).warning
    transfer(live)
    assert saved_tags(live) == ["v1"]


@pytest.mark.slow
def test_the_builds_of_an_earlier_version_are_saved_some_time_after_the_upgrade(live: Admin, monkeypatch) -> None:
    monkeypatch.setattr(backups, "UPGRADED_S", 200)
    wait(live)
    live.restic.repository.snapshots.clear()
    records = live.site.core.builds.backup_records
    records.listeners.clear()
    live.run(records.put("docs", None))
    live.restart_server()
    wait(live, 150)
    assert saved_tags(live, "docs") == []
    wait(live, 150)
    assert saved_tags(live, "docs") == ["v1"]


@pytest.mark.slow
def test_a_failed_save_is_a_problem_until_it_succeeds(live: Admin) -> None:
    wait(live)
    live.restic.repository.read_only = True
    release(live, "v2")
    wait(live, 400)
    assert live.problems() == ["BuildBackupFailed"] * 2
    assert len(unsaved(live)) == len(NAMES)
    live.restart_server()
    assert live.problems() == ["BuildBackupFailed"] * 2
    live.restic.repository.read_only = False
    wait(live, 400)
    assert live.problems() == []
    assert {*saved_tags(live)} == {"v1", "v2"}  # the former leader's job may have ended too


def test_a_build_is_saved_only_from_a_node_with_all_its_layers(live: Admin) -> None:
    wait(live)
    live.restic.repository.snapshots.remove(*snapshots(live))
    for host in live.engines:
        host.lost_layers.add("sha256:shopv1")
    assert "has lost layers" in transfer(live).warning
    assert saved_tags(live) == []
    live.engines[-1].lost_layers.clear()
    assert (transfer(live).warning, saved_tags(live)) == ("", ["v1"])


@pytest.mark.slow
def test_a_build_fills_no_disk_and_costs_no_set(live: Admin) -> None:
    wait(live)
    for host in live.engines:
        host.builds["sha256:shopv2"] = replace(host.held_images()[0], id="sha256:shopv2", size_bytes=40 * 2**30)
    release(live, "v2")
    backup = transfer(live)
    assert backup.is_complete
    assert "has 90GiB free, and needs 121GiB" in backup.warning
    for host in live.engines:  # the images get a large disk of their own, and the volumes keep theirs
        live.site.sim.world.probes.hosts[host.name].disk = DiskUse(2**40, 0, 2**40)
    backup = transfer(live)
    assert backup.is_complete
    assert "free, and the copy needs" in backup.warning
    assert saved_tags(live) == ["v1"]


def test_a_drill_finds_a_damaged_build(live: Admin) -> None:
    transfer(live)
    assert transfer(live, StackTransferKind.DRILL).state == "succeeded"
    live.restic.repository.lost_rows.update(snapshots(live)[0].content.rows)
    assert "reading the builds: repository offsite is damaged" in transfer(live, StackTransferKind.DRILL).error
    assert unsaved(live) == ["build shop/files:v1", "build shop/worker:v1"]


@pytest.mark.slow
def test_a_backup_that_waits_for_its_builds_ends_for_a_release(live: Admin, monkeypatch) -> None:
    monkeypatch.setattr("skep.controller.builds.archives.SEAL_FRESH_S", 0)  # so the step needs a listing of its own
    wait(live)
    sets = live.site.core.sets
    live.restic.holds_s["snapshots"] = 200
    backup = live.run(sets.start(StackTransferRequest(StackTransferKind.BACKUP, "shop", "ann")))
    wait(live, 90)
    assert sets.records.of("shop").active.step == "builds"
    release(live, "v2")
    backup = sets.records.of("shop").named(backup.id)
    assert backup.is_complete
    assert "ended early for a deploy" in backup.warning


def test_a_build_stays_while_any_swarms_seal_or_a_revision_names_it(live: Admin, monkeypatch) -> None:
    monkeypatch.setattr(live.site.core.builds.parts.catalog, "_history", 2)
    transfer(live)
    repository = live.restic.repository
    of_set = [saved for saved in repository.snapshots if BUILD_TAG not in saved.tags]
    retag(of_set, len(of_set), ORIGIN_TAG, f"{ORIGIN_TAG}other")
    repository.snapshots[:] = [*repository.tagged(BUILD_TAG), *of_set]
    for tag in ("v2", "v3", "v4"):
        release(live, tag)
        wait(live)
    assert saved_tags(live) == ["v1", "v2", "v3", "v4"]
    transfer(live)
    wait(live)
    assert saved_tags(live) == ["v1", "v3", "v4"]
    assert saved_tags(live, "docs") == ["v3", "v4"]


def lose_builds(admin: Admin, tag: str) -> None:
    for host in admin.engines:
        host.images = {name: id for name, id in host.images.items() if not name.endswith(tag)}


@pytest.mark.slow
def test_builds_that_all_nodes_have_lost_return_for_a_rollback_and_by_themselves(live: Admin) -> None:
    release(live, "v2")
    wait(live)
    lose_builds(live, "v1")
    assert image_of("shop/files", "v1") in loadable_builds(live, "managers")
    live.post("/v1/stacks/shop/rollback", {})
    wait(live)
    assert running_tag(live) == "v1"

    live.restic.repository.cut = True
    lose_builds(live, "v1")
    wait(live, 200)
    assert {*live.problems()} == {"BuildMissing"}
    assert image_of("shop/files", "v1") not in loadable_builds(live, "managers"), "an install must build it"
    live.restic.repository.cut = False
    wait(live, 200)
    assert all(image_of("shop/worker", "v1") in host.images for host in live.engines)
    assert live.problems() == []


# --- Rebuilds


@pytest.fixture(scope="module")
def saved(tmp_path_factory: pytest.TempPathFactory) -> SimRepository:
    """The repository of a site whose shop was rolled back from v2, and then backed up."""
    with new_site(tmp_path_factory.mktemp("lost")) as admin:
        begin(admin)
        release(admin, "v2")
        admin.post("/v1/stacks/shop/rollback", {})
        wait(admin)
        assert transfer(admin).is_complete
        repository = replace(copy.deepcopy(admin.restic.repository), locks=[])
    retag(repository.snapshots, len(repository.snapshots), ORIGIN_TAG, f"{ORIGIN_TAG}lost")
    return repository


@pytest.fixture
def admin(saved: SimRepository, tmp_path: Path) -> Iterator[Admin]:
    with new_site(tmp_path) as admin:
        admin.restic.repositories[REPOSITORY.url] = copy.deepcopy(saved)
        admin.restic.numbers = count(10**6)
        write_folder(admin, "v2")
        yield admin
        assert not admin.started_empty


@pytest.mark.slow
def test_a_rebuild_starts_what_ran_and_the_next_install_releases_the_folder(admin: Admin, saved, capsys) -> None:
    admin.site.sim.world.registry["web:2"] = f"sha256:{'2' * 64}"
    worker = BUILT | {"depends_on": ["search"], "environment": {"NEW": "yes"}}
    write_folder(admin, "v2", db=DB | {"image": "web:2"}, worker=worker, search=WEB | {"volumes": ["index:/index"]})
    admin.rebuild()
    plan = capsys.readouterr().out
    assert "shop_files: starts with build shop/files:v1, as at the backup. The folder has build shop/files:v2" in plan
    assert "shop_search: left out" in plan
    services = admin.site.site.swarm.services
    assert admin.rows() == BACK
    assert running_tag(admin) == "v1"
    assert running_tag(admin, "docs_web") == "v2"
    assert admin.running_image("shop_db") == f"web:1@sha256:{'1' * 64}"
    assert services.named("shop_worker").spec["TaskTemplate"]["ContainerSpec"]["Env"] == ["NEW=yes"]
    assert not services.find("shop_search")
    assert admin.restic.repository == saved

    admin.post("/v1/installation/resume", {})
    wait(admin)
    assert admin.install() == ["deploy shop", "ready shop"]
    assert running_tag(admin) == "v2"
    assert services.find("shop_search")


@pytest.mark.slow
def test_the_old_defaults_start_the_images_of_the_backup_too(admin: Admin) -> None:
    admin.folder.marker = admin.folder.marker.with_defaults(OLD_DEFAULTS)
    admin.rebuild()
    assert running_tag(admin) == "v1"


@pytest.mark.slow
@pytest.mark.guard
@pytest.mark.parametrize(("images", "repeated", "tag"), [(None, "folder", "v1"), ("folder", None, "v2")])
def test_a_repeated_rebuild_keeps_the_images_of_a_stack_that_is_back(admin: Admin, images, repeated, tag: str) -> None:
    first = rebuilder(admin, images=images)
    first.block("docs", "its build failed")
    with pytest.raises(CommandError, match="stack/docs cannot come back:\n  its build failed"):
        first.deliver(admin, lambda: None)
    assert admin.rows() == BACK
    admin.steps.clear()
    rebuilder(admin, images=repeated).deliver(admin, lambda: None)
    assert admin.steps == ["deploy docs", "ready docs"]
    assert running_tag(admin) == tag


def test_a_blocked_stack_blocks_only_those_that_need_it(admin: Admin) -> None:
    """The database was renamed, so it would be left out with its data."""
    write_folder(admin, "v2", db={}, postgres=DB)
    admin.write(
        "gallery",
        top={"volumes": {"shop_uploads": {"external": True}}},
        web=WEB | {"volumes": ["shop_uploads:/shop:ro"]},
    )
    admin.write("stats", "gallery")
    with pytest.raises(CommandError, match=r"(?s)needs stack shop.*mounts shop_data.*needs stack gallery"):
        admin.rebuild()
    assert admin.steps == ["deploy docs", "ready docs"]


@pytest.mark.slow
@pytest.mark.guard
@pytest.mark.parametrize("changed_tag", [BUILD_TAG, "skep.architecture="])
def test_a_build_that_cannot_be_loaded_is_built_only_as_it_ran(admin: Admin, changed_tag: str) -> None:
    """The repository has no builds, like one of 0.5.0, or only those of another architecture."""
    repository = admin.restic.repository
    retag(repository.snapshots, len(repository.snapshots), changed_tag, f"{changed_tag}other")
    rebuild = rebuilder(admin)
    with pytest.raises(LackingBuildsError) as lacking:
        rebuild.deliver(admin, lambda: None)
    assert lacking.value.images == {image_of("docs/web", "v2")}
    build(admin, "v2")
    with pytest.raises(CommandError, match=r"it ran build shop/files:v1.*--images folder"):
        rebuild.deliver(admin, lambda: None)
    assert admin.steps == ["deploy docs", "ready docs"]


def test_a_damaged_build_fails_only_its_stack(admin: Admin) -> None:
    admin.restic.repository.lost_rows.update(row for saved in snapshots(admin, "docs") for row in saved.content.rows)
    with pytest.raises(CommandError, match=r"build docs/web:v2.*cannot be loaded from repository offsite"):
        admin.rebuild()
    assert admin.rows() == BACK


@pytest.mark.guard
def test_no_data_is_restored_for_a_damaged_build(admin: Admin) -> None:
    """The user may then choose an older backup, which a volume with data would not get."""
    admin.restic.repository.lost_rows.update(row for saved in snapshots(admin) for row in saved.content.rows)
    with pytest.raises(CommandError, match=r"build shop/files:v1.*cannot be loaded"):
        admin.rebuild()
    assert not has_data(admin)


def test_the_data_is_restored_while_the_builds_are_copied(admin: Admin, monkeypatch: pytest.MonkeyPatch) -> None:
    load = LocalCalls.load_images
    seen = []

    async def slow_copy(engine: LocalCalls, tar) -> None:
        if any(image_of("shop/files", "v1") in holder.images for holder in admin.engines):
            await asyncio.sleep(50)
            seen.append((has_data(admin), admin.site.site.swarm.services.find("shop_db")))
        await load(engine, tar)

    monkeypatch.setattr(LocalCalls, "load_images", slow_copy)
    admin.rebuild()
    assert (True, None) in seen
    assert (admin.rows(), running_tag(admin)) == (BACK, "v1")


def test_an_unreadable_repository_is_not_taken_for_one_without_builds(admin: Admin) -> None:
    admin.restic.repository.cut = True
    with pytest.raises(CommandError, match=r"stack/docs cannot come back:\n  cannot read repository"):
        admin.rebuild()


def test_an_old_image_does_not_get_its_volume_at_a_new_path(admin: Admin) -> None:
    write_folder(admin, "v2", db=DB | {"image": "web:2", "volumes": ["data:/new"]})
    with pytest.raises(CommandError, match="expects shop_data at /data, and the folder mounts it at /new"):
        admin.rebuild()
    assert not admin.rows()


def test_surviving_volumes_need_a_choice_of_images(admin: Admin) -> None:
    for volume in BACK:
        admin.in_world(admin.restic.write, admin.engines[2], volume, "newer")
    with pytest.raises(CommandError, match="its volumes have survived"):
        admin.rebuild()
    rebuilder(admin, images="set").deliver(admin, lambda: None)
    assert admin.rows() == dict.fromkeys(BACK, ("newer",))
    assert running_tag(admin) == "v1"


def test_after_a_failed_deploy_only_the_folders_images_stay_chosen(admin: Admin) -> None:
    written = admin.read()[0].spec
    older, newer = ({"docs_web": image_of("docs/web", tag)} for tag in ("v0", "v1"))
    after_at = Rebuild(ran={"docs": older}, choices={"docs": "set"})
    assert choose_images(written, None, after_at, as_it_ran(written, newer), is_back=False) == "set"
    after_flag = replace(after_at, choices={"docs": "folder"})
    assert choose_images(written, None, after_flag, written, is_back=False) == "folder"
    assert choose_images(written, "set", after_flag, written, is_back=False) == "set"
    assert choose_images(written, None, after_flag, as_it_ran(written, older), is_back=False) == "set"
