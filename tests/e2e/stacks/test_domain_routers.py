"""The labels of `x-skep.domain` behind a real Traefik, which runs from the proxy file that skep 0.4.0 wrote."""

import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from skep.installation.proxy_stack import proxy_stack
from skep.model.domains.domains import router_mark
from tests.e2e.proxied import IMAGE
from tests.e2e.stacks.proxy_site import Site, proxy_site
from tests.e2e.waiting import eventually
from tests.engines.host import NAME_SERVER
from tests.proxy_files import with_suggestion

pytestmark = [pytest.mark.docker, pytest.mark.slow]

OLD_PROXY = Path(__file__).parents[2] / "data/releases/0.4.0/laptop/own/stacks/proxy/compose.yaml"
NAMES = ("shop.test", "www.shop.test", "auth.test", "lan.test", "broken.test")


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with proxy_site(tmp_path, NAMES) as site:
        site.deploy_proxy(OLD_PROXY.read_text())
        yield site


def service(domain: object, port: int = 8080, middleware: str = "", setting: str = "") -> dict[str, Any]:
    labels = [f"traefik.http.middlewares.{middleware}.{setting}"] if middleware else []
    settings = {"domain": domain, "port": port, "middlewares": [middleware] if middleware else []}
    return {"image": IMAGE, "deploy": {"endpoint_mode": "dnsrr", "labels": labels}, "x-skep": settings}


def test_each_response_of_the_router_carries_its_header(site: Site) -> None:
    services = {
        "web": service(["shop.test", "not-in-dns.test", "www.shop.test"]),
        "auth": service("auth.test", middleware="auth", setting="basicAuth.users=ann:{SHA}x"),
        "lan": service("lan.test", middleware="lan", setting="ipAllowList.sourceRange=192.0.2.0/24"),
        "broken": service("broken.test", port=8081),
    }
    print(site.deploy("shop", json.dumps({"services": services})))
    expected = {
        ("shop.test", "/"): (200, router_mark("shop_web")),
        ("www.shop.test", "/absent"): (404, router_mark("shop_web")),
        ("auth.test", "/"): (401, router_mark("shop_auth")),
        ("lan.test", "/"): (403, router_mark("shop_lan")),
        ("broken.test", "/"): (502, router_mark("shop_broken")),
    }
    eventually(lambda: {request: site.get(*request) for request in expected}, expected)

    docker = site.skep.engine.docker
    proxy = docker("ps", "--quiet", "--filter=name=proxy_traefik")
    lookups = "for name in shop_web web; do nslookup -type=a $name. >/dev/null 2>&1 && echo $name; done; true"
    assert docker("exec", proxy, "sh", "-c", lookups) == "shop_web"

    del services["auth"]["x-skep"]
    print(site.deploy("shop", json.dumps({"services": services})))
    eventually(lambda: site.get("auth.test"), (404, None))


def test_the_doctors_lines_turn_404_into_503(site: Site) -> None:
    site.deploy("shop", json.dumps({"services": {"web": service("shop.test")}}))
    eventually(lambda: site.get("shop.test"), (200, router_mark("shop_web")))
    site.skep.run("stack", "stop", "shop", "--wait")
    eventually(lambda: site.get("shop.test"), (404, None))

    report = site.skep.call("doctor").stdout
    print(report)
    site.deploy("proxy", with_suggestion((site.folder / "proxy.yml").read_text(), report.rpartition("\n\n")[2]))
    eventually(lambda: site.get("shop.test", header="Retry-After"), (503, "30"))
    eventually(lambda: site.get("shop.test", header="Cache-Control"), (503, "no-store"))
    eventually(lambda: site.get("shop.test"), (503, None))

    site.skep.run("wait", "stack/proxy")
    site.deploy("blog", json.dumps({"services": {"web": service("www.shop.test")}}))
    eventually(lambda: site.get("www.shop.test"), (200, router_mark("blog_web")))
    assert json.loads(site.skep.call("doctor", "-o", "json").stdout)["suggestions"] == []


@pytest.mark.timeout(700)
def test_visitors_that_a_release_turns_away_are_counted(site: Site) -> None:
    """The proxy begins with a fallback router that Traefik does not count. Mending its label restarts nothing."""
    docker = site.skep.engine.docker
    stock = proxy_stack("ann@shop.test").replace("- /var/run/", f"- {site.skep.engine.folder}/")
    proxies = set()
    for text in (stock.replace('service: "challenges"', "service: noop@internal"), stock):
        site.deploy("proxy", text)
        site.skep.run("wait", "stack/proxy")
        proxies.add(docker("ps", "--quiet", "--filter=name=proxy_traefik"))
    assert len(proxies) == 1

    def hour() -> Any:
        return json.loads(site.skep.call("status", "-o", "json").stdout)["requests"][0]

    (site.folder / "ca.pem").write_text(site.root)
    web = service("shop.test")
    web["x-skep"] |= {"connect_to": NAME_SERVER, "ca_file": "ca.pem"}
    site.deploy("shop", json.dumps({"services": {"web": web}}))
    site.skep.run("wait", "stack/shop")
    eventually(lambda: hour()["cause"], "", within_s=240, poll_s=5)
    visits: Counter[object] = Counter()

    def visit() -> object:
        response = site.get("shop.test")
        visits[response] += 1
        return response

    web |= {"image": site.image, "entrypoint": ["sh", "-c", f"sleep 10; {SERVE} 8080"]}
    web["healthcheck"] = {"test": "test -e /www/index.html", "interval": "1s", "start_period": "5m"}
    web["deploy"]["update_config"] = {"order": "stop-first"}
    web["x-skep"]["hold"] = False
    assert "visitors of shop.test get errors" in site.deploy("shop", json.dumps({"services": {"web": web}}))
    eventually(visit, (503, None), poll_s=0.2)
    eventually(visit, (200, router_mark("shop_web")), poll_s=0.2)
    assert " 0 failed" not in site.skep.call("status").stdout
    probes = 2  # they may be under way during a reading
    eventually(lambda: hour()["turnedAway"], pytest.approx(visits[503, None], abs=probes), within_s=180, poll_s=5)
    print(visits, site.skep.call("status").stdout)


SERVE = "mkdir -p /www; cd /www; echo ok >index.html; httpd -f -p"
READ_HEAD = "while read line && [ $${#line} -gt 1 ]; do :; done"
LOOP = f"nc -ll -p 8080 -e sh -c '{READ_HEAD}; printf \"HTTP/1.0 301 Moved\\r\\nLocation: /\\r\\n\\r\\n\"'"
OWN_ADDRESS = "$$(ip -o -4 address | grep -o '10\\.77\\.0\\.[0-9]*' | head -1)"
PROXY_ADDRESS = "$$(ip -o -4 address | grep -o '10\\.0\\.[0-9]*\\.[0-9]*' | head -1)"


@pytest.mark.timeout(900)
def test_a_release_succeeds_only_if_visitors_get_a_page(site: Site) -> None:
    """The stacks are judged side by side. Of `split`, only the first replica listens on the proxy's network."""
    (site.folder / "ca.pem").write_text(site.root)
    trusted = {"ca_file": "ca.pem"}
    split = f"at={OWN_ADDRESS}; [ $$SLOT = 1 ] && at={PROXY_ADDRESS}; {SERVE} $$at:8080"
    stacks: dict[str, tuple[str, dict[str, Any]]] = {
        "loop": (LOOP, {"domain": "broken.test", **trusted}),
        "badlan": (LOOP.replace("301 Moved", "500 Error"), {"domain": "bad.lan"}),
        "nodns": (f"{SERVE} 127.0.0.1:8080", {"domain": "not-in-dns.test", **trusted}),
        "split": (split, {"domain": "auth.test", **trusted}),
        "shop": (f"{SERVE} 8080", {"domain": "shop.test", "redirect": "www.shop.test", **trusted}),
        "wiki": (f"{SERVE} 8080", {"domain": "wiki.lan"}),
    }
    for name, (script, settings) in stacks.items():
        web = {
            "image": site.image,
            "entrypoint": ["sh", "-c", script],
            "environment": {"SLOT": "{{.Task.Slot}}"},
            "stop_grace_period": "1s",
            "deploy": {"endpoint_mode": "dnsrr", "replicas": 2 if name in ("split", "shop") else 1},
            "x-skep": {"port": 8080, "connect_to": NAME_SERVER, **settings},
        }
        network = {"ipam": {"config": [{"subnet": "10.77.0.0/24"}]}} if name == "split" else {}
        site.deploy(name, json.dumps({"services": {"web": web}, "networks": {"default": network}}))

    path = "/a%2Fb/c?next=https://x.test/&d=$1"
    eventually(lambda: site.get("www.shop.test", path, "Location"), (301, f"https://shop.test{path}"))
    site.skep.run("wait", "stack/shop", "stack/wiki")
    print(site.skep.run("status"))
    for name, cause in {
        "split": "1 of 2 replicas cannot get visitors from the proxy: split_web.2 listens only at 10.77.0.",
        "loop": "HTTP 301, in a loop of redirects",
        "badlan": "HTTP 500",
        "nodns": "HTTP 502, and untrusted certificate",
    }.items():
        failed = site.skep.call("wait", f"stack/{name}")
        print(failed.stderr)
        assert failed.returncode == 1
        assert cause in failed.stderr
        assert "[DeployFailed]" in failed.stderr

    def problems() -> dict[str, str]:
        return {one["name"]: one["reason"] for one in site.skep.read("status")["problems"] if one["kind"] == "workload"}

    dead = dict.fromkeys(("loop_web", "badlan_web", "nodns_web"), "UrlFailing")
    eventually(problems, dead | {"split_web": "ReplicasUnreachable"})
