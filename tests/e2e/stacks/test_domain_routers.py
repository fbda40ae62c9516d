"""The labels of `x-skep.domain` behind a real Traefik, which runs from the proxy file that skep 0.4.0 wrote."""

import http.client
import json
import ssl
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from skep.model.domains import ROUTER_HEADER, router_mark
from tests.e2e.proxied import IMAGE, ProxiedSkep
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines.host import NAME_SERVER, host_engine
from tests.engines.pebble import pebble

pytestmark = [pytest.mark.docker, pytest.mark.slow]

OLD_PROXY = Path(__file__).parents[2] / "data/releases/0.4.0/laptop/own/stacks/proxy/compose.yaml"
NAMES = ("shop.test", "www.shop.test", "auth.test", "lan.test", "broken.test")


@dataclass(frozen=True)
class Site:
    """A Swarm of one node, with the proxy. `root` has signed its certificates."""

    skep: ProxiedSkep
    folder: Path
    root: str

    def deploy(self, name: str, text: str) -> str:
        file = self.folder / f"{name}.yml"
        file.write_text(text)
        return self.skep.run("stack", "deploy", "-c", str(file), "--resolve-image=never", name)

    def get(self, host: str, path: str = "/") -> tuple[int, str | None] | str:
        """The status and the router's header, or else the error. The certificate must be valid for `host`."""
        context = ssl.create_default_context(cadata=self.root)
        try:
            with self.skep.engine.network(), closing(http.client.HTTPConnection(NAME_SERVER, 443, WITHIN_S)) as client:
                client.connect()
                client.sock = context.wrap_socket(client.sock, server_hostname=host)
                client.request("GET", path, headers={"Host": host})
                response = client.getresponse()
                return response.status, response.getheader(ROUTER_HEADER)
        except OSError as error:
            return str(error)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with host_engine() as engine, pebble(engine, tmp_path / "pebble") as authority:
        engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        authority.build_traefik()
        for name in NAMES:
            engine.set_address(name, NAME_SERVER)
        enter = "nsenter", "--net", f"--target={engine.pid}"
        skep = ProxiedSkep(engine, "", clusters={"prod": [engine.endpoint]}, enter=enter)
        try:
            skep.start()
            skep.run("image", "example")
            site = Site(skep, tmp_path, authority.root)
            site.deploy("proxy", OLD_PROXY.read_text().replace("- /var/run/", f"- {engine.folder}/"))
            yield site
        finally:
            engine.docker("swarm", "leave", "--force")
            skep.remove()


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
