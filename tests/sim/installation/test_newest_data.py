"""Rebuilds and lost hosts bring back all that the status has called saved, under the code that has written it."""

import copy
import random
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path

import pytest

from skep.cli.install.repositories import deliver_repositories
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.values import restore_time
from skep.installation.surroundings import LackingBuildsError
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from skep.planner.volume_backups.restic_tags import BUILD_TAG, ORIGIN_TAG
from tests.fakes.restic import REPOSITORY, SimRepository, writers
from tests.sim.installation.test_rebuild import Admin, new_site, retag
from tests.sim.installation.test_saved_builds import build, rebuilder, running_tag, wait, write_folder
from tests.sim.installation.test_undone_jobs import MIGRATED

pytestmark = pytest.mark.slow

DATA = "shop_data"
UPLOADS = "shop_uploads"


@dataclass(frozen=True)
class Moment:
    """The rows and the code at the start of a backup. The tests write nothing during one."""

    rows: tuple[str, ...]
    tags: dict[str, str]


class Site:
    """A shop with a dumped database, uploads and a migration. `moments` has each of its backups, by its time."""

    def __init__(self, admin: Admin) -> None:
        self.admin = admin
        self.moments: dict[float, Moment] = {}
        self.version = 0
        self._rows = count(1)
        assert not deliver_repositories(admin, admin.settings)
        self.release()

    def release(self) -> None:
        self.version += 1
        write_folder(self.admin, f"v{self.version}", **MIGRATED)
        build(self.admin, f"v{self.version}")
        before = self._write_row() if self.version > 1 else None
        self.admin.install()
        wait(self.admin, 30)
        for backup in self.admin.site.core.sets.records.of("shop").transfers:  # the one before the release
            self.moments.setdefault(backup.set_s, before)

    def roll_back(self) -> None:
        if self.version > 1:
            self.admin.post("/v1/stacks/shop/rollback", {})
            wait(self.admin, 30)

    def back_up(self, **fields) -> None:
        moment = self._write_row()
        sets = self.admin.site.core.sets
        self.admin.run(sets.start(StackTransferRequest(StackTransferKind.BACKUP, "shop", "ann", **fields)))
        self.moments[self.admin.run(sets.get("shop", wait_s=600)).set_s] = moment
        wait(self.admin, 5)

    def dump(self) -> None:
        self.back_up(without_files="its files take too long")

    def fail_at_files(self) -> None:
        self.admin.restic.unreadable.add(UPLOADS)
        self.back_up()
        self.admin.restic.unreadable.clear()

    def fail_at_dump(self) -> None:
        failures = self.admin.site.sim.world.databases.failures
        failures["dump"] = (1, "too many connections")
        self.back_up()
        failures.clear()

    def _write_row(self) -> Moment:
        self.admin.add_row(f"row {next(self._rows)}")
        return Moment(self.admin.rows()[DATA], tags(self.admin))

    def promise(self) -> tuple[dict[str, tuple[str, ...]], dict[str, str]]:
        """The rows that the status calls saved, by volume, and the code of the database's."""
        dump_s, files_s = saved_times_s(self.admin)
        dump = self.moments[dump_s]
        return {DATA: dump.rows, UPLOADS: self.moments[files_s].rows}, dump.tags

    def repository(self) -> SimRepository:
        """The repository as another Swarm finds it."""
        repository = replace(copy.deepcopy(self.admin.restic.repository), locks=[])
        retag(repository.snapshots, len(repository.snapshots), ORIGIN_TAG, f"{ORIGIN_TAG}lost")
        return repository


def tags(admin: Admin) -> dict[str, str]:
    return {service: running_tag(admin, service) for service in ("shop_files", "shop_worker")}


def saved_times_s(admin: Admin) -> tuple[float, float]:
    [ages] = admin.run(admin.site.core.backup_ages.all())
    return ages.dump.time_s, ages.files.time_s


@contextmanager
def wiped_site(path: Path, repository: SimRepository, version: int) -> Iterator[Admin]:
    with new_site(path) as admin:
        admin.restic.repositories[REPOSITORY.url] = copy.deepcopy(repository)
        admin.restic.numbers = count(10**6)
        admin.in_world(admin.restic.kernel.clock.step, 3600)
        write_folder(admin, f"v{version}", **MIGRATED)
        yield admin
        assert not admin.started_empty


def advised_restore(admin: Admin) -> StackTransferRequest:
    """Cut the power of the database's host, and read the one command that the status gives."""
    [host] = (host for host in admin.engines if writers(host, DATA))
    admin.in_world(host.halt)
    admin.engines.remove(host)
    wait(admin, 90)
    advice = " ".join(problem.advice for problem in admin.run(admin.site.core.status.problems()))
    [command] = set(re.findall(r"`skep stack restore (.*?) --wait`", advice))
    node, id = re.fullmatch(r"shop --from offsite --node (\S+) --at (\w+)", command).groups()
    return StackTransferRequest(StackTransferKind.RESTORE, "shop", "ann", node=node, set_id=id, force=True)


EVENTS = (Site.back_up, Site.dump, Site.dump, Site.fail_at_files, Site.fail_at_dump, Site.release, Site.roll_back)


@pytest.mark.parametrize("seed", range(12))
def test_the_loss_in_the_status_is_that_of_both_ways_back(seed: int, tmp_path_factory) -> None:
    with new_site(tmp_path_factory.mktemp("lost")) as admin:
        site = Site(admin)
        for event in (Site.back_up, *random.Random(seed).choices(EVENTS, k=6)):
            print(event.__name__)
            event(site)
        admin.add_row("unsaved")
        rows, code = site.promise()
        times_s = saved_times_s(admin)
        repository = site.repository()

        admin.run(admin.site.core.sets.start(advised_restore(admin)))
        assert admin.run(admin.site.core.sets.get("shop", wait_s=600)).state == "succeeded"
        assert admin.rows() == rows
        assert saved_times_s(admin) == times_s

    with wiped_site(tmp_path_factory.mktemp("new"), repository, site.version) as admin:
        admin.rebuild()
        assert admin.rows() == rows
        assert tags(admin) == code
        assert admin.problems() == ["SitePaused"]
        assert saved_times_s(admin) == pytest.approx(times_s, abs=1e-3)


# --- A set of v1, and two dumps of v2

ROWS = ("row 1", "row 2", "row 3", "row 4")
V1 = {"shop_files": "v1", "shop_worker": "v1"}
V2 = {"shop_files": "v2", "shop_worker": "v2"}


@pytest.fixture(scope="module")
def saved(tmp_path_factory) -> SimRepository:
    with new_site(tmp_path_factory.mktemp("lost")) as admin:
        site = Site(admin)
        for event in (site.back_up, site.release, site.dump, site.dump):
            event()
        return site.repository()


@pytest.fixture
def admin(saved: SimRepository, tmp_path: Path) -> Iterator[Admin]:
    with wiped_site(tmp_path, saved, 2) as admin:
        yield admin


def offered_time(error: object, choice: str) -> float:
    [time] = re.findall(rf"{choice}, add --at (\S+Z)", str(error))
    return restore_time(time)


@pytest.mark.guard
def test_a_rebuild_takes_the_newest_dump_with_its_code(admin: Admin, saved, capsys) -> None:
    admin.rebuild()
    assert admin.rows() == {DATA: ROWS, UPLOADS: ROWS[:1]}
    assert tags(admin) == V2
    assert admin.restic.repository == saved
    plan = capsys.readouterr().out
    assert len(set(re.findall(r"stack/shop: backup \w+ of (\S+)", plan))) == 2
    assert "the newest rows may lack their files" in plan


def test_a_dump_that_does_not_load_stops_the_rebuild(admin: Admin) -> None:
    admin.restic.repository.lost_rows.add(ROWS[-1])
    for _ in range(2):
        with pytest.raises(CommandError, match="no service was started") as failure:
            admin.rebuild()
    admin.rebuild(at_s=offered_time(failure.value, "To take the previous backup instead"))
    assert admin.rows() == {DATA: ROWS[:3], UPLOADS: ROWS[:1]}
    assert tags(admin) == V2


@pytest.mark.guard
def test_a_repetition_keeps_its_dump_or_stops_without_it(admin: Admin, saved) -> None:
    newest = [snapshot for snapshot in saved.snapshots if snapshot.path.startswith("/dumps/")][-1]
    failures = admin.site.sim.world.databases.failures
    failures["load"] = (1, "out of memory")
    with pytest.raises(CommandError, match="out of memory"):
        admin.rebuild()
    failures.clear()
    admin.restic.repository.snapshots.remove(newest)
    with pytest.raises(CommandError, match="the dump of shop_data that an earlier run chose") as failure:
        admin.rebuild()
    admin.rebuild(at_s=offered_time(failure.value, "To take the previous backup instead"))
    assert admin.rows()[DATA] == ROWS[:3]


def test_a_repetition_takes_no_dump_that_is_newer_than_its_choice(admin: Admin, saved, capsys) -> None:
    """The real site goes on beside a rehearsal."""
    newest = [snapshot for snapshot in saved.snapshots if snapshot.path.startswith("/dumps/")][-1]
    admin.restic.repository.snapshots.remove(newest)
    failures = admin.site.sim.world.databases.failures
    failures["load"] = (1, "out of memory")
    with pytest.raises(CommandError, match="out of memory"):
        admin.rebuild()
    failures.clear()
    admin.restic.repository.snapshots.append(newest)
    admin.rebuild()
    assert admin.rows()[DATA] == ROWS[:3]
    assert "stack shop has newer data" in capsys.readouterr().out


@pytest.mark.parametrize("folder_version", [2, 3])
def test_a_dump_without_its_build_stops_the_rebuild(admin: Admin, folder_version: int) -> None:
    repository = admin.restic.repository
    for saved in repository.tagged(BUILD_TAG):
        if "shop/files:v2" in str(saved.tags):
            repository.snapshots.remove(saved)
    write_folder(admin, f"v{folder_version}", **MIGRATED)
    shutil.rmtree(admin.folder.stacks_path / "docs")
    rebuild = rebuilder(admin)
    if folder_version == 2:
        with pytest.raises(LackingBuildsError):
            rebuild.deliver(admin, lambda: None)
        rebuild.block("shop", "its source is missing")
    with pytest.raises(CommandError, match="stack/shop cannot come back") as failure:
        rebuild.deliver(admin, lambda: None)
    admin.rebuild(at_s=offered_time(failure.value, "For the last backup with other images"))
    assert tags(admin) == V1
    assert ROWS[2] not in admin.rows()[DATA]


@pytest.mark.guard
def test_a_dump_without_its_digest_stops_the_rebuild(admin: Admin) -> None:
    snapshots = admin.restic.repository.snapshots
    snapshots.reverse()
    newest = next(index for index, snapshot in enumerate(snapshots) if snapshot.path.startswith("/dumps/"))
    retag(snapshots, newest + 1, "1" * 64, "2" * 64)
    snapshots.reverse()
    admin.site.sim.world.registry[f"web:1@sha256:{'2' * 64}"] = ""
    with pytest.raises(CommandError, match=r"(?s)the registry has lost web:1@.*--images folder") as failure:
        admin.rebuild()
    admin.rebuild(at_s=offered_time(failure.value, "For the last backup with other images"))
    assert admin.rows()[DATA] == ROWS[:3]


def test_without_a_set_the_files_stop_the_rebuild_and_the_dump_comes_back(admin: Admin) -> None:
    repository = admin.restic.repository
    repository.snapshots[:] = [snapshot for snapshot in repository.snapshots if not snapshot.path.startswith("/sets/")]
    with pytest.raises(CommandError, match="To start without this data, add --start-empty shop_uploads\n"):
        admin.rebuild()
    admin.rebuild(UPLOADS)
    assert admin.rows() == {DATA: ROWS, UPLOADS: ()}
    admin.started_empty.remove(UPLOADS)


@pytest.mark.guard
def test_a_rebuild_takes_a_shrunk_dump_only_by_its_time(tmp_path_factory) -> None:
    with new_site(tmp_path_factory.mktemp("lost")) as admin:
        site = Site(admin)
        [host] = (host for host in admin.engines if writers(host, DATA))
        for size_bytes in (20 * 10**6, 3000):
            content = replace(admin.restic.content(host, DATA), size_bytes=size_bytes)
            admin.in_world(admin.restic.put, host, DATA, content)
            site.back_up()
        repository = site.repository()

    for choice, rows in (("For the earlier one", ROWS[:1]), ("For the newest data all the same", ROWS[:2])):
        with wiped_site(tmp_path_factory.mktemp("new"), repository, 1) as admin:
            with pytest.raises(CommandError, match="may have lost data before its dump") as refusal:
                admin.rebuild()
            admin.rebuild(at_s=offered_time(refusal.value, choice))
            assert admin.rows()[DATA] == rows
