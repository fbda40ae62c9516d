"""Each plugin directory has its own state, and state of earlier releases is kept."""

import errno
import tempfile
from pathlib import Path

import pytest

from skep.infrakit.programs.state_folder import state_folder
from skep.store.state_dir import StateLock
from tests.infrakit.programs.running import bench


@pytest.fixture
def usual(tmp_path: Path) -> Path:
    """A group plugin's state, as an earlier release left it."""
    folder = tmp_path / ".infrakit/skep/group"
    folder.mkdir(parents=True)
    (folder / "skep.db").write_text("groups")
    return folder


def test_the_default_set_keeps_its_state_from_other_sets(tmp_path: Path, usual: Path) -> None:
    (tmp_path / "link").symlink_to(tmp_path / ".infrakit/plugins")
    assert state_folder(usual, tmp_path / "link") == usual
    assert not state_folder(usual, tmp_path / "second").exists()
    assert (usual / "skep.db").exists()


def test_earlier_state_moves_to_the_first_set_that_starts(tmp_path: Path, usual: Path) -> None:
    StateLock(usual).release()
    first = state_folder(usual, tmp_path / "first")
    assert (first / "skep.db").read_text() == "groups"
    assert not usual.exists()
    assert state_folder(usual, tmp_path / "second/../first") == first
    assert not state_folder(usual, tmp_path / "second").exists()


def test_state_that_a_running_program_holds_is_not_moved(tmp_path: Path, usual: Path) -> None:
    lock = StateLock(usual)
    assert not state_folder(usual, tmp_path / "second").exists()
    lock.release()


def test_state_that_cannot_move_is_used_in_place(tmp_path: Path, usual: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def rename(old: Path, new: Path) -> None:
        raise OSError(errno.EBUSY, "a mount point, such as a container's volume")

    monkeypatch.setattr(Path, "rename", rename)
    assert state_folder(usual, tmp_path / "first") == usual


@pytest.mark.slow
def test_two_sets_of_plugins_run_in_one_home() -> None:
    with tempfile.TemporaryDirectory() as home, bench(Path(home)) as first, bench(Path(home)) as second:
        second.plugins = Path(home, "q")
        for one in (first, second):
            one.start("group_default", "group")
            assert one.call("group", "Group.InspectGroups") == {"Groups": None}
        assert len(list(Path(home).glob(".infrakit/skep/group@*/skep.db"))) == 2
