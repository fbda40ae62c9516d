"""An install is killed before and after each of its operations, and then repeated. `site.py` has the invariants."""

import copy
import hashlib
from collections.abc import Callable, Iterator
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field

import pytest

from skep.model.errors import SkepError
from skep.model.installation.installation import Database, ForeignSkep, StoreKind
from tests.sim.installation.site import (
    STORE_KEY,
    A,
    B,
    C,
    D,
    E,
    KilledError,
    Site,
    formed_by_hand,
    guarded,
    installed,
    with_source,
)


@dataclass(frozen=True)
class Scenario:
    """`home` is the store's place at the end. `error` is that of each install."""

    begin: Callable[[], Site]
    home: str = "swarm"
    consent: dict[str, bool] = field(default_factory=dict)
    error: str = ""
    swarms: int = 1


def upgraded(site: Site) -> Site:
    site.version, site.build, site.settings, site.stack = "1.1.0", "second", {"resync_s": 9}, "shop:2"
    return site


def dead(site: Site, address: str) -> Site:
    site.power(address, on=False)
    return site


def rebuilt(site: Site, address: str) -> Site:
    site.rebuild(address)
    return site


def stopped(site: Site) -> Site:
    for host in site.hosts.values():
        host.change(is_running=False)
    return site


def without_swarm(site: Site) -> Site:
    site.lose_swarm()
    return site


def wiped(site: Site) -> Site:
    for address in without_swarm(site).listed:
        site.rebuild(address)
    return site


def with_units(store: StoreKind, *addresses: str) -> Site:
    site, is_shared = formed_by_hand(), store is StoreKind.SWARM
    unit = ForeignSkep("root's unit", store=store, store_key_sha256=hashlib.sha256(STORE_KEY).hexdigest())
    for address in addresses:
        site.hosts[address].change(foreign=unit, database=Database.CLOSED if is_shared else Database.OPEN)
    site.stores = ("skep",) * is_shared
    site.spread()
    return site


ADOPT, NEW_SWARM, OVERWRITE = {"adopt": True}, {"new_swarm": True}, {"overwrite": True}
RESTORE = {"restore": True}
SCENARIOS = {
    "three managers and a worker": Scenario(lambda: Site().list([A, B, C], [D])),
    "one manager": Scenario(lambda: Site().list([A], [B]), A),
    "growth to three": Scenario(lambda: installed([B], [C]).list([A, B, C])),
    "growth with an upgrade": Scenario(lambda: upgraded(installed([A]).list([A, B, C]))),
    "the only manager is replaced": Scenario(lambda: installed([A]).list([B]), consent=OVERWRITE),
    "manager and worker swap": Scenario(lambda: upgraded(installed([A], [B]).list([B], [A]))),
    "all managers are replaced": Scenario(lambda: upgraded(installed().list([D, E])), consent=OVERWRITE),
    "a manager leaves, and one is demoted": Scenario(lambda: installed().list([C], [B])),
    "a worker is replaced": Scenario(lambda: installed([A], [B]).list([A], [C]), A),
    "upgrade": Scenario(lambda: upgraded(installed())),
    "upgrade of stopped servers": Scenario(lambda: upgraded(stopped(installed()))),
    "upgrade beside a dead host": Scenario(lambda: upgraded(dead(installed(), A)), error=f"skipped {A}"),
    "a source is added": Scenario(lambda: installed().follow()),
    "a source is removed": Scenario(lambda: with_source().follow("")),
    "a manager with a source is replaced": Scenario(lambda: with_source().list([A, B, D], [C])),
    "a rebuilt manager": Scenario(lambda: rebuilt(installed(), A)),
    "adoption of a Swarm": Scenario(formed_by_hand, consent=ADOPT),
    "adoption of a unit": Scenario(lambda: with_units(StoreKind.SQLITE, B), consent=ADOPT),
    "adoption of shared units": Scenario(lambda: with_units(StoreKind.SWARM, B, C), consent=ADOPT),
    "a new Swarm": Scenario(lambda: without_swarm(installed()), consent=NEW_SWARM, swarms=2),
    "a new Swarm of one": Scenario(lambda: without_swarm(installed([A])), A, NEW_SWARM, swarms=2),
    "a rebuild on other hosts": Scenario(lambda: wiped(installed()).list([A, D], [E]), consent=RESTORE, swarms=2),
    "a rebuild beside an old server": Scenario(lambda: without_swarm(installed([A])), A, RESTORE, swarms=2),
    "a firewall from the start": Scenario(lambda: Site().list([A], [B]).guard(), A),
    "a firewall is added with a host": Scenario(lambda: installed().list([A, B, C], [D]).guard()),
    "a firewall is removed": Scenario(lambda: guarded().guard(is_on=False)),
    "a manager behind a firewall is replaced": Scenario(lambda: guarded().list([A, B, D])),
    "a rebuild with old firewalls": Scenario(lambda: without_swarm(guarded([A])).list([A], [E]), A, RESTORE, swarms=2),
}
each_scenario = pytest.mark.parametrize("scenario", SCENARIOS.values(), ids=SCENARIOS)


def finish(site: Site, scenario: Scenario) -> None:
    """One install completes the work, and the next one changes nothing."""
    for _ in range(2):
        marker = site.folder.marker
        with pytest.raises(SkepError, match=f"^{scenario.error}") if scenario.error else nullcontext():
            site.install(**scenario.consent)
        site.check_installed()
    assert (site.network.changes, site.folder.marker) == ([], marker)
    assert (site.home, site.founded) == (scenario.home, scenario.swarms)


def killed(start: Site, **consent: bool) -> Iterator[Site]:
    """A copy of the site for each point of its install, killed there. A kill before an operation equals one after."""
    whole = copy.deepcopy(start)
    with suppress(SkepError):
        whole.install(**consent)
    for index, point in enumerate(whole.points):
        if point[2] != "before":
            print("killed at", point)
            site = copy.deepcopy(start)
            with pytest.raises(KilledError):
                site.install(kill_at=index, **consent)
            yield site


@each_scenario
def test_an_install_reaches_the_folder(scenario: Scenario) -> None:
    finish(scenario.begin(), scenario)


@pytest.mark.slow
@each_scenario
def test_a_killed_install_can_be_repeated(scenario: Scenario) -> None:
    for site in killed(scenario.begin(), **scenario.consent):
        finish(site, scenario)


@pytest.mark.slow
@each_scenario
@pytest.mark.parametrize("address", [A, B])
def test_a_repeat_is_safe_while_a_host_is_off(scenario: Scenario, address: str) -> None:
    for site in killed(scenario.begin(), **scenario.consent):
        was_on = not site.hosts[address].is_dead
        site.power(address, on=False)
        with suppress(SkepError):
            site.install(**scenario.consent)
        is_forgotten = address not in site.listed and address not in site.nodes
        site.power(address, on=was_on and not is_forgotten)
        finish(site, scenario)


@pytest.mark.guard
@pytest.mark.slow
def test_a_plain_install_cannot_continue_a_killed_rebuild() -> None:
    for site in killed(wiped(installed()), **RESTORE):
        if not site.deployed:
            with pytest.raises(SkepError, match=r"(?s)--restore.*Nothing was changed"):
                site.install()
            site.install(**RESTORE)
            assert site.is_rebuild
        site.install(**RESTORE)
        assert not site.install()


@pytest.mark.guard
@pytest.mark.slow
def test_a_killed_copy_starts_paused_also_if_a_plain_install_continues_it() -> None:
    for site in killed(wiped(installed([A])).list([D]), **NEW_SWARM):
        site.install(new_swarm=bool(site.folder.marker.swarm_id))
        assert site.is_paused


@pytest.mark.slow
def test_a_source_that_is_dropped_after_a_kill_leaves_no_key() -> None:
    for site in killed(installed().follow()):
        finish(site.follow(""), Scenario(Site))


@pytest.mark.slow
def test_a_killed_broken_upgrade_goes_back_at_the_repeat() -> None:
    start = upgraded(installed())
    start.network.broken.add("second")
    for site in killed(start):
        with pytest.raises(SkepError, match="is back on its previous program"):
            site.install()
        states = [site.hosts[address].state for address in site.managers]
        assert [(state.setup.build, state.is_running) for state in states] == [("first", True)] * 3


@pytest.mark.slow
def test_a_killed_replacement_of_a_dead_manager_can_be_repeated() -> None:
    for site in killed(dead(installed(), A).list([B, C, D])):
        with suppress(SkepError):
            site.install()
        finish(site, Scenario(Site))


@pytest.mark.parametrize(
    ("begin", "breach"),
    [
        (lambda: dead(installed([A]).list([A, B]), A), "is an empty store"),
        (lambda: with_units(StoreKind.SQLITE, C).list([A]), "two stores are led"),
        (lambda: dead(formed_by_hand([A]).list([A, B]), A), "a second Swarm"),
    ],
)
def test_the_invariants_break_without_the_refusals(
    monkeypatch: pytest.MonkeyPatch, begin: Callable[[], Site], breach: str
) -> None:
    monkeypatch.setattr("skep.installation.installer.refusals", lambda _: [])
    with pytest.raises(AssertionError, match=breach):
        begin().install()
