"""A released skep installs a site and takes its sets. This checkout upgrades the site, and restores those sets.

To start from another release, change RELEASE, put the stacks of its manual into files/, and rewrite the changelog's
steps at the end of this file.
"""

import json
import re
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from skep import __version__
from skep.model.folder import BUILDS_FILE, MARKER_FILE
from tests.e2e.laptop import Laptop
from tests.e2e.site.customers import Customers, Route, upload, visiting
from tests.e2e.site.installation import DOMAIN, Site, installed_site
from tests.e2e.site.test_saved_builds import saved_builds
from tests.e2e.upgrades.release import ROOT, install_release
from tests.e2e.waiting import eventually, phase
from tests.engines.git import commit

pytestmark = [pytest.mark.docker, pytest.mark.alone]

RELEASE = "0.5.0"
FILES = Path(__file__).with_name("files") / RELEASE
DOCKERFILE = """\
FROM example/shop:1
HEALTHCHECK --interval=5s --retries=15 CMD wget -q -O /dev/null http://127.0.0.1:8080/
"""
ROUTES = {"uploads": Route(DOMAIN, {}, names_release=False), "orders": Route(DOMAIN, {})}
NEW_PROXY = "skep init --https YOUR_EMAIL >new.yaml && mv new.yaml stacks/proxy/compose.yaml"
LATE_ID = 1_000_000
"""Of an order and an upload that no set of the release has."""


@dataclass(frozen=True)
class OldSet:
    """The release's set of the shop. `acknowledged` has the orders and uploads from before it."""

    id: str
    acknowledged: set[tuple[str, int]]


@pytest.fixture
def released(tmp_path: Path) -> dict[str, str]:
    return install_release(RELEASE, tmp_path)


@pytest.fixture(params=[1, 3], ids=["sqlite", "swarm"])
def site(request: pytest.FixtureRequest, released: dict[str, str], laptop: Laptop) -> Iterator[Site]:
    """The release has installed it, and the laptop then runs this checkout. Three hosts share a store in the Swarm."""
    current = laptop.variables
    laptop.variables = current | released
    with installed_site(laptop, request.param) as site:
        with phase("upgrade: the release deploys"), laptop.explaining_failures():
            deploy(site)
        laptop.variables = current
        yield site


@pytest.mark.timeout(1800)
def test_an_installation_upgrades_and_restores_its_old_sets(site: Site, released: dict[str, str]) -> None:
    with site.laptop.explaining_failures():
        with visiting(site, ROUTES, uploads_first=True) as customers:
            customers.await_served("1")
            with phase("upgrade: the release backs up"):
                old_set = back_up(site, customers, released)
            customers.await_served("1")
            older_plan = site.laptop.install("--new-defaults", "--dry-run")
            with phase("upgrade: skep install"), customers.expecting(down=set()):
                upgrade(site)
            with phase("upgrade: the firewall"), customers.expecting(down=set()):
                add_firewall(site)
        with phase("upgrade: the new defaults"):
            switch_defaults(site, older_plan)
        assert customers.acknowledged() <= customers.stored()
        with phase("upgrade: drill and restore the old set"):
            assert old_set.id in site.laptop.skep("stack", "backups", "shop")
            assert "1 database (shop)" in site.laptop.skep("stack", "drill", "shop", "--wait")
            restore_shop(site, old_set)
        with phase("upgrade: build and back up"):
            build_and_back_up(site)
        assert site.internet.told("problems") == []
        with phase("upgrade: replace the proxy"):
            replace_proxy(site)
        site.check_logs()


def deploy(site: Site) -> None:
    laptop = site.laptop
    assert versions(site) == {RELEASE}
    source = laptop.network.home / "shop"
    source.mkdir()
    (source / "Dockerfile").write_text(DOCKERFILE)
    commit(source)
    laptop.add_buildx()
    laptop.write("stacks/shop/.env", f"DOMAIN={DOMAIN}\n")
    for file in FILES.iterdir():
        laptop.write(f"stacks/{file.stem}/compose.yaml", file.read_text())
    laptop.skep("secret", "encrypt-env", "shop")
    laptop.install()


def versions(site: Site) -> set[str]:
    """Of the program on each host, and of the leading server."""
    leader = json.loads(site.laptop.call("skep", "status", "-o", "json").stdout)["server"]["version"]
    return {leader, *(host.run("skep --version").split()[-1] for host in site.hosts)}


def containers(site: Site) -> set[str]:
    """The name, ID and start time of each container of a stack, also of an ended job."""
    listing = "docker ps --all --quiet --filter label=com.docker.stack.namespace"
    script = f"{listing} | xargs -r docker inspect -f '{{{{.Name}}}} {{{{.Id}}}} {{{{.State.StartedAt}}}}'"
    return {line for host in site.hosts for line in host.run(script).splitlines()}


def services_of(started: set[str]) -> list[str]:
    """The service of each of these `containers`, sorted."""
    return sorted(line.removeprefix("/").partition(".")[0] for line in started)


def files_of(laptop: Laptop) -> dict[Path, bytes]:
    """The folder without its marker, whose serial grows with each change of the servers."""
    files = (file for file in laptop.folder.rglob("*") if file.is_file() and file.name != MARKER_FILE)
    return {file: file.read_bytes() for file in files}


def problems(site: Site) -> list[object]:
    return json.loads(site.laptop.call("skep", "status", "-o", "json").stdout)["problems"]


def certificate_count(site: Site) -> int:
    """The number of different certificates, or 0 unless each host has a valid one."""
    try:
        return len({*site.certificates()})
    except OSError:
        return 0


def await_shop(site: Site) -> None:
    eventually(lambda: [Customers(site).ask("GET", kind)[0] for kind in ROUTES], [200, 200])


def back_up(site: Site, customers: Customers, released: dict[str, str]) -> OldSet:
    """The release takes a set, and drills it by itself, because it is the first one."""

    def backups() -> dict[str, Any]:
        return json.loads(site.laptop.call("skep", "stack", "backups", "shop", "-o", "json", **released).stdout)

    began_s = time.monotonic()
    site.laptop.call("skep", "stack", "backup", "shop", "--wait", **released).check_returncode()
    eventually(lambda: bool(backups()["lastProof"]), True, poll_s=5)
    (taken,) = backups()["sets"]
    return OldSet(taken["id"][:8], customers.acknowledged(until_s=began_s))


def upgrade(site: Site) -> None:
    """The new command line first talks to the old servers. Then only these servers restart."""
    laptop = site.laptop
    started = containers(site)
    assert len({*services_of(started)}) == 7
    folder = files_of(laptop)
    assert DOMAIN in laptop.skep("status")
    laptop.skep("stack", "backups", "shop")
    laptop.install("--dry-run")
    assert versions(site) == {RELEASE}

    laptop.install()
    assert versions(site) == {__version__}
    assert "No changes" in laptop.install()
    assert DOMAIN in laptop.skep("status")
    assert containers(site) == started
    assert files_of(laptop) == folder
    assert problems(site) == []
    assert site.internet.told("problems") == []
    assert saved_builds(site) == []


def restore_shop(site: Site, old_set: OldSet) -> None:
    """The set's rows and files come back, and later ones go."""
    site.laptop.skep("exec", "shop", "web", "--", "sh", "-c", "rm /uploads/* && sql 'DELETE FROM orders'")
    customers = Customers(site)
    late = {("orders", LATE_ID), ("uploads", LATE_ID)}
    customers.ask("POST", f"uploads?{LATE_ID}", upload(LATE_ID))
    customers.ask("POST", f"orders?{LATE_ID}")
    assert customers.stored() == late
    site.laptop.skep("stack", "restore", "shop", "--at", old_set.id, "--yes", "--wait")
    await_shop(site)
    stored = customers.stored()
    assert {kind for kind, _ in old_set.acknowledged} == {"orders", "uploads"}
    assert old_set.acknowledged - stored == set()
    assert late & stored == set()


# --- The changelog's steps


def add_firewall(site: Site) -> None:
    """Each host gets the table, and no container restarts."""
    laptop = site.laptop
    started = containers(site)
    laptop.write("skep.toml", "firewall = true\n" + (laptop.folder / "skep.toml").read_text())
    laptop.install()
    for host in site.hosts:
        assert "4789" in host.run("nft list table inet skep")
    assert containers(site) == started


def planned_restarts(plan: str) -> list[str]:
    """The service of each replica that an install's plan restarts, sorted."""
    rows = re.findall(r"service +(\S+) +configured +restarts (\d+) replica", plan)
    return sorted(service for service, count in rows for _ in range(int(count)))


def switch_defaults(site: Site, older_plan: str) -> None:
    """Exactly the planned containers start. The release's server has made `older_plan`."""
    laptop = site.laptop
    started = containers(site)
    plan = laptop.install("--new-defaults", "--dry-run")
    laptop.install("--new-defaults")
    restarted = services_of(containers(site) - started)
    assert restarted == ["shop_db", "shop_migrate", "shop_web", "wiki_db"]
    assert planned_restarts(plan) == restarted
    assert planned_restarts(older_plan) == restarted
    assert "No changes" in laptop.install()
    await_shop(site)


def build_and_back_up(site: Site) -> None:
    """The build's record learns of its HEALTHCHECK. A backup saves the build, and no longer stops a service."""
    laptop = site.laptop
    started = containers(site)
    laptop.install("--build")
    assert json.loads((laptop.folder / BUILDS_FILE).read_text())["builds"]["shop/web"]["healthcheck"]
    laptop.skep("stack", "backup", "shop", "--wait")
    assert len(saved_builds(site)) == 1
    assert containers(site) - started == set()


def replace_proxy(site: Site) -> None:
    """Each proxy keeps its certificate, and responds to a balancer's check."""
    laptop = site.laptop
    assert NEW_PROXY in (ROOT / "CHANGELOG.md").read_text()
    certificates = site.certificates()
    laptop.call("sh", "-c", NEW_PROXY.replace("YOUR_EMAIL", "ops@example.test")).check_returncode()
    laptop.install()
    eventually(lambda: certificate_count(site), len(site.hosts))
    assert site.certificates() == certificates
    await_shop(site)
    for host in site.hosts:
        assert laptop.call("curl", "-s", "--noproxy", "*", f"http://{host.address}/.proxy-ready").stdout == "OK"
    assert "No changes" in laptop.install()
    eventually(lambda: (problems(site), site.internet.open_problems()), ([], set()), poll_s=3)
