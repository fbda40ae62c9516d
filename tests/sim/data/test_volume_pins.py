"""A service with a local volume stays with its data: through outages, releases, adoptions and a lost state."""

from dataclasses import replace

import pytest

from skep.model.docker.engine import Volume
from skep.model.errors import UnavailableError
from skep.model.spec import Key
from skep.model.views.overview import Attention
from skep.model.views.views import Caller
from skep.store.memory import MemoryStore
from tests.sim.controller import managers, workers, workload
from tests.sim.database import VOLUME, Database, with_database

DB = Key.parse("workload/shop_db")


async def unmanaged_machines(shop: Database) -> None:
    """Leave the workers to the test, so that no group restarts or replaces them."""
    [group] = [view for view in await shop.sim.views() if view.role == "worker"]
    await shop.core.commands.free(Key.parse(group.key), Caller("ann"))


def machine(shop: Database, name: str):
    return next(one for one in shop.sim.world.machines.values() if one.host.name == name)


@with_database
async def test_a_new_volume_is_labelled_before_its_service_exists(shop):
    labelled_first = []

    def look(what, by_us):
        if what == "service shop_db created":
            labelled_first.append(shop.labelled())

    shop.sim.world.watch(look)
    await shop.deploy()
    assert labelled_first == [shop.runs_on()] == [shop.copies()]
    assert shop.pins() == (VOLUME,)
    assert await shop.problems() == {}
    await shop.deploy()
    assert shop.change == "unchanged"


@with_database
async def test_the_service_waits_for_a_node_that_is_down(shop):
    await shop.deploy()
    await unmanaged_machines(shop)
    node = shop.node()
    shop.sim.world.stop(machine(shop, node.host.name))
    problem = (await shop.problems(90))["WaitingForVolume"]
    assert problem.attention is Attention.NEEDS_YOU
    assert problem.cause == f"waits for volume {VOLUME} on node {node.host.name}, which is down"
    [spare] = (worker.host.name for worker in shop.workers)
    assert problem.advice.endswith(f"`skep volume pin {VOLUME} {spare} --accept-loss {VOLUME}`.")
    assert shop.runs_on() == []
    node.host.boot()
    assert await shop.problems(90) == {}
    assert shop.runs_on() == shop.copies() == [node.host.name]


@with_database
async def test_a_deploy_names_the_volume_and_the_node_that_it_waits_for(shop):
    await shop.deploy()
    node = shop.node()
    shop.set_node(node, availability="drain")
    shop.db["environment"] = {"A": "1"}
    await shop.send()
    await shop.sim.clock.sleep(15)
    views = {view.key: view for view in await shop.sim.views()}
    assert "Unplaceable" not in {one.type for one in views[str(DB)].conditions}
    [member] = views["stack/shop"].members
    assert member.detail.startswith(f"waits for volume {VOLUME} on node {node.host.name}")


@with_database
async def test_no_second_container_starts_when_a_cut_off_node_returns(shop):
    shop.file["services"]["dump"] = {"image": "web:1", "volumes": ["data:/data:ro"]}
    await shop.deploy()
    await unmanaged_machines(shop)
    node, service = shop.node(), shop.swarm.services.named("shop_db")
    [old] = service.tasks
    shop.sim.world.kernel.timings = replace(shop.sim.world.kernel.timings, task_stop_s=10.0)
    node.host.sicken(True)
    await shop.sim.clock.sleep(90)
    node.host.sicken(False)
    for _ in range(400):
        await shop.sim.clock.sleep(0.1)
        assert old.over or shop.runs_on() == []
    assert shop.runs_on() == shop.runs_on("shop_dump") == shop.labelled() == [node.host.name]


@with_database
async def test_the_service_waits_for_a_drained_node(shop):
    await shop.deploy()
    node = shop.node()
    shop.set_node(node, availability="drain")
    assert f"skep activate {node.host.name}" in (await shop.problems())["WaitingForVolume"].advice
    shop.set_node(node, availability="active")
    assert await shop.problems() == {}
    assert shop.runs_on() == shop.copies() == [node.host.name]


@pytest.mark.guard
@pytest.mark.slow
@pytest.mark.parametrize("keeps_disk", [False, True])
def test_the_label_follows_a_machine_that_joins_again_only_with_the_volume(keeps_disk):
    async def test(shop):
        await shop.deploy()
        old, host = shop.node(), shop.node().host
        host.leave()
        if not keeps_disk:
            host.volumes.clear()
        shop.swarm.admit(host, shop.swarm.tokens().worker, old.addr)
        problems = await shop.problems(200)
        if keeps_disk:
            assert shop.node().id == host.node_id != old.id
            assert shop.labelled() == shop.copies() == [host.name]
        else:
            assert f"volume {VOLUME} on node {host.name}" in problems["WaitingForVolume"].cause
            assert shop.runs_on() == shop.copies() == []

    with_database(test)()


@with_database
async def test_a_label_that_is_removed_by_hand_returns(shop):
    await shop.deploy()
    node = shop.node()
    shop.set_node(node, labels={})
    await shop.problems(90)
    assert shop.labelled() == shop.runs_on() == shop.copies() == [node.host.name]


@with_database
async def test_the_pin_outlives_the_stack_and_the_state(shop):
    await shop.deploy()
    home, tasks = shop.runs_on(), shop.tasks()
    shop.sim.store = MemoryStore()
    await shop.restart()
    await shop.sim.apply(managers(), workers(2))
    await shop.sim.converged(300)
    await shop.deploy(adopt=True)
    assert (shop.tasks(), shop.pins()) == (tasks, (VOLUME,))
    await shop.core.commands.delete(shop.spec().key, Caller("ann"))
    await shop.settle()
    await shop.deploy()
    assert shop.runs_on() == shop.copies() == home


@with_database
async def test_a_constraint_without_a_label_is_never_pinned_anew(shop):
    await shop.deploy()
    shop.sim.store = MemoryStore()
    await shop.restart()
    shop.set_node(shop.node(), labels={})
    await shop.sim.apply(managers(), workers(2))
    await shop.sim.converged(300)
    await shop.send(adopt=True)
    assert "whose node has left the Swarm" in (await shop.problems())["WaitingForVolume"].cause
    assert shop.labelled() == shop.runs_on() == []


@with_database
async def test_adoption_labels_the_node_and_the_next_release_adds_the_constraint(shop):
    await shop.deploy_with_docker()
    home, tasks = shop.runs_on(), shop.tasks()
    await shop.deploy(adopt=True)
    assert (shop.labelled(), shop.pins(), shop.tasks()) == (home, (), tasks)
    problem = (await shop.problems())["NotPinned"]
    assert (problem.attention, problem.command) == (Attention.ON_PURPOSE, f"skep volume pin {VOLUME}")
    shop.db["environment"] = {"A": "1"}
    await shop.deploy()
    assert (shop.runs_on(), shop.copies(), shop.pins()) == (home, home, (VOLUME,))
    assert await shop.problems() == {}


@pytest.mark.guard
@pytest.mark.slow
@with_database
async def test_swarms_rollback_of_the_first_pinned_release_stays_with_the_data(shop):
    shop.db["deploy"]["update_config"] = {"failure_action": "rollback"}
    await shop.deploy_with_docker()
    home = shop.runs_on()
    await shop.deploy(adopt=True)
    shop.sim.world.mark_bad("web:2")
    shop.db["image"] = "web:2"
    await shop.send()
    await shop.sim.clock.sleep(200)
    assert shop.swarm.services.named("shop_db").update_state == "rollback_completed"
    assert (shop.runs_on(), shop.copies(), shop.pins()) == (home, home, (VOLUME,))


@with_database
async def test_an_unpinned_service_that_swarm_has_moved_needs_a_user(shop):
    await shop.deploy_with_docker()
    await shop.deploy(adopt=True)
    node = shop.node()
    shop.set_node(node, availability="drain")
    await shop.sim.clock.sleep(40)
    shop.set_node(node, availability="active")
    shop.db["environment"] = {"A": "1"}
    await shop.deploy()
    problem = (await shop.problems())["DataLeftBehind"]
    assert problem.attention is Attention.NEEDS_YOU
    assert f"volume {VOLUME}, which is on node {node.host.name}" in problem.cause
    assert shop.pins() == ()


@with_database
async def test_services_that_share_volumes_share_a_node_that_suits_them_all(shop):
    last = shop.workers[-1].host.name
    there = {"placement": {"constraints": [f"node.hostname=={last}"]}}
    shop.file["volumes"]["dumps"] = {}
    shop.file["services"] |= {
        "archive": {"image": "web:1", "volumes": ["data:/data:ro", "dumps:/dumps"]},
        "upload": {"image": "web:1", "volumes": ["dumps:/dumps:ro"], "deploy": there, "depends_on": ["db"]},
    }
    await shop.deploy()
    assert shop.runs_on() == shop.runs_on("shop_archive") == shop.runs_on("shop_upload") == [last]
    assert shop.pins("shop_archive") == (VOLUME, "shop_dumps")


@with_database
async def test_the_volumes_of_a_stack_stay_together_and_stacks_are_spread(shop):
    shop.file["volumes"]["other"] = {}
    shop.file["services"]["a"] = {"image": "web:1", "volumes": ["other:/data"]}  # it could run on the manager
    shop.db["depends_on"] = ["a"]
    await shop.deploy()
    shop.name = "blog"
    await shop.deploy()
    assert shop.runs_on("shop_a") == shop.runs_on() != shop.runs_on("blog_db") == shop.runs_on("blog_a")


@pytest.mark.slow
@with_database
async def test_a_constraint_parts_the_volumes_of_a_stack_and_no_pin_moves(shop):
    await shop.deploy()
    home = shop.runs_on()
    shop.file["volumes"]["other"] = {}
    placement = {"placement": {"constraints": ["node.role==manager"]}}
    shop.file["services"]["second"] = {"image": "web:1", "volumes": ["other:/data"], "deploy": placement}
    await shop.deploy()
    assert (shop.runs_on(), shop.node("shop_second").role) == (home, "manager")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("service", "volume"),
    [
        ({"deploy": {"replicas": 2, "placement": {"max_replicas_per_node": 1}}}, {}),
        ({"deploy": {"replicas": 2, "placement": {"preferences": [{"spread": "node.hostname"}]}}}, {}),
        ({"deploy": {"replicas": 2}, "ports": [{"target": 80, "published": 80, "mode": "host"}]}, {}),
        ({"deploy": {"mode": "global"}}, {}),
        ({"volumes": ["data:/data:ro"]}, {}),
        ({}, {"x-skep": {"disposable": True}}),
        ({}, {"driver": "rexray"}),
        ({}, {"driver_opts": {"type": "nfs", "o": "addr=nas", "device": ":/data"}}),
        ({}, {"driver_opts": {"type": "none", "o": "bind", "device": "/srv/db"}}),
        ({}, {"name": "data-{{.Task.Slot}}"}),
    ],
)
def test_other_volumes_are_not_pinned(service, volume):
    async def test(shop):
        shop.db |= service
        shop.file["volumes"]["data"] = volume
        await shop.deploy()
        assert shop.pins() == ()
        assert not any(name.startswith("skep.volume") for node in shop.swarm.nodes.values() for name in node.labels)
        assert await shop.problems() == {}

    with_database(test)()


@with_database
async def test_an_external_volume_that_the_nodes_mount_from_elsewhere_is_not_pinned(shop):
    for node in shop.workers:
        node.host.volumes["data"] = Volume("data", {}, 0.0, options={"type": "nfs"})
    shop.file["volumes"]["data"] = {"external": True}
    await shop.deploy()
    assert (len(shop.runs_on()), shop.pins(), await shop.problems()) == (1, (), {})


@with_database
async def test_an_external_volume_that_binds_a_host_path_is_pinned_to_its_node(shop):
    host = shop.workers[-1].host
    host.volumes["data"] = Volume("data", {}, 0.0, options={"type": "none", "o": "bind", "device": "/srv/db"})
    shop.file["volumes"]["data"] = {"external": True}
    await shop.deploy()
    assert (shop.runs_on(), shop.pins()) == ([host.name], ("data",))


@with_database
async def test_a_volume_that_becomes_disposable_loses_its_pin(shop):
    await shop.deploy()
    tasks = shop.tasks()
    shop.file["volumes"]["data"] = {"x-skep": {"disposable": True}}
    await shop.send()
    await shop.problems(90)
    assert (shop.pins(), shop.labelled(), shop.tasks()) == ((), [], tasks)
    assert await shop.core.pins.stored("managers") == {}


@with_database
async def test_a_volume_of_an_earlier_deploy_is_found(shop):
    for node in shop.workers:
        shop.name = f"shop{node.id}"
        node.host.volumes[f"{shop.name}_data"] = Volume(f"{shop.name}_data", {}, 0.0)
        await shop.deploy()
        assert shop.runs_on(f"{shop.name}_db") == shop.copies(f"{shop.name}_data") == [node.host.name]


@with_database
async def test_skep_does_not_choose_between_two_copies(shop):
    for node in shop.workers:
        node.host.volumes[VOLUME] = Volume(VOLUME, {}, 0.0)
    await shop.send()
    problem = (await shop.problems())["WaitingForVolume"]
    assert all(node.host.name in problem.cause for node in shop.workers)
    assert shop.swarm.services.find("shop_db") is None
    del shop.workers[0].host.volumes[VOLUME]
    await shop.settle()
    assert shop.runs_on() == [shop.workers[1].host.name]


@with_database
async def test_a_node_that_does_not_respond_is_not_taken_for_empty(shop):
    node = shop.workers[-1]
    node.host.volumes[VOLUME] = Volume(VOLUME, {}, 0.0)
    shop.sim.world.cut(machine(shop, node.host.name), 100)
    await shop.send()
    assert f"on node {node.host.name}" in (await shop.problems())["WaitingForVolume"].cause
    await shop.settle()
    assert shop.runs_on() == shop.copies() == [node.host.name]


@pytest.mark.guard
@pytest.mark.slow
@pytest.mark.parametrize("index", [0, 1])
def test_machines_that_are_not_listed_yet_are_not_taken_for_empty(index):
    async def test(shop):
        host = shop.workers[index].host
        host.volumes[VOLUME] = Volume(VOLUME, {}, 0.0)
        await shop.life.kill()
        shop.life = shop.sim.begin()
        shop.sim.core, plugin = shop.core, shop.sim.plugins.instance("instance-sim")
        describe = plugin.describe

        async def only_managers(tags):
            if "workers" in tags.values():
                raise UnavailableError("no answer")
            return await describe(tags)

        plugin.describe = only_managers
        await shop.life.ready()
        await shop.send()
        assert "group workers" in (await shop.problems(100))["WaitingForVolume"].cause
        plugin.describe = describe
        await shop.settle()
        assert shop.runs_on() == shop.copies() == [host.name]

    with_database(test)()


@with_database
async def test_a_sharer_that_has_strayed_is_named(shop):
    shop.file["services"]["dump"] = dict(shop.db)
    shop.set_node(shop.workers[0], availability="pause")
    await shop.deploy_with_docker()
    shop.set_node(shop.workers[0], availability="active")
    await shop.deploy(adopt=True)
    shop.sim.world.kill_task("shop_dump")
    await shop.sim.clock.sleep(90)
    assert shop.runs_on("shop_dump") != shop.runs_on()
    causes = {one.cause for one in await shop.core.status.problems() if one.reason == "DataLeftBehind"}
    assert {cause.partition(" on node ")[0] for cause in causes} == {"started", "shop_dump started"}


@with_database
async def test_no_node_is_chosen_until_one_fits(shop):
    shop.db["deploy"] = {"placement": {"constraints": ["node.labels.disk==ssd"]}}
    await shop.send()
    assert "node.labels.disk==ssd" in (await shop.problems())["Unplaceable"].cause
    shop.set_node(shop.workers[-1], labels={"disk": "ssd"})
    await shop.settle()
    assert shop.runs_on() == shop.labelled() == [shop.workers[-1].host.name]


@pytest.mark.slow
@pytest.mark.parametrize("has_failed", [False, True])
def test_an_upgrade_changes_nothing_and_the_next_deploy_sets_the_label(has_failed):
    async def test(shop):
        shop.core.pins.shared = {"managers"}  # like a version without pins
        shop.db["deploy"]["update_config"] = {"failure_action": "rollback"}
        await shop.deploy()
        if has_failed:
            shop.sim.world.mark_bad("web:2")
            shop.db["image"] = "web:2"
            await shop.send()
            await shop.sim.clock.sleep(200)
        tasks, version = shop.tasks(), shop.swarm.services.named("shop_db").version
        await shop.restart()
        assert "NotPinned" in await shop.problems(90)
        assert (shop.labelled(), shop.swarm.services.named("shop_db").version) == ([], version)
        shop.db["image"] = "web:1"
        shop.file["services"]["web"] = {"image": "web:1"}
        await shop.deploy()
        assert (shop.labelled(), tasks - shop.tasks()) == (shop.runs_on(), set())

    with_database(test)()


@pytest.mark.parametrize("count", [0, 1])
def test_replicas_with_their_own_copies_scale_down_and_up_without_a_user(count):
    async def test(shop):
        shop.db["deploy"]["replicas"] = 3
        await shop.deploy_with_docker()
        await shop.deploy(adopt=True)
        await shop.core.commands.scale(DB, count, Caller("ann"))
        assert list(await shop.problems()) == ["NotPinned"] * count
        assert len(shop.runs_on()) == len(await shop.core.pins.stored("managers")) == count
        await shop.core.commands.scale(DB, 3, Caller("ann"))
        assert (await shop.problems(), len(set(shop.runs_on()))) == ({}, 2)

    with_database(test)()


@with_database
async def test_an_adopted_service_without_replicas_is_not_pinned_blindly(shop):
    await shop.deploy_with_docker()
    home = shop.runs_on()
    await unmanaged_machines(shop)
    shop.db["deploy"]["replicas"] = 0
    await shop.deploy_with_docker()
    shop.swarm.services.named("shop_db").tasks.clear()  # Swarm deletes the tasks of removed replicas
    await shop.deploy(adopt=True)
    assert (shop.labelled(), await shop.problems()) == ([], {})
    await shop.core.commands.scale(DB, 1, Caller("ann"))
    assert f"the node of volume {VOLUME} is unknown" in (await shop.problems())["WaitingForVolume"].cause
    assert (shop.runs_on(), shop.copies()) == ([], home)


@with_database
async def test_a_job_that_once_ran_elsewhere_does_not_cost_the_database_its_pin(shop):
    once = {**shop.db["deploy"], "restart_policy": {"condition": "none"}}
    shop.file["services"]["migrate"] = {**shop.db, "command": ["sh", "-c", "exit 0"], "deploy": once}
    await shop.deploy_with_docker()
    home = shop.runs_on()
    assert len(shop.copies()) == 2
    await shop.deploy(adopt=True)
    shop.db["environment"] = {"A": "1"}
    await shop.deploy()
    assert (shop.labelled(), shop.runs_on(), shop.pins()) == (home, home, (VOLUME,))


@with_database
async def test_a_reader_that_may_not_run_beside_the_data_stays_where_it_is(shop):
    apart = {"placement": {"constraints": ["node.role==manager"]}}
    reader = shop.file["services"]["reader"] = {"image": "web:1", "volumes": ["data:/data:ro"], "deploy": apart}
    await shop.deploy_with_docker()
    home = shop.runs_on("shop_reader")
    await shop.deploy(adopt=True)
    reader["environment"] = {"A": "1"}
    await shop.deploy()
    assert (shop.runs_on("shop_reader"), shop.pins("shop_reader")) == (home, ())


def notes(count=1, **fields):
    return workload("notes", count) | {"Mounts": [{"Type": "volume", "Source": "notes", "Target": "/data"}], **fields}


@pytest.mark.slow
@with_database
async def test_a_workload_keeps_its_pin_through_releases_scales_and_an_undo(shop):
    await shop.sim.apply(notes())
    await shop.settle()
    home = shop.runs_on("notes")
    for spec in (notes(Env={"A": "1"}), notes(0), notes(2), notes()):
        await shop.sim.apply(spec)
        await shop.settle()
        assert shop.pins("notes") == ("notes",)
    shop.sim.world.mark_bad("web:2")
    await shop.sim.apply(notes(Image="web:2", Mounts=[]), losses=("notes",))
    await shop.sim.clock.sleep(300)
    assert (shop.runs_on("notes"), shop.copies("notes"), shop.pins("notes")) == (home, home, ("notes",))
