"""Groups of people's own hosts: they join, change and leave, and are never replaced."""

import asyncio
from contextlib import nullcontext
from dataclasses import replace
from functools import partial

import pytest

from skep.model.docker.engine import StaticCluster
from skep.model.errors import InvalidError, RefusedError
from skep.model.spec import Key
from skep.model.views.overview import Attention
from skep.model.views.views import ApplyOptions, Caller
from skep.specs.parse import SourceFile
from tests.fakes.kernel import Faults
from tests.sim.controller import texts, workload
from tests.sim.loop import run
from tests.sim.own_hosts import INSTALL_S, A, B, C, D, E, F, Site, managers, new_site, on_hosts, workers
from tests.sim.seeds import each, first_in_ci

MANAGERS, WORKERS = Key.parse("group/managers"), Key.parse("group/workers")
FIVE = {A: "manager", B: "manager", C: "manager", D: "worker", E: "worker"}


async def five(site: Site) -> None:
    await site.apply(managers(A, B, C), workers(D, E), workload())
    await site.sim.converged(120)


async def settle(site: Site, *documents: object) -> None:
    await site.apply(*documents)
    await site.sim.converged(400)


def effects(*views) -> dict[str, tuple[str, ...]]:
    found = [one for view in views for one in view.effects if one.what == "node"]
    assert not any(one.disks for one in found)
    return {one.effect: one.members for one in found if one.effect != "keep"}


async def problems(site: Site) -> list[tuple[str, Attention, str]]:
    return [(one.reason, one.attention, one.error) for one in await site.sim.core.status.problems()]


def test_five_hosts_without_docker_become_one_swarm_in_parallel() -> None:
    async def body(site: Site) -> None:
        documents = managers(A, B, C, NodeLabels={"zone": "a"}), workers(D, E), workload()
        await site.apply(*documents)
        await site.sim.converged(2 * INSTALL_S)
        assert site.roles() == FIVE
        assert [node.labels.get("zone") for node in site.swarm.raft()] == ["a"] * 3
        acts = sum(site.sim.world.acts.values())
        assert {(plan.change, plan.actions) for plan in await site.plan(*documents)} == {("unchanged", ())}
        await site.apply(*documents)
        await site.sim.clock.sleep(300)
        assert sum(site.sim.world.acts.values()) == acts
        assert await problems(site) == []

    on_hosts(body, docker=False)


def test_a_plan_changes_nothing() -> None:
    async def body(site: Site) -> None:
        plans = await site.plan(managers(A, B, C), workers(D, E))
        assert [effects(plan) for plan in plans] == [{"join": (A, B, C)}, {"join": (D, E)}]
        assert plans[1].actions[0].text == f"add host {D}: listed, but not in the Swarm"
        assert plans[1].notes == (f"skep installs Docker on {D}, {E} (Install: distribution)",)
        assert not site.sim.world.acts
        assert not [one.key for one in await site.sim.store.list("") if one.key.startswith(("host/", "cluster/"))]

    on_hosts(body, docker=False)


def test_all_faults_of_all_hosts_are_reported_at_once() -> None:
    async def body(site: Site) -> None:
        site.hosts[A].login_error = "Permission denied"
        site.change(B, sudo_error="a password is required", ahead_s=-45.0)
        site.change(C, has_docker=False, installable=False, system="Alpine", hostname="twin")
        site.change(D, addresses=("192.0.2.9",), hostname="twin", refused_settings=("live-restore",))
        await site.sim.world.engines.engine(f"sim://{E}").init_swarm(E)
        with pytest.raises(InvalidError) as caught:
            await site.apply(managers(A, B, C), workers(D, E))
        told = [(fault.path[-2], fault.message) for fault in caught.value.faults]
        wanted = [
            ("0", "Permission denied"),
            ("1", "cannot become root"),
            ("1", "45 s behind"),
            ("2", "this is Alpine"),
            ("2", f"host name twin, like {D}"),
            ("0", "refuses to join a Swarm with live-restore"),
            ("0", "it has 192.0.2.9"),
            ("0", f"host name twin, like {C}"),
            ("1", "is in a Swarm that is not cluster managers"),
        ]
        assert [(index, part in text) for (index, text), (_, part) in zip(told, wanted, strict=True)] == [
            (index, True) for index, _ in wanted
        ]
        assert await site.sim.views() == ()

    on_hosts(body)


def test_equal_machine_ids_and_an_even_count_are_warnings() -> None:
    async def body(site: Site) -> None:
        site.change(B, machine_id=site.hosts[A].facts.machine_id)
        (change,) = await site.apply(managers(A, B))
        assert ["same /etc/machine-id" in change.notes[0], "2 managers tolerate" in change.notes[1]] == [True, True]
        await site.sim.converged(60)

    on_hosts(body)


@pytest.mark.parametrize(
    ("change", "path"),
    [
        ({"Allocation": {"Size": 2}}, "Properties.Allocation.Size"),
        ({"Allocation": {"LogicalIDs": ["m1.example.org"]}}, "Properties.Allocation.LogicalIDs[0]"),
        ({"Allocation": {"LogicalIDs": ["127.0.0.1"]}}, "Properties.Allocation.LogicalIDs[0]"),
        ({"Images": ["web:1"]}, "Properties.Images"),
        ({"Updating": {"MaxUnavailable": 1}}, "Properties.Updating"),
        ({"Flavor": {"Plugin": "flavor-vanilla"}}, "Properties.Flavor.Plugin"),
        (
            {"Flavor": {"Plugin": "swarm", "Properties": {"Type": "manager", "EngineLabels": {"a": "b"}}}},
            "Properties.Flavor.Properties.EngineLabels",
        ),
        (
            {"Instance": {"Plugin": "ssh", "Properties": {"User": "-oProxyCommand=x"}}},
            "Properties.Instance.Properties.User",
        ),
        (
            {"Instance": {"Plugin": "ssh", "Properties": {"Hosts": {A: "a;b"}}}},
            f"Properties.Instance.Properties.Hosts.{A}",
        ),
    ],
)
def test_fields_that_make_no_sense_for_hosts_are_refused(change: dict, path: str) -> None:
    async def body(site: Site) -> None:
        spec = managers(A)
        spec["Properties"] |= change
        with pytest.raises(InvalidError) as caught:
            await site.apply(spec)
        assert [fault.path for fault in caught.value.faults] == [path]

    on_hosts(body)


def test_a_new_label_changes_the_nodes_in_place() -> None:
    async def body(site: Site) -> None:
        await five(site)
        nodes, tasks = site.node_ids(), site.tasks()
        (plan,) = await site.plan(workers(D, E, NodeLabels={"zone": "b"}))
        assert effects(plan) == {"relabel": (D, E)}
        await settle(site, workers(D, E, NodeLabels={"zone": "b"}))
        assert {node.addr for node in site.swarm.nodes.values() if node.labels.get("zone") == "b"} == {D, E}
        assert (site.node_ids(), site.tasks()) == (nodes, tasks)

    on_hosts(body)


def test_a_plan_names_the_containers_that_a_change_in_place_stops() -> None:
    async def body(site: Site) -> None:
        pinned = workload(count=3) | {"Constraints": ["node.labels.zone==a", "node.role==manager"]}
        await settle(site, managers(A, B, C, NodeLabels={"zone": "a"}), workers(D), pinned)
        (added,) = await site.plan(managers(A, B, C, NodeLabels={"zone": "a", "rack": "1"}))
        (changed,) = await site.plan(managers(A, B, C, NodeLabels={"zone": "b"}))
        _, demoted = await site.plan(managers(D, B, C, NodeLabels={"zone": "a"}), workers(A, NodeLabels={"zone": "a"}))
        stops = f"warning: {A}: its new role or labels stop the containers of web ({{}}) there"
        assert added.notes == ()
        assert (changed.notes[0], len(changed.notes)) == (stops.format("node.labels.zone==a"), 3)
        assert demoted.notes[0] == stops.format("node.role==manager")

    on_hosts(body)


@pytest.mark.parametrize("order", [1, -1], ids=["managers first", "workers first"])
def test_hosts_that_swap_their_lists_keep_their_nodes_and_tasks(order: int) -> None:
    async def body(site: Site) -> None:
        await five(site)
        nodes, tasks, fewest = site.node_ids(), site.tasks(), [3]
        site.sim.world.watch(lambda what, by_us: fewest.append(len(site.swarm.raft())))
        swapped = (managers(D, B, C), workers(A, E))[::order]
        assert effects(*await site.plan(*swapped)) == {"promote": (D,), "demote": (A,)}
        assert effects(*await site.apply(*swapped)) == {"promote": (D,), "demote": (A,)}
        await site.sim.converged(120)
        assert site.roles() == FIVE | {A: "worker", D: "manager"}
        assert (site.node_ids(), site.tasks(), min(fewest)) == (nodes, tasks, 3)

    on_hosts(body)


def test_a_host_in_two_lists_is_refused() -> None:
    async def body(site: Site) -> None:
        await five(site)
        with pytest.raises(RefusedError, match="apply both groups together"):
            await site.apply(managers(A, B, C, D))

    on_hosts(body)


@pytest.mark.parametrize("gone", [A, E])
def test_a_new_host_joins_before_the_old_one_leaves(gone: str) -> None:
    async def body(site: Site) -> None:
        await five(site)
        fewest = [5]
        site.sim.world.watch(lambda what, by_us: fewest.append(len(site.swarm.nodes)))
        after = {F if address == gone else address: role for address, role in FIVE.items()}
        lists = [[address for address in after if after[address] == role] for role in ("manager", "worker")]
        assert effects(*await site.apply(managers(*lists[0]), workers(*lists[1]))) == {"join": (F,), "leave": (gone,)}
        await site.sim.converged(200)
        assert (site.roles(), min(fewest), len(site.tasks())) == (after, 5, 5)
        assert site.hosts[gone].engine.swarm_state == "inactive"

    on_hosts(body)


@pytest.mark.slow
@pytest.mark.parametrize("dead", [A, E])
def test_a_silent_host_needs_the_user_and_is_never_replaced(dead: str) -> None:
    async def body(site: Site) -> None:
        await five(site)
        nodes = site.node_ids()
        site.switch(dead, on=False)
        await site.sim.clock.sleep(1000)
        [(reason, attention, error)] = await problems(site)
        assert (reason, attention, "No route to host" in error) == ("HostDown", Attention.NEEDS_YOU, True)
        site.switch(dead, on=True)
        await site.sim.converged(60)
        assert site.node_ids() == nodes

    on_hosts(body)


def test_a_booting_host_needs_no_user_for_its_failed_logins() -> None:
    async def body(site: Site) -> None:
        await five(site)
        site.switch(E, on=False)
        await site.sim.clock.sleep(100)
        site.hosts[E].login_error = "Connection refused"
        site.switch(E, on=True)
        await site.sim.clock.sleep(40)
        assert await problems(site) == [("LoginFailed", Attention.UNDER_WAY, f"{E}: Connection refused")]
        site.hosts[E].login_error = ""
        await site.sim.clock.sleep(15)
        assert await problems(site) == []

    on_hosts(body)


def test_an_election_puts_no_healthy_host_down() -> None:
    async def body(site: Site) -> None:
        await five(site)
        kernel = site.sim.world.kernel
        kernel.timings = replace(kernel.timings, reconnect_s=14)
        leader = site.swarm.leader.addr
        site.switch(leader, on=False)
        await site.sim.clock.sleep(120)
        events = [event.message for event in await site.sim.core.status.events(0, 0) if "host is down" in event.message]
        assert {message.partition(":")[0] for message in events} == {leader}

    on_hosts(body)


@pytest.mark.parametrize("dead", [A, E])
def test_a_dead_host_blocks_no_apply_and_can_be_removed(dead: str) -> None:
    async def body(site: Site) -> None:
        await five(site)
        site.switch(dead, on=False)
        await site.sim.clock.sleep(60)
        changes = await site.apply(managers(A, B, C), workers(D, E))
        assert [note for change in changes for note in change.notes] == [f"warning: {dead}: No route to host"]
        await settle(site, managers(*({A, B, C} - {dead})), workers(*({D, E} - {dead})))
        assert site.roles().keys() == FIVE.keys() - {dead}
        assert "HostNotReached" in {event.reason for event in await site.sim.core.status.events(0, 0)}

    on_hosts(body)


@pytest.mark.parametrize("rebuilt", [A, B, E])
def test_a_rebuilt_host_joins_again_after_its_old_node_is_gone(rebuilt: str) -> None:
    async def body(site: Site) -> None:
        await five(site)
        old = site.node_ids()[rebuilt]
        site.build(rebuilt, docker=False)
        await site.sim.clock.sleep(30)
        await site.sim.converged(200)
        assert site.roles() == FIVE
        assert site.node_ids()[rebuilt] != old

    on_hosts(body)


@pytest.mark.slow
def test_rebuilt_managers_never_found_a_second_swarm() -> None:
    async def body(site: Site) -> None:
        await five(site)
        for address in (A, B, C):
            site.build(address, docker=True)
        await site.sim.clock.sleep(200)
        assert site.sim.world.acts["swarm init"] == 1
        assert {site.hosts[address].engine.swarm for address in (D, E)} == {site.swarm}
        assert Attention.NEEDS_YOU in {attention for _, attention, _ in await problems(site)}

    on_hosts(body)


@pytest.mark.slow
def test_a_manager_in_a_swarm_of_its_own_takes_no_host_along() -> None:
    async def body(site: Site) -> None:
        await settle(site, managers(A), workers(D, E))
        site.sim.world.kernel.observers.remove(site.watch)
        site.hosts[A].engine.leave()
        await site.sim.world.engines.engine(f"sim://{A}").init_swarm(A)
        acts = dict(site.sim.world.acts)
        await site.sim.clock.sleep(600)
        assert site.sim.world.acts == acts

    on_hosts(body)


def test_slow_or_failing_logins_leave_healthy_hosts_healthy() -> None:
    async def body(site: Site) -> None:
        for host in site.hosts.values():
            host.login_s = 11
        await five(site)
        site.hosts[D].login_error = "its host key has changed"
        await site.sim.clock.sleep(200)
        assert all(view.converged for view in await site.sim.views())
        assert await problems(site) == [("LoginFailed", Attention.NEEDS_YOU, f"{D}: its host key has changed")]
        site.hosts[D].login_error = ""
        await site.sim.clock.sleep(60)
        assert await problems(site) == []

    on_hosts(body)


# --- Deleting


async def delete(site: Site, *documents: object, **flags: bool) -> dict[str, tuple[str, ...]]:
    files = [SourceFile("hosts.yaml", texts(documents))]
    changes = await site.sim.core.commands.delete_files(files, Caller("ann"), **flags)
    await site.sim.until(lambda views: not any(view.removed for view in views), 400)
    return {f"{change.key} {name}": members for change in changes for name, members in effects(change).items()}


def test_deleting_the_managers_only_frees_the_hosts() -> None:
    async def body(site: Site) -> None:
        await five(site)
        tasks = site.tasks()
        freed = {"group/managers free": (A, B, C), "group/workers free": (D, E)}
        assert await delete(site, managers(A, B, C), workers(D, E)) == freed
        assert (site.roles(), site.tasks()) == (FIVE, tasks)
        await settle(site, workload(count=6))
        await delete(site, workload())
        assert site.tasks() == set()

    on_hosts(body)


def test_deleting_the_workers_lets_them_leave() -> None:
    async def body(site: Site) -> None:
        await five(site)
        assert await delete(site, workers(D, E)) == {"group/workers leave": (D, E)}
        assert (site.roles().keys(), len(site.tasks())) == ({A, B, C}, 5)

    on_hosts(body)


def test_only_dissolving_lets_the_last_manager_leave() -> None:
    async def body(site: Site) -> None:
        await five(site)
        with pytest.raises(RefusedError, match="still used by"):
            await delete(site, managers(A, B, C), dissolve=True)
        await delete(site, managers(A, B, C), dissolve=True, cascade=True)
        assert {host.engine.swarm_state for host in site.hosts.values()} == {"inactive"}
        assert await site.sim.core.status.clusters() == ()
        site.founded.clear()
        await five(site)

    on_hosts(body)


# --- Taking over


def test_a_running_swarm_is_exported_adopted_and_given_back() -> None:
    async def main() -> None:
        site = new_site(docker=True)
        await site.by_hand([A, B, C], [D, E])
        site.sim.static = (StaticCluster("prod", (f"sim://{A}",)),)
        async with site.sim.running() as core:
            await settle(site, workload())
            tasks, acts = site.tasks(), dict(site.sim.world.acts)
            files = [SourceFile("machines.yaml", (await core.clusters.export("prod")).text)]
            with pytest.raises(InvalidError, match="add --adopt"):
                await core.commands.apply(files, Caller("ann"))
            with pytest.raises(InvalidError, match="set Cluster: prod"):
                await site.apply(managers(A, B, C), adopt=True)
            planned = [effects(plan) for plan in await core.dry_runs.plan(files, ApplyOptions(adopt=True))]
            applied = [
                effects(change) for change in await core.commands.apply(files, Caller("ann"), ApplyOptions(adopt=True))
            ]
            assert planned == applied == [{"adopt": (A, B, C)}, {"adopt": (D, E)}]
            await site.sim.converged(30)
        async with site.sim.running() as core:
            await site.sim.clock.sleep(200)
            await site.sim.converged(30)
            for name in ("prod-workers", "prod-managers"):
                await core.commands.free(Key.parse(f"group/{name}"), Caller("ann"))
            await site.sim.clock.sleep(100)
            await site.sim.converged(30)
            assert [(one.name, one.origin) for one in await core.status.clusters()] == [("prod", "settings")]
        assert (site.tasks(), site.sim.world.acts) == (tasks, acts)

    run(main)


def test_an_adopted_cluster_outlives_the_manager_in_the_settings() -> None:
    async def main() -> None:
        site = new_site(docker=True)
        await site.by_hand([A, B, C], [])
        site.sim.static = (StaticCluster("prod", (f"sim://{A}",)),)
        async with site.sim.running():
            await settle(site, workload())
            await site.apply(managers(A, B, C, Cluster="prod"), adopt=True)
            await site.sim.converged(30)
            await settle(site, managers(F, B, C, Cluster="prod"))
            await settle(site, workload(count=7))
        assert (site.roles().keys(), len(site.tasks())) == ({F, B, C}, 7)

    run(main)


def test_after_a_lost_state_an_empty_first_manager_joins_the_adopted_swarm() -> None:
    async def body(site: Site) -> None:
        await site.by_hand([B, C], [D])
        await site.apply(managers(A, B, C), workers(D, E), adopt=True)
        await site.sim.converged(60)
        assert site.roles() == FIVE

    on_hosts(body)


# --- Crashes and faults


@pytest.mark.ci
@pytest.mark.parametrize("side", [pytest.param(1, marks=pytest.mark.slow), -1], ids=["before", "after"])
@pytest.mark.parametrize("story", first_in_ci(["set-up", "change"]))
def test_a_controller_that_dies_at_any_act_finishes_afterwards(story: str, side: int) -> None:
    first, second = (managers(A, B, C), workers(D, E)), (managers(D, B, C), workers(A, F))

    async def crash_at(act: int) -> bool:
        site = new_site(docker=story == "change")
        site.sim.overview = False
        async with site.sim.running():
            await site.apply(*first)
            if story == "change":
                await site.sim.converged(60)
                await site.apply(*second)
        life = site.sim.begin(crash_at=side * act)
        await asyncio.wait([asyncio.create_task(life.gate.dead.wait())], timeout=100)
        has_died = life.gate.dead.is_set()
        await life.kill()
        async with site.sim.running():
            await site.sim.clock.sleep(1)
            await site.sim.converged(300)
        changed = {A: "worker", B: "manager", C: "manager", D: "manager", F: "worker"}
        assert (site.roles(), site.sim.world.violations) == (FIVE if story == "set-up" else changed, []), act
        return has_died

    act = 1
    while run(partial(crash_at, act)):
        act += 1
    assert act > 20


@pytest.mark.parametrize("seed", each(range(10), in_ci=1))
def test_lost_and_refused_calls_only_delay_a_change(seed: int) -> None:
    async def main() -> None:
        site = new_site(docker=False, seed=seed, faults=Faults(refuse=0.15, lose=0.15, slow=0.05, silent=0.05))
        async with site.sim.running():
            await site.apply(managers(A, B, C), workers(D, E))
            await site.sim.converged(2000)
            faults, site.sim.world.kernel.faults = site.sim.world.kernel.faults, Faults()
            await site.apply(managers(D, B, C), workers(A, F))
            site.sim.world.kernel.faults = faults
            await site.sim.converged(2000)
        wanted = {A: "worker", B: "manager", C: "manager", D: "manager", F: "worker"}
        assert (site.roles(), site.sim.world.violations) == (wanted, [])

    run(main)


@pytest.mark.parametrize(
    ("template", "error"),
    [
        ("ssh://{address}", ""),
        ("", "does not reach node 10.8.0.2 by SSH"),
        ("sim://{address}", "does not reach node 10.8.0.2 by SSH"),
        (f"ssh://{A}", "leads to another host than node 10.8.0.2"),
    ],
)
def test_the_login_of_a_node_is_by_ssh_and_leads_to_that_node(template: str, error: str) -> None:
    async def main() -> None:
        site = new_site(docker=True)
        site.sim.static, site.sim.node_endpoints = (StaticCluster("prod", (f"sim://{A}",)),), {"prod": template}
        await site.by_hand([A], [B])
        async with site.sim.running() as core:
            node = next(one for one in await site.sim.world.engines.engine(f"sim://{A}").nodes() if one.addr == B)
            with pytest.raises(RefusedError, match=error) if error else nullcontext():
                assert await core.node_engines.login_of("prod", node) == f"ssh://{B}"

    run(main)


@pytest.mark.slow
def test_a_dropped_manager_that_has_a_quorum_of_its_own_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(site: Site) -> None:
        await five(site)
        plugin = site.sim.more["instance-ssh"]
        examine, leading = plugin.examine, await plugin.examine(f"ssh://{B}")
        site.switch(B, on=False)
        site.switch(C, on=False)
        await site.sim.clock.sleep(60)
        site.swarm.recover_from(site.hosts[A].engine)
        await site.sim.clock.sleep(300)
        assert "second copy" not in str(await problems(site))

        async def examine_with_b_back(endpoint: str) -> object:
            return leading if B in endpoint else await examine(endpoint)

        monkeypatch.setattr(plugin, "examine", examine_with_b_back)
        await site.sim.clock.sleep(300)
        assert [who for _, who, error in await problems(site) if "second copy" in error] == [Attention.NEEDS_YOU]

    on_hosts(body)
