"""A backup is the state directory in one file: taken while it is written to, whole, private, and put back as it was."""

import os
import shutil
import stat
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path

import apsw
import pytest

from skep.controller.state.records import RESTORED_PATH
from skep.model.errors import NotFoundError, RefusedError, SkepError
from skep.store.backup import RESTORED_DOCUMENT, back_up, restore
from skep.store.sqlite import SqliteStore


@pytest.fixture
def state(tmp_path: Path) -> Path:
    return tmp_path / "state"


@pytest.fixture
async def store(state: Path) -> AsyncIterator[SqliteStore]:
    opened = SqliteStore(state / "skep.db")
    await opened.put("spec/workload/web", b"one")
    yield opened
    await opened.close()


def names(folder: Path) -> list[str]:
    return sorted(path.name for path in folder.iterdir())


async def documents(state: Path) -> dict[str, bytes]:
    store = SqliteStore(state / "skep.db")
    found = {one.key: one.value for one in await store.list("")}
    await store.close()
    return found


def test_both_sides_call_the_mark_of_a_restore_the_same() -> None:
    assert RESTORED_DOCUMENT == RESTORED_PATH


async def test_a_backup_while_the_store_is_open_is_restored_with_all_that_belongs_to_it(
    store: SqliteStore, state: Path, tmp_path: Path
) -> None:
    (state / "certs" / "ann").mkdir(parents=True)
    (state / "notify").mkdir()
    for name in ("certs/ann/key.pem", "notify/ops", "skep.toml", "secret.key"):
        (state / name).write_text(name)
        (state / name).chmod(0o600)
    done = back_up(state, tmp_path / "b")
    await store.put("spec/workload/late", b"after the backup")
    assert (done.specs, done.files) == (1, 4)
    assert stat.S_IMODE((tmp_path / "b").stat().st_mode) == 0o600
    assert names(tmp_path) == ["b", "state"]

    fresh = tmp_path / "fresh"
    restore(tmp_path / "b", fresh)
    assert stat.S_IMODE(fresh.stat().st_mode) == 0o700
    assert (fresh / "certs/ann/key.pem").read_text() == "certs/ann/key.pem"
    assert (fresh / "notify/ops").read_text() == "notify/ops"
    modes = {stat.S_IMODE(path.stat().st_mode) for path in fresh.rglob("*") if path.is_file()}
    assert modes == {0o600}
    assert await documents(fresh) == {"restored": b"1", "spec/workload/web": b"one"}


async def test_an_earlier_backup_is_replaced_and_nothing_else_is(
    store: SqliteStore, state: Path, tmp_path: Path
) -> None:
    back_up(state, tmp_path / "b")
    await store.put("spec/workload/second", b"two")
    assert back_up(state, tmp_path / "b").specs == 2
    (tmp_path / "letter").write_text("dear ann")
    for target, error in ((tmp_path / "letter", "is not a backup"), (state / "skep.db", "is the store itself")):
        with pytest.raises(RefusedError, match=error):
            back_up(state, target)
    with pytest.raises(RefusedError, match="is a directory"):
        back_up(state, tmp_path)
    with pytest.raises(NotFoundError, match="there is no directory"):
        back_up(state, tmp_path / "none" / "b")
    assert (tmp_path / "letter").read_text() == "dear ann"


@pytest.mark.parametrize("is_a_store", [False, True])
async def test_a_backup_replaces_no_other_database(
    store: SqliteStore, state: Path, tmp_path: Path, is_a_store: bool
) -> None:
    target = tmp_path / "other ?#%" / "skep.db"
    target.parent.mkdir()
    if is_a_store:
        restore(back_up(state, tmp_path / "b").path, target.parent)
    with closing(apsw.Connection(str(target))) as other:
        other.execute("PRAGMA journal_mode = WAL").fetchall()
        other.execute("CREATE TABLE orders (id)")
    before = {file: file.read_bytes() for file in target.parent.iterdir()}
    with pytest.raises(RefusedError, match="is not a backup of skep"):
        back_up(state, target)
    assert {file: file.read_bytes() for file in target.parent.iterdir()} == before


async def test_a_restore_refuses_a_running_server_and_a_folder_that_is_used(
    store: SqliteStore, state: Path, tmp_path: Path
) -> None:
    back_up(state, tmp_path / "b")
    await store.put("spec/workload/web", b"newer")
    with pytest.raises(RefusedError, match=f"{state} is in use by process {os.getpid()}"):
        restore(tmp_path / "b", state, force=True)
    await store.close()
    with pytest.raises(RefusedError, match=r"is not empty \(skep.db\): use --force"):
        restore(tmp_path / "b", state)
    assert (await documents(state))["spec/workload/web"] == b"newer"
    restore(tmp_path / "b", state, force=True)
    assert (await documents(state))["spec/workload/web"] == b"one"


async def test_what_is_no_whole_backup_changes_nothing(store: SqliteStore, state: Path, tmp_path: Path) -> None:
    back_up(state, tmp_path / "b")
    await store.close()
    whole = (tmp_path / "b").read_bytes()
    apsw.Connection(str(tmp_path / "other")).execute("CREATE TABLE t (x)")
    (tmp_path / "text").write_text("x" * 5000)
    (tmp_path / "empty").touch()
    (tmp_path / "cut").write_bytes(whole[: len(whole) // 2])
    (tmp_path / "torn").write_bytes(whole[:4096] + b"\xff" * 4096 + whole[8192:])
    for name in ("other", "text", "empty", "cut", "torn", "none"):
        with pytest.raises(SkepError, match=r"is not a skep backup|is damaged|there is no file"):
            restore(tmp_path / name, state, force=True)
    assert await documents(state) == {"spec/workload/web": b"one"}


async def test_a_backup_names_no_place_outside_the_state_directory(
    store: SqliteStore, state: Path, tmp_path: Path
) -> None:
    back_up(state, tmp_path / "b")
    made = apsw.Connection(str(tmp_path / "b"))
    named = ("named/../outside", f"named/{tmp_path}/outside", "named/skep.db-wal", "named/host-id", "named/")
    for path in ("../outside", "/outside", "certs/../../outside", "other", *named):
        made.execute("INSERT INTO kept_file VALUES (?, 384, x'00')", (path,))
    made.close()
    restore(tmp_path / "b", tmp_path / "fresh")
    assert names(tmp_path / "fresh") == ["lock", "skep.db"]
    assert not (tmp_path / "outside").exists()


async def test_a_store_whose_folder_was_removed_says_so_and_is_written_anew(store: SqliteStore, state: Path) -> None:
    assert store.displaced() == ""
    shutil.rmtree(state)
    assert store.displaced() == f"the state directory {state} was removed while skep was running"
    with pytest.raises(SkepError, match=r"cannot write to the store: the state directory .* was removed"):
        await store.put("spec/workload/web", b"lost")
    assert await store.recreate_file()
    assert store.displaced() == f"the state directory {state} was replaced while skep was running"
    assert not await store.recreate_file()
    await store.close()
    assert await documents(state) == {"spec/workload/web": b"one"}
