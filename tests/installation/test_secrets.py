"""`skep secret`, the key, and the exchange of files with the real `age`."""

import io
import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import pytest

from skep.cli.grammar.completion import complete_names
from skep.installation.secrets import STORE_KEY, VALUE_BYTES_MAX, Secrets, key_path, previous_files
from skep.model.errors import RefusedError
from tests.cli.shell import PROGRAM, Result, exit_code, run_skep
from tests.cli.terminal import Terminal
from tests.installation.folders import contents, make_folder, use_home


@pytest.fixture
def secrets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Secrets:
    use_home(tmp_path, monkeypatch)
    secrets = make_folder(tmp_path)
    monkeypatch.chdir(secrets.folder.path)
    return secrets


@pytest.fixture
def key(secrets: Secrets) -> Path:
    return key_path(secrets.folder.marker, os.environ)


def set_secret(value: bytes, *arguments: str) -> Result:
    with patch("sys.stdin", io.TextIOWrapper(io.BytesIO(value))):
        return run_skep("secret", "set", *arguments)


@pytest.mark.parametrize(
    ("given", "flags", "stored"),
    [
        (b"sesame", (), b"sesame"),
        (b"sesame\n", (), b"sesame"),
        (" sé\tsame \r\n".encode(), (), " sé\tsame ".encode()),
        (b"sesame\n", ("--raw",), b"sesame\n"),
        (b"A=1\nB=2\n", (), b"A=1\nB=2\n"),
        (b"\xff\x80\n", (), b"\xff\x80\n"),
        (b"\xef\xbb\xbfsesame\r\n", (), b"\xef\xbb\xbfsesame\r\n"),
        (b"\xef\xbb\xbfsesame\r\n", ("--raw",), b"\xef\xbb\xbfsesame\r\n"),
        (b"\xff\xfeabcd", (), b"\xff\xfeabcd"),
    ],
)
def test_only_a_single_line_loses_its_line_end(
    secrets: Secrets, capsysbinary: pytest.CaptureFixture[bytes], given: bytes, flags: tuple[str, ...], stored: bytes
) -> None:
    result = set_secret(given, "db", *flags)
    assert (result.code, result.out) == (0, "Wrote secrets/db.age.\n")
    assert (exit_code(["secret", "get", "db"]), capsysbinary.readouterr().out) == (0, stored)


@pytest.mark.parametrize(
    ("given", "warning"),
    [(b"sesame\n\n", "white space"), (b"sesame \n", "white space"), (b"\xef\xbb\xbfa\nb\n", "byte order mark")],
)
def test_an_invisible_part_is_stored_with_a_warning(secrets: Secrets, given: bytes, warning: str) -> None:
    assert warning in set_secret(given, "db").err
    assert set_secret(given, "raw", "--raw").err == set_secret(b"a\nb\n", "lines").err == ""


@pytest.mark.parametrize(
    ("size", "line", "words"),
    [
        (1, "db", "--replace"),
        (1, "DB --replace", "same file"),
        (0, "db --replace", "empty"),
        (VALUE_BYTES_MAX, "db --replace", "at most"),
        (1, "../db", "name"),
        (1, "new=sesame", "name"),
        (1, "new sesame", "standard input"),
        (1, f"{STORE_KEY} --replace", "at least 32"),
        (1, "new -C stacks", "skep init"),
    ],
)
def test_a_refusal_changes_nothing_and_shows_no_value(secrets: Secrets, size: int, line: str, words: str) -> None:
    secrets.put("db", b"old")
    before = contents(secrets.folder.path)
    result = set_secret(b"sesame" * size + b"\n", *line.split())
    assert (result.code, words in result.err, "sesame" in result.err) == (1, True, False)
    assert contents(secrets.folder.path) == before


def test_every_previous_value_is_kept(secrets: Secrets, capsysbinary: pytest.CaptureFixture[bytes]) -> None:
    values = [b"%d" % number for number in range(12)]
    assert {set_secret(value, "db", "--replace").code for value in values} == {0}
    removal = run_skep("secret", "rm", "db").out
    assert f"secrets/previous/db/{previous_files(secrets.folder, 'db')[11].name}" in removal
    assert "has no secret db" in run_skep("secret", "rm", "db").err
    assert [secrets.decrypt(path) for path in previous_files(secrets.folder, "db")] == values
    assert (exit_code(["secret", "get", "db", "--previous"]), capsysbinary.readouterr().out) == (0, b"11")


def test_concurrent_changes_lose_no_value(secrets: Secrets) -> None:
    values = {b"%d" % number for number in range(6)}
    with ThreadPoolExecutor(len(values)) as threads:
        list(threads.map(lambda value: secrets.put("db", value, replace=True), values))
    assert {secrets.get("db"), *map(secrets.decrypt, previous_files(secrets.folder, "db"))} == values


def test_a_secret_stays_if_its_file_cannot_be_kept(secrets: Secrets) -> None:
    secrets.put("db", b"old")
    (secrets.folder.secrets_path / "previous").touch()
    assert (set_secret(b"new", "db", "--replace").code, run_skep("secret", "rm", "db").code) == (1, 1)
    assert secrets.get("db") == b"old"


def test_the_stores_key_is_fixed_by_the_first_install(secrets: Secrets) -> None:
    adopted = b"k" * 40 + b"\n"
    assert set_secret(adopted, STORE_KEY, "--replace").code == 0
    assert "must stay" in run_skep("secret", "rm", STORE_KEY).err
    secrets.folder.save_marker(replace(secrets.folder.marker, serial=1))
    assert "must stay" in set_secret(b"x" * 40, STORE_KEY, "--replace").err
    assert secrets.get(STORE_KEY) == adopted


def test_without_the_key_secrets_can_only_be_listed(secrets: Secrets, key: Path) -> None:
    secrets.put("db", b"old")
    key.unlink()
    for result in (set_secret(b"x", "new"), run_skep("secret", "rm", "db"), run_skep("secret", "get", "db")):
        assert (result.code, str(key) in result.err, "SKEP_AGE_KEY_FILE" in result.err) == (1, True, True)
    listed = json.loads(run_skep("secret", "ls", "-o", "json").out)
    assert listed == [{"name": "db", "previous": 0}, {"name": STORE_KEY, "previous": 0}]
    assert complete_names("secret", "d", {}) == ["db"]


def test_variables_name_the_key_and_errors_never_show_it(secrets: Secrets, key: Path, tmp_path: Path) -> None:
    other = make_folder(tmp_path / "other")
    wrong = key_path(other.folder.marker, {"HOME": str(tmp_path / "other")}).read_text()
    text = key.read_text()
    for environ in ({"SKEP_AGE_KEY_FILE": str(key)}, {"SKEP_AGE_KEY": (wrong + text).replace("\n", " ")}):
        key = Secrets.unlock(secrets.folder, environ).key
        assert key.digest(b"") == secrets.key.digest(b"") != other.key.digest(b"")
    for environ in ({"SKEP_AGE_KEY": wrong}, {"SKEP_AGE_KEY": text[:-5]}, {"SKEP_AGE_KEY_FILE": text}):
        with pytest.raises(RefusedError, match="SKEP_AGE_KEY") as caught:
            Secrets.unlock(secrets.folder, environ)
        assert "AGE-SECRET" not in str(caught.value)


def test_a_cut_or_foreign_file_is_named(secrets: Secrets, tmp_path: Path) -> None:
    whole = secrets.path(STORE_KEY).read_bytes().removesuffix(b"\n")  # armor needs no final line end
    foreign = make_folder(tmp_path / "other").path(STORE_KEY).read_bytes()
    for content in (foreign, b"plain text", *(whole[:size] for size in range(len(whole)))):
        secrets.path("db").write_bytes(content)
        with pytest.raises(RefusedError, match=r"secrets/db\.age is damaged"):
            secrets.get("db")


@pytest.mark.slow
@pytest.mark.parametrize("flags", [(), ("--armor",)])
def test_age_and_skep_open_each_others_files(secrets: Secrets, key: Path, flags: tuple[str, ...]) -> None:
    value = os.urandom(100_000)
    secrets.put("ours", value)
    assert subprocess.check_output(["age", "--decrypt", "-i", key, "secrets/ours.age"]) == value
    subprocess.run(
        ["age", *flags, "-r", secrets.folder.marker.recipient, "-o", "secrets/its.age"], input=value, check=True
    )
    assert secrets.get("its") == value


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "second", "code"),
    [("sesame", "sesame", 0), ("sesame", "sesam", 1), ("sesame\rmore", "sesame\rmore", 1), ("s" * 1100, "s" * 1100, 1)],
    ids=["same", "different", "pasted lines", "long"],
)
def test_the_prompt_takes_one_hidden_line_twice(secrets: Secrets, first: str, second: str, code: int) -> None:
    with Terminal([*PROGRAM, "secret", "set", "db"], os.environ) as terminal:
        terminal.expect("Value of db")
        terminal.type(f"{first}\r")
        terminal.expect("Repeat it")
        terminal.type(f"{second}\r")
        assert (terminal.exit_code(), "sesam" in terminal.text, terminal.is_restored) == (code, False, True)
    assert "db" not in secrets.names() if code else secrets.get("db") == b"sesame"
