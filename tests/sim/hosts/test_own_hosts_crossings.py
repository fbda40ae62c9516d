"""Groups of hosts when requests, crashes and changes by hand cross each other."""

import asyncio
import json

import pytest

from skep.controller.state.records import RESTORED_PATH
from skep.infrakit.group_plugin import CommittedGroups
from skep.model.docker.engine import StaticCluster
from skep.model.errors import InvalidError, RefusedError, SkepError, UnavailableError
from skep.model.machine import CommittedGroup
from skep.model.views.views import ApplyOptions, Caller
from skep.specs.parse import SourceFile
from skep.store.memory import MemoryStore
from tests.fakes.engine import FakeEngine
from tests.sim import controller as machines
from tests.sim.controller import workload
from tests.sim.hosts.test_own_hosts import FIVE, MANAGERS, WORKERS, delete, effects, five, problems, settle
from tests.sim.loop import run
from tests.sim.own_hosts import INSTALL_S, A, B, C, D, E, F, Site, managers, new_site, on_hosts, workers
from tests.sim.recovery.test_restored_backups import snapshot


async def backup(site: Site) -> MemoryStore:
    """The store as `skep restore` leaves it: without the clusters that are named after a group."""
    stored, copy = {one.key: one.value for one in await site.sim.store.list("")}, MemoryStore()
    for key, value in stored.items():
        if not (key.startswith("cluster/") and key.replace("cluster/", "spec/group/") in stored):
            await copy.put(key, value)
    await copy.put(RESTORED_PATH, b"1")
    return copy


async def records(site: Site) -> list[str]:
    return [one.key for one in await site.sim.store.list("host/")]


async def adopt_export(site: Site) -> None:
    files = [SourceFile("machines.yaml", (await site.sim.core.clusters.export("prod")).text)]
    await site.sim.core.commands.apply(files, Caller("ann"), ApplyOptions(adopt=True))
    await site.sim.converged(400)


def test_a_restored_backup_finds_its_swarm_again() -> None:
    async def main() -> None:
        site = new_site(docker=True)
        async with site.sim.running():
            await five(site)
        site.sim.store = await backup(site)
        async with site.sim.running():
            await site.sim.clock.sleep(60)
            await settle(site, managers(A, B, C), workers(D, E), workload(count=6))
        assert len(site.tasks()) == 6

    run(main)


def test_a_second_export_names_the_group_for_a_new_node() -> None:
    async def main() -> None:
        site = new_site(docker=True)
        await site.by_hand([A, B, C], [D, E])
        site.sim.static = (StaticCluster("prod", (f"sim://{A}",)),)
        async with site.sim.running():
            await site.sim.clock.sleep(5)
            await adopt_export(site)
            await site.sim.world.engines.engine(f"sim://{F}").join_swarm(F, f"{A}:2377", site.swarm.tokens().worker)
            await site.sim.clock.sleep(60)
            text = (await site.sim.core.clusters.export("prod")).text
        assert "ID:" not in text
        assert f"add {F} to group prod-workers" in text

    run(main)


def test_an_export_keeps_the_labels_of_a_freed_group() -> None:
    async def body(site: Site) -> None:
        pinned = workload(count=2) | {"Constraints": ["node.labels.zone==a"]}
        await settle(site, managers(A, B, C, Cluster="prod"), workers(D, E, NodeLabels={"zone": "a"}), pinned)
        tasks = site.tasks()
        for key in (WORKERS, MANAGERS):
            await site.sim.core.commands.free(key, Caller("ann"))
        await site.sim.clock.sleep(60)
        await adopt_export(site)
        assert ([node.labels.get("zone") for node in site.swarm.nodes.values()].count("a"), site.tasks()) == (2, tasks)

    on_hosts(body)


def test_a_manager_that_cannot_join_can_be_removed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def firewall(*_: object) -> None:
        raise UnavailableError("connection refused")

    async def body(site: Site) -> None:
        await five(site)
        monkeypatch.setattr(FakeEngine, "_enter_swarm", firewall)
        await site.apply(managers(A, B, C, F))
        await site.sim.clock.sleep(60)
        await site.apply(managers(A, B, C))
        await site.sim.converged(400)

    on_hosts(body)


def test_freeing_the_managers_during_the_set_up_founds_no_second_swarm() -> None:
    async def body(site: Site) -> None:
        await site.apply(managers(A, B, C))
        await site.sim.clock.sleep(INSTALL_S / 2)
        await site.sim.core.commands.free(MANAGERS, Caller("ann"))
        await site.sim.clock.sleep(200)
        assert len(site.founded) <= 1
        assert await records(site) == []

    on_hosts(body, docker=False)


def test_a_manager_that_was_freed_while_it_joined_can_be_adopted_by_another_group() -> None:
    async def body(site: Site) -> None:
        await settle(site, managers(A, B), workload())
        site.build(C, docker=False)
        await site.apply(managers(A, B, C))
        await site.sim.clock.sleep(INSTALL_S / 2)
        await site.sim.core.commands.free(MANAGERS, Caller("ann"))
        await site.sim.clock.sleep(200)
        await site.apply(managers(A, B, C, Cluster="managers") | {"ID": "bosses"}, adopt=True)
        await site.sim.converged(400)

    on_hosts(body)


@pytest.mark.parametrize("how", ["freed", "deleted"])
def test_a_cluster_ends_with_its_last_object(how: str) -> None:
    async def body(site: Site) -> None:
        await settle(site, managers(A, B, C), workers(D))
        if how == "freed":
            for key in (MANAGERS, WORKERS):
                await site.sim.core.commands.free(key, Caller("ann"))
        else:
            await delete(site, managers(A, B, C))
            await delete(site, workers(D))
        await site.sim.clock.sleep(60)
        assert await site.sim.views() == ()
        site.sim.world.kernel.observers.remove(site.watch)
        clusters = [one.name for one in await site.sim.core.status.clusters()]
        await settle(site, managers(F))
        assert (clusters, F in site.roles()) == ([], False)

    on_hosts(body)


def test_a_managers_group_without_hosts_is_refused() -> None:
    async def body(site: Site) -> None:
        await five(site)
        spec = managers()
        spec["Properties"]["Allocation"] = {"Size": 0}
        with pytest.raises(InvalidError, match="needs a manager"):
            await site.apply(spec)

    on_hosts(body)


@pytest.mark.slow
def test_dissolving_after_a_deletion_that_hangs_lets_all_hosts_leave() -> None:
    async def body(site: Site) -> None:
        await five(site)
        for address in (A, B, C):
            site.build(address, docker=True)
        await site.sim.clock.sleep(100)
        await site.sim.core.commands.delete(MANAGERS, Caller("ann"), cascade=True)
        await site.sim.clock.sleep(100)
        await delete(site, managers(A, B, C), dissolve=True, cascade=True)
        assert {host.engine.swarm_state for host in site.hosts.values()} == {"inactive"}

    on_hosts(body)


def test_a_login_of_40_seconds_is_no_fault() -> None:
    async def body(site: Site) -> None:
        site.hosts[A].login_s = 40
        await settle(site, managers(A))

    on_hosts(body)


def test_the_plan_of_an_adoption_names_promotions_and_labels() -> None:
    async def body(site: Site) -> None:
        await site.by_hand([A], [B, C])
        planned = effects(*await site.plan(managers(A, B, C, NodeLabels={"zone": "a"}), adopt=True))
        assert planned == {"adopt": (A,), "promote": (B, C), "relabel": (A,)}

    on_hosts(body)


def test_a_paused_group_reaches_a_new_host_by_its_name() -> None:
    async def body(site: Site) -> None:
        await five(site)
        site.hosts["w3"] = site.hosts.pop(F)
        site.sim.world.alone["w3"] = site.sim.world.alone[F]
        await site.sim.core.commands.pause(WORKERS, Caller("ann"))
        changes = await site.apply(workers(D, E, F, instance={"Hosts": {F: "w3"}}))
        await site.sim.clock.sleep(200)
        assert (effects(*changes), F in site.roles()) == ({"join": (F,)}, True), await problems(site)

    on_hosts(body)


def test_a_rollback_keeps_the_name_of_a_host_that_stays() -> None:
    async def body(site: Site) -> None:
        await five(site)
        site.hosts["w3"] = site.hosts.pop(F)
        site.sim.world.alone["w3"] = site.sim.world.alone[F]
        await settle(site, workers(D, E, F, instance={"Hosts": {F: "w3"}}))
        await site.sim.core.commands.rollback(WORKERS, None, Caller("ann"))
        await site.sim.clock.sleep(200)
        assert await problems(site) == []

    on_hosts(body)


@pytest.mark.slow
def test_a_host_that_waits_for_its_promotion_stays_when_the_managers_are_freed() -> None:
    async def body(site: Site) -> None:
        await five(site)
        site.switch(C, on=False)
        await site.sim.clock.sleep(60)
        await site.apply(managers(A, B, C, D), workers(E))
        await site.sim.clock.sleep(60)
        await site.sim.core.commands.free(MANAGERS, Caller("ann"))
        await site.sim.clock.sleep(300)
        assert site.roles() == FIVE

    on_hosts(body)


def test_a_manager_is_not_drained_while_an_unlisted_one_is_down() -> None:
    async def body(site: Site) -> None:
        await site.by_hand([A, B, C], [])
        site.switch(C, on=False)
        await site.sim.clock.sleep(60)
        await site.apply(managers(A, B), adopt=True)
        await site.sim.converged(60)
        await site.apply(managers(A))
        await site.sim.clock.sleep(200)
        await settle(site, managers(A, B))
        assert {node.availability for node in site.swarm.nodes.values()} == {"active"}

    on_hosts(body)


def test_a_worker_that_was_promoted_by_hand_is_reported() -> None:
    async def body(site: Site) -> None:
        await five(site)
        engine = site.sim.world.engines.engine(f"sim://{A}")
        (node,) = await engine.nodes({"id": [site.node_ids()[D]]})
        await engine.update_node(node.id, node.version, role="manager")
        await site.sim.clock.sleep(300)
        assert [(reason, error) for reason, _, error in await problems(site)] == [("PromotedByHand", D)]
        await settle(site, managers(A, B, C, D), workers(E))
        assert await problems(site) == []

    on_hosts(body)


def test_a_host_that_is_listed_again_during_its_drain_keeps_its_node() -> None:
    async def body(site: Site) -> None:
        await five(site)
        nodes = site.node_ids()
        await site.apply(workers(D))
        await site.sim.clock.sleep(0.5)
        assert E in site.roles()
        await settle(site, workers(D, E))
        assert site.node_ids() == nodes
        assert {node.availability for node in site.swarm.nodes.values()} == {"active"}

    on_hosts(body)


@pytest.mark.parametrize("role", ["worker", "founder"])
def test_a_host_that_joined_unrecorded_leaves_when_it_is_removed(role: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        site, enter = new_site(docker=True), FakeEngine._enter_swarm

        async def unanswered(*arguments) -> None:
            await enter(*arguments)
            await asyncio.Event().wait()

        async with site.sim.running():
            if role == "worker":
                await five(site)
            monkeypatch.setattr(FakeEngine, "_enter_swarm", unanswered)
            await site.apply(workers(D, E, F) if role == "worker" else managers(A, B, C))
            await site.sim.clock.sleep(10)
            gone = F if role == "worker" else next(iter(site.roles()))
            await site.apply(workers(D, E) if role == "worker" else managers(*sorted({A, B, C, D} - {gone})))
        monkeypatch.undo()
        async with site.sim.running():
            await site.sim.clock.sleep(1)
            await site.sim.converged(400)
        assert site.hosts[gone].engine.swarm_state == "inactive"
        assert len({id(host.engine.swarm) for host in site.hosts.values() if host.engine.swarm}) == 1

    run(main)


def test_a_commit_through_infrakit_puts_no_host_into_two_lists() -> None:
    async def body(site: Site) -> None:
        await five(site)
        plugin = CommittedGroups(site.sim.core, site.sim.plugins, site.sim.clock)
        properties = json.dumps(managers(A, B, C, D, E)["Properties"]).encode()
        with pytest.raises(SkepError, match="use `skep apply`"):
            await plugin.commit(CommittedGroup("managers", properties), pretend=False)

    on_hosts(body)


@pytest.mark.parametrize("first", [machines.managers(3), managers(A, B, C)], ids=["machines", "hosts"])
def test_a_cluster_has_one_group_of_managers(first: dict) -> None:
    async def body(site: Site) -> None:
        await settle(site, first)
        with pytest.raises(RefusedError, match="both hold the managers"):
            await site.plan(managers(D, Cluster="managers") | {"ID": "more"})

    on_hosts(body)


def test_a_restored_backup_does_not_promote_a_host_that_was_demoted_since() -> None:
    async def main() -> None:
        site = new_site(docker=True)
        async with site.sim.running():
            await settle(site, managers(A, B, C, Cluster="prod"), workers(D, E))
            older = await backup(site)
            await settle(site, managers(D, B, C, Cluster="prod"), workers(A, E))
        site.sim.store = older
        async with site.sim.running():
            await site.sim.clock.sleep(200)
        assert site.roles() == FIVE | {A: "worker", D: "manager"}

    run(main)


@pytest.mark.slow
@pytest.mark.parametrize(
    "since",
    [
        [managers(D, B, C), workers(A, E, NodeLabels={"zone": "a"})],
        [workers(D, E, NodeLabels={"zone": "b"})],
        [workers(E, NodeLabels={"zone": "a"})],
        [workers(F, E, NodeLabels={"zone": "b"})],
    ],
    ids=["roles", "labels", "removed", "replaced"],
)
def test_a_snapshot_reverts_no_group_of_hosts(since: list[dict]) -> None:
    async def main() -> None:
        site = new_site(docker=True)
        async with site.sim.running():
            await settle(site, managers(A, B, C), workers(D, E, NodeLabels={"zone": "a"}))
            older = await snapshot(site.sim)
            await settle(site, *since)
        site.sim.store, acts = older, sum(site.sim.world.acts.values())
        async with site.sim.running():
            await site.sim.clock.sleep(200)
            assert sum(site.sim.world.acts.values()) == acts
            assert "`skep group retry " in " ".join(why for view in await site.sim.views() for why in view.waiting)
            roles = site.roles()
            await site.apply(*since, adopt=True)
            await site.sim.converged(400)
        assert site.roles() == roles

    run(main)
