"""Every reader of users' files takes UTF-16, and refuses a misplaced no-break space."""

import json
from pathlib import Path
from typing import Any

import pytest

from skep.cli.connection.find_server import socket_path
from skep.cli.inputs.spec_files import read_files
from skep.cli.inputs.stack_reader import load_stack
from skep.cli.terminal.errors import CommandError
from skep.infrakit.cli import log
from skep.infrakit.cli.documents import read_document
from skep.model.errors import InvalidError
from skep.settings import load
from skep.specs.parse import SourceFile, parse
from tests.api.front_double import FrontDouble
from tests.api.running import running

ENCODINGS = ["utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"]
SPEC = '{"Name": "web", "Image": "web:1", "Count": 2, "Env": ["A=é\xa0!"]}'
STACK = "services:\n  web:\n    image: web:${TAG}\n"


def image_of_stack(folder: Path) -> str:
    body: Any = load_stack([str(folder)], "shop").contents.services[0].body
    return str(body["TaskTemplate"]["ContainerSpec"]["Image"])


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_files_are_read_in_each_encoding(tmp_path: Path, encoding: str) -> None:
    texts = {"web.json": SPEC, "skep.toml": 'socket = "/run/é"\r\n', "any.yml": STACK, ".env": "TAG=7\r\n"}
    for name, text in texts.items():
        (tmp_path / name).write_bytes(text.encode(encoding))
    assert read_files([str(tmp_path / "web.json")])[0]["text"] == SPEC
    assert read_document(str(tmp_path / "web.json")) == SPEC
    assert str(load({"state_dir": str(tmp_path)}, {}).socket) == socket_path(None, str(tmp_path), {}) == "/run/é"
    assert image_of_stack(tmp_path) == "web:7"


def test_submit_takes_utf_16(tmp_path: Path) -> None:
    with running(FrontDouble(), tmp_path / "s") as server:
        assert server.request("POST", "/submit", SPEC.encode("utf-16"))[1]["key"] == "workload/web"


def test_a_truncated_utf_16_file_is_refused_as_such(tmp_path: Path) -> None:
    (tmp_path / "web.json").write_bytes(SPEC.encode("utf-16")[:-1])
    with pytest.raises(CommandError, match="is not UTF-16 text: truncated"):
        read_files([str(tmp_path / "web.json")])


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.yaml", "Name: web\nLabels:\n  \xa0\xa0team: a\nImage: web:1\n"),
        ("a.yaml", "Name: web\nEnv:\n  -\xa0A=b\nImage: web:1\n"),
        ("a.yaml", "Name: web\nEnv:\n  - A=b\u202f# a comment\nImage: web:1\n"),
        ("a.yaml", "Name: web\nEnv:\n  - A=b\xa0\nImage: web:1\n"),
    ],
)
def test_a_misplaced_no_break_space_is_named_with_its_line(tmp_path: Path, name: str, text: str) -> None:
    named = r"(:3: |line 3[:,] )replace the no-break space with a space"
    with pytest.raises(InvalidError, match=named):
        parse([SourceFile(name, text)])
    (tmp_path / name).write_text(text)
    with pytest.raises(log.FatalError, match=named):
        read_document(str(tmp_path / name))


@pytest.mark.parametrize(
    ("name", "text"),
    [("a.yaml", "Name: web\nImage:\xa0web:1\nCount: 1\n"), ("a.json", '{"Name": "web",\n"Image":\n\xa0"web:1"}')],
)
def test_a_no_break_space_that_breaks_the_syntax_gets_the_parsers_error(name: str, text: str) -> None:
    with pytest.raises(InvalidError, match=rf"{name}:3: (invalid YAML|this is not JSON)"):
        parse([SourceFile(name, text)])


def test_no_break_spaces_in_text_are_kept() -> None:
    text = 'Name: web # a\xa0\nImage: web:1\nCount: 1\nEnv:\n  - A=10\xa0km\n  - "B=\xa0"\n'
    as_json = json.dumps({"Name": "web", "Image": "web:1", "Count": 1, "Env": ["A=10\xa0km", "B=\xa0"]})
    assert parse([SourceFile("a.yaml", text)])[0].spec == parse([SourceFile("a.json", as_json)])[0].spec


def test_settings_name_the_line_of_a_no_break_space(tmp_path: Path) -> None:
    (tmp_path / "skep.toml").write_text('# a\xa0\nsocket\xa0= "/run/s"\n')
    with pytest.raises(InvalidError, match=r"is not TOML: .*line 2"):
        load({"state_dir": str(tmp_path)}, {})
    with pytest.raises(CommandError, match=r"is not TOML: .*line 2"):
        socket_path(None, str(tmp_path), {})


def test_stack_files_name_a_no_break_space_and_dotenv_skips_it(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text('\xa0export\xa0TAG\xa0=\xa0"7"\xa0# a comment\n')
    (tmp_path / "stack.yml").write_text(STACK)
    assert image_of_stack(tmp_path) == "web:7"
    (tmp_path / "stack.yml").write_text(STACK + "    environment:\n      \xa0\xa0A: b\n")
    with pytest.raises((CommandError, InvalidError), match=r"stack.yml:5: replace the no-break space"):
        load_stack([str(tmp_path)], "shop")
