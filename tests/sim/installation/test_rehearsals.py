"""`skep install --rehearse`, and the refusals that keep a rehearsal and the real site apart."""

import asyncio
import copy
from dataclasses import replace

import pytest

from skep.cli.commands.resume import resume
from skep.cli.install.rebuild import Rebuilder
from skep.cli.install.terminal import Terminal
from skep.cli.terminal.errors import CommandError
from skep.installation.installer import EARLIER_HOSTS_S
from skep.installation.stack_files import for_rehearsal
from skep.model.installation.installation import HostState
from tests.sim.installation.site import A, B, C, D, E, Site, installed
from tests.sim.installation.test_folder_stacks import WEB
from tests.sim.installation.test_rebuild import BACK, BACKUP, Admin
from tests.sim.installation.test_rebuild import admin as admin  # noqa: PLC0414 - a fixture
from tests.sim.installation.test_rebuild import saved as saved  # noqa: PLC0414 - a fixture
from tests.sim.installation.test_rules import refusal

REHEARSE = {"restore": True, "rehearse": True}
NFS = {"driver_opts": {"type": "nfs", "o": "addr=nas.test", "device": ":/films"}}


def on_spare_host() -> Site:
    """A copy of a running site's folder, which lists only D."""
    site = Site().list([D])
    site.folder.marker = installed().folder.marker
    return site


# --- A rebuild beside the real site


@pytest.mark.guard
def test_a_rebuild_stops_while_the_site_runs_on_its_earlier_hosts() -> None:
    site = installed().list([D])
    site.power(C, on=False)
    assert f"the site still runs on {A}, {B}," in refusal(site, restore=True, overwrite=True)
    assert {operation for address, operation, _ in site.points if address != D} == {"examine"}


def test_new_swarm_rebuilds_beside_the_site_without_a_login_to_it() -> None:
    site = installed().list([D])
    site.install(restore=True, new_swarm=True, is_dry=True)
    assert (site.is_rebuild, {address for address, *_ in site.points}) == (True, {D})


@pytest.mark.parametrize("lost", [(A, B, C), (A, B)])
def test_a_site_without_a_quorum_stops_no_rebuild(lost: tuple[str, ...]) -> None:
    site = installed([A, B, C], [E]).list([D])
    site.power(*lost, on=False)
    site.install(restore=True, is_dry=True)
    assert site.is_rebuild


@pytest.mark.parametrize("silent", [(A, B, C), (A,)])
def test_a_silent_host_delays_a_rebuild_briefly_and_hides_no_other(silent: tuple[str, ...], monkeypatch) -> None:
    waited_s: list[float] = []

    async def hang() -> HostState:
        clock = asyncio.get_running_loop()
        began_s = clock.time()
        try:
            return await clock.create_future()
        finally:
            waited_s.append(clock.time() - began_s)

    site = installed().list([D])
    for address in silent:
        monkeypatch.setattr(site.hosts[address], "examine_briefly", hang)
    if B in silent:
        assert site.install(restore=True, is_dry=True)
    else:
        assert f"the site still runs on {B}, {C}," in refusal(site, restore=True)
    assert max(waited_s) == pytest.approx(EARLIER_HOSTS_S)


# --- The hosts of a rehearsal


@pytest.mark.guard
@pytest.mark.parametrize("consent", [{"restore": True}, {"restore": True, "overwrite": True}, {}, {"new_swarm": True}])
def test_a_rehearsal_never_becomes_a_real_site(consent: dict[str, bool]) -> None:
    site = on_spare_host()
    site.install(**REHEARSE)
    site.check_installed()
    assert f"a rehearsal has set up {D}" in refusal(site, **consent)
    assert not site.install(**REHEARSE)


@pytest.mark.guard
def test_a_rebuild_takes_the_hosts_of_an_ended_rehearsal_only_on_request() -> None:
    site = on_spare_host()
    real = site.folder.marker
    site.install(**REHEARSE)
    site.lose_swarm()
    site.folder.marker = real
    assert "delete their outdated volumes" in refusal(site, restore=True)
    site.install(restore=True, overwrite=True)
    site.check_installed()
    assert not site.install()


@pytest.mark.guard
def test_a_rehearsal_takes_no_host_of_a_real_site() -> None:
    assert f"a real site has set up {B}." in refusal(installed().list([D, B]), **REHEARSE)
    lost = installed()
    lost.lose_swarm()
    assert f"a real site has set up {A}, {B}, {C}." in refusal(lost, **REHEARSE, overwrite=True)


def test_a_rehearsal_creates_and_removes_no_machine(monkeypatch) -> None:
    site = on_spare_host()
    monkeypatch.setattr("skep.installation.wanted.created_groups", lambda _: ("cloud",))
    assert "the real site's machines of cloud" in refusal(site, **REHEARSE)


# --- The servers of a rehearsal


def rehearse(admin: Admin) -> None:
    sim = admin.site.sim
    sim.installed = replace(sim.installed, is_rehearsal=True)
    admin.restart_server()
    stacks = for_rehearsal(lambda records=None: admin.read())()
    Rebuilder(admin.settings.for_rehearsal(), stacks, Terminal(is_confirmed=True)).deliver(admin, lambda: None)


@pytest.mark.slow
@pytest.mark.guard
def test_a_rehearsal_has_the_data_and_no_way_out(admin: Admin) -> None:
    web = WEB | {"volumes": ["films:/films"], "ports": ["8080:80"]}
    admin.write("media", top=BACKUP | {"volumes": {"films": NFS}}, web=web)
    repository = copy.deepcopy(admin.restic.repository)
    rehearse(admin)
    assert (admin.rows(), admin.restic.repository) == (BACK, repository)
    assert admin.site.ways_out() == dict.fromkeys(("media_web", "shop_db", "shop_files", "wiki_web"), False)
    assert "nas.test" not in str([service.spec for service in admin.site.site.swarm.services.listed()])
    assert admin.problems() == ["SitePaused"]


@pytest.mark.slow
@pytest.mark.guard
def test_a_rehearsal_is_neither_resumed_nor_opened(admin: Admin) -> None:
    rehearse(admin)
    with pytest.raises(CommandError, match="cannot be resumed"):
        admin.post("/v1/installation/resume", {})
    with pytest.raises(CommandError, match="cannot be resumed"):
        resume(admin, dry_run=True, confirmed=False)
    assert admin.get("/v1/installation/pause")["isPaused"]
    admin.write("blog")
    with pytest.raises(CommandError, match="would reach the outside"):
        admin.install()
    assert not any(admin.site.ways_out().values())
