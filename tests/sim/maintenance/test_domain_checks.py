"""`skep doctor` about proxies and domains, and the way from the single proxy of 0.4.0 to one on every manager."""

import json
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from skep.installation.proxy_stack import PROXY_FILE, proxy_stack
from skep.model.doctor.doctor import Check, Finding
from skep.model.domains.proxy_settings import FILES_FLAG, QUICK_RELOAD_FLAG
from skep.model.errors import InvalidError
from skep.model.remarks import Severity
from skep.model.sandboxes import SANDBOXES_NETWORK
from skep.model.spec import StackSpec
from skep.model.views.views import Caller, DrainEffectView, StackPlanView
from skep.planner.doctor.problems import open_findings
from skep.planner.explain.drain_effects import drain_effects
from skep.specs.compose.host import Host
from skep.specs.compose.reader import read_stack
from tests.fakes.probes import Condition
from tests.proxy_files import PROXY_0_7, with_single_file, with_suggestion
from tests.sim.controller import managers
from tests.sim.database import Database
from tests.sim.loop import as_test
from tests.sim.stack_files import request

NEW = proxy_stack("ops@example.test")
OLD = (Path(__file__).parents[2] / "data/releases/0.4.0/laptop/own" / PROXY_FILE).read_text()
CERTIFICATES = "proxy_certificates"
OFFICE = "traefik.http.middlewares.office.ipAllowList.sourceRange"


class Site(Database):
    """Managers only. The shop has a domain and two replicas."""

    def __init__(self) -> None:
        super().__init__(1)
        self.web = {"image": "web:1", "deploy": {"replicas": 2}, "x-skep": {"domain": "shop.test", "port": 80}}
        self.file = {"services": {"web": self.web}, "volumes": {"data": {}}}

    async def deploy_proxy(self, text: str) -> StackPlanView:
        files = {"/p/.env": b"", "/p/stack.yml": text.replace("traefik:v3.7", "web:1").encode()}
        stack = read_stack(["stack.yml"], "proxy", Host(files.__getitem__, {}, "/p"))
        [done] = await self.core.commands.apply(request(StackSpec("proxy", stack.contents)), Caller("ann"))
        await self.settle()
        assert done.stack is not None
        return done.stack

    async def findings(self) -> dict[str, Finding]:
        checkup = await self.core.doctor.examine("managers")

        own = (Check.PROXIES, Check.DOMAINS, Check.IPV6)
        return {finding.check: finding for finding in checkup.findings if finding.check in own}

    async def drain_effects(self, node_id: str) -> tuple[DrainEffectView, ...]:
        data = await self.core.pins.read("managers", self.manager)
        [node] = [node for node in data.nodes if node.id == node_id]
        return drain_effects(node, data.nodes, data.services, data.tasks)

    async def results(self) -> dict[str, str]:
        return {check: finding.result for check, finding in (await self.findings()).items()}


def with_site(size: int) -> Callable[[Callable[[Site], Awaitable[None]]], Callable[[], None]]:
    def decorate(test: Callable[[Site], Awaitable[None]]) -> Callable[[], None]:
        async def main() -> None:
            site = Site()
            try:
                await site.life.ready()
                await site.sim.apply(managers(size))
                await site.sim.converged(600)
                await test(site)
            finally:
                await site.life.kill()

        return pytest.mark.slow(as_test(main, 7200))

    return decorate


@with_site(3)
async def test_the_written_proxy_has_no_pin_warning_or_gap(site):
    plan = await site.deploy_proxy(NEW)
    assert plan.notes == ()
    await site.send()
    await site.settle()
    assert await site.results() == {"proxies": "ok", "domains": "ok"}
    assert (len(site.runs_on("proxy_traefik")), site.labelled(CERTIFICATES)) == (3, [])
    for node in site.swarm.nodes.values():
        [effect] = [one for one in await site.drain_effects(node.id) if one.service == "proxy_traefik"]
        assert not (effect.needs_force or effect.pinned)
    assert CERTIFICATES not in [gap.name for gap in (await site.core.doctor.examine("managers")).gaps]


@with_site(3)
async def test_the_new_file_ends_the_old_pin_and_the_warnings(site):
    await site.deploy_proxy(OLD)
    await site.send()
    await site.settle()
    found = await site.findings()
    assert "`skep init --https EMAIL`" in found["proxies"].advice
    assert "shop.test (no second proxy)" in found["domains"].detail
    assert open_findings((), [*found.values()]) == ()
    assert len(site.labelled(CERTIFICATES)) == 1

    await site.deploy_proxy(NEW)
    assert await site.results() == {"proxies": "ok", "domains": "ok"}
    assert (site.labelled(CERTIFICATES), await site.core.pins.stored("managers")) == ([], {})


@with_site(3)
async def test_a_domain_that_one_host_can_stop_is_named(site):
    await site.deploy_proxy(NEW)
    single = {"image": "web:1", "x-skep": {"domain": ["blog.test", "www.blog.test"], "port": 80}}
    routed = {
        "image": "web:1",
        "networks": ["proxy"],
        "volumes": ["data:/d"],
        "x-skep": {"url": "https://wiki.test/?k=1"},
    }
    site.file["services"] |= {"blog": single, "wiki": routed}
    site.file["networks"] = {"proxy": {"external": True}}
    await site.send()
    await site.settle()
    assert (await site.findings())["domains"].detail == (
        "the loss of one host can stop wiki.test (a volume); blog.test, www.blog.test (no replica on a second node)"
    )


@with_site(1)
async def test_one_host_gets_no_warning(site):
    assert await site.results() == {}
    await site.deploy_proxy(NEW)
    await site.send()
    await site.settle()
    assert await site.results() == {"proxies": "ok", "domains": "ok"}
    assert "takes 3 managers" in (await site.findings())["domains"].detail


@with_site(5)
async def test_more_than_three_proxies_with_certificates_get_a_warning(site):
    await site.deploy_proxy(NEW)
    assert "five a week" in (await site.findings())["proxies"].detail
    await site.deploy_proxy("\n".join(line for line in NEW.splitlines() if ".acme." not in line))
    assert await site.results() == {"proxies": "ok"}


@with_site(1)
async def test_an_allow_list_with_the_gateway_is_a_problem_over_ipv6(site):
    await site.deploy_proxy(NEW)
    [node] = site.swarm.nodes.values()
    for address, ranges, result in (
        ("fd00::5", "172.16.0.0/12", None),
        ("2a00:1::5", "192.168.1.0/24, nonsense, fd00::/8", "ok"),
        ("2a00:1::5", "10.0.0.0/8, 172.16.0.0/12", "warning"),
    ):
        site.sim.world.probes.hosts[node.host.name] = Condition(addresses=(address,))
        site.web["deploy"]["labels"] = {OFFICE: ranges}
        await site.send()
        await site.settle()
        assert (await site.results()).get("ipv6") == result
    [problem] = open_findings((), [*(await site.findings()).values()])
    assert problem.detail.startswith("the allow-list office lets everybody in")


SUBNET = "    name: proxy\n    ipam: {config: [subnet: 10.92.0.0/24]}\n"
INTERNAL = "    internal: true\n"
WITH_SUBNET = NEW.replace("    name: proxy\n", SUBNET).replace(
    INTERNAL, f"{INTERNAL}    ipam: {{config: [subnet: 10.93.0.0/24]}}\n"
)
"""A simulated Swarm assigns no subnet, which would fail the checkup."""


def without(*words: str) -> str:
    return "".join(line for line in WITH_SUBNET.splitlines(keepends=True) if not any(word in line for word in words))


@with_site(1)
async def test_the_suggested_lines_make_an_older_file_the_new_one(site):
    for text, restarts in ((without("no-replica", "accessLog", "metrics"), True), (without("no-replica"), False)):
        await site.deploy_proxy(text)
        before = await site.core.doctor.examine("managers")
        [suggestion] = before.suggestions
        edited = with_suggestion(text, suggestion)
        assert yaml.safe_load(edited) == yaml.safe_load(WITH_SUBNET)

        plan = await site.deploy_proxy(edited)
        assert ("restarts the proxy" in suggestion, bool(plan.totals.restarts)) == (restarts, restarts)
        after = await site.core.doctor.examine("managers")
        assert (after.suggestions, before.passed) == ((), True)
        assert [finding.result for finding in before.findings] == [finding.result for finding in after.findings]


@with_site(1)
async def test_own_values_and_a_proxy_without_domains_get_no_suggestion(site):
    for text in (NEW.replace('Retry-After: "30"', 'retry-after: "5"'), OLD.replace("websecure", "https")):
        await site.deploy_proxy(text)
        assert (await site.core.doctor.examine("managers")).suggestions == ()


@with_site(1)
async def test_own_metrics_and_other_proxies_get_only_the_requirements(site):
    await site.deploy_proxy(WITH_SUBNET.replace("127.0.0.1:8082", ":8082"))
    await site.send()
    await site.settle()
    assert (await site.core.doctor.examine("managers")).suggestions == ()
    for text in (
        WITH_SUBNET.replace("127.0.0.1:8082", ":9100"),
        without("metrics").replace("--global.checkNewVersion=false", "--metrics.prometheus=true"),
        without("metrics", "no-replica").replace("websecure", "https"),
    ):
        await site.deploy_proxy(text)
        [suggestion] = (await site.core.doctor.examine("managers")).suggestions
        assert suggestion.startswith("skep cannot count the requests of proxy_traefik")


async def follow_suggestion(site: Site, text: str) -> dict[str, Any]:
    """Deploy a file, and then deploy it with the doctor's lines. Returns the proxy's service in the edited file."""
    await site.deploy_proxy(text.replace("    name: proxy\n", SUBNET))
    before = await site.core.doctor.examine("managers")
    [suggestion] = before.suggestions
    assert (before.passed, "restarts the proxy" in suggestion) == (True, True)
    edited = with_suggestion(text.replace("    name: proxy\n", SUBNET), suggestion)
    await site.deploy_proxy(edited)
    assert (await site.core.doctor.examine("managers")).suggestions == ()
    assert yaml.safe_load(edited)["configs"].items() >= yaml.safe_load(NEW)["configs"].items()
    return yaml.safe_load(edited)["services"]["traefik"]


@with_site(1)
async def test_the_suggested_lines_give_an_older_proxy_the_transports(site):
    edited = await follow_suggestion(site, PROXY_0_7)
    stock = yaml.safe_load(NEW.replace("ops@example.test", "ops@example.org"))["services"]["traefik"]
    stock["networks"].remove(SANDBOXES_NETWORK)  # no running service needs it
    assert edited | {"command": sorted(edited["command"])} == stock | {"command": sorted(stock["command"])}


@with_site(1)
async def test_a_single_file_moves_into_the_folder(site):
    for content in ("tls: {}", "tls: {certificates: []}"):  # a second version has a hash in its name
        edited = await follow_suggestion(site, with_single_file(PROXY_0_7, content))
        assert [flag for flag in edited["command"] if "providers.file" in flag] == [FILES_FLAG]
        assert edited["configs"] == [
            {"source": "tls.yaml", "target": "/dynamic/tls.yaml"},
            {"source": "skep-transports", "target": "/dynamic/skep.yaml"},
        ]


@with_site(1)
async def test_a_proxy_with_a_folder_gets_the_transports_there(site):
    edited = await follow_suggestion(site, PROXY_0_7.replace("ping.manualRouting=true", "providers.file.directory=/my"))
    assert FILES_FLAG not in edited["command"]
    assert edited["configs"] == [{"source": "skep-transports", "target": "/my/skep.yaml"}]


@with_site(1)
async def test_a_proxy_with_variables_gets_no_lines_of_flags(site):
    await site.deploy_proxy(PROXY_0_7.replace("websecure", "https"))
    await site.send()
    await site.settle()
    [suggestion] = (await site.core.doctor.examine("managers")).suggestions
    instruction, _, lines = suggestion.partition("\n")
    assert f"or their variables: {QUICK_RELOAD_FLAG} {FILES_FLAG}." in instruction
    assert set(yaml.safe_load(lines)["services"]["traefik"]) == {"dns_opt", "dns_search", "configs"}


@with_site(1)
async def test_plans_warn_while_the_proxy_lacks_what_a_key_needs(site):
    def warnings(plan: StackPlanView) -> list[str]:
        return [remark.text for remark in plan.remarks if remark.severity is Severity.WARNING]

    async def plan_shop() -> StackPlanView:
        files = {"/p/.env": b"", "/p/stack.yml": json.dumps(site.file).encode()}
        stack = read_stack(["stack.yml"], "shop", Host(files.__getitem__, {}, "/p"))
        [done] = await site.core.commands.apply(request(StackSpec("shop", stack.contents)), Caller("ann"))
        await site.settle()
        return done.stack

    await site.deploy_proxy(PROXY_0_7)
    assert warnings(await plan_shop()) == []
    site.web["x-skep"] |= {"sticky": True, "scheme": "https"}
    with pytest.raises(InvalidError, match=r"x-skep.scheme: shop.test would be down, because proxy_traefik lacks"):
        await plan_shop()

    assert warnings(await site.deploy_proxy(NEW)) == []
    site.web["x-skep"]["hold"] = False
    assert warnings(await plan_shop()) == []
    down, lossy = warnings(await site.deploy_proxy(PROXY_0_7))
    assert "shop.test will be down" in down
    assert "releases of shop_web can fail requests" in lossy
    site.web["deploy"]["replicas"] = 1
    assert warnings(await plan_shop())[:2] == [down, lossy]
