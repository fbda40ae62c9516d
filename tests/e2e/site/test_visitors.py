"""Orders fail behind three proxies while the front page answers, beside a bot, a restart of the proxies and a restore.

The bot visits a path with its own service. So it can share the orders' minutes, and its alert would be a second one.
"""

import json
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from itertools import cycle, islice
from typing import Any

import pytest

from tests.e2e.site.installation import DOMAIN, FILES, NIGHTLY, Site
from tests.e2e.site.internet import Internet
from tests.e2e.waiting import eventually, phase

pytestmark = [pytest.mark.docker, pytest.mark.alone]

MEDIA = f"{DOMAIN}/media"
ORDER = "/cgi-bin/order"
FIRST_ORDERS = 12
PROBES = 4
"""One round of probes, which may be under way during a reading. All others are subtracted."""
ALERT_S = 900.0
"""Only a deadline. The rule needs failures in five different minutes."""
POLL_S = 5.0
VISITS_MAX = 20_000


@pytest.mark.timeout(2400)
def test_failing_orders_are_one_alert_and_a_restore_gives_no_404(site: Site) -> None:
    with site.laptop.explaining_failures(), site.explaining_failure():
        with phase("visitors: first deploy"):
            open_shop(site)
        with phase("visitors: failing orders"), visiting(site, "GET", "/media/wp-login.php") as bot:
            fail_orders(site)
        assert 0 < requests(site)[MEDIA]["total"] <= bot.total() + 1 + PROBES, "the bot, and one photo"
        assert requests(site)[MEDIA]["failed"] <= bot.total() - bot[404] < bot[404]
        with phase("visitors: a restore"):
            restore(site)
        with phase("visitors: stops"):
            stop_path_and_name(site)
        assert alerts(site) == [("shop_web", "RequestsFailing")]
    site.check_logs()


def open_shop(site: Site) -> None:
    """Each proxy gets its own certificate, and the path has its own service."""
    for stack in ("shop", "media"):
        site.laptop.write(f"stacks/{stack}/compose.yaml", (FILES / "visitors" / f"{stack}.yaml").read_text())
        site.laptop.write(f"stacks/{stack}/ca.pem", site.internet.root)
    release(site, order_status=200)
    eventually(
        lambda: [proxy["answers"] for one in domains(site) for proxy in one["proxies"]], [True] * 6, poll_s=POLL_S
    )
    assert len(set(site.certificates())) == 3
    assert site.internet.ask(DOMAIN, "POST", ORDER) == (200, "")
    assert site.internet.ask(DOMAIN, "GET", "/media/photo") == (200, "photo\n")
    assert status_of(site, "/mediator") == 404


def fail_orders(site: Site) -> None:
    """The release that breaks the orders succeeds, and stays."""
    release(site, order_status=500)
    eventually(lambda: [count["cause"] for count in requests(site).values()], ["", ""], poll_s=POLL_S)
    failed_before = requests(site)[DOMAIN]["failed"]
    began_s = time.monotonic()
    assert {way.ask(DOMAIN, "POST", ORDER) for way in islice(ways(site), FIRST_ORDERS)} == {(500, "")}
    eventually(lambda: requests(site)[DOMAIN]["failed"] - failed_before, FIRST_ORDERS, poll_s=POLL_S)
    count = requests(site)[DOMAIN]
    assert count["total"] - count["failed"] <= 2 + PROBES, "the two visits of the first release"
    print(f"The status had all failures after {time.monotonic() - began_s:.0f} s")
    with visiting(site, "POST", ORDER) as orders:
        site.laptop.skep("stack", "restart", "proxy", "--wait")
        site.laptop.skep("stack", "backup", "shop", "--wait")
        eventually(lambda: bool(alerts(site)), True, within_s=ALERT_S)
        print(f"The alert came within {time.monotonic() - began_s:.0f} s: {site.internet.told('problems')}")
    site.laptop.skep("status", exits=None)
    assert alerts(site) == [("shop_web", "RequestsFailing")]
    assert "skep logs shop web" in json.dumps(site.internet.told("problems"))
    assert (status_of(site, "/"), status_of(site, ORDER)) == (200, 500)
    assert 0 < requests(site)[DOMAIN]["failed"] - failed_before - FIRST_ORDERS <= orders.total() + 1


def restore(site: Site) -> None:
    """Around the stop, a proxy may still try the old container, and answer 502 or 504, or too late."""
    before = turned_away(site)
    with visiting(site, "GET", "/", pause_s=0.1) as visits:
        site.laptop.skep("stack", "restore", "shop", "--yes", "--wait")
        eventually(lambda: status_of(site, "/"), 200)
    assert visits[503]
    assert not visits[404]
    eventually(lambda: turned_away(site) - before >= max(1, visits[503] - PROBES), True, poll_s=POLL_S)


def stop_path_and_name(site: Site) -> None:
    """A stopped path falls through to the shop, whose 404 is no answer of the path."""
    site.laptop.skep("stack", "stop", "media", "--wait")
    eventually(lambda: status_of(site, "/media/photo"), 404)
    eventually(lambda: states(site), {DOMAIN: "answering", MEDIA: "stopped"}, poll_s=POLL_S)
    site.laptop.skep("stack", "stop", "shop", "--wait")
    eventually(lambda: (status_of(site, "/"), status_of(site, "/media/photo")), (503, 503))


def release(site: Site, order_status: int) -> None:
    site.laptop.write("stacks/shop/.env", f"STATUS={order_status}\nNIGHTLY={NIGHTLY}\n")
    site.laptop.install()


def ways(site: Site) -> Iterator[Internet]:
    """The way through each proxy in turn, without end."""
    return cycle(replace(site.internet, addresses={DOMAIN: [host.address]}) for host in site.hosts)


@contextmanager
def visiting(site: Site, method: str, path: str, pause_s: float = 1.0) -> Iterator[Counter[int]]:
    """Repeat a request through each proxy in turn, and count the statuses."""
    statuses: Counter[int] = Counter()
    ended = threading.Event()

    def keep_visiting() -> None:
        for way in islice(ways(site), VISITS_MAX):
            statuses[way.ask(DOMAIN, method, path)[0]] += 1
            if ended.wait(pause_s):
                return

    with ThreadPoolExecutor(1) as thread:
        loop = thread.submit(keep_visiting)
        try:
            yield statuses
        finally:
            ended.set()
            loop.result()
            print(f"{method} {path}: {statuses}")


def status_of(site: Site, path: str) -> int:
    return site.internet.ask(DOMAIN, "GET", path)[0]


def read_status(site: Site) -> Any:
    return json.loads(site.laptop.call("skep", "status", "-o", "json").stdout)


def requests(site: Site) -> dict[str, Any]:
    return {count["domain"]: count for count in read_status(site)["requests"]}


def turned_away(site: Site) -> int:
    return requests(site)[DOMAIN]["turnedAway"] or 0


def domains(site: Site) -> list[Any]:
    urls = (view["url"] for view in read_status(site)["workloads"] if view["url"])
    return [domain for url in urls for domain in url["domains"]]


def states(site: Site) -> dict[str, str]:
    return {domain["name"]: domain["state"] for domain in domains(site)}


def alerts(site: Site) -> list[tuple[str, str]]:
    """The object and the reason of each new problem that the receiver has got."""
    return [(one["name"], one["reason"]) for one in site.internet.told("problems") if one["state"] == "new"]
