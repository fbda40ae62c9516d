"""An installation switches to the new defaults, through the real API, on a simulated Swarm."""

from dataclasses import replace

import pytest

from skep.cli.install.defaults import DefaultsSwitch
from skep.cli.install.servers import SERVERS_PATH
from skep.cli.terminal.errors import CommandError
from skep.model.defaults import NEW_DEFAULTS
from skep.model.errors import InvalidError
from tests.installation.folders import make_old
from tests.sim.installation.test_folder_stacks import DEPLOYED, WEB, KilledError, Laptop
from tests.sim.installation.test_folder_stacks import laptop as laptop  # noqa: PLC0414 - a fixture
from tests.sim.installation.test_handover import Team
from tests.sim.installation.test_handover import team as team  # noqa: PLC0414 - a fixture
from tests.specs.compose.reading import web


def switch(laptop: Laptop) -> None:
    laptop.folder.marker = laptop.folder.marker.with_defaults(NEW_DEFAULTS)


def stored_defaults(laptop: Laptop) -> str | None:
    return laptop.get("/v1/stacks/shop/spec").get("Defaults")


def test_a_rollback_crosses_the_switch_and_no_deploy_does(laptop: Laptop) -> None:
    make_old(laptop.folder)
    laptop.write("shop", web=WEB)
    laptop.install()
    switch(laptop)
    assert laptop.install() == DEPLOYED
    make_old(laptop.folder)
    with pytest.raises(InvalidError, match="would drop them"):
        laptop.deploy_by_hand()
    assert stored_defaults(laptop) == "0.6"
    laptop.roll_back()
    assert stored_defaults(laptop) is None
    switch(laptop)
    assert "changed by hand" in laptop.plan()


def test_files_that_the_server_reads_need_the_field(laptop: Laptop) -> None:
    laptop.release(1)
    body = {"files": [{"name": "compose.yaml", "text": web().replace("nginx", "web:1")}]}
    with pytest.raises(CommandError, match="would drop them"):
        laptop.post("/v1/stacks/shop/deploy", body)
    laptop.post("/v1/stacks/shop/deploy", {**body, "defaults": "0.6"})
    assert stored_defaults(laptop) == "0.6"


@pytest.fixture
def old(team: Team) -> Team:
    """The source has synced a folder with the old defaults."""
    make_old(team.admin.folder)
    team.push()
    team.install()
    return team


def test_a_push_that_switches_waits_for_the_install(old: Team) -> None:
    switch(old.admin)
    old.edit("2")
    old.push()
    assert old.lasting_version() == "1"
    assert "skep install --new-defaults" in old.source("detail")
    assert "only an install" in old.admin.post("/v1/source/plan", {})["hold"]
    assert "restart" in "\n".join(old.preview().sections["Stacks"])
    assert old.install() == []
    assert old.lasting_version() == "2"
    assert old.is_up_to_date()


@pytest.mark.slow
def test_after_the_install_a_push_needs_the_switch(old: Team, capsys: pytest.CaptureFixture[str]) -> None:
    switch(old.admin)
    old.install()
    assert "that commit is blocked" in capsys.readouterr().out
    make_old(old.admin.folder)
    old.edit("2")
    old.push()
    assert old.lasting_version() == "1"
    assert "lacks the installed defaults" in old.source("detail")
    switch(old.admin)
    old.push()
    assert old.lasting_version() == "2"
    assert stored_defaults(old.admin) == "0.6"


@pytest.mark.slow
def test_no_install_drops_the_switch(team: Team) -> None:
    team.push()
    team.install()
    make_old(team.admin.folder)
    with pytest.raises(CommandError, match="cannot be dropped"):
        team.preview()
    team.install()  # as after a plan that no server has answered
    assert team.admin.get(SERVERS_PATH)["defaults"] == "0.6"


@pytest.mark.slow
@pytest.mark.parametrize("last", [SERVERS_PATH, "/v1/apply?large=true"])
def test_a_plain_install_completes_a_killed_switch(team: Team, last: str) -> None:
    team.options = None
    team.restart_server()
    make_old(team.admin.folder)
    team.install()
    switch(team.admin)
    team.admin.faults[last] = KilledError()
    with pytest.raises(KilledError):
        team.install()
    assert not team.is_up_to_date()
    assert team.install() == DEPLOYED
    assert stored_defaults(team.admin) == "0.6"
    assert team.is_up_to_date()


@pytest.mark.slow
def test_the_switch_needs_a_plan_that_names_the_restarts(team: Team) -> None:
    leader = replace(team.leader(), switch=DefaultsSwitch(NEW_DEFAULTS, is_requested=True))
    with pytest.raises(CommandError, match="cannot tell which services"):
        leader.preview([], [], [], is_final=False)
    assert leader.preview([], [], [], is_final=False, is_new=True).sections["Defaults"]


@pytest.mark.slow
def test_the_doctor_suggests_the_switch_until_it_is_made(old: Team) -> None:
    [suggestion, *others] = old.admin.post("/v1/clusters/managers/doctor")["suggestions"]
    assert "skep install --new-defaults" in suggestion
    switch(old.admin)
    old.install()
    assert old.admin.post("/v1/clusters/managers/doctor")["suggestions"] == others
