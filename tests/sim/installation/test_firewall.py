"""The firewall's steps of an install. `site.py` checks the tables at each join, and `test_kills.py` interrupts them."""

import json
from dataclasses import replace

import pytest

from skep.model.errors import SkepError
from skep.model.hosts.firewall import HostFirewall
from tests.sim.installation.site import WORKER, A, B, C, D, E, Site, guarded, installed
from tests.sim.installation.test_kills import killed
from tests.sim.installation.test_uninstall import uninstall

OTHER = "198.51.100.7"
OPERATIONS = ("try_firewall", "keep_firewall", "remove_firewall")


def firewalls(site: Site) -> list[HostFirewall]:
    return [host.state.firewall for host in site.hosts.values()]


def set_traffic(site: Site, address: str, **fields: object) -> None:
    host = site.hosts[address]
    host.change(traffic=replace(host.state.traffic, **fields))


def behind_nat(site: Site) -> Site:
    site.nat[B] = OTHER
    return site


def test_a_folder_without_the_firewall_changes_no_firewall() -> None:
    assert not [point for point in installed().points if point[1] in OPERATIONS]


def test_an_unchanged_install_makes_no_additional_call() -> None:
    sites = [installed(), guarded()]
    assert not any(site.install() for site in sites)
    assert sites[0].points == sites[1].points


def test_the_plan_names_each_change_in_its_order() -> None:
    site = guarded().list([A, B, D])
    site.install()
    assert [line for line in site.output.splitlines() if "firewall" in line or "ports" in line or "Swarm" in line] == [
        f"widen the firewall to the cluster's hosts: {A}, {B}, {C}",
        f"close the ports 2377, 4789, 7538, 7946 to all but the cluster's hosts: {D}",
        f"install Docker, and join the Swarm as a manager: {D}",
        f"drain, and leave the Swarm: {C}",
        f"remove the firewall: {C}",
        f"narrow the firewall to the cluster's hosts, and test the overlay: {A}, {B}, {D}",
    ]


def test_subnets_come_and_go_without_a_restart() -> None:
    site = installed()
    for allowed in ((), ("10.1.0.0/24", "2001:db8::/64"), ()):
        site.guard(*allowed).install()
        site.check_installed()
        assert not site.changed("switch")


def test_unlisted_nodes_are_admitted_and_left_alone() -> None:
    site = installed()
    site.place(E, WORKER)
    site.guard().install()
    assert site.hosts[A].admits(E)
    assert not site.hosts[A].admits(D)
    assert not site.hosts[E].state.firewall.exists


def test_the_swarms_real_ports_close_but_never_that_of_ssh() -> None:
    site = installed()
    set_traffic(site, B, manager_ports=frozenset({22, 2400}), data_port=7789)
    site.guard().install()
    assert site.hosts[A].state.firewall.live.ports_text == "2377, 2400, 7538, 7789, 7946"


def test_a_new_host_is_admitted_on_a_separate_data_path() -> None:
    site = installed([A])
    set_traffic(site, A, senders=("10.1.0.1",), data_path="10.1.0.1")
    site.guard().install()
    site.hosts[B].routes = {"10.1.0.1": "10.1.0.2"}
    site.list([A], [B]).install()
    assert site.hosts[A].admits("10.1.0.2")
    assert not site.install()
    assert site.points.count((B, "examine", "before")) == 1


def test_groups_of_created_machines_need_a_subnet(monkeypatch: pytest.MonkeyPatch) -> None:
    site = guarded()
    properties = {"Allocation": {"Size": 1}, "Instance": {"Plugin": "instance-cloud"}, "Flavor": {"Plugin": "any"}}
    file = site.folder.machines()
    groups = [*json.loads(file.text), {"ID": "cloud", "Properties": properties}]
    monkeypatch.setattr(site.folder, "machines", lambda: replace(file, text=json.dumps(groups)))
    site.install(is_dry=True)
    assert "keeps new machines of cloud out of the Swarm" in site.output
    site.guard("10.1.0.0/24").install(is_dry=True)
    assert "Warning" not in site.output
    with pytest.raises(SkepError, match="would keep new machines of cloud out of the Swarm"):
        site.guard(is_on=None).install()
    site.power(C, on=False)
    with pytest.raises(SkepError, match=f"^skipped {C}"):
        site.install(is_dry=True)


def test_a_host_that_is_off_stays_admitted_and_is_updated_later() -> None:
    site = installed([A], [B, C])
    set_traffic(site, B, senders=(OTHER,))
    site.guard().install()
    site.power(B, on=False)
    with pytest.raises(SkepError, match=f"^skipped {B}"):
        site.list([A], [B, D]).install()
    assert site.hosts[D].admits(OTHER)
    assert not site.hosts[D].admits(C)
    site.power(B, on=True)
    assert not site.hosts[B].admits(D)
    site.install()
    assert site.hosts[B].state.firewall == site.hosts[A].state.firewall


def test_a_dead_host_that_is_replaced_is_shut_out() -> None:
    site = guarded()
    site.power(C, on=False)
    with pytest.raises(SkepError, match=f"^skipped {C}"):
        site.list([A, B, D]).install()
    site.check_installed()


def test_without_a_quorum_tables_only_widen() -> None:
    site = installed().guard(OTHER)
    site.install()
    site.power(B, C, on=False)
    with pytest.raises(SkepError, match="no quorum"):
        site.guard(E).install()
    assert all(map(site.hosts[A].admits, (B, C, E, OTHER)))


@pytest.mark.parametrize("had_tables", [False, True])
def test_a_table_that_cuts_a_link_is_rolled_back(had_tables: bool) -> None:
    site = behind_nat(installed())
    site.guard(OTHER, is_on=had_tables).install()
    before = firewalls(site)
    with pytest.raises(SkepError, match=rf"(?s){B} to {A} \(overlay\).*firewall_allow.*was rolled back"):
        site.guard().install()
    assert firewalls(site) == before


@pytest.mark.slow
@pytest.mark.parametrize("had_tables", [False, True])
def test_a_kill_during_the_test_keeps_no_harmful_table(had_tables: bool) -> None:
    start = behind_nat(installed())
    start.guard(OTHER, is_on=had_tables).install()
    for site in killed(start.guard()):
        with pytest.raises(SkepError, match="was rolled back"):
            site.install()
        assert firewalls(site) == firewalls(start)


@pytest.mark.parametrize("is_running", [False, True])
def test_a_host_that_cannot_load_it_is_one_warning(is_running: bool) -> None:
    site = installed() if is_running else Site().list([A, B, C])
    site.hosts[B].firewall_error = "Operation not supported"
    site.guard().install()
    [warning] = site.warnings
    assert f"{B}: Operation not supported. Its ports stay open" in warning
    assert site.changed("keep_firewall") == [A, C]
    site.hosts[B].firewall_error = ""
    site.install()
    site.check_installed()


def test_no_host_joins_while_a_table_cannot_be_widened() -> None:
    site = guarded()
    site.hosts[B].firewall_error = "No space left"
    with pytest.raises(SkepError, match="No space left"):
        site.list([A, B, C], [D]).install()
    assert D not in site.nodes


@pytest.mark.parametrize("damage", [{"live": None}, {"saved": None}, {"loads_at_boot": False}])
def test_a_lost_table_file_or_unit_is_repaired(damage: dict) -> None:
    site = guarded()
    site.hosts[B].change(firewall=replace(site.hosts[B].state.firewall, **damage))
    site.install()
    site.check_installed()
    assert set(site.changed(*OPERATIONS)) == {B}


@pytest.mark.parametrize("remove", [lambda site: site.guard(is_on=False).install(), lambda site: uninstall(site, None)])
def test_a_removal_says_that_the_ports_open(remove) -> None:
    site = guarded()
    remove(site)
    assert f"remove the firewall, so that anyone can reach the cluster's ports: {A}, {B}, {C}" in site.output
    assert not any(firewall.exists for firewall in firewalls(site))
