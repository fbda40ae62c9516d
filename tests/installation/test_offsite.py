"""`skep init --backup` in a folder that exists."""

import io
import os
from pathlib import Path
from unittest.mock import patch

import pytest

from skep.installation.offsite import KEYS, PASSWORD
from skep.installation.secrets import Secrets, previous_files
from skep.installation.server_settings import read_settings
from tests.cli.shell import PROGRAM, Result, run_skep
from tests.cli.terminal import Terminal
from tests.installation.folders import contents, make_folder, use_home

URL = "s3:https://s3.example.org/backups"
TYPED = b"AKIA1\nses/ame=\n"
STORED = b"[default]\naws_access_key_id=AKIA1\naws_secret_access_key=ses/ame=\n"


@pytest.fixture
def secrets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Secrets:
    use_home(tmp_path, monkeypatch)
    return make_folder(tmp_path)


def init(url: str = URL, keys: bytes = TYPED) -> Result:
    with patch("sys.stdin", io.TextIOWrapper(io.BytesIO(keys))):
        return run_skep("-C", "prod", "init", "--backup", url)


def refusal(url: str = URL, keys: bytes = TYPED) -> str:
    """The error of a command that must write nothing."""
    before = contents(Path())
    result = init(url, keys)
    assert (result.code, contents(Path())) == (1, before)
    assert "ses/ame" not in result.err
    return result.err


@pytest.mark.parametrize("keys", [TYPED, b"\xef\xbb\xbfAKIA1 \r\nses/ame=\r\n\r\n"])
def test_the_repository_is_added_to_the_settings(secrets: Secrets, keys: bytes) -> None:
    before = secrets.folder.settings_path.read_text()
    result = init(keys=keys)
    settings = read_settings(secrets.folder, secrets)
    assert (result.code, settings.repositories["offsite"].url) == (0, URL)
    assert settings.repository_secrets[KEYS] == STORED
    assert len(settings.repository_secrets[PASSWORD]) == 64
    assert secrets.get(PASSWORD).decode() not in result.out
    assert secrets.folder.settings_path.read_text().startswith(before)


def test_the_prompts_hide_the_keys(secrets: Secrets) -> None:
    with Terminal([*PROGRAM, "init", "prod", "--backup", URL], os.environ) as terminal:
        terminal.expect("Key ID")
        terminal.type("AKIA1\r")
        terminal.expect("Secret key")
        terminal.type("ses/ame=\r")
        assert (terminal.exit_code(), "ses/ame" in terminal.text) == (0, False)
    assert secrets.get(KEYS) == STORED


@pytest.mark.usefixtures("secrets")
def test_missing_keys_are_asked_for_on_standard_input() -> None:
    assert "S3 bucket on standard input" in refusal(keys=b"")


def test_an_interrupted_setup_keeps_its_password(secrets: Secrets) -> None:
    secrets.put(PASSWORD, b"first")
    secrets.put(KEYS, STORED)
    assert init().code == 0
    assert read_settings(secrets.folder, secrets).repository_secrets[PASSWORD] == b"first"


def test_a_second_run_replaces_only_the_keys(secrets: Secrets) -> None:
    init(keys=b"old\nkey")
    password = secrets.get(PASSWORD)
    assert init().code == 0
    assert read_settings(secrets.folder, secrets).repository_secrets == {PASSWORD: password, KEYS: STORED}
    assert len(previous_files(secrets.folder, KEYS)) == 1


def test_a_repository_gets_no_other_address_or_password(secrets: Secrets) -> None:
    init()
    assert "other settings" in refusal(f"{URL}-2")
    secrets.path(PASSWORD).unlink()
    assert "no new password opens" in refusal()


def test_keys_with_another_use_stay(secrets: Secrets) -> None:
    secrets.put(KEYS, b"other")
    assert "has other keys" in refusal()
    table = f'[repositories.old]\nurl = "/backups"\nsecrets = {{RESTIC_PASSWORD_FILE = "{KEYS}"}}'
    secrets.folder.settings_path.write_text(table)
    assert "the repository old uses" in refusal()


@pytest.mark.parametrize("text", ["repositories = {}", "repositories = 1", "[broken"])
def test_settings_that_take_no_table_stay(secrets: Secrets, text: str) -> None:
    secrets.folder.settings_path.write_text(text)
    assert "skep.toml" in refusal()


@pytest.mark.usefixtures("secrets")
@pytest.mark.parametrize("url", ["s3://backups", URL[3:], "s3:https://id:ses/ame@s3.example.org/backups", f"{URL}\r"])
def test_a_wrong_address_is_refused(url: str) -> None:
    assert "--backup" in refusal(url)


@pytest.mark.usefixtures("secrets")
@pytest.mark.parametrize("keys", [b"", b"\nses/ame\n", STORED, b"ID=AKIA1\nKEY=ses/ame", b"a b\nc", b"\xff\n\xff"])
def test_other_input_than_two_keys_is_refused(keys: bytes) -> None:
    assert "nothing was changed" in refusal(keys=keys)
