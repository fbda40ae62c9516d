"""Whole files of variables: their import, a stack's other files, and the mix-ups of a file with a value."""

import io
from pathlib import Path
from unittest.mock import patch

import pytest

from skep.installation import stack_env
from skep.installation.secrets import Secrets
from tests.cli.shell import Result, run_skep
from tests.installation.folders import contents
from tests.installation.test_env_command import FILE, environment, secrets
from tests.specs.compose.reading import web

__all__ = ["secrets"]

COMPOSE = "x-skep: {compose: true}"
TEXT = '# why\nexport A="ü #1"\nB=${A}x # why\nC=\'$y\'\n\nD="1\n2"\nE=\n'


def piped(content: bytes, *words: str) -> Result:
    with patch("sys.stdin", io.TextIOWrapper(io.BytesIO(content))):
        return run_skep(*words)


@pytest.mark.parametrize(("source", "encoding", "end"), [("-", "utf-16", "\r\n"), ("../prod.env", "utf-8-sig", "\n")])
def test_an_import_follows_compose_and_removes_nothing(secrets: Secrets, source: str, encoding: str, end: str) -> None:
    FILE.write_text(web("env_file: .env") + COMPOSE)
    secrets.put("shop@env", b"A=old\nKEPT=1\n")
    content = TEXT.replace("\n", end).encode(encoding)
    Path("../prod.env").write_bytes(content)
    assert piped(content if source == "-" else b"", "env", "import", "shop", source).err == ""
    assert environment(secrets) == ["A=ü #1", "B=ü #1x", "C=$y", "D=1\n2", "E=", "KEPT=1"]


@pytest.mark.parametrize(
    ("line", "content", "advice"),
    [
        ("env import shop -", b"A=1\nB=pa$sesame\n", "input:2"),
        ("env import shop -", b"A=1\nsesame\n", "input:2"),
        ("env import shop -", b"A=1\nB='sesame\n", "input:2"),
        ("env import shop -", b"A=1\nB=\xfcsesame\n", "UTF-8"),
        ("env import shop -", b"# sesame\n", "no variables"),
        ("env import shop missing", b"", "missing"),
        ("env set shop A=1\nB=sesame", b"", "env import"),
        ("env set shop A=1\nB=", b"", "env import"),
        ("env set shop A=1\r B=sesame\r", b"", "env import"),
        ("env set shop A=1 B='sesame'", b"", "env import"),
        ("env set shop A=sesame B=${A}", b"", "env import"),
        ("env set shop prod.env", b"A=sesame\n", "env import"),
        ("env set shop ALL", b"A=1\r\nB=sesame\r\n", "env import"),
        ("env set shop A", b"A=sesame\n", "env import"),
        ("env set shop X=sesame", b"", "--file secrets/web.age"),
        ("env unset shop X", b"", "--file secrets/web.age"),
        ("env set shop --file wbe X=sesame", b"", "secrets/web.age"),
        ("env set shop --file web X=1\nsesame", b"", "several lines"),
        ("secret set shop@env --replace", b"sesame\n", "env set shop NAME"),
        ("secret set shop@env --replace --raw", b"sesame==", "env set shop NAME"),
        ("secret set shop@env --replace", b"A=sesame\n", "erase B"),
        ("secret set web --replace", b"sesame\n", "--file web"),
    ],
)
def test_a_slip_changes_nothing_and_shows_no_value(secrets: Secrets, line: str, content: bytes, advice: str) -> None:
    FILE.write_text(web("env_file: [.env, ../../secrets/web.age]") + COMPOSE)
    secrets.put("shop@env", b"A=0\nB=0\n")
    secrets.put("web", b"X=0\nY=0\n")
    before = contents(secrets.folder.path)
    result = piped(content, *line.split(" "))
    assert result.code == 1
    assert advice in result.err
    assert "sesame" not in result.err
    assert contents(secrets.folder.path) == before


@pytest.mark.parametrize("value", ["-----BEGIN KEY-----\nabc\nQAB=\n-----END KEY-----", "ab\ncd==", "Server=db;User=a"])
def test_a_key_or_a_connection_string_is_one_value(secrets: Secrets, value: str) -> None:
    FILE.write_text(web("env_file: .env") + COMPOSE)
    run_skep("env", "set", "shop", f"A={value}")
    piped(value.encode(), "env", "set", "shop", "B")
    assert environment(secrets) == [f"A={value}", f"B={value}"]


def test_the_way_back_to_a_previous_file_names_its_losses(secrets: Secrets) -> None:
    secrets.put("shop@env", b"A=1\nB=2\n")
    assert "no longer has B" in piped(b"A=1\n", "secret", "set", "shop@env", "--replace", "--raw").err
    assert environment(secrets) == ["A=1"]


def test_a_new_key_advises_to_change_single_variables(secrets: Secrets) -> None:
    secrets.put("shop@env", b"A=1\n")
    assert "shop@env, with `skep env set shop NAME`" in run_skep("secret", "rotate-key", "--yes").out


@pytest.mark.parametrize(
    ("path", "word", "more"),
    [(".env.prod", ".env.prod", ""), (".env.prod", ".env.prod", COMPOSE), ("../../secrets/web.age", "web", COMPOSE)],
)
def test_another_env_file_is_edited_in_its_own_format(secrets: Secrets, path: str, word: str, more: str) -> None:
    FILE.write_text(web(f"env_file: {path}") + more)
    FILE.with_name(".env.prod").write_text("A=1\nB=2\nC=3")
    secrets.put("web", b"A=1\nB=2\nC=3")
    assert "--file" in run_skep("env", "shop").err
    result = run_skep("env", "set", "shop", "--file", word, "A=$x #'")
    assert ("not encrypted" in result.err) == (word != "web")
    run_skep("env", "unset", "shop", "--file", word, "B")
    assert run_skep("env", "shop", "--file", word).out == "A\nC\n"
    assert environment(secrets) == ["A=$x #'", "C=3"]


def test_a_second_file_with_the_variable_is_named(secrets: Secrets) -> None:
    FILE.write_text(web("env_file: ../../secrets/web.age", "environment: {B: '${A:-1}'}"))
    secrets.put("web", b"A=1\n")
    assert "--file secrets/web.age" in run_skep("env", "set", "shop", "A=2").err


@pytest.mark.parametrize(("stack", "unused"), [(web(), 30), (web("volumes: ['./.env:/app/.env:ro']"), 0)])
def test_many_variables_cost_no_more_readings_than_one(secrets: Secrets, stack: str, unused: int) -> None:
    FILE.write_text(stack)
    with patch.object(stack_env, "read_folder", wraps=stack_env.read_folder) as reader:
        change = stack_env.change_variables(secrets, "shop", {f"V{number}": "1" for number in range(30)})
    assert (len(change.unused), reader.call_count) == (unused, 3)


def test_the_list_of_an_unreadable_stack_says_what_it_may_lack(secrets: Secrets) -> None:
    FILE.write_text(web("env_file: ../../secrets/web.age", "imgae: web"))
    secrets.put("web", b"A=1\n")
    result = run_skep("env", "shop")
    assert result.code == 0
    assert "may have variables in other files" in result.err
    assert "imgae" in result.err
    assert "has no variables" not in result.err
