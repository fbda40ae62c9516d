"""Faults of a site with a domain and backups, each of which `skep status` and the alert tell once."""

import sys
from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest

from skep.cli.commands.status import status
from skep.model.restic.restic import HELPER_IMAGE
from skep.model.spec import Kind
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from skep.planner.alerts.text import text_of, title_of
from tests.api.bodies import as_json
from tests.cli.test_domain_views import Server
from tests.fakes.restic import REPOSITORY
from tests.sim.loop import run
from tests.sim.own_hosts import A, D, E, managers, workers
from tests.sim.site.installation import OPS
from tests.sim.site.test_domains import PROXY, Site

pytestmark = pytest.mark.slow

BLOG = """
x-skep: {backup: offsite}
volumes: {data: {}}
services:
  db: {image: "web:1", volumes: [data:/data], deploy: {placement: {constraints: [node.role==manager]}}}
"""
SHOP = """
x-skep: {backup: offsite}
volumes: {data: {}, queue: {}, uploads: {}}
services:
  db: &service {image: "web:1", volumes: [data:/data], deploy: {placement: {constraints: [node.role==worker]}}}
  redis: {<<: *service, volumes: [queue:/data]}
  web: {<<: *service, volumes: [uploads:/data], x-skep: {domain: shop.test, port: 80}}
"""


class Shop(Site):
    """The stack `shop` has its data on one of two workers, and one backup."""

    capsys: pytest.CaptureFixture[str]

    async def open(self, *documents: object) -> None:
        probes = self.sim.url_probes
        probes.sites["https://shop.test/"] = lambda: 200 if self.replicas("shop_web") else 503
        probes.dns["shop.test"] = A
        self.sim.receivers = (replace(OPS, update_s=300),)
        self.sim.repositories[REPOSITORY.name] = REPOSITORY
        self.sim.world.registry[HELPER_IMAGE] = "sha256:helper"
        await self.begin()
        await self.site.apply(managers(A), workers(D, E))
        await self.sim.converged(300)
        self.sim.world.restic.add_secret(self.site.swarm)
        await self.deploy("proxy", PROXY)
        await self.deploy("shop", SHOP)
        assert await self.back_up("shop") == "succeeded"
        await self.clock.sleep(90)

    async def back_up(self, stack: str) -> str:
        started = await self.core.sets.start(StackTransferRequest(StackTransferKind.BACKUP, stack, "ann"))
        return (await self.core.sets.get(stack, started.id, wait_s=3600)).state

    async def screen(self) -> str:
        found = {f"{kind}s": [*map(as_json, await self.core.status.views(kind))] for kind in Kind}
        found["problems"] = [*map(as_json, await self.core.status.problems())]
        server = {"version": "1", "controller": "skep", "engine": ""}
        replies = {"/v1/status?fresh=true": {**found, "server": server}, "/v1/unmanaged-stacks": [], "/v1/domains": []}
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("skep.cli.commands.status._source", lambda client: [])
            patch.setattr("time.time", self.clock.wall_s)
            patch.setattr(sys.stdout, "isatty", lambda: True)
            patch.setenv("COLUMNS", "100")
            patch.setenv("NO_COLOR", "1")
            status(Server(replies), "table")
        return self.capsys.readouterr().out


def on_shop(body: Callable[[Shop], Awaitable[None]], capsys: pytest.CaptureFixture[str]) -> None:
    async def main() -> None:
        shop = Shop()
        shop.capsys = capsys
        try:
            await shop.open()
            await body(shop)
        finally:
            await shop.life.kill()

    run(main, 86_400)


def test_a_dead_host_is_told_once_and_so_is_its_restore(capsys: pytest.CaptureFixture[str]) -> None:
    async def body(shop: Shop) -> None:
        [home] = shop.replicas("shop_db")
        [spare] = {D, E} - {home}
        shop.site.switch(home, on=False)
        await shop.clock.sleep(240)
        screen = await shop.screen()
        alert = shop.messages()[-1]
        assert len(await shop.needs_you()) == len(alert.problems) == 5
        assert title_of(alert) == "Needs you: shop.test does not answer"
        for text in (screen, text_of(alert)):
            assert [text.count(words) for words in ("To do:", "Bring", "stack restore", "skep status")] == [1, 1, 1, 0]

        await shop.core.sets.start(
            StackTransferRequest(StackTransferKind.RESTORE, "shop", "ann", node=spare, force=True)
        )
        await shop.clock.sleep(2)
        screen = await shop.screen()
        assert "stack/shop: a restore from offsite is running" in screen
        assert "stack restore" not in screen
        assert screen.count("To do:") == 1
        await shop.clock.sleep(120)
        screen = await shop.screen()
        assert "remove its address" in screen
        assert screen.count("may have writes that no backup has") == 3

    on_shop(body, capsys)


def test_a_crash_is_told_with_its_outage(capsys: pytest.CaptureFixture[str]) -> None:
    async def body(shop: Shop) -> None:
        shop.sim.url_probes.sites["https://shop.test/"] = lambda: 503  # each container exits before it listens
        for _ in range(400):
            if shop.replicas("shop_web"):
                shop.site.swarm.services.end("shop_web", 1, 3)
            await shop.clock.sleep(0.5)
        screen = await shop.screen()
        assert "Outage:  shop.test does not answer" in screen
        assert screen.count("To do:") == 1

    on_shop(body, capsys)


def test_an_unreachable_repository_names_each_stack_once(capsys: pytest.CaptureFixture[str]) -> None:
    async def body(shop: Shop) -> None:
        await shop.deploy("blog", BLOG)
        for repository in shop.sim.world.restic.repositories.values():
            repository.cut = True
        assert [await shop.back_up("shop"), await shop.back_up("blog")] == ["failed"] * 2
        await shop.clock.sleep(5)
        screen = await shop.screen()
        assert "Also:    stack/blog: its last backup failed; it has no good one" in screen
        assert screen.count("To do:") == 1

    on_shop(body, capsys)
