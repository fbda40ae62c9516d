"""A site is backed up under load, loses all its hosts, and comes back with one command."""

import json
import time
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from ruamel.yaml import YAML

from tests.e2e.site.customers import Customers, upload, visiting
from tests.e2e.site.installation import DOMAIN, FILES, NIGHTLY, Site
from tests.e2e.waiting import eventually, phase
from tests.engines.host import NAME_SERVER
from tests.engines.receivers import Webhook, webhook

pytestmark = [pytest.mark.docker, pytest.mark.alone]

LATE_ID = 1_000_000
"""Of an order and an upload that no backup has."""


@pytest.fixture
def witness(site: Site) -> Iterator[Webhook]:
    with ExitStack() as stack:
        with site.laptop.network.engine.network():
            hook = stack.enter_context(webhook(NAME_SERVER))
        yield hook


@pytest.mark.timeout(1800)
def test_one_command_brings_a_wiped_site_back(site: Site, witness: Webhook) -> None:
    laptop, outside = site.laptop, site.internet
    with laptop.explaining_failures():
        with phase("site: first deploy"):
            deploy(site, witness)
        assert found_at_start(witness) == {("web", 0), ("migrate", 0), ("uploads", 0)}
        backed_up = back_up_and_drill(site)
        assert (outside.told("problems"), bool(outside.heartbeats.requests)) == ([], True)
        site.check_logs()

        with phase("site: wipe the hosts"):
            laptop.wipe_hosts()
        for receiver in (outside.alerts, outside.heartbeats, witness):
            receiver.requests.clear()
        bucket = outside.bucket_state()
        with phase("site: rebuild"):
            laptop.install("--restore")
        check_data(site, witness, backed_up)
        with phase("site: a second run"):
            repeat_rebuild(site, witness)
        with phase("site: the pause"):
            check_pause(site)
        assert (outside.bucket_state(), outside.heartbeats.requests) == (bucket, [])

        with phase("site: resume"):
            resume(site)
        assert outside.bucket_state() != bucket
        assert {problem["reason"] for problem in outside.told("problems")} == {"SitePaused"}
        site.check_logs()


def deploy(site: Site, witness: Webhook) -> None:
    shop, added = (YAML(typ="safe").load(FILES / "shop" / name) for name in ("compose.yaml", "sets.yaml"))
    for name, keys in added.pop("services").items():
        shop["services"].setdefault(name, {}).update(keys)
    site.laptop.write("stacks/shop/compose.yaml", json.dumps(shop | added, indent=2))
    site.laptop.write("stacks/shop/.env", f"DOMAIN={DOMAIN}\nRELEASE=1\nNIGHTLY={NIGHTLY}\nWITNESS={witness.url}\n")
    site.laptop.install()


def found_at_start(witness: Webhook) -> set[tuple[str, int]]:
    """Each service, with the numbers of orders or uploads that its containers have found."""
    return {(name, int(count)) for name, count in (request.body.decode().split() for request in witness.requests)}


def back_up_and_drill(site: Site) -> set[tuple[str, int]]:
    """Returns all that was acknowledged before the backup."""
    with visiting(site, uploads_first=True) as customers:
        customers.await_served("1")
        with phase("site: back up"), customers.expecting(down=set()):
            began_s = time.monotonic()
            site.laptop.skep("stack", "backup", "shop", "--wait")
        with phase("site: drill"), customers.expecting(down=set()):
            site.laptop.skep("stack", "drill", "shop", "--wait")
    assert customers.acknowledged() <= customers.stored(), "the drill has changed the live data"
    return customers.acknowledged(until_s=began_s)


def check_data(site: Site, witness: Webhook, backed_up: set[tuple[str, int]]) -> None:
    """The proxies order new certificates, since DNS leads to the same addresses."""
    customers = Customers(site)
    eventually(lambda: [customers.ask("GET", kind)[0] for kind in ("orders", "uploads")], [200, 200])
    stored = customers.stored()
    orders, uploads = ({id for kind, id in stored if kind == wanted} for wanted in ("orders", "uploads"))
    print(f"{len(orders)} orders and {len(uploads)} uploads have come back")
    assert backed_up <= stored
    assert orders <= uploads
    assert found_at_start(witness) == {("web", len(orders)), ("migrate", len(orders)), ("uploads", len(uploads))}


def repeat_rebuild(site: Site, witness: Webhook) -> None:
    """Newer data stays, and no container starts again."""
    customers, starts = Customers(site), len(witness.requests)
    customers.ask("POST", f"uploads?{LATE_ID}", upload(LATE_ID))
    customers.ask("POST", f"orders?{LATE_ID}")
    assert "No changes" in site.laptop.install("--restore")
    assert {("orders", LATE_ID), ("uploads", LATE_ID)} <= customers.stored()
    assert len(witness.requests) == starts


def check_pause(site: Site) -> None:
    """It outlasts a change of leader."""
    laptop, outside = site.laptop, site.internet
    leader = json.loads(laptop.skep("leader", "-o", "json"))[0]["leader"]
    next(host for host in site.hosts if host.name == leader).run("systemctl restart skep")
    assert "skep resume" in laptop.skep("stack", "backup", "shop", exits=1)
    laptop.skep("stack", "drill", "shop", "--wait")
    laptop.skep("stack", "backups", "shop")
    assert "skep resume" in laptop.skep("status", exits=None)
    eventually(outside.open_problems, {("skep", "SitePaused")})
    assert {message["rehearsal"] for message in outside.alerts.accepted()} == {True}
    assert job_results(site) == set()


def job_results(site: Site) -> set[str]:
    return {event["reason"] for event in site.internet.told("events") if event["key"] == "workload/shop_report"}


def resume(site: Site) -> None:
    plan = site.laptop.skep("resume", "--yes")
    assert (plan.count("shop_report"), plan.count(NIGHTLY)) == (1, 2), "the job, the backup and the drill start"
    site.laptop.skep("stack", "backup", "shop", "--wait")
    eventually(lambda: bool(site.internet.heartbeats.requests), True)
    eventually(lambda: job_results(site), {"RunSucceeded"})
    eventually(site.internet.open_problems, set())
