"""The repository records which builds run, so a rebuild brings them back."""

import copy
from collections.abc import Iterator
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from skep.cli.install.builds import builds_of
from skep.cli.install.leader import ApiLeader
from skep.cli.install.machines import Machines
from skep.cli.install.rebuild import Rebuilder
from skep.cli.install.records import RecordExchange
from skep.cli.install.repositories import deliver_repositories
from skep.cli.install.stacks.options import StackOptions
from skep.cli.install.terminal import Terminal
from skep.cli.terminal.errors import CommandError
from skep.installation.stack_files import stack_reader
from skep.installation.surroundings import LackingBuildsError
from skep.model.builds.build_record import BuildRecord, image_of
from skep.planner.installation.build_records import Purpose
from skep.planner.volume_backups.restic_tags import BUILD_TAG, ORIGIN_TAG, RELEASE_TAG
from tests.fakes.restic import REPOSITORY, SimRepository
from tests.installation.old_records import write_records
from tests.installation.test_records_on_servers import Command
from tests.sim.installation.test_rebuild import Admin, new_site, retag
from tests.sim.installation.test_saved_builds import BACK, BUILT, POLICY, running_tag, transfer, wait, write_folder
from tests.sim.installation.test_undone_jobs import JOB

pytestmark = pytest.mark.slow


def write_stacks(admin: Admin) -> None:
    """The shop has a set. The docs have no volume, and a job that a rollback keeps."""
    write_folder(admin, "unused")
    (admin.folder.path / "builds.json").unlink()
    admin.write("docs", top=POLICY, web=BUILT, migrate=JOB | {"x-skep": {"rollback": "keep"}})


def record_of(version: int) -> BuildRecord:
    return BuildRecord(f"v{version}", str(version) * 40, False, "keys", "", f"2026-01-0{version}T00:00:00Z")


def build(admin: Admin, exchange: RecordExchange, version: int) -> None:
    for service in builds_of(exchange.stacks()):
        exchange.records.add({service.name: record_of(version)})
        admin.engines[0].images[image_of(service.name, f"v{version}")] = f"sha256:{service.stack}{version}"


def release(admin: Admin, version: int) -> None:
    command = Command(admin, Purpose.BUILD)
    build(admin, command.exchange, version)
    command.deliver()
    wait(admin)


def begin(admin: Admin) -> None:
    assert not deliver_repositories(admin, admin.settings)
    write_stacks(admin)
    release(admin, 1)
    admin.add_row("first")


def rebuild(admin: Admin, *, built: int = 0, blocked: str = "", **options: Any) -> None:
    """`built` is the version that --build makes."""
    exchange = RecordExchange(admin.secrets, stack_reader(admin.folder, admin.secrets), Purpose.INSTALL)
    exchange.take_for_rebuild({})
    if built:
        build(admin, exchange, built)
    terminal = Terminal(is_confirmed=True)
    machines = Machines("managers", admin.folder.machines(), terminal, adopt=False)
    leader = ApiLeader(machines, admin.settings, exchange.stacks(), "", StackOptions(builds_again=bool(built)))
    leader.exchange = exchange
    leader.rebuilder = Rebuilder(admin.settings, leader.stacks, terminal, **options)
    if blocked:
        leader.rebuilder.block(blocked, "a test blocks it")
    leader.rebuild(admin, lambda: None)


def tags(admin: Admin) -> list[str]:
    return [running_tag(admin, service) for service in ("shop_files", "docs_web", "docs_migrate")]


@pytest.fixture(scope="module")
def saved(tmp_path_factory: pytest.TempPathFactory) -> SimRepository:
    """The repository of a site that backed up v1, released v2, and rolled only the docs back."""
    with new_site(tmp_path_factory.mktemp("lost")) as admin:
        begin(admin)
        assert transfer(admin).is_complete
        release(admin, 2)
        admin.post("/v1/stacks/docs/rollback", {})
        wait(admin)
        assert tags(admin) == ["v2", "v1", "v2"]
        repository = replace(copy.deepcopy(admin.restic.repository), locks=[])
    retag(repository.snapshots, len(repository.snapshots), ORIGIN_TAG, f"{ORIGIN_TAG}lost")
    return repository


@pytest.fixture
def admin(saved: SimRepository, tmp_path: Path) -> Iterator[Admin]:
    with new_site(tmp_path) as admin:
        admin.restic.repositories[REPOSITORY.url] = copy.deepcopy(saved)
        admin.restic.numbers = count(10**6)
        write_stacks(admin)
        yield admin
        assert not admin.started_empty


@pytest.mark.guard
def test_a_rebuild_starts_no_rolled_back_build_and_none_after_the_set(admin: Admin, saved, capsys) -> None:
    rebuild(admin)
    assert "build docs/web:v1, from commit 111111111111" in capsys.readouterr().out
    assert tags(admin) == ["v1"] * 3
    assert admin.rows() == BACK
    assert admin.restic.repository == saved
    assert {*Command(admin).records.current().values()} == {record_of(1)}, "the next install keeps these builds"
    assert admin.get("/v1/stacks/shop/history")[0]["commits"] == ["1" * 12]


def test_flags_choose_another_release_and_the_new_site_records_it(admin: Admin, saved) -> None:
    rollback = saved.tagged(RELEASE_TAG)[-1]
    rebuild(admin, images="folder", at_s=rollback.time_s - 2)
    assert tags(admin) == ["v2"] * 3
    admin.post("/v1/installation/resume", {})
    wait(admin)
    assert numbers(admin, "docs") == [1, 2, 3, 4]


def test_a_repeat_with_new_builds_leaves_the_stacks_that_are_back(admin: Admin) -> None:
    with pytest.raises(CommandError, match="stack/shop cannot come back"):
        rebuild(admin, blocked="shop")
    rebuild(admin, built=3, images="folder")
    assert tags(admin) == ["v3", "v1", "v1"]


def test_an_unreadable_release_is_not_passed_over(admin: Admin) -> None:
    snapshots = admin.restic.repository.snapshots
    assert RELEASE_TAG in snapshots[-1].tags
    snapshots[-1] = replace(snapshots[-1], tags=(*snapshots[-1].tags, "skep.runs=name=docs/new"))
    with pytest.raises(CommandError, match="stack/docs cannot come back:\n  cannot read its last release"):
        rebuild(admin)
    assert admin.rows() == BACK


@pytest.mark.parametrize(("lost", "tag"), [(RELEASE_TAG, "unbuilt"), (BUILD_TAG, "v1")])
def test_a_lost_release_or_build_is_left_to_the_builder(admin: Admin, lost: str, tag: str) -> None:
    repository = admin.restic.repository
    repository.snapshots[:] = [snapshot for snapshot in repository.snapshots if lost not in snapshot.tags]
    with pytest.raises(LackingBuildsError) as lacking:
        rebuild(admin)
    assert lacking.value.images == {image_of(name, tag) for name in ("docs/web", "docs/migrate")}


# --- A running site


@pytest.fixture
def live(tmp_path: Path) -> Iterator[Admin]:
    with new_site(tmp_path) as admin:
        begin(admin)
        yield admin


def numbers(admin: Admin, stack: str) -> list[int]:
    saved = (found for found in admin.restic.repository.snapshots if found.path == f"/releases/{stack}")
    return [int(tag.partition("=")[2]) for found in saved for tag in found.tags if tag.startswith("skep.number=")]


def unrecorded(admin: Admin, effect: str = "a rebuild") -> set[str]:
    checkup = admin.run(admin.site.core.doctor.examine("managers"))
    return {service for gap in checkup.gaps if effect in gap.detail for service in gap.services}


def test_an_unrecorded_rollback_is_reported_and_keeps_the_file(live: Admin, capsys) -> None:
    live.write("blog", web=BUILT)
    release(live, 2)
    assert unrecorded(live, "needs --build") == {"blog_web"}
    exchange = Command(live).exchange
    write_records(live.folder, {})

    live.restic.repository.read_only = True
    live.post("/v1/stacks/docs/rollback", {})
    wait(live, 300)
    assert "BuildBackupFailed" in live.problems()
    assert unrecorded(live, "another release") == {"docs_web", "docs_migrate"}
    exchange.finish(live)
    told = capsys.readouterr().out
    assert "builds.json for a rebuild" in told and "cannot record the builds of stack docs" in told
    assert "Delete" not in told

    live.restic.repository.read_only = False
    exchange.finish(live)
    assert "stack blog needs --build" in capsys.readouterr().out
    assert numbers(live, "docs") == [1, 2, 3]
    assert numbers(live, "shop") == [1, 2]
    assert unrecorded(live) == {"blog_web"}


def test_a_failed_deploy_is_no_release_and_old_ones_go_with_their_builds(live: Admin, monkeypatch) -> None:
    monkeypatch.setattr(live.site.core.builds.parts.catalog, "_history", 2)
    release(live, 2)
    release(live, 3)
    assert numbers(live, "docs") == [2, 3]
    live.write("docs", top=POLICY, web=BUILT, migrate=JOB | {"command": ["exit 1"]})
    with pytest.raises(CommandError):
        release(live, 4)
    wait(live, 120)
    assert numbers(live, "docs")[-1] == 3
