"""A group never destroys a machine that holds pinned data, unless it is deleted."""

import os
from dataclasses import replace
from unittest.mock import patch

import pytest

from skep.controller.loop.observations import FRESH_S, Observations
from skep.infrakit.group_plugin import CommittedGroups
from skep.model.errors import InvalidError, RefusedError
from skep.model.spec import Key
from skep.model.views.overview import Attention
from skep.model.views.views import ApplyOptions, Caller, DryRun
from skep.model.volumes.volumes import with_volumes, without_pins
from skep.planner.volumes.sites import pin_to
from skep.specs.parse import SourceFile
from skep.store.memory import MemoryStore
from tests.fakes.instances import Machine
from tests.sim import own_hosts
from tests.sim.controller import managers, texts, workers, workload
from tests.sim.data.data_run import DATA, run_seed
from tests.sim.database import VOLUME, Database, with_database
from tests.sim.own_hosts import A, B, C, D, Site, on_hosts
from tests.sim.seeds import batches

WORKERS = Key.parse("group/workers")
ONE_SEED = os.environ.get("SKEP_SIM_SEED", "")
GIVE_UP = f"skep volume rm {VOLUME} --accept-loss {VOLUME}"


async def deployed(shop: Database) -> Machine:
    """Deploy the database, and return its machine."""
    await shop.deploy()
    return shop.sim.world.machines[shop.node().host.name]


def machines(shop: Database) -> set[str]:
    return {one.id for one in shop.sim.world.group("workers")}


async def hold(shop: Database, home: Machine, after_s: float = 200, advice: str = "undo the change") -> None:
    problem = (await shop.problems(after_s))["HoldsData"]
    assert problem.attention is Attention.NEEDS_YOU
    assert problem.error.startswith(f"machine {home.id} holds volume {VOLUME}.")
    assert GIVE_UP in problem.error
    assert [words for words in ("undo the change", "repair the machine") if words in problem.advice] == [advice]
    assert shop.copies() == [home.id]


async def give_up(shop: Database) -> None:
    await shop.core.commands.delete(shop.spec().key, Caller("ann"))
    await shop.sim.clock.sleep(30)
    await shop.core.pins.change("managers", shop.manager, VOLUME, None)


async def lose_state(shop: Database) -> None:
    await shop.life.kill()
    shop.sim.store = MemoryStore()
    await shop.restart()


@with_database
async def test_a_rollout_replaces_the_other_machines_and_holds(shop):
    home, new = await deployed(shop), workers(2, Note="new")
    before, tasks = machines(shop), shop.tasks()
    [plan] = await shop.core.dry_runs.plan([SourceFile("sim", texts([new]))], ApplyOptions())
    assert [(one.effect, one.count) for one in plan.effects] == [("replace", 1), ("keep", 1)]
    assert any(home.id in note and GIVE_UP in note for note in plan.notes)
    [change] = await shop.core.commands.apply([SourceFile("sim", texts([new]))], Caller("ann"))
    assert change.notes == tuple(note for note in plan.notes if GIVE_UP in note)
    await hold(shop, home, 5)
    await hold(shop, home)
    assert (machines(shop) & before, len(machines(shop)), shop.tasks()) == ({home.id}, 2, tasks)
    await give_up(shop)
    await shop.sim.converged(200)
    assert not machines(shop) & before


@with_database
async def test_a_scale_and_a_rollback_name_only_the_machine_that_they_cannot_touch(shop):
    await shop.sim.apply(workers(2, Note="new"))
    await shop.sim.converged(400)
    held = f"machine {(await deployed(shop)).id} holds volume {VOLUME}."
    for count, is_held in ((1, False), (0, True), (2, False)):
        change = await shop.core.commands.scale(WORKERS, count, Caller("ann"))
        assert any(held in note for note in change.notes) == is_held
    assert any(held in note for note in (await shop.core.commands.rollback(WORKERS, 1, Caller("ann"))).notes)


@with_database
async def test_a_hold_delays_no_release_and_no_drain(shop):
    home = await deployed(shop)
    await shop.sim.apply(workload(count=2))
    await shop.sim.converged(100)
    await shop.sim.apply(workers(0))
    await shop.sim.until(lambda _: machines(shop) == {home.id}, 100)
    await shop.sim.apply(workload(count=2, image="web:2"))
    await shop.sim.until(lambda views: all(v.converged for v in views if v.name == "web"), 45)
    await hold(shop, home, 0)
    await shop.core.nodes.drain(shop.sim.world.group("managers")[0].id, "", Caller("ann"), force=True, dry_run=False)
    assert "NodeDrained" in await shop.problems(60)


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_a_scale_in_takes_the_machine_without_data(seed):
    async def test(shop):
        home, tasks = await deployed(shop), shop.tasks()
        await shop.sim.apply(workers(1))
        await shop.sim.converged(200)
        assert (machines(shop), shop.tasks()) == ({home.id}, tasks)

    with_database(test, seed)()


@pytest.mark.slow
@pytest.mark.parametrize("failure", ["hangs", "will not start", "has left the Swarm", "was removed from the Swarm"])
def test_a_failed_machine_with_data_gets_a_replacement_beside_it(failure):
    async def test(shop):
        home, world = await deployed(shop), shop.sim.world
        node = shop.node()
        if failure == "hangs":
            world.sicken(home)
        elif failure == "will not start":
            world.watch(lambda what, _: world.stop(home) if what == f"machine {home.id} starting" else None)
            world.stop(home)
        else:
            home.host.leave()
        if failure == "was removed from the Swarm":
            await shop.manager.remove_node(node.id, force=True)
        await hold(shop, home, 700 if failure == "was removed from the Swarm" else 400, "repair the machine")
        three = machines(shop)
        assert len(three) == 3
        await shop.restart()
        await hold(shop, home, 30, "repair the machine")
        assert machines(shop) == three

    with_database(test)()


@pytest.mark.slow
@with_database
async def test_the_replacement_goes_when_the_machine_recovers(shop):
    home = await deployed(shop)
    shop.sim.world.sicken(home)
    await hold(shop, home, 500, "repair the machine")
    shop.sim.world.sicken(home, sick=False)
    assert await shop.problems(200) == {}
    assert (len(machines(shop)), shop.runs_on()) == (2, [home.id])


@with_database
async def test_a_machine_that_no_longer_exists_is_replaced_at_once(shop):
    shop.sim.world.vanish(await deployed(shop))
    assert "HoldsData" not in await shop.problems(90)
    assert (len(shop.workers), len(shop.swarm.nodes), shop.copies()) == (2, 3, [])


@pytest.mark.guard
@pytest.mark.slow
@pytest.mark.parametrize("trouble", ["", "no label", "no quorum", "joined again", "no node"])
def test_data_is_kept_right_after_the_state_was_lost(trouble):
    async def test(shop):
        home, world = await deployed(shop), shop.sim.world
        node, [manager] = shop.node(), world.group("managers")
        await lose_state(shop)
        if trouble == "no label":  # as an earlier version of skep has left it
            service = shop.swarm.services.named("shop_db")
            shop.swarm.services.update("shop_db", service.version, without_pins(service.spec))
            shop.set_node(node, labels={})
        elif trouble == "no quorum":
            world.sicken(manager)
            world.stop(home)
        elif trouble:
            home.host.leave()
        if trouble == "joined again":
            shop.swarm.admit(home.host, shop.swarm.tokens().worker, node.addr)
        elif trouble == "no node":
            await shop.manager.remove_node(node.id, force=True)
        await shop.sim.clock.sleep(30)
        await shop.sim.apply(managers(), workers(0))
        await shop.sim.clock.sleep(200)
        world.calm()
        problems = await shop.problems(200)
        assert (machines(shop), shop.copies()) == ({home.id}, [home.id])
        assert VOLUME in problems["FailedDelete" if trouble == "no node" else "HoldsData"].error

    with_database(test)()


@pytest.mark.guard
@pytest.mark.slow
@pytest.mark.parametrize("after_s", [0, 0.2, 0.5, 1, 2])
def test_a_volume_that_is_pinned_during_a_removal_stops_it(after_s):
    async def test(shop):
        await shop.sim.apply(workload(count=6), workers(1))
        await shop.sim.converged(300)
        [node] = shop.workers
        await shop.sim.apply(workers(0))
        while not (await shop.core.observations.key_state(WORKERS)).record.ledger.entries:
            await shop.sim.clock.sleep(0.01)
        await shop.sim.clock.sleep(after_s)
        shop.set_node(node, labels=with_volumes(shop.swarm.shown(node), [VOLUME]).labels)
        assert "HoldsData" in await shop.problems(200)
        assert (shop.workers, node.availability) == ([node], "active")
        assert "skep.leaving" not in shop.swarm.services.named("web").spec["Labels"]

    with_database(test)()


@with_database
async def test_data_that_is_only_seen_is_kept_unless_it_is_exempt(shop):
    [node, other] = map(shop.swarm.shown, shop.workers)
    await shop.core.pins.change("managers", shop.manager, "seen", pin_to("seen", node, labelled=False))
    remote = replace(pin_to("nfs", other, labelled=False), exempt="remote")
    await shop.core.pins.change("managers", shop.manager, "nfs", remote)
    await shop.sim.apply(workers(0))
    assert "volume seen" in (await shop.problems(200))["HoldsData"].error
    assert machines(shop) == {node.hostname}


@with_database
async def test_deleting_the_group_needs_the_names_of_its_volumes(shop):
    home = await deployed(shop)
    with pytest.raises(RefusedError, match=f"machine {home.id} holds volume {VOLUME}.*`--accept-loss {VOLUME}`"):
        await shop.core.commands.delete(WORKERS, Caller("ann"))
    [plan] = await shop.core.dry_runs.of_command(WORKERS, DryRun("delete"))
    assert [remark.losses for remark in plan.remarks] == [(VOLUME,)]
    assert len(machines(shop)) == 2

    [plan] = await shop.core.dry_runs.of_command(WORKERS, DryRun("delete", accepted_losses=(VOLUME,)))
    [change] = await shop.core.commands.delete(WORKERS, Caller("ann", accepted_losses=(VOLUME,)))
    assert plan.remarks == change.remarks
    assert [remark.text for remark in plan.remarks] == [
        f"pinned data is destroyed: machine {home.id} holds volume {VOLUME}"
    ]
    assert [(one.effect, one.count) for one in plan.effects] == [("remove", 2)]
    await shop.sim.until(lambda _: not machines(shop), 200)


@pytest.mark.guard
@with_database
async def test_a_group_that_is_not_seen_yet_is_deleted_only_with_consent(shop):
    await deployed(shop)
    with patch.object(Observations, "seen", return_value=None):
        with pytest.raises(RefusedError, match=r"has not seen the machines.*`--accept-loss workers`"):
            await shop.core.commands.delete(WORKERS, Caller("ann"))
        began_s = shop.sim.clock.monotonic_s()
        [plan] = await shop.core.dry_runs.of_command(WORKERS, DryRun("delete"))
        assert [remark.losses for remark in plan.remarks if remark.losses] == [("workers",)]
        assert shop.sim.clock.monotonic_s() - began_s < 2 * FRESH_S
        await shop.core.commands.delete(WORKERS, Caller("ann", accepted_losses=("workers",)))
    await shop.sim.until(lambda _: not machines(shop), 200)


@with_database
async def test_infrakits_destroy_has_no_way_to_consent_and_so_needs_none(shop):
    await deployed(shop)
    await CommittedGroups(shop.core, shop.sim.plugins, shop.sim.clock).destroy("workers")
    assert not machines(shop)


@with_database
async def test_infrakits_commands_keep_the_data_too(shop):
    home, plugin = await deployed(shop), CommittedGroups(shop.core, shop.sim.plugins, shop.sim.clock)
    with pytest.raises(RefusedError, match=GIVE_UP):
        await plugin.destroy_instances("workers", sorted(machines(shop)))
    assert len(machines(shop)) == 2
    await plugin.set_size("workers", 0)
    await hold(shop, home)


def test_a_host_with_data_stays_in_the_swarm_when_it_is_no_longer_listed():
    async def body(site: Site) -> None:
        core, database = site.sim.core, workload("db", 1) | DATA | {"Constraints": [f"node.hostname=={B}"]}
        await site.apply(own_hosts.managers(A), own_hosts.workers(B, C, D), database)
        await site.sim.converged(120)
        [task] = site.swarm.services.named("db").tasks
        [plan], [change] = await site.plan(own_hosts.workers(D)), await site.apply(own_hosts.workers(D))
        assert [(one.effect, one.members) for one in plan.effects] == [("leave", (C,)), ("keep", ())]
        assert change.effects == plan.effects
        assert f"host {B} holds volume data" in plan.notes[0]
        assert plan.notes[0] in change.notes
        await site.sim.clock.sleep(200)
        assert [one.reason for one in await core.status.problems()] == ["HoldsData"]
        assert site.roles() == {A: "manager", B: "worker", D: "worker"}
        await site.apply(own_hosts.managers(A, B, D), own_hosts.workers(C))
        await site.sim.converged(200)
        await site.apply(own_hosts.managers(A), own_hosts.workers(B, C, D))
        await site.sim.converged(400)
        assert (site.roles()[B], site.swarm.services.named("db").tasks) == ("worker", [task])

    on_hosts(body)


async def with_host_folder(site: Site) -> None:
    """Add B and C to a group without hosts, and run a service that writes a folder on B."""
    empty = own_hosts.workers()
    empty["Properties"]["Allocation"] = {"Size": 0}
    await site.apply(own_hosts.managers(A), empty)
    await site.sim.converged(120)
    files = workload("files", 1) | {"Mounts": ["/srv/files:/files"], "Constraints": [f"node.hostname=={B}"]}
    await site.apply(own_hosts.workers(B, C), files)
    await site.sim.converged(120)


@pytest.mark.guard
def test_a_host_with_the_only_copy_of_a_folder_leaves_only_with_consent():
    async def body(site: Site) -> None:
        await with_host_folder(site)
        commands, refusal = site.sim.core.commands, rf"only copy of the data of files \(/srv/files\).*--accept-loss {B}"
        with pytest.raises(InvalidError, match=refusal):
            await site.apply(own_hosts.workers(C))
        with pytest.raises(RefusedError, match=refusal):
            await commands.rollback(WORKERS, 1, Caller("ann"))
        with pytest.raises(RefusedError, match=refusal):
            await commands.delete(WORKERS, Caller("ann"))
        [plan] = await site.plan(own_hosts.workers(C))
        assert [remark.losses for remark in plan.remarks if remark.losses] == [(B,)]
        moving = await site.plan(own_hosts.managers(A, B, C), own_hosts.workers(D))
        assert not any(remark.losses for plan in moving for remark in plan.remarks)
        await site.apply(own_hosts.workers(C), losses=(B,))
        await site.sim.until(lambda _: B not in site.roles(), 400)

    on_hosts(body)


def test_a_dead_host_with_a_folder_is_removed_without_consent():
    async def body(site: Site) -> None:
        await with_host_folder(site)
        site.switch(B, on=False)
        await site.sim.clock.sleep(60)
        await site.apply(own_hosts.workers(C))

    on_hosts(body)


def test_a_host_is_not_removed_unasked_while_its_swarm_is_silent():
    async def body(site: Site) -> None:
        await with_host_folder(site)
        site.switch(A, on=False)
        with pytest.raises(InvalidError, match=f"host {B} may leave with the only copy"):
            await site.apply(own_hosts.workers(C))

    on_hosts(body)


@pytest.mark.parametrize("first", [int(ONE_SEED)] if ONE_SEED else batches(60, 2, in_ci=2))
def test_no_fault_and_no_change_of_a_group_loses_data(first):
    for seed in [first] if ONE_SEED else range(first, first + 2):
        run_seed(seed)
