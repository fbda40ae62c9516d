"""Stacks and restart conditions on a simulated plain Engine."""

from typing import Any

import pytest

from skep.controller.stacks.service_changes import ServiceChange
from skep.model.errors import InvalidError
from skep.model.spec import StackSpec
from skep.model.views.views import Caller, KeyView, StackPlanView
from skep.model.volumes.owners import OwnedFile, VolumeOwners
from skep.specs.compose.host import Host
from skep.specs.compose.reader import read_stack
from tests.sim.container_farm import Farm, farmed
from tests.sim.container_hosts import Behaviour
from tests.sim.stack_files import SHOP, request

ON_FAILURE = "deploy: {restart_policy: {condition: on-failure}}"


def web(*keys: str, image: str = "web:1") -> str:
    return f"services:\n  web: {{image: '{image}', {', '.join(keys)}}}\n"


async def deploy(farm: Farm, text: str, name: str = "shop", replicas: int = 1, **options: Any) -> StackPlanView:
    """Deploy a stack file, and let two minutes pass."""
    assert farm.sim.core is not None
    contents = read_stack(
        ["stack.yml"], name, Host(lambda path: b"" if ".env" in path else text.encode(), {}, "/")
    ).contents
    farm.watch.asked("shop_web", replicas, None)
    [change] = await farm.sim.core.commands.apply(request(StackSpec(name, contents, **options)), Caller("ann"))
    await farm.clock.sleep(120)
    assert change.stack is not None
    return change.stack


async def view(farm: Farm) -> KeyView:
    return next(one for one in await farm.sim.views() if one.name == "shop_web")


@pytest.mark.parametrize(
    ("setting", "exit_code", "runs", "completed"),
    [
        (ON_FAILURE, 0, 1, 1),
        ("restart: 'on-failure:2'", 1, 3, 0),
        ("restart: 'no'", 0, 1, 1),
        ("restart: 'no'", 1, 1, 0),
        ("deploy: {restart_policy: {condition: none}}", 1, 1, 0),
        ("deploy: {restart_policy: {condition: any, delay: 90s}}", 0, 2, 0),
        ("deploy: {mode: global-job}", 0, 1, 1),
        ("deploy: {mode: replicated-job}", 1, 5, 0),
    ],
)
def test_the_restart_condition_decides_on_a_new_run(setting: str, exit_code: int, runs: int, completed: int) -> None:
    async def body(farm: Farm) -> None:
        farm.world.behaviours["web:1"] = Behaviour(exits_after_s=1.0, exit_code=exit_code)
        await deploy(farm, web(setting))
        seen = await view(farm)
        assert (len(farm.made_s()), seen.completed, seen.converged) == (runs, completed, bool(completed))

    farmed(body)


def test_the_images_health_check_ends_no_migration() -> None:
    async def body(farm: Farm) -> None:
        farm.world.behaviours["web:1"] = Behaviour(exits_after_s=100.0, exit_code=0, health="unhealthy")
        await deploy(farm, web("restart: 'no'"))
        assert (len(farm.made_s()), (await view(farm)).completed) == (1, 1)

    farmed(body)


def test_a_new_user_that_cannot_write_the_volume_replaces_no_container() -> None:
    async def body(farm: Farm) -> None:
        await deploy(farm, web("volumes: ['data:/data']") + "volumes: {data: {}}")
        farm.world.probes.files.owners["shop_data"] = VolumeOwners((OwnedFile(".", 0, 0, 0o755, is_folder=True),))
        await deploy(farm, web("volumes: ['data:/data']", "user: '1000'") + "volumes: {data: {}}")
        [stack] = (one for one in await farm.sim.views() if one.name == "shop")
        assert len(farm.made_s()) == 1
        assert any("chown -hR 1000:0" in condition.message for condition in stack.conditions)

    farmed(body)


def test_an_engine_shutdown_does_not_complete_a_service() -> None:
    async def body(farm: Farm) -> None:
        await deploy(farm, web(ON_FAILURE))
        [(host, container)] = farm.containers("shop_web")
        host.halt()
        container.end(0)
        host.boot()
        await farm.clock.sleep(120)
        assert (len(farm.containers("shop_web")), (await view(farm)).completed) == (1, 0)

    farmed(body)


def test_a_stop_for_bad_health_does_not_complete_a_service() -> None:
    async def body(farm: Farm) -> None:
        await deploy(farm, web(ON_FAILURE))
        [(host, container)] = farm.containers("shop_web")
        container.stop_code = 0
        host.feel(container, "unhealthy")
        await farm.clock.sleep(120)
        assert (container.shown.exit_code, len(farm.containers("shop_web"))) == (0, 1)

    farmed(body)


def test_a_failed_pull_leaves_the_only_replica_running() -> None:
    async def body(farm: Farm) -> None:
        await deploy(farm, web("ports: ['80:80']"))
        before = farm.containers("shop_web")
        await deploy(farm, web("ports: ['80:80']", image="typo:1"))
        assert any("could not pull image typo:1" in one.message for one in (await view(farm)).conditions)
        await deploy(farm, web("ports: ['80:80']"))
        assert (farm.containers("shop_web"), len(before), (await view(farm)).converged) == (before, 1, True)
        assert not any("typo" in one.message for one in (await view(farm)).conditions)

    farmed(body)


@pytest.mark.slow
def test_old_versions_of_a_config_are_collected() -> None:
    async def body(farm: Farm) -> None:
        for version in range(14):
            await deploy(farm, web("configs: [site]") + f"configs: {{site: {{content: v{version}}}}}")
        kept = set(farm.hosts[0].contents.values())
        assert {b"v12", b"v13"} <= kept
        assert b"v0" not in kept

    farmed(body)


def test_the_plan_counts_the_containers_that_are_replaced() -> None:
    async def body(farm: Farm) -> None:
        async def outcome(content: str) -> tuple[str, int]:
            before = {one.shown.id for _, one in farm.containers("shop_web")}
            plan = await deploy(farm, web("configs: [site]") + f"configs: {{site: {{content: {content}}}}}")
            assert len(before - {one.shown.id for _, one in farm.containers("shop_web")}) == plan.totals.restarts
            return plan.services[0].change, plan.totals.restarts

        assert [await outcome(content) for content in "aab"] == [("created", 0), ("unchanged", 0), ("configured", 1)]
        assert farm.sim.core is not None
        for content, restarts in (("b", 0), ("c", 1)):
            await farm.sim.core.commands.free(SHOP, Caller("ann"))
            assert await outcome(content) == ("adopted", restarts)

    farmed(body)


def test_the_plan_names_settings_that_have_no_effect() -> None:
    async def body(farm: Farm) -> None:
        text = web("deploy: {placement: {constraints: [node.role==manager, node.role==worker, node.labels.a==b]}}")
        plan = await deploy(farm, text + "configs: {site: {content: v}}")
        assert [note.partition("Engine: ")[2] for note in plan.notes] == ["node.role==worker, node.labels.a==b"]
        plan = await deploy(farm, text + "configs: {site: {content: v, labels: {a: b}}}")
        assert [(one.kind, one.change) for one in plan.objects] == [("network", "unchanged"), ("config", "differs")]
        assert len(farm.containers("shop_web")) == 1

    farmed(body)


IMPOSSIBLE = """
services:
  api:
    image: web:1
    ports: ["81:80"]
    deploy: {replicas: 2, placement: {max_replicas_per_node: 1, constraints: [node.platform.os == windows]}}
  db: {image: "web:1", ports: ["127.0.0.1:80:80"], secrets: [{source: key, uid: postgres}]}
  dns: {image: "web:1", ports: ["80:80/udp"], configs: [site], volumes: ["/srv:/site"]}
  vpn: {image: "web:1", ports: ["81:81"], network_mode: "service:db"}
configs:
  site: {content: v, template_driver: golang}
secrets:
  key: {external: true}
  vault: {driver: vault}
"""


def test_all_refusals_are_reported_at_once() -> None:
    async def body(farm: Farm) -> None:
        await deploy(farm, web("ports: ['80:80']"))
        with pytest.raises(InvalidError) as refused:
            await deploy(farm, IMPOSSIBLE, "blog")
        assert sorted(fault.path for fault in refused.value.faults) == [
            "configs.site.template_driver",
            "secrets.key",
            "secrets.vault.driver",
            "services.api.deploy.placement.constraints",
            "services.api.deploy.placement.max_replicas_per_node",
            "services.api.ports",
            "services.db.ports",
            "services.db.secrets",
            "services.dns.configs",
            "services.vpn.network_mode",
            "services.vpn.ports",
        ]
        assert not farm.hosts[0].contents

    farmed(body)


def test_a_stack_is_refused_on_several_engines() -> None:
    async def body(farm: Farm) -> None:
        with pytest.raises(InvalidError, match="cannot span 2 plain Engines"):
            await deploy(farm, web())

    farmed(body, engines=2)


def test_a_new_count_without_the_files_touches_no_other_container() -> None:
    def running(farm: Farm) -> set[str]:
        return {one.shown.id for name in ("shop_web", "shop_db") for _, one in farm.containers(name)}

    async def body(farm: Farm) -> None:
        farm.watch.asked("shop_db", 1, None)
        await deploy(farm, web() + "  db: {image: 'web:1'}\n")
        core, before = farm.sim.core, running(farm)
        assert core is not None
        file, _ = await core.service_changes.file("shop", [ServiceChange("web", count=2)])
        farm.watch.asked("shop_web", 2, None)
        [change] = await core.commands.apply([file], Caller("ann"))
        await farm.clock.sleep(120)
        assert change.stack is not None
        assert [(one.change, one.restarts) for one in change.stack.services] == [("unchanged", 0), ("configured", 0)]
        assert (before < running(farm), len(running(farm))) == (True, 3)

    farmed(body)


def test_a_domain_is_refused_with_the_way_that_works() -> None:
    async def body(farm: Farm) -> None:
        with pytest.raises(InvalidError, match=r"x-skep\.domain: needs a Swarm") as raised:
            await deploy(farm, web("x-skep: {domain: shop.test, port: 80}"))
        assert len(raised.value.faults) == 1

    farmed(body)
