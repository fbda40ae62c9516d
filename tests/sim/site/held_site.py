"""A site whose service `shop_web` has a volume and a login, with proxies that read its hold a second late.

The version `web:deaf` never listens. All others listen `BOOT_S` after their start.
"""

import asyncio
import json
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from skep.model.docker.engine import Service
from skep.model.docker.exec import STDOUT, ExecRequest
from skep.model.domains.held_requests import HOLD_HEADER, HoldEnd, is_hold
from skep.model.domains.proxy_settings import FILES_FLAG, OWN_NAMES_OPTION, QUICK_RELOAD_FLAG, TRANSPORTS_FILE
from skep.model.json import object_at
from skep.planner.domains.connections import connect_command
from tests.fakes.engine import FakeEngine
from tests.fakes.process import EchoProcess
from tests.sim.loop import run
from tests.sim.own_hosts import A, B, C, managers
from tests.sim.site.test_domains import Site

BOOT_S = 4.0
READ_S = 1.0
LOGIN = "traefik.http.middlewares.login.basicAuth.users"

PROXY = {
    "services": {
        "traefik": {
            "image": "web:1",
            "command": [FILES_FLAG, QUICK_RELOAD_FLAG],
            "dns_opt": [OWN_NAMES_OPTION],
            "configs": [{"source": "transports", "target": TRANSPORTS_FILE}],
            "ports": [{"target": 443, "published": 443, "mode": "host"}],
            "networks": ["proxy"],
            "deploy": {"mode": "global"},
        }
    },
    "networks": {"proxy": {"name": "proxy", "ipam": {"config": [{"subnet": "10.92.0.0/24"}]}}},
    "configs": {"transports": {"content": "http: {}"}},
}


def shop(version: str, password: str = "old", **keys: Any) -> str:
    """The stack file. `keys` go into the service, and those of `settings` into its `x-skep`."""
    web = {
        "image": f"web:{version}",
        "volumes": ["data:/data"],
        "deploy": {"labels": {LOGIN: f"ann:{password}"}, **keys.pop("deploy", {})},
        "x-skep": {"domain": "shop.test", "port": 80, "middlewares": ["login"], **keys.pop("settings", {})},
        **keys,
    }
    return json.dumps({"services": {"web": web}, "volumes": {"data": {}}})


def is_read_by_traefik(service: Service) -> bool:
    """Whether Traefik reads the labels of a service without tasks. It needs the virtual IP, named in the spec."""
    has_virtual_ip = object_at(service.spec, "EndpointSpec").get("Mode") == "vip"
    return has_virtual_ip and service.labels.get("traefik.swarm.lbswarm") == "true"


class Netcat(EchoProcess):
    def __init__(self, request: ExecRequest, output: str) -> None:
        super().__init__(request)
        self._pieces = [(STDOUT, output.encode())]

    async def read(self) -> tuple[int, bytes] | None:
        return self._pieces.pop() if self._pieces else None


class HeldSite(Site):
    """`visits` counts what a visitor of each proxy would meet, ten times a second: `served`, `waits` or `fails`.

    stuck: the addresses of proxies that read no hold.
    netcat: the output of a test of the virtual IP, or None for the true one. With "", the proxies have no `nc`.
    logins: each pair of the login that the service has, and the one on its hold.
    """

    def __init__(self) -> None:
        super().__init__()
        self.visits: Counter[str] = Counter()
        self.stuck: set[str] = set()
        self.netcat: str | None = None
        self.logins: set[tuple[str, str]] = set()
        self.ends: list[HoldEnd] = []
        self.holds_seen: set[str] = set()
        self._read: dict[str, Service | None] = {}

    async def open(self, *documents: object) -> None:
        for host in self.site.hosts.values():
            host.engine.images |= {"web:3": "sha256:4", "web:deaf": "sha256:5"}
        self.probes = self.sim.url_probes
        self.probes.is_up = lambda address: address in self.replicas("proxy_traefik")
        self.probes.has_hold = lambda address, token: token in self._tokens(address)
        self.probes.sites["https://shop.test/"] = lambda: 401 if self._running() else 503
        self.probes.dns["shop.test"] = B
        await self.begin()
        await self.site.apply(managers(A, B, C))
        await self.sim.converged(300)
        await self.deploy("proxy", json.dumps(PROXY))
        await self.deploy("shop", shop("1"))
        await self.clock.sleep(60)

    async def begin(self) -> None:
        await super().begin()
        self.core._features.urls.holds.on_end.append(self.ends.append)

    def hold(self) -> Service | None:
        return next(filter(is_hold, self.site.swarm.services.listed()), None)

    def is_listening(self) -> bool:
        return any(
            "deaf" not in task.image and self.clock.wall_s() - task.since_s >= BOOT_S for task in self._running()
        )

    async def when(self, condition: Callable[[], object], within_s: float = 120) -> float:
        """Wait for the condition, and return how long that took."""
        began_s = self.clock.monotonic_s()
        async with asyncio.timeout(within_s):
            while not condition():
                await self.clock.sleep(0.1)
        return self.clock.monotonic_s() - began_s

    async def blackout(self) -> None:
        await self.when(lambda: not self.is_listening())

    def exec(self, container: str, request: ExecRequest) -> EchoProcess:
        true = "open" if self.is_listening() else "closed"
        if request.command == connect_command("tasks.shop_web", 80):
            return Netcat(request, "" if self.netcat == "" else true)
        if request.command != connect_command("shop_web", 80):
            return EchoProcess(request)
        return Netcat(request, true if self.netcat is None else self.netcat)

    async def visit(self) -> None:
        """Count the visits, until it is cancelled."""
        while True:
            for tenth in range(round(READ_S * 10)):
                hold = self.hold()
                for number, address in enumerate((A, B, C)):
                    if tenth == 3 * number and address not in self.stuck:
                        self._read[address] = hold if hold and is_read_by_traefik(hold) else None
                    outcome = "waits" if self._read.get(address) else "fails"
                    self.visits["served" if self.is_listening() else outcome] += 1
                if hold and (web := self.site.swarm.services.listed(["shop_web"])):
                    self.holds_seen.add(hold.id)
                    self.logins.add((web[0].labels[LOGIN], hold.labels[LOGIN]))
                await self.clock.sleep(0.1)

    def _tokens(self, address: str) -> list[str]:
        hold = self._read.get(address)
        return [value for label, value in hold.labels.items() if label.endswith(HOLD_HEADER)] if hold else []

    def _running(self) -> list[Any]:
        services = self.site.swarm.services
        web = services.find("shop_web")
        return [task for task in services.tasks() if web and task.service_id == web.id and task.runs]


def held(body: Callable[[HeldSite], Awaitable[None]]) -> None:
    """Run the story with visitors. Afterwards no hold may be left, and none may have had an outdated login."""

    async def main() -> None:
        site = HeldSite()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(FakeEngine, "exec", site.exec)
            try:
                await site.open()
                visitors = asyncio.create_task(site.visit())
                await body(site)
                await site.when(lambda: not site.hold(), 60)
                visitors.cancel()
            finally:
                await site.life.kill()
        assert all(own == copied for own, copied in site.logins)
        assert not site.sim.world.violations, site.sim.world.violations

    run(main, 86_400)
