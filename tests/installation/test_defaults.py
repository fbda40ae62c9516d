"""The old and the new defaults, on each way from a stack file to a request."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from skep.cli.inputs.stack_reader import load_stack
from skep.installation.folder import Folder
from skep.installation.secrets import Secrets
from skep.installation.stack_files import read_stacks
from skep.model.defaults import NEW_DEFAULTS, OLD_DEFAULTS, Defaults
from skep.specs.canonical import from_json, to_json
from skep.specs.compose.folder import FolderStack
from skep.specs.stack import request_text
from skep.specs.stack_service import workload_of
from tests.cli.shell import run_skep
from tests.installation.folders import contents, make_folder, make_old, use_home
from tests.specs.compose.reading import web

FILE = Path("prod/stacks/shop/compose.yaml")
MARKER = Path("prod/installation.json")
SERVICES = web("volumes: [data:/data]", "ports: ['80:80']")


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Folder:
    """No ssh can be found."""
    use_home(tmp_path, monkeypatch)
    monkeypatch.setenv("PATH", str(tmp_path))
    folder = make_folder(tmp_path).folder
    FILE.parent.mkdir()
    FILE.write_text(SERVICES + "volumes: {data: }")
    return folder


def write_policies(of_stack: str, of_volume: str) -> None:
    FILE.write_text(f"{SERVICES}x-skep:\n  backup: {of_stack}\nvolumes:\n  data:\n    x-skep: {{backup: {of_volume}}}")


def read(defaults: Defaults) -> FolderStack:
    folder = Folder.at("prod")
    folder.marker = replace(folder.marker, defaults=defaults)
    return read_stacks(folder, Secrets.unlock(folder))[0]


def test_a_new_folder_has_the_switch_and_format_3() -> None:
    marker = json.loads(MARKER.read_text())
    assert marker["defaults"] == "0.6"
    assert marker["format"] == 3


def test_the_old_defaults_are_written_nowhere(folder: Folder) -> None:
    make_old(folder)
    assert "defaults" not in MARKER.read_text()
    assert "Defaults" not in request_text(read(OLD_DEFAULTS).spec)


@pytest.mark.parametrize(
    ("defaults", "policy", "while_", "before_release"),
    [
        (OLD_DEFAULTS, "offsite", "stopped", "without-stop"),
        (OLD_DEFAULTS, "{to: offsite}", "stopped", False),
        (NEW_DEFAULTS, "offsite", "frozen", "auto"),
        (NEW_DEFAULTS, "{to: offsite}", "frozen", False),
    ],
)
def test_each_form_of_backup_has_them(defaults: Defaults, policy: str, while_: str, before_release: object) -> None:
    write_policies(policy, policy)
    found = read(defaults).spec.contents
    assert [policy.while_ for policy in found.policies.values()] == [while_, while_]
    assert found.backup.before_release == before_release


@pytest.mark.parametrize("defaults", [OLD_DEFAULTS, NEW_DEFAULTS])
@pytest.mark.parametrize(("while_", "before_release"), [("frozen", "auto"), ("stopped", "without-stop")])
def test_written_values_win_and_are_stored(defaults: Defaults, while_: str, before_release: str) -> None:
    write_policies(f"{{to: a, while: {while_}, before_release: {before_release}}}", f"{{to: b, while: {while_}}}")
    stored = from_json(to_json(read(defaults).spec)).contents
    assert stored.defaults == defaults
    assert stored.backup.while_ == while_
    assert stored.backup.before_release == before_release
    workload = from_json(to_json(workload_of(stored.services[0], "shop", "")))
    assert workload.mounts[0].backup.while_ == while_


def test_a_file_without_x_skep_renders_the_same() -> None:
    assert replace(read(NEW_DEFAULTS).spec.contents, defaults=OLD_DEFAULTS) == read(OLD_DEFAULTS).spec.contents


@pytest.mark.parametrize(
    ("directory", "path", "defaults"),
    [
        (".", str(FILE), NEW_DEFAULTS),
        (".", "link/compose.yaml", NEW_DEFAULTS),
        (".", "-", OLD_DEFAULTS),
        ("prod", "-", NEW_DEFAULTS),
        ("prod", "stacks/shop", NEW_DEFAULTS),
        ("prod", "beside.yaml", NEW_DEFAULTS),
        ("prod", "../outside.yaml", OLD_DEFAULTS),
        ("prod/stacks/shop", "compose.yaml", NEW_DEFAULTS),
    ],
)
def test_the_place_of_the_file_decides(
    monkeypatch: pytest.MonkeyPatch, directory: str, path: str, defaults: Defaults
) -> None:
    for name in ("outside.yaml", "prod/beside.yaml"):
        Path(name).write_text(web())
    Path("link").symlink_to(FILE.parent)
    monkeypatch.chdir(directory)
    assert load_stack([path], "shop", stdin=web().encode()).contents.defaults == defaults


@pytest.mark.parametrize("value", ["0.6", '"0.7"', "null", "true", "[]"])
def test_unknown_defaults_are_refused(value: str) -> None:
    MARKER.write_text(MARKER.read_text().replace('"0.6"', value))
    result = run_skep("stack", "render", "-c", str(FILE), "shop")
    assert result.code == 1
    assert 'installation.json: defaults: must be "0.6"' in result.err


@pytest.mark.parametrize(("flag", "told"), [("--yes", "OpenSSH"), ("--restore", "Rebuild the site first")])
def test_a_refused_switch_leaves_the_folder_alone(folder: Folder, flag: str, told: str) -> None:
    make_old(folder)
    before = contents(folder.path)
    assert told in run_skep("install", "prod", "--new-defaults", flag).err
    assert contents(folder.path) == before
