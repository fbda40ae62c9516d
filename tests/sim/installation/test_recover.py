"""`skep recover` in an installation, on fake hosts."""

from contextlib import suppress
from dataclasses import replace

import pytest

from skep.installation import recovery
from skep.installation.visit import HostVisit
from skep.model.errors import RefusedError, RejectedError, SkepError
from skep.model.installation.installation import Membership
from skep.planner.installation.recovery import Recovery
from skep.system.ssh.login_errors import SshCause, SshError
from tests.sim.installation.site import ALL, A, B, C, D, E, KilledError, Site, installed
from tests.sim.loop import run


def recover(site: Site, wanted: str = "", *, yes: bool = True, kill_at: int | None = None) -> Recovery:
    site.points, site.kill_at = [], kill_at
    site.network.changes.clear()
    visit = HostVisit(site.folder, site.connect, "ann", locks=yes)
    return run(lambda: recovery.recover(visit, site, wanted, "", is_confirmed=yes))


def refusal(site: Site, wanted: str = "") -> str:
    with pytest.raises(SkepError) as error:
        recover(site, wanted)
    assert not site.network.changes
    return str(error.value)


def without(*dead: str) -> Site:
    site = installed(workers=[D])
    site.power(*dead, on=False)
    return site


def change_swarm(site: Site, address: str, **fields: object) -> None:
    site.hosts[address].change(swarm=replace(site.hosts[address].state.swarm, **fields))


def check_recovered(site: Site) -> None:
    assert site.network.elect() == C
    assert [{key.address for key in site.hosts[address].state.authorized} for address in (C, D)] == [{C}, {C}]


@pytest.mark.parametrize("wanted", ["", C, f"admin@{C}", "third"])
def test_the_survivor_leads_and_the_lost_keys_open_nothing(wanted: str) -> None:
    site = without(A, B)
    site.hosts[C].change(hostname="third")
    assert recover(site, wanted, yes=False) == Recovery(C, 3, (A, B)) and not site.network.changes
    recover(site, wanted)
    check_recovered(site)


def test_rebuilt_hosts_are_no_majority() -> None:
    site = without()
    site.rebuild(A)
    site.rebuild(B)
    recover(site)
    check_recovered(site)


@pytest.mark.parametrize(
    ("dead", "wanted", "told"),
    [
        ([A], C, "nothing to recover"),
        ([A, B, C], "", "`skep install --restore`"),
        ([A, B], A, f"Choose one of: {C}"),
        ([A, B], D, f"Choose one of: {C}"),
    ],
)
def test_a_needless_or_impossible_recovery_is_refused(dead: list[str], wanted: str, told: str) -> None:
    assert told in refusal(without(*dead), wanted)


@pytest.mark.parametrize("membership", [Membership.MANAGER, Membership.UNKNOWN])
def test_a_majority_counts_even_if_the_folder_drops_it(membership: Membership) -> None:
    site = without(A, B).list([C])
    site.hosts[B].is_dead = False
    change_swarm(site, B, membership=membership)
    assert "2 of 3 managers answer" in refusal(site, C)


@pytest.mark.parametrize("error", [SshError(SshCause.LOGIN_DENIED, "denied"), RejectedError("no sudo")])
def test_a_manager_that_denies_the_login_is_not_lost(error: SkepError) -> None:
    def deny(address: str, *_: str) -> None:
        if address == B:
            raise error

    site = without(A, B)
    site.network.hook = deny
    assert "2 of 3 managers answer" in refusal(site, C)


def test_another_swarm_is_not_recovered() -> None:
    site = without(A, B)
    change_swarm(site, C, id="other")
    assert "found no manager" in refusal(site, C)


def test_a_recovery_respects_the_lock() -> None:
    site = without(A, B)
    site.hosts[D].holder = "bob"
    assert "locked by bob" in refusal(site)


def test_the_user_chooses_among_several_survivors() -> None:
    site = installed(ALL)
    site.power(A, B, C, on=False)
    assert "Use --from" in refusal(site)
    assert recover(site, E) == Recovery(E, 5, (A, B, C))
    assert site.changed("recover_swarm") == [E]


def test_a_stopped_server_is_no_success() -> None:
    site = without(A, B)
    site.hosts[C].change(is_running=False)
    with pytest.raises(RejectedError, match=r"was recovered.*skep install"):
        recover(site)


@pytest.mark.slow
def test_a_killed_recovery_can_be_repeated() -> None:
    recover(whole := without(A, B))
    for point in range(len(whole.points)):
        with pytest.raises(KilledError):
            recover(site := without(A, B), kill_at=point)
        with suppress(RefusedError):
            recover(site)
        check_recovered(site)


def test_lost_managers_that_return_with_a_quorum_stop_an_install() -> None:
    recover(site := without(A, B))
    for address in (A, B):
        site.hosts[address].is_dead = False
        change_swarm(site, address, has_quorum=True, stores=("skep",))
    assert "two copies of the Swarm" in refusal(site)
    with pytest.raises(RefusedError, match="two copies of the Swarm"):
        site.install(overwrite=True, adopt=True, new_swarm=True)
    assert not site.network.changes


def test_autolock_is_refused_before_any_key_is_revoked() -> None:
    site = without(A, B)
    change_swarm(site, C, has_autolock=True)
    assert "the Swarm has autolock" in refusal(site)
