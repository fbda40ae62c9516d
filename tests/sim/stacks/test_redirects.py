"""A name that serves becomes a redirect only once its target has answered."""

import json
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from skep.model.errors import InvalidError
from skep.model.spec import Key
from skep.model.views.views import Caller
from skep.specs.parse import SourceFile
from skep.specs.stack import request_text
from tests.sim.domain_site import PROXY_FILE
from tests.sim.stack_project import Project, simulated

pytestmark = pytest.mark.slow

OLD, NEW, WWW = "old.test", "new.test", "www.test"
HERE, HOME_ROUTER = "192.0.2.1", "198.51.100.1"


class Site:
    """A proxy and the stack `shop`. Only `OLD` and `WWW` have a DNS record, and so a certificate, at first."""

    def __init__(self, project: Project) -> None:
        self.project = project
        self.probes = project.sim.url_probes
        self.probes.is_up = lambda address: address != HOME_ROUTER
        self.probes.dns = {OLD: HERE, WWW: HERE, NEW: None}
        self.redirects: list[str] = []
        self.certify(OLD, WWW)

    def certify(self, *names: str) -> None:
        for name in names:
            self.probes.sites[f"https://{name}/"] = lambda name=name: 301 if name in self.redirects else 200  # type: ignore[misc]

    def write(self, *domains: str, **settings: Any) -> None:
        self.project.file = {"services": {"web": {"image": "web:1", "x-skep": {"domain": domains, "port": 80}}}}
        self.project.file["services"]["web"]["x-skep"] |= settings

    async def deploy(self, *domains: str, **settings: Any) -> None:
        self.write(*domains, **settings)
        await self.project.send()
        self.redirects = settings.get("redirect", [])
        await self.project.sim.clock.sleep(70)

    async def refusal(self, *domains: str, **settings: Any) -> str:
        self.write(*domains, **settings)
        with pytest.raises(InvalidError) as raised:
            await self.project.send()
        (fault,) = raised.value.faults
        assert fault.path == "services.web.x-skep.redirect"
        return fault.message


def with_site(body: Callable[[Site], Awaitable[None]]) -> Callable[[], None]:
    async def main(project: Project) -> None:
        project.name, project.file = "proxy", json.loads(json.dumps(PROXY_FILE))
        await project.deploy()
        project.name = "shop"
        await body(Site(project))

    def test() -> None:
        simulated(main)()

    return test


@with_site
async def test_a_rename_takes_two_steps(site: Site) -> None:
    await site.deploy(OLD)
    assert await site.refusal(NEW, redirect=[OLD]) == (
        "visitors of old.test would be sent to new.test permanently, but that name has not answered yet. First deploy "
        "`domain: [old.test, new.test]`, and wait until `skep status` shows that new.test answers. "
        "Then deploy this file"
    )
    await site.deploy(OLD, NEW)
    assert "has not answered yet. Deploy this file once" in await site.refusal(NEW, redirect=[OLD])
    site.certify(NEW)
    await site.project.sim.clock.sleep(70)
    assert "only through the proxy, and not through DNS" in await site.refusal(NEW, redirect=[OLD])
    site.probes.dns[NEW] = HERE
    await site.project.sim.clock.sleep(70)
    await site.deploy(NEW, redirect=[OLD])


@with_site
async def test_a_name_that_serves_nobody_may_redirect_at_once(site: Site) -> None:
    await site.deploy(NEW, redirect=[WWW])
    await site.deploy(OLD, redirect=[WWW, NEW])


@with_site
async def test_a_redirect_keeps_its_working_target(site: Site) -> None:
    await site.deploy(OLD, redirect=[WWW])
    assert "First deploy `domain: [old.test, new.test]`" in await site.refusal(NEW, OLD, redirect=[WWW])
    await site.deploy(WWW, redirect=[OLD])


@with_site
async def test_behind_a_home_router_a_certificate_and_a_record_are_enough(site: Site) -> None:
    site.probes.dns[OLD] = HOME_ROUTER
    site.certify(NEW)
    await site.deploy(OLD, NEW)
    assert "not through DNS" in await site.refusal(NEW, redirect=[OLD])
    site.probes.dns[NEW] = HOME_ROUTER
    await site.project.sim.clock.sleep(90)
    await site.deploy(NEW, redirect=[OLD])


@with_site
async def test_connect_to_stands_in_for_dns(site: Site) -> None:
    site.certify(NEW)
    await site.deploy(OLD, NEW, connect_to=HERE)
    await site.deploy(NEW, redirect=[OLD], connect_to=HERE)


@with_site
async def test_names_in_a_lan_need_no_certificate(site: Site) -> None:
    site.probes.is_trusted = False
    site.certify("old.lan", "new.lan")
    await site.deploy("old.lan")
    assert "First deploy" in await site.refusal("new.lan", redirect=["old.lan"])
    await site.deploy("old.lan", "new.lan")
    await site.deploy("new.lan", redirect=["old.lan"])


@with_site
async def test_a_new_leader_and_a_stopped_service_go_by_the_stored_answers(site: Site) -> None:
    await site.deploy(OLD, WWW, NEW)
    await site.project.core.lifecycle.carry_out("stop", Key.parse("stack/shop"), (), Caller("ann"))
    await site.project.sim.clock.sleep(70)
    await site.project.restart()
    assert "has not answered yet" in await site.refusal(NEW, redirect=[OLD])
    await site.deploy(WWW, redirect=[OLD])


@with_site
async def test_a_paused_site_must_be_resumed_first(site: Site) -> None:
    await site.deploy(OLD, WWW)
    await site.project.core.site_pause.pause("ann")
    await site.project.sim.clock.sleep(40)
    assert "Run `skep resume`" in await site.refusal(WWW, redirect=[OLD])
    await site.project.core.site_pause.resume("ann")
    await site.project.sim.clock.sleep(40)
    await site.deploy(WWW, redirect=[OLD])


@with_site
async def test_a_stored_redirect_and_a_rollback_are_never_refused(site: Site) -> None:
    await site.deploy(NEW, redirect=[OLD])
    await site.deploy(NEW, redirect=[OLD], request_alerts=False)
    await site.deploy(OLD)
    await site.project.core.commands.rollback(Key.parse("stack/shop"), 2, Caller("ann"))


@with_site
async def test_a_name_that_leaves_another_stack_is_guarded_too(site: Site) -> None:
    project = site.project
    await site.deploy(OLD, WWW)
    project.file = {"services": {"web": {"image": "web:1"}}}
    leaving = SourceFile("shop", request_text(project.spec()))
    project.name = "store"
    site.write(NEW, redirect=[OLD])
    with pytest.raises(InvalidError, match=r"visitors of old\.test would be sent to new\.test"):
        await project.core.commands.apply([leaving, SourceFile("store", request_text(project.spec()))], Caller("ann"))
    site.write(WWW, redirect=[OLD])
    await project.core.commands.apply([leaving, SourceFile("store", request_text(project.spec()))], Caller("ann"))


@with_site
async def test_a_name_in_hand_written_labels_is_guarded_too(site: Site) -> None:
    labels = {"traefik.http.routers.shop.rule": f"Host(`{OLD}`) || Host(`{WWW}`)"}
    site.project.file = {"services": {"web": {"image": "web:1", "deploy": {"labels": labels}}}}
    await site.project.deploy()
    assert "First deploy" in await site.refusal(NEW, redirect=[OLD])
    await site.deploy(OLD, redirect=[WWW])
