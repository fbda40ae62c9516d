"""Installs, pushes and rebuilds after a rotation of the key, on a simulated Swarm."""

from dataclasses import replace

import pytest

from skep.installation.folder import Folder
from skep.installation.secrets import Secrets
from tests.installation.folders import with_new_key
from tests.sim.installation.test_folder_stacks import DEPLOYED
from tests.sim.installation.test_handover import Team
from tests.sim.installation.test_handover import synced as synced  # noqa: PLC0414 - a fixture
from tests.sim.installation.test_handover import team as team  # noqa: PLC0414 - a fixture
from tests.sim.installation.test_rebuild import BACK, Admin
from tests.sim.installation.test_rebuild import admin as admin  # noqa: PLC0414 - a fixture
from tests.sim.installation.test_rebuild import saved as saved  # noqa: PLC0414 - a fixture

pytestmark = pytest.mark.slow


def rotate_key(admin: Admin) -> None:
    """The simulated cluster has another name than the stored marker."""
    name = admin.folder.marker.name
    stored = Secrets(Folder.at(admin.folder.path), admin.secrets.key)
    admin.secrets = with_new_key(stored, admin.folder.path.parent)
    admin.folder = admin.secrets.folder
    admin.folder.marker = replace(admin.folder.marker, name=name)


def test_an_install_deploys_nothing(team: Team) -> None:
    team.options = None
    team.restart_server()
    assert team.install() == DEPLOYED
    rotate_key(team.admin)
    assert team.is_up_to_date()
    assert team.install() == []


def test_an_early_push_syncs_once_the_servers_have_the_key(synced: Team) -> None:
    rotate_key(synced.admin)
    synced.push()
    commit = synced.git.branches["main"]
    synced.git.refusals[commit] = "names a key that the servers lack"
    synced.wait()
    assert synced.source("state") == "failed"
    synced.git.refusals[commit] = ""
    synced.restart_server()
    assert synced.install() == []
    synced.wait()
    assert synced.source("state") == "synced"
    assert synced.admin.get("/v1/stacks/shop")["generation"] == 1
    synced.edit("2")
    synced.push()
    assert synced.lasting_version() == "2"


def test_a_rebuild_restores_earlier_backups(admin: Admin) -> None:
    rotate_key(admin)
    admin.rebuild()
    assert admin.rows() == BACK
