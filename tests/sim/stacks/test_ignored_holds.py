"""Commands answer the same with and without the temporary service of a hold in the Swarm."""

from collections.abc import Awaitable, Callable

from skep.model.domains.held_requests import HOLD_LABEL, hold_name, hold_router
from skep.model.domains.routers import router_labels
from skep.model.errors import SkepError
from skep.model.json import JsonObject
from skep.model.maintenance import RoundRequest, Work
from skep.model.spec import Key, StackSpec
from skep.model.stack import ServiceOptions, StackContents
from skep.model.views.views import Caller, DryRun
from tests.fakes.probes import Condition
from tests.sim.domain_site import DomainSite
from tests.sim.maintenance.test_domain_checks import OFFICE, WITH_SUBNET, Site, with_site
from tests.sim.stack_files import request

HOLD = hold_name("shop_web")
CLUSTER = "managers"
ANN = Caller("ann")
OFFICE_RANGE = "172.16.0.0/12"


def hold_spec(site: Site) -> JsonObject:
    """The service of a hold for shop_web. It belongs to another controller, so no sweep removes it."""
    options = ServiceOptions(domains=("shop.test",), port=80, middlewares=("office",))
    labels = {
        **router_labels(hold_router("shop_web"), options),
        "traefik.enable": "true",
        OFFICE: OFFICE_RANGE,
        HOLD_LABEL: "shop_web",
        f"{HOLD_LABEL}.controller": "another",
    }
    networks = [{"Target": site.swarm.objects.ids("network")["proxy"]}]
    template = {"ContainerSpec": {"Image": "skep.invalid/hold"}, "Networks": networks}
    return {"Name": HOLD, "Labels": labels, "TaskTemplate": template, "Mode": {"Replicated": {"Replicas": 0}}}


async def start_shop(site: Site) -> None:
    """Deploy the proxy, and a shop with an allow-list that `doctor` warns of."""
    DomainSite(site.sim)
    for node in site.swarm.nodes.values():
        site.sim.world.probes.hosts[node.host.name] = Condition(addresses=("2a00:1::5",))
    await site.deploy_proxy(WITH_SUBNET)
    site.web["deploy"]["labels"] = {OFFICE: OFFICE_RANGE}
    site.web["x-skep"]["middlewares"] = ["office"]
    site.web["image"] = "shop:1"
    await site.send()
    await site.settle()


def commands(site: Site) -> dict[str, Callable[[], Awaitable[object]]]:
    """The commands that change nothing, by name."""
    core = site.core
    shop = site.spec()
    site.web["deploy"]["labels"] = {OFFICE: "10.0.0.0/8"}
    other_range = site.spec()
    del site.web["deploy"]["labels"]
    undefined = site.spec()
    site.name = "copy"
    copy = site.spec()
    site.name = "shop"
    node = next(iter(site.swarm.nodes))

    async def examine() -> object:
        checkup = await core.doctor.examine(CLUSTER)
        return checkup.findings, checkup.gaps, checkup.suggestions

    async def status() -> object:
        return [(view.key, view.ready, [member.id for member in view.members]) for view in await core.status.views()]

    async def problems() -> object:
        return [(problem.subject, problem.reason) for problem in await core.status.problems()]

    return {
        "status": status,
        "problems": problems,
        "unmanaged stacks": core.status.unmanaged,
        "volumes": core.volumes.list,
        "doctor": examine,
        "clean": lambda: core.disks.clean(CLUSTER, ANN, dry_run=True),
        "drain": lambda: core.nodes.drain(node, CLUSTER, ANN, force=True, dry_run=True),
        "patch round": lambda: core.maintenance.plan(RoundRequest(CLUSTER, Work(reboot="always"), "ann")),
        "plan without changes": lambda: core.dry_runs.plan(request(shop)),
        "plan of another allow-list": lambda: core.dry_runs.plan(request(other_range)),
        "plan without the allow-list": lambda: core.dry_runs.plan(request(undefined)),
        "plan of a taken domain": lambda: core.dry_runs.plan(request(copy)),
        "plan that prunes the proxy": lambda: core.dry_runs.plan(
            request(StackSpec("proxy", StackContents(), prune=True))
        ),
        "restart": lambda: core.lifecycle.plan("restart", Key.parse("stack/shop"), (), None),
        "stack rm": lambda: core.dry_runs.of_command(Key.parse("stack/proxy"), DryRun("delete")),
    }


async def answer(command: Callable[[], Awaitable[object]]) -> object:
    try:
        return await command()
    except SkepError as refusal:
        return str(refusal)


@with_site(3)
async def test_commands_answer_as_without_the_hold(site: Site) -> None:
    await start_shop(site)
    asked = commands(site)
    without = {name: await answer(command) for name, command in asked.items()}
    events = await site.core.status.events(0, 0)

    site.swarm.services.create(hold_spec(site))
    await site.sim.clock.sleep(300)
    for name, command in asked.items():
        assert await answer(command) == without[name], name
    assert await site.core.status.events(events[-1].seq, 0) == ()
    assert site.swarm.services.find(HOLD)


@with_site(3)
async def test_a_leftover_hold_keeps_neither_its_domain_nor_its_middlewares(site: Site) -> None:
    await start_shop(site)
    site.swarm.services.create(hold_spec(site))
    await site.core.commands.delete(Key.parse("stack/shop"), ANN)
    await site.settle()
    assert (await site.results())["ipv6"] == "ok"

    site.name = "successor"
    del site.web["deploy"]["labels"]
    notes = (await site.send()).notes
    assert any("no service defines the middleware office" in note for note in notes)
    assert not any(HOLD in note for note in notes)
