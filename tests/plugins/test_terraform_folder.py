"""The folder of the plugin `terraform`: what lies in it while Terraform and other processes work there too."""

import asyncio
import os
import stat
from contextlib import nullcontext
from pathlib import Path

import pytest

from skep.model.errors import RefusedError
from skep.plugins.terraform.folder import TerraformFolder, names_of_others, writable_by_others
from skep.system.clock import SystemClock


def test_what_is_gone_since_it_was_listed_is_nobodys(tmp_path: Path) -> None:
    """Terraform makes and removes its lock at any moment."""
    lock, ours = tmp_path / ".terraform.tfstate.lock.info", tmp_path / "main.tf"
    lock.touch()
    ours.touch()
    listed = list(os.scandir(tmp_path))
    lock.unlink()
    assert names_of_others(listed) == []


async def test_a_plan_of_a_killed_process_goes_with_the_next_lock(tmp_path: Path) -> None:
    """It holds join tokens."""
    folder = TerraformFolder(tmp_path, SystemClock())
    plan = tmp_path / ".skep-terraform" / "plan-killed" / "plan"
    plan.parent.mkdir(parents=True)
    plan.write_text("SWMTKN-1-x")
    kept = tmp_path / ".skep-terraform" / "lock", tmp_path / "instance-1.tf.json"
    for file in kept:
        file.touch()
    async with folder.locked():
        pass
    assert files_in(tmp_path) == set(kept)
    assert not plan.parent.exists()


def files_in(folder: Path) -> set[Path]:
    return {file for file in folder.rglob("*") if file.is_file()}


class Waited(SystemClock):
    """Tells that somebody has to wait."""

    def __init__(self) -> None:
        self.asked = asyncio.Event()

    async def sleep(self, seconds: float) -> None:
        self.asked.set()
        await super().sleep(seconds)


async def test_a_plan_of_a_process_that_works_is_left_alone(tmp_path: Path) -> None:
    clock = Waited()
    ours, other = TerraformFolder(tmp_path, SystemClock()), TerraformFolder(tmp_path, clock)

    async def work() -> None:
        async with other.locked():
            pass

    async with ours.locked():
        with ours.plan_file() as plan:
            plan.touch()
            waiting = asyncio.create_task(work())
            async with asyncio.timeout(30):
                await clock.asked.wait()
            assert plan.exists()
    await waiting


@pytest.mark.parametrize(("mode", "refused"), [(0o700, False), (0o755, False), (0o1777, True), (0o757, True)])
async def test_a_folder_that_others_may_write_to_is_refused(tmp_path: Path, mode: int, refused: bool) -> None:
    place = tmp_path / "machines"
    place.mkdir()
    place.chmod(mode)
    folder = TerraformFolder(place, SystemClock())
    with pytest.raises(RefusedError, match=f"other users may write to {place}") if refused else nullcontext():
        async with folder.locked():
            pass
    assert not refused or files_in(place) == set()


def test_a_folder_that_others_could_replace_is_refused(tmp_path: Path) -> None:
    shared = tmp_path / "shared"
    (shared / "machines").mkdir(parents=True)
    shared.chmod(0o777)
    assert writable_by_others(shared / "machines") == f"other users may write to {shared}"
    shared.chmod(0o1777)
    assert writable_by_others(shared / "machines") == ""


def test_a_folder_of_another_user_is_refused(tmp_path: Path) -> None:
    os.chown(tmp_path, 65534, 65534)
    assert writable_by_others(tmp_path) == f"{tmp_path} belongs to another user"


async def test_machines_are_taken_along_from_the_shared_folder(tmp_path: Path) -> None:
    before, now = tmp_path / "tmp", tmp_path / "home" / "terraform"
    before.mkdir()
    machine, state = before / "instance-1.tf.json", before / "terraform.tfstate"
    taken = {machine: "{}", before / "instance-2.tf.json.going": "{}", state: "state", before / "main.tf": "mine"}
    taken[before / ".terraform" / "providers" / "x"] = "program"
    stays = {before / "notes.txt": "text", before / "session" / "a.tf": "other"}
    for file, text in (taken | stays).items():
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    os.utime(machine, (1000, 1000))
    await TerraformFolder(now, SystemClock()).migrate_from(before)
    assert {file: file.read_text() for file in files_in(now)} == {
        now / file.relative_to(before): text for file, text in taken.items()
    }
    assert files_in(before) == set(stays)
    assert (now / machine.name).stat().st_mtime == 1000
    assert stat.S_IMODE(now.stat().st_mode) == 0o700


async def test_nothing_is_taken_along_twice_or_without_machines(tmp_path: Path) -> None:
    before, now = tmp_path / "tmp", tmp_path / "now"
    before.mkdir()
    (before / "main.tf").touch()
    await TerraformFolder(now, SystemClock()).migrate_from(before)
    assert not now.exists()
    (before / "instance-1.tf.json").touch()
    now.mkdir()
    (now / "instance-2.tf.json").touch()
    await TerraformFolder(now, SystemClock()).migrate_from(before)
    assert (len(files_in(now)), len(files_in(before))) == (1, 2)


async def test_a_folder_made_by_hand_leaves_no_machine_behind(tmp_path: Path) -> None:
    now = tmp_path / "now"
    now.mkdir()
    (tmp_path / "instance-1.tf.json").touch()
    (now / "main.tf").touch()
    with pytest.raises(RefusedError, match="is not empty"):
        await TerraformFolder(now, SystemClock()).migrate_from(tmp_path)
    (now / "main.tf").unlink()
    await TerraformFolder(now, SystemClock()).migrate_from(tmp_path)
    assert files_in(tmp_path) == {now / "instance-1.tf.json"}
