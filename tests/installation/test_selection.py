"""-C and SKEP_FOLDER select an installation from any directory."""

import json
from contextlib import closing
from pathlib import Path

import pytest

from skep.cli.errors import CommandError
from skep.cli.find_server import find_client
from skep.cli.output import emit, say, tell
from skep.installation.folder import Folder
from skep.installation.selection import FOLDER_FLAG, site_command
from tests.cli.shell import run_skep
from tests.installation.folders import make_folder, use_home


@pytest.fixture(autouse=True)
def sites(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The installations a/prod and b/prod, each with a secret that names it."""
    for name in "ab":
        (tmp_path / name).mkdir()
        make_folder(tmp_path / name).put(f"of-{name}", b"A=1")
    use_home(tmp_path / "a", monkeypatch)
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("directory", "variable", "line"),
    [
        (".", "", "-C a/prod secret ls"),
        (".", "", "secret ls --folder a/prod"),
        (".", "a/prod", "secret ls"),
        (".", "b/prod", "-C a/prod secret ls"),
        ("b/prod", "", "-C ../../a/prod secret ls"),
        ("a/prod", "../../b/prod", "secret ls"),
    ],
)
def test_the_flag_wins_then_the_directory_then_the_variable(
    monkeypatch: pytest.MonkeyPatch, directory: str, variable: str, line: str
) -> None:
    monkeypatch.chdir(directory)
    monkeypatch.setenv("SKEP_FOLDER", variable)
    assert "of-a" in run_skep(*line.split()).out


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("-C a secret ls", "-C must name"),
        ("secret ls", "SKEP_FOLDER must name"),
        ("--folder= secret ls", "empty"),
        ("-C a/prod secret ls -C b/prod", "not both"),
        ("-C a/prod install b/prod --dry-run", "not both"),
    ],
)
def test_a_wrong_folder_leads_to_no_other(monkeypatch: pytest.MonkeyPatch, line: str, words: str) -> None:
    monkeypatch.setenv("SKEP_FOLDER", "missing")
    result = run_skep(*line.split())
    assert result.code != 0
    assert words in result.err


def test_the_flag_overrides_variables_that_name_a_server(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FOLDER_FLAG, "path", "a/prod")
    with closing(find_client({}, {"SKEP_SERVER": "unix://other"})) as client:
        assert client.installation == "prod"


def test_other_paths_stay_relative_to_the_working_directory() -> None:
    Path("stack.yml").write_text("services: {web: {image: web, env_file: a/prod/secrets/of-a.age}}")
    assert "A=1" in run_skep("-C", "a/prod", "stack", "render", "-c", "stack.yml", "shop").out


@pytest.mark.parametrize(
    ("message", "shown"),
    [
        ("`skep stack rm a` or `skep ps`", "`skep -C 'my site' stack rm a` or `skep -C 'my site' ps`"),
        ("To delete it, run: skep volume rm a", "To delete it, run: skep -C 'my site' volume rm a"),
        ("`skep stack deploy -c stacks/a a`", "`skep -C 'my site' stack deploy -c 'my site'/stacks/a a`"),
        ("skep waits: `skep init`, `skep -C b ps`", "skep waits: `skep init`, `skep -C b ps`"),
    ],
)
def test_suggested_commands_get_the_flag_but_data_does_not(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], message: str, shown: str
) -> None:
    monkeypatch.setattr(FOLDER_FLAG, "path", "my site")
    say(message)
    emit(message, "json", list)
    tell(message)
    CommandError(message).show()
    printed = capsys.readouterr()
    assert printed.out.splitlines() == [shown, json.dumps(message)]
    assert printed.err.splitlines() == [shown, f"skep: {shown}"]


def test_advice_does_not_lead_to_the_site_of_the_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SKEP_FOLDER", "b/prod")
    assert "`skep -C a/prod install`" in run_skep("deploy", "-C", "a/prod").err


@pytest.mark.parametrize(("variable", "command"), [("b/prod", "skep -C a/prod ps"), ("a/prod", "skep ps")])
def test_a_folder_argument_is_repeated_if_another_site_is_selected(
    monkeypatch: pytest.MonkeyPatch, variable: str, command: str
) -> None:
    monkeypatch.setenv("SKEP_FOLDER", variable)
    monkeypatch.setattr(FOLDER_FLAG, "path", None)
    Folder.open("a/prod")
    assert site_command("skep ps") == command
