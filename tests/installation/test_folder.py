"""The marker and machines.yaml, and a stored folder that every later release must open."""

import json
import os
import re
import time
from dataclasses import replace
from pathlib import Path

import pytest

from skep.installation.certificates import InstalledCertificates
from skep.installation.folder import Folder
from skep.installation.marker import FORMAT, MARKER_FILE
from skep.installation.secrets import STORE_KEY, Secrets, previous_files
from skep.installation.server_settings import read_settings
from skep.installation.stack_files import read_stacks
from skep.model.errors import InvalidError, NotFoundError, RefusedError
from skep.specs.endpoints import SshTarget
from tests.installation.folders import make_folder

SAMPLES = Path(__file__).parents[1] / "data" / "folders"


@pytest.fixture
def folder(tmp_path: Path) -> Folder:
    return make_folder(tmp_path, managers=1, workers=1).folder


def edit(path: Path, old: str, new: str) -> None:
    path.write_text(path.read_text().replace(old, new, 1))


@pytest.mark.parametrize("number", range(1, FORMAT + 1))
def test_the_sample_of_each_format_opens(number: int) -> None:
    folder = Folder.open(SAMPLES / f"format-{number}")
    assert (folder.marker.name, folder.marker.swarm_id, folder.marker.serial) == ("prod", "s" * 25, 7)
    assert [(host.address, host.role, host.group, host.target) for host in folder.hosts()] == [
        ("192.0.2.11", "manager", "prod", SshTarget("a.example.org", "admin", 2222)),
        ("192.0.2.12", "worker", "workers", SshTarget("192.0.2.12", "root")),
    ]
    secrets = Secrets.unlock(folder, {"XDG_CONFIG_HOME": str(SAMPLES)})
    names = [name for name in secrets.names() if not name.endswith("@env")]
    assert (names, secrets.get("password")) == (["password", STORE_KEY], b"new")
    assert [secrets.decrypt(path) for path in previous_files(folder, "password")] == [b"old"]
    assert read_settings(folder, secrets).server_files("192.0.2.11", is_shared=True).files
    assert len(read_stacks(folder, secrets)) == 1
    assert secrets.key.digest(b"text") == "cc599c8a9a90903e0c230342532c0e8cd498401d3150220a53250e38b12c53d2"


def test_the_commented_settings_are_valid(tmp_path: Path) -> None:
    secrets = make_folder(tmp_path)
    InstalledCertificates(secrets).make_ca(time.time(), days=365)
    path = secrets.folder.settings_path
    path.write_text(re.sub(r"(?m)^# (?=\[|\w+ = )", "", path.read_text().partition("# [source]")[0]))
    assert "tls_listen" in read_settings(secrets.folder, secrets).names


def test_a_saved_marker_is_found_from_below(folder: Folder) -> None:
    folder.save_marker(replace(folder.marker, swarm_id="abc", serial=2))
    found = Folder.find(folder.stacks_path)
    assert found and (found.path, found.marker, found.marker.serial) == (folder.path, folder.marker, 2)
    assert Folder.find(folder.path.parent) is None
    with pytest.raises(NotFoundError, match="skep init"):
        Folder.open(folder.stacks_path)


@pytest.mark.parametrize("text", ['{"format": 1, "name": "other"}', "[]", "// not JSON", ""])
def test_another_programs_file_is_no_marker(tmp_path: Path, text: str) -> None:
    (tmp_path / MARKER_FILE).write_text(text)
    assert Folder.find(tmp_path) is None


def test_another_users_marker_in_a_shared_directory_is_ignored(folder: Folder) -> None:
    os.chown(folder.path / MARKER_FILE, 65534, 65534)
    assert Folder.find(folder.stacks_path)
    folder.path.chmod(0o1777)
    assert Folder.find(folder.stacks_path) is None


@pytest.mark.parametrize(("field", "value"), [("serial", -1), ("serial", True), ("name", "../x"), ("swarm_id", None)])
def test_an_invalid_field_of_the_marker_is_named(folder: Folder, field: str, value: object) -> None:
    (folder.path / MARKER_FILE).write_text(json.dumps(json.loads(folder.marker.encode()) | {field: value}))
    with pytest.raises(InvalidError, match=f"{MARKER_FILE}: {field}: "):
        Folder.find(folder.path)


@pytest.mark.parametrize("text", ["", "<<<<<<< HEAD\n{}"])
def test_a_damaged_marker_is_not_a_missing_one(folder: Folder, text: str) -> None:
    (folder.path / MARKER_FILE).write_text(text)
    with pytest.raises(InvalidError, match="version control"):
        Folder.find(folder.path)


def test_a_newer_format_is_refused(folder: Folder) -> None:
    edit(folder.path / MARKER_FILE, f'"format": {folder.marker.format}', f'"format": {FORMAT + 1}')
    with pytest.raises(RefusedError, match="upgrade skep"):
        Folder.open(folder.path)


@pytest.mark.parametrize(
    ("old", "new", "line", "words"),
    [
        ("ID: prod", "ID: managers", 3, "installation's name"),
        ("192.0.2.12", "192.0.2.11", 19, "in the group prod too"),
        ("192.0.2.11", "node-1", 6, "must be the IP address"),
        ("LogicalIDs: [192.0.2.12]", "Size: 2", 19, "list their addresses"),
        ("User:", "Usr:", 10, "User"),
        ("flavor-swarm", "flavor-vanilla", 13, "only with flavor-swarm"),
        ("Type: manager", "Type: boss", 14, "manager"),
        ("Type: manager", "Type: manager, NodeLabel: {}", 14, "NodeLabels"),
        ("Type: manager", "Type: manager, Advertise: eth1", 14, "does not apply"),
        ("Type: worker", "Type: worker, Cluster: other", 27, "installation's name"),
        ("Type: manager", "Type: worker", 0, "at least one manager"),
    ],
)
def test_a_fault_of_the_machines_has_its_line(folder: Folder, old: str, new: str, line: int, words: str) -> None:
    edit(folder.machines_path, old, new)
    with pytest.raises(InvalidError, match=words) as caught:
        folder.hosts()
    assert [(fault.file, fault.line) for fault in caught.value.faults] == [(str(folder.machines_path), line)]
