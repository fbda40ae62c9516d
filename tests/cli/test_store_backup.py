"""`skep backup` and `skep restore` with the files that a server's settings name."""

import asyncio
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from skep.cli.commands.store_backup import back_up, restore
from skep.settings import load
from skep.settings.load import named_files
from skep.store.sqlite import SqliteStore


def test_a_restored_server_has_the_files_of_its_settings(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    state, outside, file = tmp_path / "state", tmp_path / "etc/beat", str(tmp_path / "b")
    asyncio.run(SqliteStore(state / "skep.db").close())
    outside.parent.mkdir()
    outside.write_text("https://beat.test/a")
    (state / "ops.url").write_text("https://ops.test/b")
    (state / "skep.toml").write_text(f'notify.ops.url_file = "ops.url"\nnotify.beat.heartbeat_file = "{outside}"')
    flags = {"state_dir": str(state)}
    before = load(flags, {})
    back_up(file, "text", **flags)
    shutil.rmtree(state)
    shutil.rmtree(outside.parent)

    restore(file, False, "text", **flags)
    assert not outside.exists()
    [command] = re.findall("`(.*?)`", capsys.readouterr().err)
    subprocess.run(shlex.split(command), check=True)
    assert load(flags, {}).notify == before.notify


def test_invalid_settings_still_name_their_files(tmp_path: Path) -> None:
    config = tmp_path / "skep.toml"
    config.write_text('tls_key = "key.pem"\nparallel = "many"\nunknown = 1\nnotify.ops.url_file = "missing"')
    found = named_files({"state_dir": str(tmp_path)}, {"SKEP_STORE_KEY": "/etc/key"})
    assert found == [config, tmp_path / "missing", tmp_path / "key.pem", Path("/etc/key")]


def test_the_files_of_an_installation_stay_out(tmp_path: Path) -> None:
    (tmp_path / "skep.toml").write_text('store_key = "store.key"\n[installation]')
    assert named_files({"state_dir": str(tmp_path)}, {}) == []
