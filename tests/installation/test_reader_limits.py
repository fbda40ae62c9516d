"""Folders that are large, wrong or odd: each command ends, and names one way out."""

import gzip
import json
import os
import re
import threading
from pathlib import Path
from unittest.mock import patch

import pytest

from skep.cli.install.stacks.server import files_of
from skep.installation.secrets import Secrets
from skep.installation.stack_env import change_variables
from skep.installation.stack_files import read_stacks
from skep.model.errors import InvalidError
from skep.specs.compose import folder
from skep.specs.compose.folder import FolderStack
from skep.specs.compose.report import Report
from skep.specs.compose.yaml_tree import parse, scalars_in
from skep.specs.stack_size import STACK_BYTES_MAX
from tests.cli.shell import run_skep
from tests.installation.folders import make_folder, use_home

KIB = 1024
INIT = "./init.sql:/docker-entrypoint-initdb.d/init.sql:ro"
ROWS = b"".join(b"INSERT INTO t VALUES (%d);\n" % number for number in range(50_000))


@pytest.fixture(autouse=True)
def secrets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Secrets:
    secrets = make_folder(tmp_path)
    use_home(tmp_path, monkeypatch)
    monkeypatch.chdir(secrets.folder.path)
    return secrets


def write(name: str, files: dict[str, bytes] | None = None, count: int = 1, **service: object) -> Path:
    """A stack with `count` equal services."""
    home = Path("stacks", name)
    services = {f"web{number}": {"image": "web:1", "restart": "always", **service} for number in range(count)}
    stack = {"x-skep": {"compose": True}, "services": services}
    for path, content in {"compose.yaml": json.dumps(stack).encode(), **(files or {})}.items():
        (home / path).parent.mkdir(parents=True, exist_ok=True)
        (home / path).write_bytes(content)
    return home


def read(secrets: Secrets) -> FolderStack:
    return read_stacks(secrets.folder, secrets)[0]


def fault(secrets: Secrets) -> str:
    with pytest.raises(InvalidError) as raised:
        read(secrets)
    [only] = raised.value.faults
    return only.message


def fed_pipe(path: str, content: str) -> str:
    os.mkfifo(path)
    threading.Thread(target=Path(path).write_text, args=[content], daemon=True).start()
    return path


# --- Hangs


def test_a_pipe_in_one_stack_blocks_no_other(secrets: Secrets) -> None:
    os.mkfifo(write("a") / ".env")
    write("b")
    assert run_skep("env", "set", "b", "A=1").code == 0
    assert "it is a named pipe" in fault(secrets)


@pytest.mark.parametrize(
    ("pipe", "command"),
    [
        ("stacks/a/.env", "env ls a"),
        ("stacks/a/.env", "env set a A=1"),
        ("stacks/a/.env", "secret encrypt-env a"),
        ("stacks/a/.env", "stack render -c stacks/a/compose.yaml a"),
        ("stacks/a/compose.yaml", "env set a A=a$b"),
        ("stacks/a/conf/a", "stack render -c stacks/a/compose.yaml a"),
        ("secrets/a@env.age", "env ls a"),
        ("skep.toml", "add b ."),
    ],
)
def test_a_pipe_in_the_folder_is_refused(pipe: str, command: str) -> None:
    write("a", {"conf/a": b"a"}, volumes=["./conf:/conf:ro"])
    Path(pipe).unlink(missing_ok=True)
    os.mkfifo(pipe)
    result = run_skep(*command.split())
    assert result.code != 0
    assert "named pipe" in result.err


def test_a_pipe_on_the_command_line_is_read() -> None:
    write("a", environment={"A": "${A}"})
    assert run_skep("env", "import", "a", fed_pipe("../import", "A=1\n")).code == 0
    file = fed_pipe("../stack", "services: {web: {image: 'web:${TAG}'}}")
    assert "web:7" in run_skep("stack", "render", "-c", file, "--env-file", fed_pipe("../env", "TAG=7"), "a").out


def test_nested_aliases_are_never_expanded() -> None:
    lines = ["a0: &a0 [80]", *(f"a{at + 1}: &a{at + 1} [{f'*a{at}, ' * 9}81]" for at in range(30))]
    root = parse("\n".join(lines), "f", Report())
    assert root and isinstance(root.value, dict)
    assert scalars_in(root.value["a30"]) == ["81"]
    assert "[" not in repr(root.value["a1"])


def test_add_expands_no_aliases_in_expose() -> None:
    lines = ["x-0: &a0 [80]", *(f"x-{at + 1}: &a{at + 1} [{f'*a{at}, ' * 9}]" for at in range(12))]
    text = "\n".join([*lines, "services: {web: {image: web, expose: [*a12, 8000]}}"])
    write("../../shop", {"compose.yaml": text.encode()})
    assert run_skep("add", "shop", "../shop", "--domain", "shop.example.org").code == 0


def test_add_names_a_way_for_a_large_init_script() -> None:
    write("../../shop", {"init.sql": ROWS}, volumes=[INIT])
    assert "run `gzip` on it" in run_skep("add", "shop", "../shop").err


def test_a_change_reads_again_only_the_stacks_that_use_the_file(secrets: Secrets) -> None:
    write("a", environment={"A": "${A:-0}"})
    write("b", env_file=[{"path": "../a/.env", "required": False}])
    write("c")
    with patch.object(folder, "read_stack", wraps=folder.read_stack) as reader:
        change = change_variables(secrets, "a", {"A": "1"})
    assert change.stacks == ["a", "b"]
    assert [call.args[1] for call in reader.call_args_list] == ["a", "b", "c", "a", "b"]


@pytest.mark.parametrize("command", ["env ls a", "stack render -c stacks/a/compose.yaml a"])
def test_a_file_with_thousands_of_bad_lines_gets_one_error(command: str) -> None:
    write("a", {".env": b"no variable\n" * 7000}, env_file=".env")
    result = run_skep(*command.split())
    assert result.code != 0
    assert result.err.count("expected NAME=VALUE") == 1


# --- Limits


def test_services_that_share_a_folder_count_its_files_once(secrets: Secrets) -> None:
    write("a", {f"conf/{number}": b"a" for number in range(50)}, count=25, volumes=["./conf:/conf:ro"])
    assert len(read(secrets).spec.contents.configs) == 50


@pytest.mark.slow
def test_a_stack_that_the_server_would_refuse_is_refused_here(secrets: Secrets) -> None:
    files = {f"conf/{number}": b"a" * 999 * KIB for number in range(12)}
    write("a", {**files, "conf/last": b"a" * 280 * KIB}, volumes=["./conf:/conf:ro"])
    assert 0 < STACK_BYTES_MAX - len(json.dumps({"files": files_of([read(secrets)])})) < 32 * KIB
    write("a", {"conf/last": b"a" * 300 * KIB}, volumes=["./conf:/conf:ro"])
    assert "too large to send: its configs and secrets have 12.0 MiB" in fault(secrets)


def test_the_git_folder_of_settings_is_no_obstacle(secrets: Secrets) -> None:
    objects = {f"conf/.git/objects/{number}": b"a" for number in range(60)}
    write("a", {"conf/a": b"a", **objects}, volumes=["./conf:/conf:ro"])
    stack = read(secrets)
    assert ([config.name for config in stack.spec.contents.configs], stack.stack.warnings) == (["a_path.conf.a"], ())


def test_a_small_git_folder_that_services_have_stays_with_a_warning(secrets: Secrets) -> None:
    write("a", {"conf/a": b"a", "conf/.git/HEAD": b"a"}, volumes=["./conf:/conf:ro"])
    stack = read(secrets)
    assert len(stack.spec.contents.configs) == 2
    assert [warning.message.partition(":")[0] for warning in stack.stack.warnings] == ["delete ./conf/.git"]


def test_add_copies_no_git_folder() -> None:
    write("../../shop", {"conf/a": b"a", "conf/.git/HEAD": b"a", "conf/b/.git": b"a"}, volumes=["./conf:/conf:ro"])
    assert run_skep("add", "shop", "../shop", "--mount", "conf=settings").code == 0
    assert [path.name for path in Path("stacks/shop/conf").rglob("*")] == ["a"]


@pytest.mark.parametrize("size", [1000 * KIB, len(ROWS)])
def test_a_large_init_script_fits_when_it_is_compressed(secrets: Secrets, size: int) -> None:
    write("a", {"init.sql": ROWS[:size]}, volumes=[INIT])
    assert "run `gzip` on it, and add `.gz` to both paths of the mount" in fault(secrets)
    write("a", {"init.sql.gz": gzip.compress(ROWS)}, volumes=[INIT.replace(".sql", ".sql.gz")])
    [config] = read(secrets).spec.contents.configs
    assert gzip.decompress(config.content or b"") == ROWS


@pytest.mark.parametrize(
    ("mount", "copy"), [("./db/a:/srv/a", '["./db/a", "/srv/a"]'), ("./db:/srv", '["./db", "/srv"]')]
)
def test_a_large_file_goes_into_the_image(secrets: Secrets, mount: str, copy: str) -> None:
    home = write("a", {"db/a": ROWS}, volumes=[mount])
    [build] = re.findall(r"`(build: .*?)`", fault(secrets))
    (home / "compose.yaml").write_text(f"services: {{db: {{{build}}}}}")
    assert read(secrets).stack.builds[0].keys == {
        "context": "stacks/a",
        "dockerfile_inline": f"FROM web:1\nCOPY {copy}",
    }
