"""The life of one site with all features on, judged by requests answered, rows kept and alerts received."""

import json
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

import pytest

from tests.e2e.site.customers import Customers, visiting
from tests.e2e.site.installation import CLUSTER, FILES, Site, installed_site
from tests.e2e.waiting import eventually, phase
from tests.engines.host import HostEngine
from tests.engines.host_systems import WITH_SYSTEMD

pytestmark = [pytest.mark.docker, pytest.mark.alone, pytest.mark.ci]

VOLUMES = ("shop_data", "shop_uploads")
WITH_BACKUPS = ("-c", str(FILES / "shop" / "backups.yaml"))
NIGHTLY = f"0 {(datetime.now(UTC) + timedelta(hours=12)).hour} * * *"
"""Never due in the story, so that the last backup is known."""
SECRET_PREFIX = "Zq7X"

OFFER_UPGRADE = r"""
mkdir -p /srv/updates/tree/DEBIAN
cd /srv/updates
build() {
    printf 'Package: kernel\nVersion: %s\nArchitecture: all\nMaintainer: -\nDescription: -\n' $1 >tree/DEBIAN/control
    dpkg-deb --build tree kernel.deb
}
build 1
dpkg --install kernel.deb
printf '#!/bin/sh\ntouch /var/run/reboot-required\n' | install /dev/stdin tree/DEBIAN/postinst
build 2
cp tree/DEBIAN/control Packages
printf 'Filename: ./kernel.deb\nSize: %s\nSHA256: %.64s\n' $(wc -c <kernel.deb) "$(sha256sum kernel.deb)" >>Packages
echo 'deb [trusted=yes] file:/srv/updates ./' >/etc/apt/sources.list.d/updates.list
"""
"""Installs a package, and has apt offer a version that asks for a reboot."""


@pytest.fixture
def site(host_engine: HostEngine) -> Iterator[Site]:
    with installed_site(host_engine) as site:
        yield site


@pytest.mark.timeout(1800)
def test_a_site_is_released_patched_and_restored(site: Site) -> None:
    with phase("site: first deploy"):
        deploy(site, RELEASE="1")
    with visiting(site) as customers:
        customers.await_served("1")
        with phase("site: release"), customers.expecting(down=set()):
            release(site, customers)
        with phase("site: roll back"), customers.expecting(down=set()):
            roll_back(site, customers)
        with phase("site: run a job"), customers.expecting(down=set()):
            run_jobs(site, customers)
        with phase("site: back up"), customers.expecting(down={"db"}):
            backed_up = back_up(site, customers)
        with phase("site: patch"), customers.expecting(down={"proxy", "db", "uploads"}):
            patch(site, customers)
        assert customers.acknowledged() <= customers.stored()
        assert site.told("problems") == []
        site.heartbeats.requests.clear()

        with phase("site: lose a host and restore"), customers.expecting(down={"db", "uploads"}):
            lose_data_host(site)
            since_backup = customers.acknowledged() - backed_up
            restore(site, customers)
        with phase("site: rebuild the host"), customers.expecting(down=set()):
            rebuild_data_host(site)
        assert customers.acknowledged() - since_backup <= customers.stored()
    assert [event["reason"] for event in site.told("events") if event["key"] == "stack/shop"] == ["Deployed"] * 6
    assert site.heartbeats.requests
    assert ("serving" in site.log(), "Traceback" in site.log()) == (True, False)
    assert SECRET_PREFIX not in site.log() + json.dumps(site.alerts.accepted())


def deploy(site: Site, *options: str, **variables: str) -> None:
    files = ("-c", str(FILES / "shop" / "compose.yaml"), *options)
    site.skep("stack", "deploy", *files, "shop", "--wait", NIGHTLY=NIGHTLY, **variables)


def open_problems(site: Site) -> dict[str, str]:
    """The reasons of the alerts that were not resolved, by the name of their object."""
    latest = {problem["id"]: problem for problem in site.told("problems")}
    return {problem["name"]: problem["reason"] for problem in latest.values() if problem["state"] != "resolved"}


def await_event(site: Site, key: str, reason: str, since_s: float) -> None:
    def reasons() -> set[str]:
        return {e["reason"] for e in site.told("events") if e["key"] == key and e["atSeconds"] >= since_s}

    eventually(lambda: reasons() & {reason}, {reason})


def release(site: Site, customers: Customers) -> None:
    """The release also brings the policies of the backups."""
    deploy(site, *WITH_BACKUPS, RELEASE="2", UPLOADS_SCHEDULE="@every 20s")
    customers.await_served("2")


def roll_back(site: Site, customers: Customers) -> None:
    """The backups go on, although the first release had none."""
    site.skep("stack", "rollback", "shop", "--wait")
    customers.await_served("1")
    end_frequent_backups(site)


def end_frequent_backups(site: Site) -> None:
    """First waits for one more."""
    ended = datetime.now(UTC)

    def has_new_backup() -> bool:
        return any(datetime.fromisoformat(snapshot["time"]) > ended for snapshot in site.backups("shop_uploads"))

    eventually(has_new_backup, True, poll_s=3)
    deploy(site, *WITH_BACKUPS, RELEASE="1")


def run_jobs(site: Site, customers: Customers) -> None:
    """The finished runs stay in the Swarm, where the patch round meets them."""
    await_event(site, "workload/shop_report", "RunSucceeded", since_s=0)
    assert int(site.skep("run", "shop_web", "--", "sql", "SELECT count(*) FROM reports")) > 0
    orders = sum(kind == "orders" for kind, _ in customers.acknowledged())
    assert int(site.skep("run", "shop_web", "--", "report")) >= orders


def back_up(site: Site, customers: Customers) -> set[tuple[str, int]]:
    """Returns what the backups must have: all that was acknowledged until the database stopped."""
    for volume in VOLUMES:
        site.skep("volume", "backup", volume, "--wait")
    assert len(site.backups("shop_data")) == 1
    customers.await_served("1")
    return customers.acknowledged(until_s=customers.outages[0].began_s)


def patch(site: Site, customers: Customers) -> None:
    """The round also reboots skep's own host. It needs --force, because the only proxy is tied to its host.

    Backups and jobs are due throughout.
    """
    for host in site.hosts:
        host.run(OFFER_UPGRADE)
    command = "apt-get update && apt-get -y dist-upgrade"
    deploy(site, *WITH_BACKUPS, RELEASE="1", UPLOADS_SCHEDULE="@every 30s")
    site.skep("maintain", CLUSTER, "--run", command, "--reboot", "if-required", "--force")
    end_frequent_backups(site)
    version_and_boots = "dpkg-query --show kernel; journalctl --list-boots --quiet | wc -l"
    assert [host.run(version_and_boots).split() for host in site.hosts] == [["kernel", "2", "2"]] * 3
    customers.await_served("1")


def lose_data_host(site: Site) -> None:
    site.data_host.stop()
    wanted = {site.data_host.name: "HostDown", "shop_db": "WaitingForVolume", "shop_uploads": "WaitingForVolume"}
    eventually(lambda: {name: open_problems(site).get(name) for name in wanted}, wanted)
    advice = " ".join(problem["advice"] for problem in site.told("problems"))
    assert [volume for volume in VOLUMES if f"skep volume restore {volume} --node" not in advice] == []


def restore(site: Site, customers: Customers) -> None:
    """The scheduled job works again afterwards."""
    began_s = time.time()
    for volume in VOLUMES:
        site.skep("volume", "restore", volume, "--node", site.skep_host.name, "--yes", "--wait")
    customers.await_served("1")
    await_event(site, "workload/shop_report", "RunSucceeded", began_s)


def rebuild_data_host(site: Site) -> None:
    """skep joins it by itself. Then the receiver hears that all is well."""
    site.data_host.rebuild(WITH_SYSTEMD)
    nodes = "docker node ls --format '{{.Status}} {{if .ManagerStatus}}manager{{end}}'"
    eventually(lambda: site.skep_host.call(nodes).stdout, "Ready manager\n" * 3, poll_s=1)
    site.skep("doctor", CLUSTER)
    eventually(lambda: open_problems(site), {})
