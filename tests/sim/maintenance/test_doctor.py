"""`skep doctor` on a simulated Swarm: faults of nodes, crashes of the server, schedules, and the warnings of plans."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from itertools import count

import pytest

from skep.model.disks.disks import DiskUse, NodeDisks
from skep.model.docker.engine import StaticCluster, Volume
from skep.model.docker.images import EXAMPLE_IMAGE, alias
from skep.model.doctor.doctor import PROBE_LABEL, Check, Checkup, NoReport, Obstacle
from skep.model.errors import NotFoundError, NotReadyError, RefusedError, UnavailableError
from skep.model.restic.restic import HELPER_IMAGE
from skep.model.spec import Key, Kind
from skep.model.views.views import ApplyOptions, Caller
from skep.planner.doctor.overlay import PEERS
from skep.store.documents import CHECKUPS_PATH, PROBES_PATH
from tests.fakes.kernel import Faults
from tests.fakes.probes import ROOMY, Condition
from tests.fakes.swarm import SimNode
from tests.sim.controller import managers, workers
from tests.sim.database import VOLUME, Database, with_database
from tests.sim.seeds import each
from tests.sim.stack_files import request

CLUSTER = "managers"


def troubles(checkup: Checkup) -> set[tuple[str, ...]]:
    return {(one.check, one.node, one.result) for one in checkup.findings if one.result != "ok"}


async def examined(shop: Database) -> set[tuple[str, ...]]:
    checkup = await shop.core.doctor.examine(CLUSTER)
    assert checkup.passed == all(one.result not in ("failed", "unknown") for one in checkup.findings)
    assert probes(shop) == []
    return troubles(checkup)


def probes(shop: Database) -> list[str]:
    objects = [*shop.swarm.services.listed(), *shop.swarm.objects.listed("network")]
    return [one.name for one in objects if PROBE_LABEL in one.labels]  # type: ignore[attr-defined]


def condition(shop: Database, node: SimNode) -> Condition:
    return shop.sim.world.probes.hosts[node.host.name]


def add_network(shop: Database, name: str, subnet: str, **options: str) -> None:
    body = {"Name": name, "Driver": "overlay", "Options": options, "IPAM": {"Config": [{"Subnet": subnet}]}}
    shop.swarm.objects.create("network", body)  # type: ignore[arg-type]


def of_node(name: str, result: str) -> set[tuple[str, ...]]:
    """The findings of a node that has not reported."""
    return {(check, name, result) for check in [*Check][[*Check].index(Check.CERTIFICATES) :]}


@with_database
async def test_a_healthy_swarm_has_no_findings_and_stays_as_it_is(shop):
    add_network(shop, "shop", "10.1.0.0/24")
    events, documents = shop.core.event_log.since(0), [one.key for one in await shop.sim.store.list("")]
    assert await examined(shop) == set()
    assert await shop.problems() == {}
    assert shop.core.event_log.since(0) == events
    assert [one.key for one in await shop.sim.store.list("")] == documents


@pytest.mark.slow
@with_database
async def test_each_fault_names_its_node(shop):
    node, hosts = shop.workers[0], shop.sim.world.probes.hosts
    add_network(shop, "vault", "10.2.0.0/24", encrypted="")
    for fault, found in (
        (Condition(blocks_data=True), {"overlay": "failed"}),
        (Condition(blocks_esp=True), {"overlay": "failed"}),
        (Condition(mtu=1400), {"overlay": "failed"}),
        (Condition(blocks_gossip=True), {"names": "failed", "overlay": "unknown"}),
        (Condition(clock_s=8), {"clock": "warning"}),
        (Condition(clock_s=-8), {"clock": "warning"}),
        (Condition(clock_s=-3600), {"clock": "failed"}),
        (Condition(clock_s=-3, start_s=90), {}),
        (Condition(disk=DiskUse(100, 97, 3, 100, 10)), {"disk": "failed", "inodes": "warning"}),
        (Condition(data_disk=replace(ROOMY, used_bytes=97 * 2**30, free_bytes=3 * 2**30)), {"disk": "failed"}),
        (Condition(forwards=False), {"forwarding": "failed"}),
        (Condition(has_rules=False), {"forwarding": "failed"}),
        (Condition(addresses=("2a00:1::5",)), {"exposure": "warning"}),
        (Condition(ipvs="missing"), {"ipvs": "warning"}),
        (Condition(ipvs="loadable"), {}),
        (Condition(memory="unlimited"), {"memory": "warning"}),
    ):
        hosts[node.host.name] = fault
        assert await examined(shop) == {(check, node.host.name, result) for check, result in found.items()}, fault


@with_database
async def test_a_node_that_cannot_report_is_never_ok_and_blames_no_other(shop):
    node, hosts = shop.workers[0], shop.sim.world.probes.hosts
    unknown = of_node(name := node.host.name, "unknown") - {("mounts", name, "unknown")}  # it has no container
    for fault in (Condition(error="No such image: restic"), Condition(start_s=1000)):
        hosts[name] = fault
        assert await examined(shop) == unknown
    hosts[name] = Condition(error="mkdir /var/lib/docker/x: no space left on device")
    assert await examined(shop) == unknown - {("disk", name, "unknown")} | {("disk", name, "failed")}


@with_database
async def test_drained_nodes_and_nodes_that_die_meanwhile_are_not_checked(shop):
    drained, dying = shop.workers
    await shop.core.commands.free(Key(Kind.GROUP, "workers"), Caller("ann"))
    shop.set_node(drained, availability="drain")
    shop.sim.world.kernel.later(0.5, shop.sim.world.stop, shop.sim.world.machines[dying.host.name])
    unchecked = of_node(drained.host.name, "not-checked") | of_node(dying.host.name, "not-checked")
    manager = shop.swarm.leader.host.name
    at_first = unchecked - {("mounts", dying.host.name, "not-checked")}  # it has no container
    assert await examined(shop) == at_first | {(check, manager, "unknown") for check in ("names", "overlay")}
    alone = {(check, manager, "not-checked") for check in ("names", "overlay")}
    assert await examined(shop) == unchecked | alone | {("nodes", dying.host.name, "warning")}


@with_database
async def test_nodes_are_checked_although_an_election_hides_them_for_a_while(shop):
    (unknown, unlisted), later = shop.workers, shop.sim.world.kernel.later
    condition(shop, unknown).clock_s = condition(shop, unlisted).clock_s = 30
    await shop.core.commands.free(Key(Kind.GROUP, "workers"), Caller("ann"))
    unknown.state = "unknown"
    later(7, setattr, unknown, "state", "ready")
    later(7.1, shop.swarm.services.reconcile)
    shown = shop.swarm.shown
    later(0.4, setattr, shop.swarm, "shown", lambda one: replace(shown(one), id="x") if one is unlisted else shown(one))
    later(5, setattr, shop.swarm, "shown", shown)
    found = {one for one in await examined(shop) if one[0] != "nodes"}
    assert found == {("clock", one.host.name, "warning") for one in (unknown, unlisted)}


@with_database
async def test_a_stale_copy_and_a_service_that_needs_ipvs_are_found(shop):
    shop.file["networks"] = {"default": {"ipam": {"config": [{"subnet": "10.1.0.0/24"}]}}}
    await shop.send()
    await shop.settle()
    home = shop.node()
    (other,) = (one for one in shop.workers if one is not home)
    other.host.volumes[VOLUME] = Volume(VOLUME, {}, 0)
    condition(shop, home).ipvs = condition(shop, other).ipvs = "missing"
    names = home.host.name, other.host.name
    wanted = {("ipvs", names[0], "failed"), ("ipvs", names[1], "warning"), ("volumes", names[1], "warning")}
    assert await examined(shop) == wanted


@with_database
async def test_the_example_image_serves_only_if_every_group_copies_it(shop):
    async def image() -> str:
        checkup = asyncio.create_task(shop.core.doctor.examine(CLUSTER))
        await shop.sim.clock.sleep(0.4)
        found: str = shop.swarm.services.named(probes(shop)[0]).image
        await checkup
        return found

    shop.sim.world.host_images[EXAMPLE_IMAGE] = "sha256:9"
    for group, wanted in ((managers(), HELPER_IMAGE), (workers(2), alias(EXAMPLE_IMAGE))):
        group["Properties"]["Images"].append(EXAMPLE_IMAGE)  # type: ignore[index]
        await shop.sim.apply(group)
        await shop.sim.converged(300)
        assert (await image(), await shop.core.node_facts.has_image(CLUSTER)) == (wanted, wanted != HELPER_IMAGE)


@with_database
async def test_only_a_swarm_can_be_checked(shop):
    shop.sim.world.add_engine("plain")
    shop.sim.static = (StaticCluster("plain", ("sim://plain",)),)
    await shop.restart()
    with pytest.raises(RefusedError, match="cluster plain is not a Swarm"):
        await shop.core.doctor.examine("plain")
    with pytest.raises(NotFoundError, match="there is no cluster prod"):
        await shop.core.doctor.examine("prod")
    assert not await shop.sim.store.list(PROBES_PATH)


@with_database
async def test_the_test_of_one_node_blames_it_only_for_its_own_fault(shop):
    (broken, sound), facts = shop.workers, shop.core.node_facts
    condition(shop, broken).blocks_data = True
    assert [(await facts.overlay_of(CLUSTER, one.id)).result for one in (broken, sound)] == ["failed", "ok"]
    shop.sim.world.kernel.later(40, setattr, condition(shop, broken), "blocks_data", False)
    assert (await facts.overlay_of(CLUSTER, broken.id)).result == "ok"
    shop.set_node(sound, availability="drain")
    assert (await facts.overlay_of(CLUSTER, sound.id)).result == "unknown"
    disks = await facts.disks(CLUSTER, [broken.id, sound.id])
    assert disks == {broken.id: NodeDisks(Condition().disk), sound.id: NoReport(Obstacle.ABSENT, "the node is drained")}
    assert probes(shop) == []


@pytest.mark.parametrize("size", [24, pytest.param(130, marks=pytest.mark.slow)])
def test_the_cost_on_a_large_swarm_grows_with_its_nodes(size: int) -> None:
    async def test(shop: Database) -> None:
        await shop.sim.apply(workers(size))
        await shop.sim.converged(3000)
        blocked, narrow = shop.workers[3:5]
        condition(shop, blocked).blocks_data, condition(shop, narrow).mtu = True, 1400
        assert await examined(shop) == {("overlay", one.host.name, "failed") for one in (blocked, narrow)}
        assert len(shop.sim.world.probes.pairs) == PEERS * (size + 1)

    with_database(test)()


# --- Removal of probes


async def assert_clean_soon(shop: Database) -> None:
    await shop.sim.clock.sleep(200)
    assert (probes(shop), await shop.sim.store.list(PROBES_PATH)) == ([], ())


@pytest.mark.slow
@partial(with_database, limit_s=7200)
async def test_a_crash_at_any_step_leaves_no_probe(shop):
    for step in count(2):
        shop.life.gate.crash_in(step // 2, after=bool(step % 2))
        if await shop.life.unless_dead(shop.core.doctor.examine(CLUSTER)):
            break
        await shop.restart()
        await assert_clean_soon(shop)
    assert step > 16


@with_database
async def test_probes_are_nobodys_workloads_and_a_cancelled_request_removes_them(shop):
    condition(shop, shop.workers[0]).start_s = 100
    keys, events = [one.key for one in await shop.sim.views()], shop.core.event_log.since(0)
    checkup = asyncio.create_task(shop.core.doctor.examine(CLUSTER))
    assert await shop.problems(90) == {}
    assert len(probes(shop)) == 4
    assert ([one.key for one in await shop.sim.views()], shop.core.event_log.since(0)) == (keys, events)
    checkup.cancel()
    await assert_clean_soon(shop)


@with_database
async def test_a_probe_that_the_previous_leader_creates_late_is_removed(shop):
    checkup = asyncio.create_task(shop.core.doctor.examine(CLUSTER))
    await shop.sim.clock.sleep(0.4)
    (late,) = (one.spec for one in shop.swarm.services.listed() if one.name.endswith("-nodes"))
    checkup.cancel()
    await shop.restart()
    assert await examined(shop) == set()
    await shop.sim.clock.sleep(60)
    shop.swarm.services.create(late)
    await assert_clean_soon(shop)


@pytest.mark.parametrize("seed", each(range(30), 2))
def test_a_failing_manager_causes_no_false_finding_and_no_leftover(seed: int) -> None:
    async def test(shop: Database) -> None:
        shop.sim.world.kernel.faults = Faults(lose=0.1, slow=0.1, silent=0.05)
        for _ in range(4):
            try:
                found = troubles(await shop.core.doctor.examine(CLUSTER))
            except (UnavailableError, NotReadyError):
                continue
            assert {result for _, _, result in found} <= {"unknown"}
        shop.sim.world.calm()
        await assert_clean_soon(shop)

    with_database(test, seed)()


# --- Schedules


def scheduled(test: Callable[[Database], Awaitable[None]]) -> Callable[[], None]:
    async def main(shop: Database) -> None:
        shop.sim.doctor = {CLUSTER: "@every 5m"}
        await shop.restart()
        await test(shop)

    return with_database(main, limit_s=7200)


@scheduled
async def test_a_finding_is_a_problem_until_a_checkup_sees_it_fixed(shop):
    node, other = shop.workers
    condition(shop, node).blocks_data, condition(shop, other).ipvs = True, "missing"
    (problem,) = (await shop.problems(330)).values()
    assert (problem.reason, problem.name, problem.attention) == ("CheckupFailed", node.host.name, "needs-you")
    assert "UDP port 4789" in problem.advice
    await shop.restart()
    assert [one.id for one in (await shop.problems(1)).values()] == [problem.id]
    condition(shop, node).error = "No such image: restic"
    assert (await shop.problems(330)).keys() == {"CheckupFailed", "CheckupIncomplete"}
    shop.sim.world.probes.hosts.clear()
    assert await examined(shop) == set()
    assert await shop.problems(10) == {}
    told = [one.reason for one in shop.core.event_log.since(0) if "overlay" in one.message]
    assert told == ["NeedsYou", "Resolved"]


@pytest.mark.slow
@scheduled
async def test_problems_end_with_their_schedule_and_a_wrong_name_is_one(shop):
    condition(shop, shop.workers[0]).clock_s = 30
    assert (await shop.problems(330)).keys() == {"CheckupWarning"}
    shop.sim.doctor = {"prod": "@every 5m"}
    await shop.restart()
    assert await shop.problems(330) == {}
    (problem,) = (await shop.problems(3600)).values()
    assert "there is no cluster prod" in problem.cause
    assert [one.key for one in await shop.sim.store.list(CHECKUPS_PATH)] == [f"{CHECKUPS_PATH}prod"]


@scheduled
async def test_lost_rules_are_one_problem_and_advisory_warnings_are_none(shop):
    add_network(shop, "unused", "10.3.0.0/24")
    own = condition(shop, node := shop.workers[0])
    own.addresses, own.routes = ("2a00:1::5",), ("10.3.0.0/24",)
    assert await examined(shop) == {("exposure", node.host.name, "warning"), ("overlap", "", "warning")}
    assert await shop.problems(330) == {}
    own.has_rules = False
    (problem,) = (await shop.problems(330)).values()
    assert (problem.name, "lost Docker's iptables rules" in problem.cause) == (node.host.name, True)


@with_database
async def test_a_missed_checkup_runs_late(shop):
    shop.sim.doctor = {CLUSTER: "0 9 * * *"}
    await shop.restart()
    assert await shop.problems(10) == {}
    condition(shop, shop.workers[0]).clock_s = 30
    shop.sim.clock.step(3 * 3600)
    assert (await shop.problems(120)).keys() == {"CheckupWarning"}


# --- Plans


@pytest.mark.slow
@with_database
async def test_a_plan_warns_of_the_subnet_that_it_fills(shop):
    async def notes() -> list[str]:
        (plan,) = await shop.core.dry_runs.plan(request(shop.spec()), ApplyOptions())
        return [note for note in plan.stack.notes if note.startswith("network")]

    shop.file = {"services": {f"s{n}": {"image": "web:1"} for n in range(99)}}
    assert await notes() == []
    shop.file["services"]["s99"] = {"image": "web:1"}
    assert await notes() == [
        "network shop_default will be nearly full: its services need 204 of 254 addresses. Give it a larger subnet, "
        "such as a /20"
    ]
    shop.file = {"services": {"web": {"image": "web:1", "deploy": {"replicas": 7}}}}
    shop.file["networks"] = {"default": {"ipam": {"config": [{"subnet": "10.1.0.0/28"}]}}}
    assert "need 12 of 14" in (await shop.send()).notes[-1]
    await shop.settle()
    assert await notes() == []
    assert await examined(shop) == {("subnet", "", "warning")}
    shop.file["services"]["web"]["deploy"]["replicas"] = 10
    assert "too small" in (await notes())[0]


async def start_proxies(shop: Database) -> None:
    pace = {"Parallelism": 1, "Delay": 20 * 10**9, "Order": "start-first", "FailureAction": "pause"}
    task = {"ContainerSpec": {"Image": "web:1"}}
    await shop.manager.create_service(
        {"Name": "proxy", "Mode": {"Global": {}}, "UpdateConfig": pace, "TaskTemplate": task}
    )
    await asyncio.sleep(10)


async def update_proxies(shop: Database, argument: str) -> None:
    [proxy] = (service for service in await shop.manager.services() if service.name == "proxy")
    task = {"ContainerSpec": {"Image": "web:1", "Args": [argument]}}
    await shop.manager.update_service(proxy.id, proxy.version, {**proxy.spec, "TaskTemplate": task})


@with_database
async def test_the_probes_network_neither_comes_nor_goes_during_a_global_update(shop):
    def has_network() -> bool:
        return any(PROBE_LABEL in network.labels for network in shop.swarm.objects.listed("network"))

    await start_proxies(shop)
    await update_proxies(shop, "second")
    checkup = asyncio.create_task(examined(shop))
    for _ in range(300):
        assert not has_network()
        await asyncio.sleep(0.1)
    while not (has_network() or checkup.done()):  # noqa: ASYNC110 - the fake has no event for it
        await asyncio.sleep(0.1)
    await update_proxies(shop, "third")
    await asyncio.sleep(30)
    assert has_network()
    assert await checkup == set()


@with_database
async def test_the_overlay_is_not_tested_beside_a_paused_global_update(shop):
    await start_proxies(shop)
    await update_proxies(shop, "exit 1")
    await asyncio.sleep(30)
    assert {(check, result) for check, _, result in await examined(shop)} == {
        ("names", "unknown"),
        ("overlay", "unknown"),
    }
