"""The death of a manager that has a database, a proxy, and perhaps the address in DNS."""

import asyncio
import re

import pytest

from skep.model.restic.restic import HELPER_IMAGE
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from skep.planner.alerts.text import text_of
from tests.fakes.restic import REPOSITORY
from tests.sim.loop import run
from tests.sim.own_hosts import A, B, C, managers
from tests.sim.site.installation import OPS
from tests.sim.site.test_causes import Shop
from tests.sim.site.test_domains import PROXY

pytestmark = pytest.mark.slow

SHOP = f"""
x-skep: {{backup: offsite}}
volumes: {{data: {{}}}}
services:
  db: {{image: "web:1", volumes: [data:/data], deploy: {{placement: {{constraints: ["node.hostname!={A}"]}}}}}}
  web:
    image: web:1
    deploy: {{placement: {{constraints: ["node.hostname=={A}"]}}}}
    x-skep: {{domain: shop.test, port: 80}}
"""
REPORTS = f"""
services:
  app: {{image: "web:1", networks: [shop], deploy: {{placement: {{constraints: ["node.hostname=={A}"]}}}}}}
networks:
  shop: {{external: true, name: shop_default}}
"""


class ThreeHosts(Shop):
    """The database is on `home`. The applications are on A, and another stack uses the database too."""

    async def open(self, *documents: object) -> None:
        self.probes = self.sim.url_probes
        self.probes.is_up = lambda address: address in self.replicas("proxy_traefik")
        self.probes.sites["https://shop.test/"] = lambda: 200 if self.replicas("shop_web") else 503
        self.sim.receivers = (OPS,)
        self.sim.repositories[REPOSITORY.name] = REPOSITORY
        self.sim.world.registry[HELPER_IMAGE] = "sha256:helper"
        await self.begin()
        await self.site.apply(managers(A, B, C))
        await self.sim.converged(300)
        self.sim.world.restic.add_secret(self.site.swarm)
        for name, text in {"proxy": PROXY, "shop": SHOP, "reports": REPORTS}.items():
            await self.deploy(name, text)
        assert await self.back_up("shop") == "succeeded"
        [self.home] = self.replicas("shop_db")

    async def exit_without_database(self) -> None:
        while True:
            for name in ("shop_web", "reports_app"):
                if self.replicas(name) and not self.has_database():
                    self.site.swarm.services.end(name, 1, 3)
            await self.clock.sleep(0.5)

    def has_database(self) -> bool:
        return any(self.site.hosts[host].engine.alive for host in self.replicas("shop_db"))


@pytest.mark.parametrize(("exits", "is_in_dns"), [(True, True), (True, False), (False, True)])
def test_it_is_one_problem_whose_steps_end_the_outage(
    exits: bool, is_in_dns: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    async def story(site: ThreeHosts) -> None:
        if exits:
            site.probes.sites["https://shop.test/"] = lambda: 200 if site.has_database() else 503
        site.probes.dns["shop.test"] = site.home if is_in_dns else A
        await site.clock.sleep(150)
        site.site.switch(site.home, on=False)
        await site.clock.sleep(300)
        [lead] = [problem for problem in await site.core.status.problems() if not problem.part_of]
        assert (lead.kind, lead.name, lead.outage) == ("node", site.home, "shop.test does not answer")
        screen = await site.screen()
        for text in (screen, text_of(site.messages()[-1])):
            assert text.count("To do:") == 1
            assert bool(re.search(r"To do: +DNS leads to no working proxy", text)) == is_in_dns
            assert text.count("Point it at") == is_in_dns
        assert all(text_of(message).count("To do:") == 1 for message in site.messages())

        if is_in_dns:
            site.probes.dns["shop.test"] = re.search(r"Point it at ([\d.]+\d)", lead.advice)[1]
        node, set_id = re.search(r"stack restore shop .*--node (\S+) --at (\w+)", lead.advice).groups()
        request = StackTransferRequest(StackTransferKind.RESTORE, "shop", "ann", node=node, set_id=set_id, force=True)
        await site.core.sets.start(request)
        await site.clock.sleep(300)
        assert (await site.domain()).state == "answering"

    async def main() -> None:
        site = ThreeHosts()
        site.capsys = capsys
        await site.open()
        tasks = [asyncio.create_task(site.exit_without_database())] if exits else []
        try:
            await story(site)
        finally:
            for task in tasks:
                task.cancel()
            await site.life.kill()

    run(main, 86_400)
