"""When a host vouches for a parent: the real scripts on a folder, with stand-ins for Docker and systemd.

tests/e2e/stack_backups/test_parents.py shows on a real host that restic then saves the right content.
"""

import os
import shutil
import subprocess
from importlib.resources import files
from pathlib import Path

import pytest

STAND_INS = """
docker() {
  case "$1 $2 $*" in
    "volume ls"*) ls "$VOLUMES" | grep skep-scratch;;
    "volume create"*) mkdir "$VOLUMES/${!#}";;
    "volume rm"*) rm -r "$VOLUMES/$3";;
    "volume inspect"*Labels*) echo data;;
    "volume inspect"*) echo "$VOLUMES/${!#}";;
  esac
}
systemd-run() { while [[ $1 != "$BASH" ]]; do shift; done; "$@" && eval "${AFTER_STAGING-}"; }
systemctl() { :; }
sync() { :; }
sleep() { eval "${DURING_WATCH-}"; }
stat() { if [[ $1 == --file-system ]]; then echo "$FILE_SYSTEM"; else command stat "$@"; fi; }
cat() { if [[ $1 == */boot_id ]]; then echo "$BOOT"; else command cat "$@"; fi; }
source ./freeze.sh
"""
TICK = "sleep 0.02"
"""Longer than a tick of the clock that stamps files."""
SECRET_WRITE = "touch -r */note ../time; echo new | tee */note; touch -r ../time */note"


class Host:
    """The volume `data` has had the backup `first`. Its ballast keeps a freeze from making a full copy."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.data = folder, folder / "volumes/data"
        self.env = {"BOOT": "1", "FILE_SYSTEM": "xfs", "REPOSITORY": "offsite"}
        self.data.mkdir(parents=True)
        self.write("mkdir folder; echo old >folder/note; touch log; fallocate -l 64M ballast")
        assert self.run("first", "watch") == "done"
        self.env["PARENTS"] = "data=first"

    def write(self, script: str) -> None:
        subprocess.run(["sh", "-ec", f"{TICK}; {script}; {TICK}"], cwd=self.data, check=True)

    def run(self, backup: str, action: str) -> str:
        """The state and the text of an action."""
        work = self.folder / "freezes" / backup
        work.mkdir(parents=True, exist_ok=True)
        for name in ("freeze.sh", "records.sh"):
            shutil.copy(str(files("skep.system.ssh") / name), work)
        env = {"STAGED_PREFIX": f"skep-scratch-{backup}-", "STAGES_ALL": "yes", "LIMIT_S": "10", "DOCKER_HOST": ""}
        env |= {"PATH": os.environ["PATH"], "VOLUMES": str(self.data.parent), **self.env}
        output = subprocess.check_output(["bash", "-c", STAND_INS, "-", action, "1", "data"], cwd=work, env=env)
        if not work.exists():
            return "done"
        state, _, *words = output.decode().splitlines()[-1].split()
        return " ".join((state, *words))


@pytest.fixture
def host(tmp_path):
    host = Host(tmp_path)
    yield host
    shutil.rmtree(host.data.parent)


@pytest.mark.parametrize("before", ["watch", "freeze", "clean", "never"])
def test_links_are_excused_but_no_write_that_keeps_the_mtime(host: Host, before: str) -> None:
    for action in ("watch", "freeze", "clean"):
        host.write(SECRET_WRITE if action == before else "echo >>log")
        assert host.run("failed", action).startswith("done")
    assert host.run("next", "watch") == ("done data=3" if before == "never" else "done")


@pytest.mark.parametrize("change", [{"BOOT": "2"}, {"PARENTS": "data=unknown"}, {"PARENTS": ""}])
def test_a_record_holds_for_one_backup_and_one_boot(host: Host, change: dict[str, str]) -> None:
    host.env |= change
    assert host.run("next", "watch") == "done"


def test_another_file_system_gets_no_record(host: Host) -> None:
    host.env["FILE_SYSTEM"] = "zfs"
    host.run("first", "watch")
    assert host.run("first", "settle") == "done"
    assert host.run("next", "watch") == "done"


def test_a_folder_that_returns_with_a_written_file_spoils_the_draft(host: Host) -> None:
    host.write(f"mv folder away; {SECRET_WRITE}")
    assert host.run("next", "watch") == "done data=4"
    host.write("mv away folder")
    assert host.run("next", "settle") == "done"
    assert host.run("next", "freeze").startswith("disturbed")


def test_a_copy_with_the_inode_of_a_replaced_file_spoils_the_draft(host: Host) -> None:
    host.write("mv folder/note ../freed; echo new >folder/note; touch -r ../freed folder/note")
    host.env["AFTER_STAGING"] = 'mv "$VOLUMES/freed" volumes/data/staged/folder/note'
    assert host.run("first", "freeze").startswith("disturbed")


def test_a_volume_that_changes_during_the_watch_is_busy_and_gets_staged(host: Host) -> None:
    host.env |= {"DURING_WATCH": f"command {TICK}; echo >>volumes/data/live/log", "STAGES_ALL": "no"}
    assert host.run("next", "watch") == "done data=1 +data"
    assert host.run("next", "freeze") == "done data=1 data"


def test_a_copy_with_the_identity_of_its_parents_file_needs_a_full_read(host: Host) -> None:
    host.write("mv folder/note ../freed; echo new >folder/note; touch -r ../freed folder/note")
    assert host.run("next", "watch") == "done data=4"
    host.env["AFTER_STAGING"] = 'mv "$VOLUMES/freed" volumes/data/staged/folder/note'
    assert host.run("next", "freeze") == "done data"


def test_a_stop_renews_the_ctimes_of_changed_files_only(host: Host) -> None:
    host.write("echo new >'-odd name'")
    before = {file: file.stat() for file in host.data.rglob("*")}
    assert host.run("first", "settle") == "done data=4"
    assert [file.name for file in before if file.stat().st_ctime_ns != before[file].st_ctime_ns] == ["-odd name"]
    assert all(file.stat().st_mtime_ns == before[file].st_mtime_ns for file in before)
    assert host.run("next", "watch") == "done data=0"
    host.env["BOOT"] = "2"
    assert host.run("next", "settle").startswith("disturbed")


def test_records_do_not_pile_up(host: Host) -> None:
    records = host.folder / "records/data"
    for backup, repository in (("other", "second"), ("failed", "offsite"), ("next", "offsite")):
        host.env["REPOSITORY"] = repository
        host.run(backup, "watch")
    assert {record.name for record in records.iterdir()} == {"first", "other", "next"}
    os.utime(records / "other/files", (0, 0))
    host.run("next", "clean")
    assert {record.name for record in records.iterdir()} == {"first", "next"}


def test_a_record_that_cannot_be_written_fails_no_backup(host: Host) -> None:
    shutil.rmtree(host.folder / "records/data")
    (host.folder / "records/data").touch()
    assert [host.run("next", action) for action in ("watch", "freeze", "clean")] == ["done", "done data", "done"]
