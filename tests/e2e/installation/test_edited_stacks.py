"""The everyday edits of a stack's file: the intended ones pass, and the slips are blocked before anything changes."""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import pytest

from skep.docker.node_image import example_entries
from tests.e2e.laptop import Laptop, laptop
from tests.engines.host import HostEngine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

IMAGE = "example/shop:1"


def service(*volumes: str) -> dict[str, Any]:
    body = {"image": IMAGE, "command": ["sleep", "9999"], "init": True, "deploy": {"endpoint_mode": "dnsrr"}}
    return {**body, "volumes": [*volumes]}


@dataclass
class Shop:
    laptop: Laptop
    services: dict[str, Any] = field(default_factory=dict)

    def write(self) -> None:
        volumes = dict.fromkeys(("data", "invoices", "uploads"))
        file = {"services": self.services, "volumes": volumes, "x-skep": {"backup": False}}
        self.laptop.write("stacks/shop/compose.yaml", json.dumps(file))

    def deploy(self, *flags: str, exits: int = 0) -> str:
        self.write()
        return " ".join(self.laptop.skep("deploy", "shop", "--yes", *flags, exits=exits).split())

    def containers(self) -> dict[str, str]:
        """The IDs of the running containers, by service."""
        form = '--format={{.Label "com.docker.swarm.service.name"}} {{.ID}}'
        lines = self.laptop.hosts[0].docker("ps", "--filter=name=shop_", form).splitlines()
        return dict(line.removeprefix("shop_").split() for line in lines)

    def run(self, name: str, script: str) -> str:
        return self.laptop.hosts[0].docker("exec", self.containers()[name], "sh", "-ec", script)


@pytest.fixture(scope="module")
def shop(host_engine: HostEngine) -> Iterator[Shop]:
    with laptop(host_engine) as computer:
        [host] = computer.boot(1)
        host.run("mkdir /srv/uploads; echo photo >/srv/uploads/a")
        computer.network.hub.publish(host_engine.import_image(IMAGE, example_entries(), "ENV PATH=/bin"))
        computer.init()
        shop = Shop(computer, {"web": service("data:/data", "/srv/uploads:/uploads"), "worker": service()})
        shop.write()
        with computer.explaining_failures():
            computer.install()
            shop.run("web", "echo order >/data/a")
            yield shop


def test_a_renamed_worker_and_a_new_volume_need_no_flag(shop: Shop) -> None:
    web = shop.containers()["web"]
    shop.services["mailer"] = shop.services.pop("worker")
    shop.deploy()
    assert (shop.containers().keys(), shop.containers()["web"]) == ({"web", "mailer"}, web)
    shop.services["mailer"] = service("invoices:/invoices")
    shop.deploy()
    shop.run("mailer", "echo sent >/invoices/a")
    assert "orphan" not in shop.laptop.skep("status", exits=None).lower()


def test_a_slip_changes_nothing(shop: Shop) -> None:
    before, right = shop.containers(), shop.services["web"]
    for mounts, cause in (
        (("data:/dta", "/srv/uploads:/uploads"), "but only at /dta"),
        (("/srv/uploads:/uploads",), "no longer have the data of volume shop_data"),
        (("data:/data", "uploads:/uploads"), "Turn a bind mount into a volume"),
    ):
        shop.services["web"] = service(*mounts)
        assert cause in shop.deploy(exits=1)
    shop.services["web"] = right | {"environment": {"A": "1"}}
    assert "`--accept-loss nonsense` matches no risk" in shop.deploy("--accept-loss", "nonsense", exits=1)
    shop.services["web"] = right
    assert shop.containers() == before


def test_a_host_folder_becomes_a_volume_as_in_the_guide(shop: Shop) -> None:
    shop.write()
    shop.laptop.skep("stack", "stop", "shop", "web", "--wait")
    mounts = "--mount type=bind,src=/srv/uploads,dst=/old,ro -v shop_uploads:/new"
    shop.laptop.hosts[0].run(f"docker run --rm {mounts} {IMAGE} cp -a /old/. /new; sync")
    shop.services["web"] = service("data:/data", "uploads:/uploads")
    shop.write()
    shop.laptop.install()
    shop.laptop.skep("stack", "start", "shop", "web", "--wait")
    assert shop.run("web", "cat /data/a /uploads/a").split() == ["order", "photo"]


def test_a_renamed_service_takes_its_volumes_over_with_prune(shop: Shop) -> None:
    shop.services["app"] = shop.services.pop("web")
    assert "Use --prune" in shop.deploy(exits=1)
    shop.deploy("--prune")
    assert shop.containers().keys() == {"app", "mailer"}
    assert shop.run("app", "cat /data/a") == "order"


def test_the_last_service_of_a_volume_leaves_only_by_the_printed_flag(shop: Shop) -> None:
    mailer = shop.services.pop("mailer")
    [flag] = set(re.findall(r"`(--accept-loss \S+)`", shop.deploy(exits=1)))
    assert (flag, "mailer" in shop.containers()) == ("--accept-loss shop_invoices", True)
    for _ in range(2):
        shop.deploy(*flag.split())
    assert shop.containers().keys() == {"app"}
    shop.services["mailer"] = mailer
    shop.deploy()
    assert shop.run("mailer", "cat /invoices/a") == "sent"
