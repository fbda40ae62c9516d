"""The last release with only the old defaults installs a host. One install upgrades it, and switches the defaults."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from skep.model.folder import MARKER_FILE
from tests.e2e.laptop import Laptop
from tests.e2e.site.customers import Customers, upload
from tests.e2e.site.installation import DOMAIN, NIGHTLY, Site, installed_site
from tests.e2e.upgrades.release import install_release
from tests.e2e.upgrades.test_installation import FILES, await_shop, containers, services_of, write_source
from tests.e2e.waiting import eventually
from tests.installation.folders import contents

pytestmark = [pytest.mark.docker, pytest.mark.alone]

RELEASE = "0.5.0"
SHOP = """\
x-skep: {backup: {to: offsite, schedule: "${NIGHTLY}"}}
services:
  migrate: {image: "example/shop:1", command: "true", deploy: {restart_policy: {condition: none}}}
  web:
    image: example/shop:1
    volumes: [uploads:/uploads, data:/data]
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes:
  uploads:
  data: {x-skep: {backup: {to: offsite, schedule: "${NIGHTLY}"}}}
""".replace("${NIGHTLY}", NIGHTLY)
"""With the old defaults, a backup that falls due restarts `web`."""


@pytest.fixture
def released(tmp_path: Path) -> dict[str, str]:
    return install_release(RELEASE, tmp_path)


@pytest.fixture
def site(released: dict[str, str], laptop: Laptop) -> Iterator[Site]:
    """The release has installed it, and the laptop then runs this checkout."""
    current = laptop.variables
    laptop.variables = current | released
    with installed_site(laptop, 1) as site:
        laptop.variables = current
        yield site


@pytest.mark.timeout(1800)
def test_the_switch_restarts_nothing(site: Site, released: dict[str, str]) -> None:
    laptop = site.laptop
    laptop.write("stacks/shop/compose.yaml", SHOP)
    laptop.install(exits=0, **released)
    started = containers(site)
    assert services_of(started) == ["proxy_traefik", "shop_migrate", "shop_web"]
    assert "without --new-defaults first" in laptop.install("--new-defaults", exits=1)
    laptop.install()
    folder = contents(laptop.folder)
    assert "add --yes" in laptop.skep("install", "--new-defaults", exits=1)
    assert contents(laptop.folder) == folder

    assert "switch to the defaults of 0.6" in laptop.install("--new-defaults")
    marker = json.loads((laptop.folder / MARKER_FILE).read_text())
    assert marker["defaults"] == "0.6"
    assert marker["format"] == 3
    assert "frozen" in laptop.skep("stack", "inspect", "shop")
    assert "No changes" in laptop.install("--new-defaults")

    (laptop.folder.parent / "copy.yaml").write_text(SHOP)
    assert "would drop them" in laptop.skep("stack", "deploy", "-c", "../copy.yaml", "shop", exits=1)
    laptop.skep("stack", "rollback", "shop", "--wait")
    assert containers(site) == started
    site.check_logs()


@pytest.mark.timeout(1800)
def test_compose_files_and_databases_restart_as_planned(site: Site, released: dict[str, str]) -> None:
    """The upgrade and the firewall restart nothing. The plan of the switch foresees each restart."""
    laptop = site.laptop
    write_source(laptop)
    for file in (FILES / RELEASE).iterdir():
        laptop.write(f"stacks/{file.stem}/compose.yaml", file.read_text().replace("${NIGHTLY}", NIGHTLY))
    laptop.write("stacks/shop/.env", f"DOMAIN={DOMAIN}\n")
    laptop.install(exits=0, **released)
    customers = Customers(site)
    eventually(lambda: customers.ask("POST", "uploads?1", upload(1))[0], 200)
    customers.ask("POST", "orders?1")
    started = containers(site)
    laptop.install()
    assert "4789" in site.data_host.run("nft list table inet skep")
    assert containers(site) == started

    plan = laptop.install("--new-defaults", "--dry-run")
    laptop.install("--new-defaults")
    restarted = services_of(containers(site) - started)
    assert restarted == ["shop_db", "shop_migrate", "shop_web", "wiki_db"]
    assert planned_restarts(plan) == restarted
    assert "No changes" in laptop.install()
    await_shop(site)
    assert customers.stored() == {("orders", 1), ("uploads", 1)}


def planned_restarts(plan: str) -> list[str]:
    """The service of each replica that an install's plan restarts, sorted."""
    rows = re.findall(r"service +(\S+) +configured +restarts (\d+) replica", plan)
    return sorted(service for service, count in rows for _ in range(int(count)))
