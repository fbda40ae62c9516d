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

import pytest

from skep import __version__
from skep.model.folder import MARKER_FILE
from tests.e2e.laptop import Laptop
from tests.e2e.site.customers import Customers, upload, visiting
from tests.e2e.site.installation import DOMAIN, NIGHTLY, Site, installed_site
from tests.e2e.upgrades.release import ROOT, install_release
from tests.e2e.waiting import eventually, phase

pytestmark = [pytest.mark.docker, pytest.mark.alone]

RELEASE = "0.4.0"
FILES = Path(__file__).with_name("files") / RELEASE
PROXY_POLICY = f'x-skep:\n  backup: {{to: offsite, schedule: "{NIGHTLY}", keep: {{daily: 7}}, while: running}}\n'
"""The tutorial of 0.4.0 appends it to the proxy's file."""
NEW_PROXY = "skep init --https YOUR_EMAIL >new.yaml && mv new.yaml stacks/proxy/compose.yaml"
WIKI = ("wiki_db", "wiki_archive")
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
        with visiting(site, uploads_first=True) as customers:
            customers.await_served("1")
            with phase("upgrade: the release backs up"):
                old_set = back_up(site, customers, released)
            with phase("upgrade: skep install"), customers.expecting(down=set()):
                upgrade(site)
            with phase("upgrade: drill the old set"), customers.expecting(down=set()):
                assert old_set.id in site.laptop.skep("stack", "backups", "shop")
                assert "verified" in site.laptop.skep("stack", "drill", "shop", "--wait")
        assert customers.acknowledged() <= customers.stored()
        with phase("upgrade: restore the old sets"):
            restore_shop(site, old_set)
            restore_wiki(site)
        with phase("upgrade: replace the recipe"):
            replace_recipe(site)
            restore_shop(site, old_set)
        assert site.internet.told("problems") == []
        with phase("upgrade: replace the proxy"):
            replace_proxy(site)
        site.check_logs()


def deploy(site: Site) -> None:
    laptop = site.laptop
    assert versions(site) == {RELEASE}
    proxies = laptop.skep("stack", "ps", "proxy")
    site.internet.point(DOMAIN, *(host.address for host in site.hosts if host.address in proxies))
    laptop.write("stacks/proxy/compose.yaml", PROXY_POLICY, append=True)
    laptop.write("stacks/shop/.env", f"DOMAIN={DOMAIN}\nNIGHTLY={NIGHTLY}\n")
    for file in FILES.iterdir():
        laptop.write(f"stacks/{file.stem}/compose.yaml", file.read_text())
    laptop.install()
    for service in WIKI:
        ask(site, service, "CREATE TABLE pages AS SELECT 'Bees' AS title")


def versions(site: Site) -> set[str]:
    """Of the program on each host, and of the leading server."""
    leader = json.loads(site.laptop.call("skep", "status", "-o", "json").stdout)["server"]["version"]
    return {leader, *(host.run("skep --version").split()[-1] for host in site.hosts)}


def containers(site: Site) -> set[str]:
    """The ID and start time of each running container of a stack."""
    listing = "docker ps --quiet --filter label=com.docker.stack.namespace"
    script = f"{listing} | xargs -r docker inspect -f '{{{{.Name}}}} {{{{.Id}}}} {{{{.State.StartedAt}}}}'"
    return {line for host in site.hosts for line in host.run(script).splitlines()}


def files_of(laptop: Laptop) -> dict[Path, bytes]:
    """The folder without its marker, whose serial grows with each change of the servers."""
    files = (file for file in laptop.folder.rglob("*") if file.is_file() and file.name != MARKER_FILE)
    return {file: file.read_bytes() for file in files}


def ask(site: Site, service: str, statement: str) -> str:
    return site.laptop.skep("exec", service, "--", "psql", "-tAc", statement).strip()


def problems(site: Site) -> list[object]:
    return json.loads(site.laptop.call("skep", "status", "-o", "json").stdout)["problems"]


def certificate_count(site: Site) -> int:
    """The number of different certificates, or 0 unless each host has a valid one."""
    try:
        return len({*site.certificates()})
    except OSError:
        return 0


def back_up(site: Site, customers: Customers, released: dict[str, str]) -> OldSet:
    """The release backs up all that has a policy."""
    began_s = time.monotonic()
    for kind, name in (("stack", "shop"), ("stack", "wiki"), ("volume", "wiki_archive"), ("stack", "proxy")):
        site.laptop.call("skep", kind, "backup", name, "--wait", **released).check_returncode()
    (taken,) = json.loads(site.laptop.call("skep", "stack", "backups", "shop", "-o", "json", **released).stdout)["sets"]
    return OldSet(taken["id"][:8], customers.acknowledged(until_s=began_s))


def upgrade(site: Site) -> None:
    """The new command line first talks to the old servers. Then only these servers restart."""
    laptop = site.laptop
    started = containers(site)
    folder = files_of(laptop)
    assert DOMAIN in laptop.skep("status")
    laptop.skep("stack", "backups", "shop")
    laptop.install("--dry-run")
    assert versions(site) == {RELEASE}

    laptop.install()
    assert versions(site) == {__version__}
    assert "No changes" in laptop.install()
    assert DOMAIN in laptop.skep("status")
    assert (len(started), containers(site)) == (7, started)
    assert files_of(laptop) == folder
    assert (problems(site), site.internet.told("problems")) == ([], [])


def restore_shop(site: Site, old_set: OldSet) -> None:
    """The set's rows and files come back, and later ones go."""
    customers = Customers(site)
    late = {("orders", LATE_ID), ("uploads", LATE_ID)}
    customers.ask("POST", f"uploads?{LATE_ID}", upload(LATE_ID))
    customers.ask("POST", f"orders?{LATE_ID}")
    assert late <= customers.stored()
    site.laptop.skep("stack", "restore", "shop", "--at", old_set.id, "--yes", "--wait")
    eventually(lambda: [customers.ask("GET", kind)[0] for kind in ("orders", "uploads")], [200, 200])
    stored = customers.stored()
    assert {kind for kind, _ in old_set.acknowledged} == {"orders", "uploads"}
    assert (old_set.acknowledged - stored, late & stored) == (set(), set())


# --- The changelog's steps


def restore_wiki(site: Site) -> None:
    """The release recorded the version of a database's files only in a set."""
    laptop = site.laptop
    for service in WIKI:
        ask(site, service, "DELETE FROM pages")
    laptop.skep("stack", "restore", "wiki", "--yes", "--wait")
    restore = ("volume", "restore", "wiki_archive", "--yes", "--wait")
    assert "--any-version" in laptop.skep(*restore, exits=1)
    laptop.skep(*restore, "--any-version")
    assert [ask(site, service, "SELECT title FROM pages") for service in WIKI] == ["Bees", "Bees"]


def replace_recipe(site: Site) -> None:
    """`database` takes the place of three keys, restarts nothing, and gives a set that passes its drill."""
    laptop = site.laptop
    started = containers(site)
    shop = (FILES / "shop.yaml").read_text()
    laptop.write("stacks/shop/compose.yaml", re.sub(r"(?s)dump_of:.*(?=\n +verify:)", "database: postgres", shop))
    laptop.install()
    assert containers(site) == started
    laptop.skep("stack", "backup", "shop", "--wait")
    assert "1 database (shop)" in laptop.skep("stack", "drill", "shop", "--wait")


def replace_proxy(site: Site) -> None:
    """Each manager gets a proxy with a certificate, and the old policy leaves no problem behind."""
    laptop = site.laptop
    assert NEW_PROXY in (ROOT / "CHANGELOG.md").read_text()
    laptop.call("sh", "-c", NEW_PROXY.replace("YOUR_EMAIL", "ops@example.test")).check_returncode()
    laptop.install()
    eventually(lambda: certificate_count(site), len(site.hosts))
    eventually(lambda: Customers(site).ask("GET", "orders")[0], 200)
    assert "No changes" in laptop.install()
    eventually(lambda: (problems(site), site.internet.open_problems()), ([], set()), poll_s=3)
