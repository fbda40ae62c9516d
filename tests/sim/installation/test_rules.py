"""The order of an install, its plan, and its refusals."""

from dataclasses import replace

import pytest

from skep.model.errors import RefusedError, RejectedError, SkepError, UnavailableError
from skep.model.installation.installation import Database, ForeignSkep, Membership, Stamp, StoreKind, SwarmState
from skep.planner.installation.refusals import release_order
from tests.sim.installation.site import MANAGER, A, B, C, D, E, Site, formed_by_hand, installed, with_source
from tests.sim.installation.test_kills import dead, rebuilt, stopped, upgraded, with_units, without_swarm

ALL_FLAGS = {"adopt": True, "overwrite": True, "new_swarm": True}


def failure(site: Site, **consent: bool) -> str:
    with pytest.raises(SkepError) as caught:
        site.install(**consent)
    return str(caught.value)


def refusal(site: Site, **consent: bool) -> str:
    marker, text = site.folder.marker, failure(site, **consent)
    assert (site.network.changes, site.folder.marker) == ([], marker)
    return text


def test_a_refused_login_of_a_manager_quotes_the_rules_of_sshd() -> None:
    site = Site().list([A], [B])
    site.network.hosts[B].only_client = "198.51.100.7"
    assert failure(site) == (
        f"{A} cannot log in to {B}: Permission denied. Its sshd has `AllowUsers admin@198.51.100.7`. Check that "
        "/etc/ssh/sshd_config there admits admin from each manager's address, with a key alone"
    )


# --- The plan


def test_a_dry_run_shows_the_plan_and_only_examines() -> None:
    site = Site().list([A, B, C], [D])
    assert site.install(is_dry=True)
    assert {operation for _, operation, _ in site.points} == {"examine"}
    assert site.output.splitlines() == [
        f"set up the managers' SSH keys and logins: {A}, {B}, {C}, {D}",
        f"install Python, and upload skep 1.0.0 (build first): {A}, {B}, {C}",
        f"keep the containers' logs for 14 days: {A}, {B}, {C}",
        f"install Python, and keep the containers' logs for 14 days: {D}",
        f"add a hook to Docker, so that a reboot keeps data outside volumes: {A}, {B}, {C}, {D}",
        f"start skep's server: {A}",
        f"install Docker, and form a new Swarm: {A}, {B}, {C}",
        f"install Docker, and join the Swarm as a worker: {D}",
        f"start skep's server: {B}, {C}",
        "Managers get root on all hosts. Each makes its own SSH key, which works only from its address.",
    ]


def test_a_second_manager_of_a_running_site_moves_its_state() -> None:
    site = installed([A]).list([A, B, C])
    site.install(is_dry=True)
    assert f"move skep's state into the Swarm, where the managers share it from now on: {A}" in site.output


def test_the_restarts_of_the_servers_share_a_line() -> None:
    site = installed()
    site.settings = {"log_level": "debug"}
    site.install(is_dry=True)
    assert site.output.splitlines() == [
        f"back up skep's state: {A}",
        f"restart the server with the new settings, one at a time: {B}, {C}, {A}",
    ]


def test_the_stamp_has_a_line_only_if_nothing_else_is_shown() -> None:
    site = installed()
    site.stack = "shop:2"
    assert site.install(is_dry=True) and not site.output
    site.install()
    site.folder.marker = replace(site.folder.marker, serial=site.folder.marker.serial + 1)
    assert site.install(is_dry=True) and site.output.startswith("record this install")


def test_the_plan_names_all_that_an_old_manager_loses() -> None:
    site = installed().list([C], [B])
    site.install(is_dry=True)
    assert site.output.splitlines() == [
        f"remove the server, with its key and secrets: {B}, {A}",
        f"demote to a worker: {B}",
        f"drain, and leave the Swarm: {A}",
        f"remove the managers' SSH keys: {A}",
        f"delete the kept logs: {A}",
    ]


def test_a_second_run_asks_nothing_and_looks_once() -> None:
    site = installed()
    site.agrees = False
    assert not site.install()
    assert [name for address, name, moment in site.points if (address, moment) == (A, "after")] == ["lock", "examine"]


def test_a_changed_stack_needs_a_yes_and_raises_the_serial() -> None:
    site = installed()
    site.stack, site.agrees = "shop:2", False
    assert (refusal(site), site.deployed) == ("nothing was changed", "shop:1")
    site.agrees = True
    site.install()
    assert (site.folder.marker.serial, site.network.changes) == (2, [(A, "stamp"), (B, "stamp"), (C, "stamp")])


def test_a_failed_fetch_changes_nothing() -> None:
    class Offline(Site):
        def fetch(self, platform: object) -> None:
            raise UnavailableError("no index")

    assert refusal(Offline().list([A])) == "no index"


def test_the_faults_of_all_hosts_come_at_once() -> None:
    site = Site().list([A, B, C], [D])
    site.hosts[A].change(python=(3, 9))
    site.hosts[B].change(has_systemd=False)
    site.hosts[C].change(addresses=("10.0.0.1",))
    site.hosts[D].change(python=None, has_systemd=False)
    text = refusal(site)
    assert all(part in text for part in (f"{A}: Python 3.9", f"{B}: a manager needs systemd", "it has 10.0.0.1"))
    assert D not in text


def test_an_upload_first_completes_a_python_that_is_there() -> None:
    site = upgraded(installed([A]))
    site.install()
    assert site.points.index((A, "install_python", "after")) < site.points.index((A, "upload", "before"))


# --- Upgrades


def test_an_upgrade_checks_backs_up_and_ends_with_the_leader() -> None:
    site = upgraded(installed())
    site.network.leader = B
    site.install()
    steps = ("prepare", "back_up", "switch")
    order = [(name, address) for address, name, moment in site.points if name in steps and moment == "after"]
    assert order[3:] == [("back_up", B), ("switch", A), ("switch", C), ("switch", B)]


@pytest.mark.parametrize(("stack", "questions"), [("shop:1", 1), ("shop:2", 2)])
def test_an_upgrade_asks_again_if_a_stack_would_change(stack: str, questions: int) -> None:
    site = upgraded(installed())
    site.stack = stack
    assert site.install()
    assert site.questions == questions
    site.check_installed()


def test_a_no_to_the_stacks_leaves_the_servers_upgraded_and_expected() -> None:
    site = upgraded(installed())
    site.declined_question = 2
    assert failure(site) == "the servers are up to date, but no stack was deployed"
    assert site.deployed == "shop:1"
    assert {address: site.hosts[address].state.setup.settings for address in (A, B, C)} == site.expected


def test_a_dry_run_before_an_upgrade_cannot_show_the_stacks() -> None:
    site = upgraded(installed())
    assert site.install(is_dry=True)
    assert "cannot show the stacks yet" in site.output
    assert not site.network.changes


def test_new_defaults_wait_for_the_upgrade() -> None:
    assert "without --new-defaults first" in refusal(upgraded(installed()), new_defaults=True)


def test_a_skipped_leader_with_the_old_program_plans_no_stack() -> None:
    site = upgraded(installed())
    site.network.leader = B
    site.hosts[B].refuses_logins = True
    assert "`skep leader take`" in failure(site)
    assert (site.deployed, site.hosts[A].state.setup.build) == ("shop:1", "second")
    site.network.leader = A
    assert failure(site).startswith(f"skipped {B}")
    assert site.deployed == "shop:2"


def test_a_broken_upgrade_touches_one_follower_which_goes_back() -> None:
    site = upgraded(installed())
    site.network.broken.add("second")
    assert f"{B} is back on its previous program" in failure(site)
    assert (site.changed("switch", "go_back"), site.deployed) == ([B, B], "shop:1")
    site.version, site.build, site.settings = "1.0.0", "first", {}
    site.install()
    site.check_installed()
    assert not site.changed("switch")


def test_settings_that_fail_the_check_restart_nothing() -> None:
    site = upgraded(installed())
    site.network.invalid.add("second")
    assert "unknown setting" in failure(site)
    assert not site.changed("switch", "back_up")


def test_a_failed_backup_stops_an_upgrade_but_no_repair() -> None:
    def fail_backups(address: str, operation: str, moment: str) -> None:
        if operation == "back_up":
            raise RejectedError("the disk is full")

    site = upgraded(installed())
    site.network.hook = fail_backups
    assert (failure(site), site.changed("switch")) == ("the disk is full", [])
    stopped(site).install()
    site.check_installed()


def test_a_broken_program_does_not_get_to_move_the_store() -> None:
    site = upgraded(installed([A]).list([A, B, C]))
    site.network.broken.add("second")
    assert f"{A} is back" in failure(site)
    assert (site.home, site.nodes) == (A, {A: MANAGER})


def test_a_new_host_restarts_no_server() -> None:
    site = installed().list([A, B, C], [D])
    site.install()
    assert not site.changed("switch", "upload")


# --- Never a second Swarm, or an empty store


def test_founding_needs_an_answer_from_each_host_and_engine() -> None:
    site = dead(Site().list([A], [B, C]), B)
    site.hosts[C].change(swarm=SwarmState(Membership.UNKNOWN, error="stopped"))
    text = refusal(site, **ALL_FLAGS)
    assert all(part in text for part in ("only if all hosts answer", f"{B}: ", f"{C}: its Docker is not ready"))


def test_a_recorded_swarm_is_replaced_only_on_request() -> None:
    assert "add --new-swarm" in refusal(without_swarm(installed()), adopt=True, overwrite=True)
    assert "add --new-swarm" in refusal(rebuilt(installed([A]), A))


def test_new_swarm_leaves_a_running_swarm_alone() -> None:
    assert not installed().install(new_swarm=True)


def test_a_new_swarm_never_logs_in_to_the_original_hosts() -> None:
    rehearsal = Site().list([D])
    rehearsal.folder.marker = installed().folder.marker
    rehearsal.install(new_swarm=True)
    rehearsal.check_installed()
    assert {address for address, _, _ in rehearsal.points} == {"", D}


def test_a_copy_with_other_addresses_does_not_empty_the_original_hosts() -> None:
    told = refusal(installed().list([D]), adopt=True)
    assert f"would move the installation away from {A}, {B}, {C}. For a rehearsal, add --rehearse" in told


def test_a_rehearsal_that_still_lists_an_original_host_is_refused() -> None:
    assert f"{B} still is in the Swarm" in refusal(installed([A], [B]).list([D], [B]), **ALL_FLAGS)


def with_login(site: Site, address: str, host: str) -> Site:
    """The recorded login to the address now leads to this host."""
    marker = site.folder.marker
    site.folder.marker = replace(marker, hosts={**marker.hosts, address: f"ssh://admin@{host}"})
    return site


def test_a_new_host_may_inherit_the_login_of_a_lost_one() -> None:
    site = with_login(dead(installed(), C).list([A, B, D]), C, D)
    assert f"skipped {C}: its login now leads to {D}" in failure(site)
    site.check_installed()
    assert not site.install()


def test_a_node_cannot_change_its_address() -> None:
    site = with_login(installed([A], [B]), D, B)
    site.hosts[B].change(swarm=replace(site.hosts[B].state.swarm, address=D))
    told = refusal(site, **ALL_FLAGS)
    assert f"{B}: the Swarm knows it as {D}" in told
    assert ("remove the host" in told, "swarm leave" in told) == (True, False)
    assert "first run `skep volume move VOLUME NODE`" in told


@pytest.mark.parametrize(
    ("managers", "workers", "leaving"), [([A], [], A), ([A], [B], f"{A}, {B}"), ([A, B, C], [], "")]
)
def test_a_new_swarm_is_advised_only_if_all_managers_have_moved(
    managers: list[str], workers: list[str], leaving: str
) -> None:
    site = with_login(installed(managers, workers), D, A)
    for address in site.listed:
        swarm = replace(site.hosts[address].state.swarm, managers=(D, *managers[1:]))
        site.hosts[address].change(swarm=replace(swarm, address=D) if address == A else swarm)
    told = refusal(site)
    assert ("swarm leave" in told, "remove the host" in told) == (bool(leaving), not leaving)
    assert ("volume move" in told) == (not leaving)
    if leaving:
        assert f"`sudo docker swarm leave --force` on {leaving}." in told
        without_swarm(site).install(new_swarm=True)
        site.check_installed()


def test_managers_that_agree_on_their_list_are_one_swarm() -> None:
    site = installed()
    site.hosts[C].change(swarm=replace(site.hosts[C].state.swarm, address="10.0.0.3"))
    assert not site.install()


def test_a_surviving_worker_prevents_a_new_swarm() -> None:
    told = refusal(rebuilt(installed([A], [B]), A), **ALL_FLAGS)
    assert "no manager of the Swarm answers" in told and "add --restore to bring the data back" in told


def test_hosts_of_another_swarm_are_refused() -> None:
    site = installed([A]).list([A], [D])
    site.hosts[D].change(swarm=SwarmState(Membership.WORKER, "other"))
    assert f"other: {D}" in refusal(site, **ALL_FLAGS)
    site.list([A]).folder.marker = replace(site.folder.marker, swarm_id="other")
    assert "the folder records the Swarm other" in refusal(site, **ALL_FLAGS)


def test_a_host_of_another_installation_is_refused() -> None:
    site = Site().list([A])
    site.hosts[A].change(stamp=Stamp("other", 1))
    assert "belongs to another installation" in refusal(site, **ALL_FLAGS)


def test_a_lost_store_is_replaced_only_with_adopt() -> None:
    shared, single = stopped(installed()), stopped(installed([A]))
    shared.stores = ()
    shared.spread()
    single.hosts[A].change(database=Database.ABSENT)
    for site in (shared, single):
        assert "skep's store is gone" in refusal(site)
        site.install(adopt=True)
        assert "start with an empty one" in site.output


def test_a_first_server_can_be_dropped_before_it_has_founded() -> None:
    site = Site().list([A, B])
    site.network.broken.add("first")
    assert f"Fix the cause on {A}" in failure(site)
    site.network.broken.clear()
    site.list([B]).install()
    site.check_installed()


def test_two_stores_are_refused() -> None:
    site = formed_by_hand()
    for address in (A, B):
        site.hosts[address].change(database=Database.OPEN)
    assert "there are several stores" in refusal(site, **ALL_FLAGS)


# --- An old folder or program


@pytest.mark.parametrize("older", [{"serial": 0}, {"change": "of another copy"}])
def test_an_old_folder_needs_overwrite(older: dict[str, object]) -> None:
    site = installed()
    site.folder.marker = replace(site.folder.marker, **older)
    assert "add --overwrite" in refusal(site)
    site.install(overwrite=True)
    assert (site.folder.marker.serial, site.install()) == (2, False)


def test_overwrite_finds_the_hosts_that_an_old_folder_lacks() -> None:
    site = installed([A])
    old = site.folder.marker
    site.list([A, B, C]).install()
    site.list([A]).folder.marker = old
    site.install(overwrite=True)
    site.check_installed()


def test_an_old_program_needs_overwrite() -> None:
    site = installed()
    site.version, site.build = "0.9.0", "older"
    assert "skep 1.0.0 has installed these hosts" in refusal(site)
    site.install(overwrite=True)
    site.check_installed()


def test_releases_sort_by_number() -> None:
    versions = ["0.9.0", "0.10.0.dev0", "0.10.0", "0.10.1rc1", "0.10.1+local", "1.0.0"]
    assert sorted([*versions[3:], *versions[2::-1]], key=release_order) == versions


def test_one_locked_host_refuses_the_install() -> None:
    site = upgraded(installed())
    site.hosts[C].holder = "bob"
    assert "locked by bob" in refusal(site)
    assert not site.hosts[A].holder


# --- Repairs


def test_a_repair_needs_no_leader_and_no_backup() -> None:
    site = stopped(installed())
    site.install()
    site.check_installed()
    assert not site.changed("back_up", "upload")


def test_without_a_quorum_only_stopped_servers_start() -> None:
    site = dead(dead(stopped(installed()), A), B)
    assert "skep recover" in failure(site)
    assert site.changed("switch") == [C]
    assert "skep recover" in failure(upgraded(site))
    assert not site.changed("switch", "upload")


def test_without_a_quorum_the_defaults_do_not_switch() -> None:
    site = dead(dead(stopped(installed()), A), B)
    marker = site.folder.marker
    with pytest.raises(RefusedError, match="without --new-defaults"):
        site.install(new_defaults=True)
    assert site.folder.marker == marker


def test_a_dead_host_catches_up_after_its_return() -> None:
    site = upgraded(dead(installed(), C))
    assert failure(site).startswith(f"skipped {C}")
    site.power(C, on=True)
    site.install()
    site.check_installed()
    assert site.changed("switch") == [C]


def test_a_manager_whose_docker_is_stopped_is_skipped() -> None:
    site = upgraded(installed())
    site.hosts[C].change(swarm=SwarmState(Membership.UNKNOWN, site.swarm_id, error="stopped"))
    assert failure(site) == f"skipped {C}: its Docker is not ready: stopped"
    assert (site.changed("switch"), site.deployed) == ([B, A], "shop:2")


def test_an_old_manager_stays_while_its_successor_is_dead() -> None:
    assert f"{C} must stay a manager until {D}" in refusal(dead(installed().list([A, B, D]), D))


def test_a_dead_manager_that_is_removed_loses_its_access() -> None:
    site = dead(installed(), C).list([A, B, D])
    assert f"{C} keeps skep's files" in failure(site)
    site.check_installed()
    assert not site.install()


# --- Adoption


def test_a_running_swarm_and_a_unit_need_adopt() -> None:
    text = refusal(with_units(StoreKind.SQLITE, B), overwrite=True, new_swarm=True)
    assert "a Swarm runs on" in text
    assert f"{B} has root's unit" in text


def test_an_adopted_controller_name_stays() -> None:
    site = formed_by_hand([A])
    site.hosts[A].change(foreign=ForeignSkep("root's unit", controller="edge"), database=Database.OPEN)
    site.install(adopt=True)
    assert site.changed("back_up", "switch") == [A, A]
    upgraded(site).install()
    assert b'controller = "edge"' in site.hosts[A].prepared[site.hosts[A].state.setup]["skep.toml"]


@pytest.mark.parametrize(
    ("unit", "told"),
    [
        ({"obstacle": "it runs as ann"}, "`skep backup` and `skep restore`"),
        ({"store_key_sha256": "other"}, "another key for its store"),
        ({"settings": ("repositories.offsite", "store")}, "would lose repositories.offsite."),
        ({"controller": "edge"}, "different controller names"),
    ],
)
def test_a_unit_that_cannot_be_continued_is_refused(unit: dict[str, object], told: str) -> None:
    site = with_units(StoreKind.SWARM, B, C)
    site.hosts[C].change(foreign=replace(site.hosts[C].state.foreign, **unit))
    assert told in refusal(site, adopt=True)


@pytest.mark.parametrize("sign", ["controllers", "stores"])
def test_a_skep_that_runs_elsewhere_is_refused(sign: str) -> None:
    site = formed_by_hand()
    site.hosts[A].change(swarm=replace(site.hosts[A].state.swarm, **{sign: ("skep",)}))
    assert "another skep manages this Swarm" in refusal(site, adopt=True)


def test_adoption_asks_every_manager() -> None:
    assert f"{C} must be listed" in refusal(with_units(StoreKind.SQLITE, C).list([A, B]), **ALL_FLAGS)


def test_a_restore_leaves_a_healthy_site_alone() -> None:
    site = installed()
    assert not site.install(restore=True)
    assert (site.is_rebuild, site.network.changes) == (False, [])
    assert "nothing is restored" in site.output


@pytest.mark.parametrize(
    ("managers", "stack"), [([A, D, E], "shop:1"), ([A, B, C, D], "shop:1"), ([A], "shop:1"), ([A, B, C], "shop:2")]
)
def test_a_restore_refuses_to_change_a_running_site(managers: list[str], stack: str) -> None:
    site = installed().list(managers)
    site.stack, marker = stack, site.folder.marker
    with pytest.raises(RefusedError, match="--restore changes no running site"):
        site.install(restore=True, overwrite=True)
    assert (site.network.changes, site.folder.marker) == ([], marker)
    assert {address for address, *_ in site.points} == set(managers)


def test_a_rehearsal_logs_in_to_no_unlisted_host() -> None:
    site = installed().list([D, E])
    site.install(restore=True, rehearse=True, is_dry=True)
    assert (site.is_rebuild, {address for address, *_ in site.points}) == (True, {D, E})


def test_a_new_swarm_warns_that_it_restores_nothing() -> None:
    site = installed().list([D, E])
    site.install(new_swarm=True, is_dry=True)
    assert ("use --restore" in site.output, "starts paused" in site.output) == (True, True)


def test_only_a_second_swarm_starts_paused() -> None:
    site = Site().list([A])
    site.install(new_swarm=True)
    site.list([A], [B]).install(new_swarm=True)
    assert not site.is_paused
    without_swarm(site).install(new_swarm=True)
    assert site.is_paused
    site.list([A], [B, C]).install()
    assert not site.starts_paused


def test_nothing_is_delivered_after_the_lock_is_lost() -> None:
    def sleep(address: str, operation: str, moment: str) -> None:
        if (operation, moment) == ("stamp", "after"):
            site.hosts[address].holder = ""

    site = installed()
    site.stack, site.network.hook = "shop:2", sleep
    with pytest.raises(RejectedError, match="lost its lock"):
        site.install()
    assert site.deployed == "shop:1"


# --- The source, and dry runs


@pytest.mark.parametrize("scheme", ["https", "http"])
def test_the_plan_says_who_gets_the_key_and_who_gets_root(scheme: str) -> None:
    site = installed([A], [B])
    assert "git" not in site.output
    site.follow(f"{scheme}://example.org/prod.git").install()
    assert "Managers get the installation's age key" in site.output and "Whoever can push" in site.output
    assert (site.changed("install_git"), "on the network path" in site.output) == ([A], scheme == "http")


def test_a_manager_that_is_off_loses_the_key_later() -> None:
    site = with_source().follow("")
    site.power(C, on=False)
    with pytest.raises(RejectedError, match=f"skipped {C}"):
        site.install()
    assert f"{C} keeps the age key" in site.output and "undoes each commit" in site.output
    site.power(C, on=True)
    site.install()
    site.check_installed()


def test_a_dry_run_counts_work_that_has_no_step() -> None:
    site = installed([A])
    assert not site.install(is_dry=True)
    site.is_settled = False
    assert site.install(is_dry=True)
