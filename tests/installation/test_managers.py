"""The short way to the managers' logins agrees with the full reading of machines.yaml."""

from pathlib import Path

import pytest

from skep.installation.folder import Folder
from skep.installation.managers import manager_logins
from skep.model.errors import InvalidError
from skep.model.state import Role
from tests.installation.folders import make_folder
from tests.sim.installation.site import MANAGER, WORKER, A, B, C, machines_file


@pytest.fixture
def folder(tmp_path: Path) -> Folder:
    return make_folder(tmp_path, managers=2, workers=1).folder


def edit(folder: Folder, old: str, new: str) -> None:
    text = folder.machines_path.read_text()
    assert old in text
    folder.machines_path.write_text(text.replace(old, new, 1))


def assert_agreement(folder: Folder) -> None:
    managers = [host.target for host in folder.hosts() if host.role is Role.MANAGER]
    assert manager_logins(folder.path, folder.marker) == managers


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("", "\ufeff"),
        ("LogicalIDs:", "logicalids:"),
        ("User: admin", "Hosts: {192.0.2.12: 'ann@b.example.org:2222'}"),
        ("192.0.2.11, 192.0.2.12", "192.0.2.12, '2001:db8::1'"),
    ],
)
def test_both_readings_find_the_same_logins(folder: Folder, old: str, new: str) -> None:
    edit(folder, old, new)
    assert_agreement(folder)


def test_a_list_in_json_is_read_too(folder: Folder) -> None:
    folder.machines_path.write_text(machines_file({A: WORKER, B: MANAGER, C: MANAGER}).text)
    assert_agreement(folder)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("ID: prod", "ID: ["),
        ("ID: prod", "ID: other"),
        ("ID: workers", "ID: prod"),
        ("User: admin", "Usr: admin"),
        ("User: admin", "User: -oProxyCommand"),
        ("User: admin", "User: admin\n      User: root"),
        ("[192.0.2.11,", "[example.org,"),
        ("instance-ssh", "instance-file"),
    ],
)
def test_a_fault_in_the_managers_logins_is_named_with_its_file(folder: Folder, old: str, new: str) -> None:
    edit(folder, old, new)
    with pytest.raises(InvalidError, match=r"machines\.yaml"):
        manager_logins(folder.path, folder.marker)


def test_a_fault_elsewhere_keeps_no_command_from_the_servers(folder: Folder) -> None:
    edit(folder, "Type: worker", "Type: drone")
    assert [login.host for login in manager_logins(folder.path, folder.marker)] == ["192.0.2.11", "192.0.2.12"]
