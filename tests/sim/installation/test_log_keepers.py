"""The steps of an install that start and remove the keepers of logs."""

from dataclasses import replace

from skep.model.logs.kept_logs import LogKeeper
from tests.sim.installation.site import A, B, C, D, Site, installed
from tests.sim.installation.test_uninstall import uninstall


def log_lines(site: Site) -> list[str]:
    return [line for line in site.output.splitlines() if "logs" in line]


def test_each_host_keeps_logs_before_it_joins() -> None:
    site = installed([A])
    site.hosts[D].change(has_python=False)
    site.list([A], [D]).install()
    assert log_lines(site) == [f"install Python, and keep the containers' logs for 14 days: {D}"]
    assert site.output.index("logs") < site.output.index("join the Swarm")
    site.check_installed()


def test_the_setting_and_an_upgrade_of_the_keeper_restart_no_server() -> None:
    site = installed([A], [B])
    site.hosts[B].change(log_keeper=LogKeeper(14, is_current=False))
    for days, line in (
        (14, f"update the keeper of logs: {B}"),
        (1, f"keep the containers' logs for 1 day, and delete older ones: {A}, {B}"),
        (0, f"delete the kept logs, and keep no more: {A}, {B}"),
        (30, f"keep the containers' logs for 30 days: {A}, {B}"),
    ):
        site.log_days = days
        site.install()
        assert (log_lines(site), site.changed("switch")) == ([line], [])
        site.check_installed()
        assert not site.install()


def test_a_keeper_that_fails_stops_no_install_and_is_tried_again() -> None:
    site = Site().list([A], [B])
    site.hosts[B].keeper_error = "Read-only file system"
    site.install()
    assert [("it keeps no logs" in text, "Read-only" in text) for text in site.warnings] == [(True, True)]
    site.hosts[B].keeper_error = ""
    assert site.install()
    site.check_installed()


def test_a_worker_that_cannot_run_the_keeper_is_named() -> None:
    site = Site().list([A], [B])
    site.hosts[B].state = replace(site.hosts[B].state, has_python=False, python=None)
    site.install()
    assert f"Warning: no logs are kept on {B}." in site.output
    assert not site.install()


def test_a_dropped_host_and_an_uninstall_name_the_deletion() -> None:
    site = installed([A], [B, C])
    site.list([A], [B]).install()
    assert log_lines(site) == [f"delete the kept logs: {C}"]
    uninstall(site, None)
    assert f"delete the kept logs, and keep no more: {A}, {B}" in site.output
    assert not any(host.state.log_keeper for host in site.hosts.values())
