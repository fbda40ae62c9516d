"""`skep uninstall` on fake hosts."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from skep.installation.uninstaller import Uninstaller
from skep.installation.visit import HostVisit
from skep.model.errors import RefusedError, RejectedError
from skep.model.installation.installation import Stamp
from tests.sim.installation.site import A, B, C, D, KilledError, Site, installed
from tests.sim.loop import run


@pytest.fixture
def backup(tmp_path: Path) -> Path:
    return tmp_path / "state.db"


def uninstall(
    site: Site, backup: Path | None, work: Sequence[list[str]] = (), kill_at: int | None = None, **flags: bool
) -> bool:
    """`work` has the server's answers, in turn."""
    site.points, site.kill_at, answers = [], kill_at, iter(work)
    site.network.changes.clear()
    visit = HostVisit(site.folder, site.connect, "ann", locks=not flags.get("is_dry"))
    return run(Uninstaller(visit, site, lambda _: next(answers, []), backup, **flags).run)


def with_skep(site: Site) -> list[str]:
    states = (host.state for host in site.hosts.values())
    return [state.address for state in states if state.setup or state.key or state.authorized or state.stamp]


def test_the_backup_comes_first_and_the_leader_goes_last(backup: Path) -> None:
    site = installed(workers=[D]).list([A, B, C])  # the folder has dropped D since
    site.network.leader = B
    assert uninstall(site, backup)
    assert site.changed("back_up", "remove_server", "remove") == [B, A, C, B, A, B, C, D]
    assert "Backups, scheduled jobs and alerts end" in site.output
    assert backup.exists() and not with_skep(site)
    assert not uninstall(site, backup)


@pytest.mark.parametrize("managers", [[A], [A, B, C]])
def test_install_continues_with_the_same_swarm_and_store(backup: Path, managers: list[str]) -> None:
    site = installed(managers, [D])
    uninstall(site, backup)
    site.install(adopt="--adopt" in site.output)
    site.check_installed()
    assert site.founded == 1


@pytest.mark.slow
@pytest.mark.parametrize("managers", [[A], [A, B, C]])
def test_a_killed_uninstall_can_be_repeated(tmp_path: Path, managers: list[str]) -> None:
    uninstall(whole := installed(managers, [D]), tmp_path / "whole")
    for point in range(len(whole.points)):
        site, backup = installed(managers, [D]), tmp_path / str(point)
        with pytest.raises(KilledError):
            uninstall(site, backup, kill_at=point)
        uninstall(site, backup)
        assert backup.exists() and not with_skep(site)


def test_a_dry_run_and_a_no_change_nothing(backup: Path) -> None:
    site = installed()
    assert uninstall(site, backup, is_dry=True) and not site.network.changes
    site.agrees = False
    with pytest.raises(RefusedError):
        uninstall(site, backup)
    assert not site.network.changes


@pytest.mark.parametrize(("managers", "dead"), [([A], [A]), ([A, B, C], [A, B])])
def test_only_a_flag_waives_the_backup(backup: Path, managers: list[str], dead: list[str]) -> None:
    site = installed(managers, [D])
    site.power(*dead, on=False)
    with pytest.raises(RefusedError, match="--no-backup"):
        uninstall(site, backup)
    assert not site.network.changes
    with pytest.raises(RejectedError, match=f"skipped {A}"):
        uninstall(site, None)
    assert with_skep(site) == dead
    site.power(*dead, on=True)
    assert uninstall(site, backup) and not with_skep(site)


@pytest.mark.parametrize("work", [[["a move"]], [[], ["a move"]]])
def test_running_work_needs_force(backup: Path, work: list[list[str]]) -> None:
    site = installed()
    with pytest.raises(RefusedError, match=r"a move\n.*--force"):
        uninstall(site, backup, work)
    assert not site.changed("remove_server", "remove")
    assert uninstall(site, backup, work, force=True)


def test_an_old_folder_needs_overwrite(backup: Path) -> None:
    site = installed()
    site.folder.marker = replace(site.folder.marker, serial=0)
    with pytest.raises(RefusedError, match="--overwrite"):
        uninstall(site, backup)
    assert uninstall(site, backup, overwrite=True)


def test_a_copy_for_another_site_leaves_the_original_alone(backup: Path) -> None:
    relisted, rehearsed = installed().list([D]), installed()
    rehearsed.folder.marker = replace(rehearsed.folder.marker, swarm_id="rehearsal", serial=9)
    for site in (relisted, rehearsed):
        with pytest.raises(RefusedError, match="may be a copy for another site"):
            uninstall(site, backup)
        assert not site.network.changes
        assert uninstall(site, backup, overwrite=True)


def test_the_plan_names_the_backups_that_go() -> None:
    uninstall(site := installed(), None, is_dry=True)
    assert "/var/lib/skep/backups" in site.output


def test_a_store_that_is_half_moved_keeps_its_server() -> None:
    site = installed([A])
    site.hosts[A].change(is_moving=True)
    with pytest.raises(RefusedError, match="on its way into the Swarm"):
        uninstall(site, None, force=True)


def test_a_host_of_another_installation_is_left_alone(backup: Path) -> None:
    site = installed(workers=[D])
    site.hosts[D].change(stamp=Stamp("other", 1))
    uninstall(site, backup)
    assert with_skep(site) == [D]
