"""`skep stack render`, and how the command line finds stack files."""

import json
import subprocess
from pathlib import Path

import pytest

from skep.cli.inputs.stack_files import is_stack_file
from skep.cli.inputs.stack_reader import load_stack
from skep.cli.terminal.errors import CommandError
from tests.cli.shell import PROGRAM, Result
from tests.specs.compose.reading import container, web


def _render(folder: Path, *words: str, stdin: str) -> Result:
    command = [*PROGRAM, "stack", "render", *words]
    run = subprocess.run(command, cwd=folder, input=stdin, text=True, capture_output=True, timeout=60, check=False)
    return Result(run.returncode, run.stdout, run.stderr)


def test_render_prints_requests_and_warns_on_stderr(tmp_path: Path) -> None:
    (tmp_path / "stack.yml").write_text(web("profiles: [dev]") + "secrets: {key: {environment: SHOP_KEY}}")
    (tmp_path / "dev.env").write_text("SHOP_KEY=hi")
    result = _render(tmp_path, "-c", ".,-", "--env-file", "dev.env", "--profile", "dev", "shop", stdin=web("build: ."))
    requests = json.loads(result.out)
    assert list(requests) == ["networks", "configs", "secrets", "services"]
    assert (result.code, requests["services"][0]["Name"], requests["secrets"][0]["Data"]) == (0, "shop_web", "aGk=")
    assert result.err.startswith("skep: warning: standard input:4: services.web.build: ignored")


def test_render_lists_errors_without_terminal_escapes(tmp_path: Path) -> None:
    result = _render(tmp_path, "-c", "-", "-c", "missing.yml", "shop", stdin=web('"\\e[2J": 1'))
    assert (result.code, result.out) == (1, "")
    assert result.err.splitlines() == [
        "skep: 2 errors:",
        "can't read missing.yml: No such file or directory",
        "standard input:4: services.web. [2J: unknown key",
    ]


def test_directory_stands_for_one_stack_file(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "prometheus.yml").write_text("global: {}")
    with pytest.raises(CommandError, match="no stack file"):
        load_stack([str(tmp_path)], "st")
    (tmp_path / "a.yml").write_text(web("user: a"))
    assert container(load_stack([str(tmp_path)], "st"))["User"] == "a"
    (tmp_path / "compose.override.yaml").write_text(web("user: b"))
    with pytest.raises(CommandError, match="several stack files"):
        load_stack([str(tmp_path)], "st")
    (tmp_path / "compose.yaml").write_text(web("user: c"))
    assert container(load_stack([str(tmp_path)], "st"))["User"] == "c"
    assert "to merge compose.override.yaml as well" in capsys.readouterr().err


def test_bind_mounts_keep_a_linked_working_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "current").symlink_to(tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PWD", str(tmp_path / "current"))
    stack = load_stack(["-"], "st", stdin=web("volumes: ['./data:/data']").encode())
    assert container(stack)["Mounts"][0]["Source"] == str(tmp_path / "current" / "data")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("\ufeffservices:\r\n", True),
        ("# comment\n---\n  version: '3'\n  'services': [", True),
        ("include: [a.yml]", True),
        ('{"x-a": {"b": "}"}, "services": {}}', True),
        ("Name: web\nLabels:\n  services: a", False),
        ('{"Name": "services:", "Labels": {\n"services": "a"}}', False),
        ("", False),
    ],
)
def test_stack_files_are_told_from_specs(text: str, expected: bool) -> None:
    assert is_stack_file(text) is expected
