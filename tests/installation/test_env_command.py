"""`skep env`: a value arrives literally or is refused, and the other lines of the file stay."""

import io
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.installation.secrets import Secrets, previous_files
from skep.installation.stack_env import change_variables
from skep.installation.stack_files import read_stacks
from skep.specs.compose.env_edits import EnvText, needs_quotes
from skep.specs.compose.env_files import parse_dotenv, parse_literal
from skep.specs.compose.report import Report
from tests.cli.shell import run_skep
from tests.installation.folders import contents, make_folder, use_home
from tests.specs.compose.reading import container, web

FILE = Path("stacks/shop/compose.yaml")
PLAIN = Path("stacks/shop/.env")
AWKWARD = ' it\'s "$HOME" #1 \\n\nü\\'


@pytest.fixture(autouse=True)
def secrets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Secrets:
    secrets = make_folder(tmp_path)
    use_home(tmp_path, monkeypatch)
    monkeypatch.chdir(secrets.folder.path)
    secrets.folder.save_marker(replace(secrets.folder.marker, swarm_id="swarm"))
    FILE.parent.mkdir(parents=True)
    FILE.write_text(web("env_file: .env"))
    return secrets


def environment(secrets: Secrets) -> list[str]:
    return container(read_stacks(secrets.folder, secrets)[-1].stack).get("Env", [])


@given(st.text("aBn0 \t\n\r\xa0\x85$\\'\"#{}:-="), st.booleans())
def test_each_reader_gets_the_value_and_its_neighbours(value: str, as_compose: bool) -> None:
    text = EnvText("B=1\nA=old\nC='2'", ".env").changed({"A": value})
    entries = parse_dotenv(text, ".env", {}, {}, Report(as_compose=as_compose))
    assert [read for _, read, _ in entries] == ["1", value, "2"]
    literal = [read for _, read, _ in parse_literal(text, ".env", Report())]
    assert needs_quotes(value) or literal == ["1", value, "'2'"]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("# A=0\n\nAB=2", "# A=0\n\nAB=2\nA=1\n"),
        ("export A = 0\r\nB=$A # why\r\nA=2\r\n", "A=1\r\nB=$A # why\r\n"),
        ('A="x\ny"\n\nB=2\n', "A=1\n\nB=2\n"),
        ("B='x\nA=y'\n", "B='x\nA=y'\nA=1\n"),
    ],
)
def test_other_lines_stay(before: str, after: str) -> None:
    assert EnvText(before, ".env").changed({"A": "1"}) == after


@pytest.mark.parametrize(
    ("stack", "value"),
    [
        (web("env_file: .env", "environment: {B: '${A}'}"), "it's a=b#c\\n"),
        (web("env_file: .env", "environment: {B: '${A}'}"), ""),
        (web("env_file: .env", "environment: {B: '${A}'}") + "x-skep: {compose: true}", AWKWARD),
        (web("env_file: .env", "environment: {A: , B: '${A}'}"), AWKWARD),
    ],
)
def test_a_value_arrives_literally(secrets: Secrets, stack: str, value: str) -> None:
    FILE.write_text(stack)
    result = run_skep("-C", ".", "env", "set", "shop", f"A={value}")
    assert result.err == ""
    assert "run: skep -C . deploy shop" in result.out
    assert environment(secrets) == [f"A={value}", f"B={value}"]
    assert not PLAIN.exists()


def test_a_variable_is_read_from_input_listed_and_removed(secrets: Secrets, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"sesame\r\n")))
    assert run_skep("env", "set", "shop", "A").code == 0
    assert environment(secrets) == ["A=sesame"]
    assert "Unchanged" in run_skep("env", "set", "shop", "A=sesame").out
    assert run_skep("env", "shop").out == "A\n"
    assert run_skep("env", "unset", "shop", "A").code == 0
    assert environment(secrets) == []


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_plain_file_is_encrypted_and_its_old_content_kept(secrets: Secrets, encoding: str) -> None:
    FILE.write_text(web("env_file: .env", "environment: {C: '${NEW}'}"))
    old = "A=old\r\nB=ü".encode(encoding)
    PLAIN.write_bytes(old)
    assert "history" in run_skep("env", "set", "shop", "A=1", "NEW=2").out
    assert environment(secrets) == ["A=1", "B=ü", "C=2", "NEW=2"]
    assert [secrets.decrypt(file) for file in previous_files(secrets.folder, "shop@env")] == [old]
    assert not PLAIN.exists()


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("set shop B=1 A=$sesame", "needs quotes"),
        ("set shop A=sesame{{.Task.Slot}}", "template"),
        ("set shop A=\udcffsesame", "UTF-8"),
        ("set shop A sesame", "NAME=VALUE"),
        ("set shop sesame!", "a name"),
        ("set shop A=1 A=sesame", "once"),
        ("set shop COUNT=sesame", "replicas"),
        ("set shpo A=sesame", "shop"),
        ("set A=sesame B=1", "stack"),
        ("unset shop COUNT", "COUNT is not set"),
        ("unset shop CUONT", "COUNT"),
    ],
)
def test_a_refusal_changes_nothing_and_shows_no_value(secrets: Secrets, line: str, words: str) -> None:
    FILE.write_text(web("env_file: .env", "deploy: {replicas: '${COUNT}'}"))
    PLAIN.write_text("COUNT=2\n")
    before = contents(secrets.folder.path)
    result = run_skep("env", *line.split())
    assert result.code == 1
    assert words in result.err
    assert "sesame" not in result.err
    assert contents(secrets.folder.path) == before


@pytest.mark.parametrize("content", [b'B="open\n', b"A=1\rB=2\r", b"B=\xfc\n"])
def test_an_unclear_file_is_not_edited(secrets: Secrets, content: bytes) -> None:
    secrets.put("shop@env", content)
    assert "shop@env.age:1" in run_skep("env", "set", "shop", "A=2").err
    assert secrets.get("shop@env") == content


def test_neither_of_two_files_wins(secrets: Secrets) -> None:
    secrets.put("shop@env", b"A=1")
    PLAIN.write_text("B=1")
    assert "exists beside" in run_skep("env", "set", "shop", "C=1").err


def test_a_mounted_file_stays_plain() -> None:
    FILE.write_text(web("volumes: ['./.env:/app/.env:ro']"))
    PLAIN.write_text("B=1")
    assert run_skep("env", "set", "shop", "C=1").code == 1
    assert PLAIN.read_text() == "B=1"


def test_missing_variables_are_set_one_by_one() -> None:
    FILE.write_text(web("environment: {URL: '${A}${B}'}"))
    assert "correct the stack first" in run_skep("env", "set", "shop", "A=$x").err
    assert "cannot be deployed yet" in run_skep("env", "set", "shop", "A=1").err
    assert run_skep("env", "set", "shop", "B=2").err == ""


def test_only_a_variable_without_an_effect_is_unused(secrets: Secrets) -> None:
    FILE.write_text("services: {a: {image: 'a:${TAG:-1}'}, b: {image: b, profiles: [more]}}")
    assert change_variables(secrets, "shop", {"TAG": "1", "TGA": "2", "COMPOSE_PROFILES": "more"}).unused == ["TGA"]


def test_another_stack_that_reads_the_file_counts() -> None:
    FILE.write_text(web())
    Path("stacks/mail").mkdir()
    Path("stacks/mail/compose.yaml").write_text(web("env_file: ../shop/.env"))
    assert "skep deploy mail shop" in run_skep("env", "set", "shop", "A=1").out
    assert "needs quotes" in run_skep("env", "set", "shop", "A=$x").err


def test_simultaneous_changes_all_arrive(secrets: Secrets) -> None:
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda name: change_variables(secrets, "shop", {name: "1"}), "ABC"))
    assert environment(secrets) == ["A=1", "B=1", "C=1"]


@pytest.mark.parametrize("line", ["shop A=1", "shop set A=1"])
def test_a_guessed_order_of_words_gets_the_right_one(line: str) -> None:
    assert "skep env set STACK NAME=VALUE" in run_skep("env", *line.split()).err


def test_a_new_folder_is_sent_to_its_first_install(secrets: Secrets) -> None:
    secrets.folder.save_marker(replace(secrets.folder.marker, swarm_id=""))
    assert "run: skep install" in run_skep("env", "set", "shop", "A=1").out
