"""`skep volume ls`, `pin` and `rm` on a simulated Swarm."""

from dataclasses import replace

import pytest

from skep.model.docker.engine import Volume
from skep.model.errors import NotFoundError, RefusedError, UnavailableError
from skep.model.spec import Key
from skep.model.views.views import Caller
from skep.model.views.volume_views import VolumeChangeView, VolumeRequest
from tests.fakes.swarm import SimNode
from tests.sim.database import VOLUME, Database, with_database

ASKED = VolumeRequest(VOLUME, "ann", why="a test")
FORCED = replace(ASKED, accepted_losses=(VOLUME, "shop_logs"))


async def listed(shop: Database) -> dict[str, tuple[str, str, tuple[str, ...]]]:
    found = await shop.core.volumes.list()
    assert found.errors == ()
    return {one.name: (one.node, one.state.value, one.services) for one in found.volumes}


async def pin(shop: Database, request: VolumeRequest = ASKED, node: SimNode | None = None) -> VolumeChangeView:
    """Also require that the dry run changes nothing, and has the same plan."""
    name, before = node.host.name if node else "", (shop.labelled(), shop.tasks(), await listed(shop))
    plan = await shop.core.volumes.pin(replace(request, dry_run=True), name)
    assert (shop.labelled(), shop.tasks(), await listed(shop)) == before
    assert await shop.core.volumes.pin(request, name) == plan
    await shop.sim.clock.sleep(60)
    return plan


def other(shop: Database, node: SimNode) -> SimNode:
    return next(one for one in shop.workers if one is not node)


def machine(shop: Database, node: SimNode):
    return next(one for one in shop.sim.world.machines.values() if one.host is node.host)


async def stop(shop: Database, node: SimNode) -> None:
    """Stop a worker that no group restarts or replaces. skep still reaches the others."""
    shop.sim.node_endpoints["managers"] = "sim://{hostname}"
    [group] = [view for view in await shop.sim.views() if view.role == "worker"]
    await shop.core.commands.free(Key.parse(group.key), Caller("ann"))
    shop.sim.world.stop(machine(shop, node))
    await shop.sim.clock.sleep(60)


async def adopted(shop: Database) -> SimNode:
    await shop.deploy_with_docker()
    await shop.deploy(adopt=True)
    return shop.node()


async def remove_stack(shop: Database) -> None:
    await shop.core.commands.delete(shop.spec().key, Caller("ann"))
    await shop.settle()


# --- ls


@with_database
async def test_the_list_follows_a_volume_through_its_life(shop):
    assert await listed(shop) == {}
    node = await adopted(shop)
    assert await listed(shop) == {VOLUME: (node.host.name, "not-pinned", ("shop_db",))}
    await pin(shop)
    assert await listed(shop) == {VOLUME: (node.host.name, "pinned", ("shop_db",))}
    await remove_stack(shop)
    await stop(shop, node)
    assert await listed(shop) == {VOLUME: (node.host.name, "unavailable", ())}


@with_database
async def test_an_unreachable_swarm_is_named_and_its_volumes_are_unknown(shop):
    await shop.deploy()
    home = shop.node().host.name
    [manager] = [node for node in shop.swarm.nodes.values() if node.role == "manager"]
    shop.sim.world.cut(machine(shop, manager), 300)
    found = await shop.core.volumes.list()
    assert [(one.name, one.node, one.state) for one in found.volumes] == [(VOLUME, home, "unknown")]
    assert "cluster managers" in found.errors[0]
    with pytest.raises(UnavailableError):
        await shop.core.volumes.remove(FORCED)


# --- pin, where it is


@with_database
async def test_a_pin_adds_the_constraint_without_a_restart(shop):
    await adopted(shop)
    tasks = shop.tasks()
    assert (await pin(shop)).steps == ("add the constraint to service shop_db, which may restart",)
    assert (shop.pins(), shop.tasks(), await shop.problems()) == ((VOLUME,), tasks, {})
    [event] = [one for one in await shop.core.status.events(0, 0, "cluster/managers") if one.reason == "Pinned"]
    assert event.message.endswith("by ann: a test")
    assert (await pin(shop)).steps == ()


@with_database
async def test_a_service_that_skep_does_not_manage_is_pinned_too(shop):
    await shop.deploy_with_docker()
    await shop.sim.clock.sleep(20)
    await pin(shop)
    assert (shop.labelled(), shop.pins()) == (shop.runs_on(), (VOLUME,))


@with_database
async def test_a_pin_does_not_run_a_finished_job_again(shop):
    once = {**shop.db["deploy"], "restart_policy": {"condition": "none"}}
    shop.file["services"]["migrate"] = {**shop.db, "command": ["sh", "-c", "exit 0"], "deploy": once}
    shop.set_node(shop.workers[0], availability="pause")
    await shop.deploy_with_docker()
    await shop.sim.clock.sleep(60)
    job = shop.swarm.services.named("shop_migrate")
    version = job.version
    assert [task.state for task in job.tasks] == ["complete"]
    assert "job shop_migrate is not run again" in (await pin(shop)).notes[0]
    assert (job.version, len(job.tasks), shop.pins()) == (version, 1, (VOLUME,))


@pytest.mark.parametrize("state", ["updating", "paused", "rollback_started", "rollback_completed"])
def test_a_pin_does_not_interrupt_a_rollout(state):
    async def test(shop):
        await shop.deploy_with_docker()
        await shop.sim.clock.sleep(20)
        shop.swarm.services.named("shop_db").update_state = state
        with pytest.raises(RefusedError, match=r"service shop_db has an? \w+ rollout"):
            await shop.core.volumes.pin(FORCED)
        assert (shop.labelled(), shop.pins()) == ([], ())

    with_database(test)()


@with_database
async def test_after_a_failed_release_a_working_one_allows_the_pin(shop):
    shop.db["deploy"]["update_config"] = {"failure_action": "rollback"}
    await shop.deploy_with_docker()
    await shop.sim.clock.sleep(20)
    shop.sim.world.mark_bad("web:2")
    shop.db["image"] = "web:2"
    await shop.deploy_with_docker()
    await shop.sim.clock.sleep(200)
    with pytest.raises(RefusedError, match="failed rollout"):
        await shop.core.volumes.pin(ASKED)
    shop.db["image"] = "web:1"
    await shop.deploy_with_docker()
    await pin(shop)
    assert (shop.labelled(), shop.pins()) == (shop.runs_on(), (VOLUME,))


@with_database
async def test_between_two_copies_the_user_chooses(shop):
    for node in shop.workers:
        node.host.volumes[VOLUME] = Volume(VOLUME, {}, 0.0)
    await shop.send()
    await shop.sim.clock.sleep(30)
    assert await listed(shop) == {VOLUME: ("", "unknown", ("shop_db",))}
    with pytest.raises(RefusedError, match=f"there is a copy on .*, .*`skep volume pin {VOLUME} NODE`"):
        await shop.core.volumes.pin(FORCED)
    assert (await pin(shop, ASKED, shop.workers[1])).losses == ()
    assert shop.runs_on() == [shop.workers[1].host.name]


@with_database
async def test_a_volume_without_a_running_service_is_looked_for(shop):
    node, shop.db["deploy"]["replicas"] = shop.workers[1], 0
    node.host.volumes[VOLUME] = Volume(VOLUME, {}, 0.0)
    await shop.deploy_with_docker()
    shop.sim.world.cut(machine(shop, shop.workers[0]), 30)
    with pytest.raises(RefusedError, match="cannot look on"):
        await shop.core.volumes.pin(ASKED)
    await shop.sim.clock.sleep(120)
    await pin(shop)
    assert (shop.labelled(), shop.pins()) == ([node.host.name], (VOLUME,))


@with_database
async def test_bad_names_and_disposable_volumes_are_refused(shop):
    shop.file["volumes"]["cache"] = {"x-skep": {"disposable": True}}
    shop.db["volumes"].append("cache:/cache")
    await shop.deploy()
    node = shop.node().host.name
    with pytest.raises(NotFoundError, match=f"did you mean {VOLUME}"):
        await shop.core.volumes.pin(replace(ASKED, volume="shop_dta"))
    with pytest.raises(NotFoundError, match="not the name"):
        await shop.core.volumes.pin(replace(ASKED, volume="a==b"), node)
    with pytest.raises(NotFoundError, match="no node nowhere"):
        await shop.core.volumes.pin(ASKED, "nowhere")
    with pytest.raises(RefusedError, match="disposable"):
        await shop.core.volumes.pin(replace(ASKED, volume="shop_cache"), node)


# --- pin, with a node


@with_database
async def test_the_node_can_be_named_and_changed_before_the_first_deploy(shop):
    for node in shop.workers:
        assert (await pin(shop, ASKED, node)).notes == (f"no service mounts volume {VOLUME} yet",)
    await shop.deploy()
    assert shop.runs_on() == shop.labelled() == [shop.workers[-1].host.name]


@with_database
async def test_leaving_data_behind_needs_force_and_moves_the_linked_volumes(shop):
    shop.file["volumes"]["logs"] = {}
    shop.db["volumes"].append("logs:/logs")
    await shop.deploy()
    old, new = shop.node().host.name, other(shop, shop.node())
    first = f"shop_db will run on an empty volume {VOLUME} on node {new.host.name}, without the data on {old}"
    with pytest.raises(
        RefusedError, match=f"^{first}. Its group may then destroy that machine.*; .*shop_logs.*--accept-loss shop_logs"
    ):
        await shop.core.volumes.pin(ASKED, new.host.name)
    assert f"pin volume shop_logs to node {new.host.name} instead of {old}" in (await pin(shop, FORCED, new)).steps
    assert shop.runs_on() == shop.labelled() == shop.labelled("shop_logs") == [new.host.name]
    assert (old in shop.copies(), [*await shop.problems()]) == (True, ["UnsavedCopy"])


@pytest.mark.parametrize("has_left", [False, True])
def test_a_service_whose_node_is_gone_starts_empty_only_by_its_name(has_left):
    async def test(shop):
        await shop.deploy()
        old, new = shop.node(), other(shop, shop.node())
        await stop(shop, old)
        if has_left:
            del shop.swarm.nodes[old.id]
        with pytest.raises(RefusedError, match="will run on an empty volume"):
            await shop.core.volumes.pin(ASKED, new.host.name)
        await pin(shop, FORCED, new)
        assert (shop.runs_on(), await listed(shop)) == (
            [new.host.name],
            {VOLUME: (new.host.name, "pinned", ("shop_db",))},
        )

    with_database(test)()


@with_database
async def test_the_user_vouches_for_a_node_that_skep_cannot_ask_only_if_no_data_stays_behind(shop):
    await shop.deploy()
    old, new = shop.node(), other(shop, shop.node())
    await stop(shop, old)
    shop.sim.node_endpoints.clear()
    with pytest.raises(RefusedError, match=f"may be empty, without the data on {old.host.name}"):
        await shop.core.volumes.pin(ASKED, new.host.name)
    del shop.swarm.nodes[old.id]
    assert f"cannot look on node {new.host.name}" in (await pin(shop, ASKED, new)).notes[0]


@with_database
async def test_the_restored_data_of_a_lost_node_needs_no_force(shop):
    await shop.deploy()
    old, new = shop.node(), other(shop, shop.node())
    await stop(shop, old)
    del shop.swarm.nodes[old.id]
    new.host.volumes[VOLUME] = Volume(VOLUME, {}, 0.0)
    with pytest.raises(RefusedError, match="has left the Swarm; there is a copy on"):
        await shop.core.volumes.pin(ASKED)
    await pin(shop, ASKED, new)
    assert shop.runs_on() == [new.host.name]


@pytest.mark.parametrize("returns", [True, False])
def test_either_copy_of_a_service_that_has_strayed_can_be_chosen(returns):
    async def test(shop):
        old = await adopted(shop)
        shop.set_node(old, availability="drain")
        await shop.sim.clock.sleep(40)
        shop.set_node(old, availability="active")
        assert "DataLeftBehind" in await shop.problems()
        [member] = (await shop.core.status.view(shop.spec().key)).members
        assert (member.life, "without the data" in member.detail) == ("degraded", True)
        chosen = old if returns else shop.node()
        for node in ("", chosen.host.name):
            with pytest.raises(RefusedError, match="--accept-loss shop_data"):
                await shop.core.volumes.pin(ASKED, node)
        with pytest.raises(RefusedError, match="Choose one"):
            await shop.core.volumes.remove(FORCED)
        await pin(shop, FORCED, chosen)
        assert (shop.runs_on(), shop.pins(), len(shop.copies())) == ([chosen.host.name], (VOLUME,), 2)
        [left] = set(shop.copies()) - {chosen.host.name}
        [problem] = (await shop.problems()).values()
        assert f"its old copy on node {left}" in problem.cause

    with_database(test)()


@pytest.mark.slow
@with_database
async def test_a_pin_may_precede_the_file_that_allows_its_node(shop):
    old, new = shop.workers
    shop.db["deploy"] = {"placement": {"constraints": [f"node.id=={old.id}"]}}
    await shop.deploy()
    assert f"does not meet node.id=={old.id}" in (await pin(shop, FORCED, new)).notes[0]
    assert shop.runs_on() == []
    shop.db["deploy"] = {"placement": {"constraints": [f"node.id=={new.id}"]}}
    await shop.send()
    await shop.settle()
    assert shop.runs_on() == [new.host.name]


# --- rm


@with_database
async def test_an_unused_volume_is_deleted_with_its_pin(shop):
    await shop.deploy()
    await remove_stack(shop)
    plan = await shop.core.volumes.remove(replace(ASKED, dry_run=True))
    assert shop.copies() == shop.labelled() != []
    assert await shop.core.volumes.remove(ASKED) == plan
    assert (shop.copies(), shop.labelled(), await listed(shop)) == ([], [], {})


@with_database
async def test_the_removal_says_how_to_delete_what_it_cannot_reach(shop):
    await shop.deploy()
    node = shop.node()
    await remove_stack(shop)
    await stop(shop, node)
    [note] = (await shop.core.volumes.remove(ASKED)).notes
    assert f"`docker volume rm {VOLUME}` on node {node.host.name}" in note
    assert (shop.copies(), shop.labelled(), await listed(shop)) == ([node.host.name], [], {})


@pytest.mark.guard
@with_database
async def test_a_volume_in_use_is_removed_only_by_force_and_starts_anew_elsewhere(shop):
    await shop.deploy()
    new = other(shop, shop.node()).host.name
    for request in (ASKED, replace(ASKED, force=True), replace(ASKED, accepted_losses=("other",))):
        with pytest.raises(RefusedError, match=r"^shop_db will lose all data.*`--accept-loss shop_data`"):
            await shop.core.volumes.remove(request)
        with pytest.raises(RefusedError, match=r"^shop_db will run on an empty.*`--accept-loss shop_data`"):
            await shop.core.volumes.pin(request, new)
    await shop.core.volumes.remove(FORCED)
    assert await shop.problems(90) == {}
    assert (shop.runs_on(), shop.labelled(), shop.copies(), shop.pins()) == ([new], [new], [new], (VOLUME,))


@with_database
async def test_a_removal_leaves_no_service_without_a_node_or_its_other_volumes(shop):
    shop.file["volumes"]["logs"] = {}
    shop.db["volumes"].append("logs:/logs")
    await shop.deploy()
    home, spare = shop.runs_on(), other(shop, shop.node())
    with pytest.raises(
        RefusedError,
        match=f"shop_logs would stay behind.* {spare.host.name} --accept-loss shop_data --accept-loss shop_logs",
    ):
        await shop.core.volumes.remove(FORCED)
    shop.set_node(spare, availability="pause")
    with pytest.raises(RefusedError, match="no other node"):
        await shop.core.volumes.remove(FORCED)
    assert shop.runs_on() == shop.labelled() == shop.copies() == home


# --- The setting shared_volumes


@with_database
async def test_shared_volumes_release_the_pins_without_a_restart(shop):
    await shop.deploy()
    tasks, shop.sim.shared_volumes = shop.tasks(), frozenset({"managers"})
    await shop.restart()
    assert await shop.problems(120) == {}
    assert (shop.pins(), shop.labelled(), shop.tasks(), await listed(shop)) == ((), [], tasks, {})
    with pytest.raises(RefusedError, match="shared_volumes"):
        await shop.core.volumes.pin(ASKED, shop.node().host.name)


# --- Descriptions


@with_database
async def test_an_object_is_described_with_its_own_volumes(shop):
    shop.file["volumes"] |= {"files": {}, "cache": {"x-skep": {"disposable": True}}}
    shop.file["services"]["db2"] = {"image": "web:1", "volumes": ["files:/files", "cache:/cache"]}
    await shop.deploy()
    both, home = (await shop.core.volumes.list()).volumes, shop.node().host.name
    assert await shop.core.volumes.of(shop.spec().key, "managers") == both
    assert await shop.core.volumes.of(Key.parse("workload/shop_db"), "managers") == both[:1]
    [note] = await shop.core.volumes.notes_on_free(shop.spec().key)
    assert f"the pins stay: {VOLUME} to node {home}, shop_files" in note
    [manager] = [node for node in shop.swarm.nodes.values() if node.role == "manager"]
    shop.sim.world.cut(machine(shop, manager), 300)
    [last] = await shop.core.volumes.of(Key.parse("workload/shop_db"), "managers")
    assert (last.node, last.state) == (home, "unknown")
