"""What a deploy refuses, and what its plan says, when services write data."""

from dataclasses import replace

import pytest

from skep.model.docker.engine import Volume
from skep.model.errors import InvalidError, RefusedError
from skep.model.spec import Key, Kind
from skep.model.views.views import Caller, DryRun
from skep.specs.parse import SourceFile
from tests.sim.controller import texts, workload
from tests.sim.database import VOLUME, with_database


async def refusal(shop, **options) -> str:
    tasks = shop.tasks()
    with pytest.raises(InvalidError) as refused:
        await shop.send(**options)
    await shop.sim.clock.sleep(30)
    assert shop.tasks() == tasks
    return str(refused.value)


def never_two(shop, one: str, other: str) -> None:
    def look(what, by_us):
        services = [shop.swarm.services.find(name) for name in (one, other)]
        runs = [any(task.state == "running" for task in service.tasks) for service in services if service]
        assert runs != [True, True], what

    shop.sim.world.watch(look)


@pytest.mark.parametrize("by_docker", [False, True])
@pytest.mark.parametrize("mount", ["data:/data", "/srv/data:/data"])
def test_a_renamed_service_needs_prune(by_docker, mount):
    async def test(shop):
        shop.db["volumes"] = [mount]
        await (shop.deploy_with_docker() if by_docker else shop.deploy())
        home = shop.runs_on()
        never_two(shop, "shop_db", "shop_postgres")
        shop.file["services"] = {"postgres": shop.db}
        text = await refusal(shop)
        assert "services.postgres.volumes: shop_postgres would write to " in text
        assert f"{VOLUME if mount.startswith('data') else '/srv/data'} while shop_db still does" in text
        assert "Use --prune" in text
        await shop.deploy(prune=True)
        assert mount.startswith("/") or shop.runs_on("shop_postgres") == shop.copies() == home

    with_database(test)()


@with_database
async def test_a_volume_changes_hands_in_two_deploys(shop):
    await shop.deploy()
    shop.file["services"] = {"db": {"image": "web:1"}, "postgres": shop.db}
    assert "First deploy without the mount on shop_db" in await refusal(shop)


@with_database
async def test_services_may_share_a_volume_in_one_file_and_go_on_sharing_it(shop):
    await shop.deploy()
    shop.file["services"]["dump"] = {"image": "web:1", "volumes": ["data:/data"]}
    await shop.deploy()
    del shop.file["services"]["db"]
    await shop.deploy()
    assert shop.runs_on() == shop.runs_on("shop_dump")


@with_database
async def test_a_stopped_orphan_is_no_obstacle(shop):
    await shop.deploy()
    await shop.core.commands.scale(Key(Kind.WORKLOAD, "shop_db"), 0, Caller("ann"))
    await shop.settle()
    shop.file["services"] = {"postgres": shop.db}
    await shop.deploy()
    assert shop.runs_on("shop_postgres") == shop.copies()


async def renamed_while_stopped(shop) -> None:
    await shop.deploy()
    await shop.core.commands.scale(Key(Kind.WORKLOAD, "shop_db"), 0, Caller("ann"))
    await shop.settle()
    never_two(shop, "shop_db", "shop_postgres")
    shop.file["services"] = {"postgres": shop.db}
    await shop.deploy()


@with_database
async def test_a_stopped_orphan_is_not_scaled_up_beside_its_successor(shop):
    await renamed_while_stopped(shop)
    with pytest.raises(RefusedError, match=f"shop_db would write to volume {VOLUME} while shop_postgres still does"):
        await shop.core.commands.scale(Key(Kind.WORKLOAD, "shop_db"), 1, Caller("ann"))
    for name, count in (("shop_postgres", 0), ("shop_db", 1)):
        await shop.core.commands.scale(Key(Kind.WORKLOAD, name), count, Caller("ann"))
        await shop.settle()
    assert shop.runs_on() == shop.copies()


@with_database
async def test_sharers_of_one_file_scale_down_and_up(shop):
    shop.file["services"]["twin"] = shop.db
    await shop.deploy()
    for count in (0, 1):
        await shop.core.commands.scale(Key(Kind.WORKLOAD, "shop_db"), count, Caller("ann"))
        await shop.settle()
    assert shop.runs_on() == shop.runs_on("shop_twin")


@with_database
async def test_a_rollback_starts_no_second_writer(shop):
    await renamed_while_stopped(shop)
    key = shop.spec().key
    await shop.core.commands.rollback(key, 1, Caller("ann"))
    await shop.settle()
    for request in (
        shop.core.dry_runs.of_command(key, DryRun("rollback", to=2)),
        shop.core.commands.rollback(key, 2, Caller("ann")),
    ):
        with pytest.raises(RefusedError, match=f"shop_postgres would write to volume {VOLUME} while shop_db still"):
            await request


@pytest.mark.parametrize("has_finished", [False, True])
def test_a_service_without_restarts_is_a_writer_while_it_runs(has_finished):
    async def test(shop):
        shop.db["deploy"]["restart_policy"] = {"condition": "none"}
        shop.db |= {"command": ["sh", "-c", "exit 0"]} if has_finished else {}
        await shop.deploy()
        shop.file["services"] = {"postgres": shop.db}
        if has_finished:
            await shop.deploy()
        else:
            assert "Use --prune" in await refusal(shop)

    with_database(test)()


def stored_in(name, **fields):
    return workload(name, 1) | {"Mounts": ["notes:/data"], **fields}


@with_database
async def test_a_renamed_workload_is_refused_but_another_program_is_not(shop):
    await shop.sim.apply(stored_in("notes"))
    await shop.settle()
    with pytest.raises(InvalidError, match=r"Mounts: memos would write to volume notes while notes still does"):
        await shop.sim.apply(stored_in("memos"))
    await shop.sim.apply(stored_in("backup", Command=["backup"]))
    await shop.sim.apply(stored_in("notes"), stored_in("memos"))


@pytest.mark.parametrize("by_docker", [False, True])
def test_constraints_that_exclude_the_data_are_refused(by_docker):
    async def test(shop):
        await (shop.deploy_with_docker() if by_docker else shop.deploy())
        shop.db["deploy"] = {"placement": {"constraints": ["node.role==manager"]}}
        text = await refusal(shop, adopt=True)
        assert f"volume {VOLUME} is on node {shop.runs_on()[0]}, which does not meet node.role==manager" in text
        assert f"skep volume pin {VOLUME} NODE --accept-loss {VOLUME}" in text

    with_database(test)()


@with_database
async def test_a_new_reader_that_could_never_run_beside_the_data_is_refused(shop):
    await shop.deploy()
    apart = {"placement": {"constraints": ["node.role==manager"]}}
    shop.file["services"]["reader"] = {"image": "web:1", "volumes": ["data:/data:ro"], "deploy": apart}
    assert f"volume {VOLUME} is on node {shop.runs_on()[0]}, which does not meet" in await refusal(shop)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("service", "expected"),
    [
        ({}, f"volume {VOLUME} is new, and will be pinned"),
        ({"deploy": {"replicas": 2}}, "all replicas of shop_db share one host"),
        ({"deploy": {"mode": "global"}}, f"skep does not pin volume {VOLUME}: each node has its own copy"),
        ({"volumes": ["/data"]}, "shop_db loses /data with each new container"),
        ({"volumes": ["/srv/db:/data", "/var/run/docker.sock:/s"]}, "skep cannot pin /srv/db: if Swarm moves shop_db"),
        ({"volumes": ["slots:/data"]}, "skep cannot pin volume data-{{.Task.Slot}}"),
        ({"volumes": ["bound:/data"]}, "skep cannot pin volume shop_bound: if Swarm moves shop_db"),
        ({"volumes": ["disk:/data"]}, "skep cannot pin volume shop_disk: if Swarm moves shop_db"),
        ({"deploy": {"update_config": {"order": "start-first"}}}, f"both write to volume {VOLUME} for a while"),
    ],
)
def test_the_plan_warns_once(service, expected):
    async def test(shop):
        shop.db |= service
        shop.file["volumes"]["slots"] = {"name": "data-{{.Task.Slot}}"}
        shop.file["volumes"]["bound"] = {"driver_opts": {"type": "none", "o": "bind", "device": "/srv/db"}}
        shop.file["volumes"]["disk"] = {"driver_opts": {"type": "ext4", "device": "/dev/sdb1"}}
        assert expected in "\n".join((await shop.deploy()).notes)
        shop.db["environment"] = {"A": "1"}
        assert (await shop.deploy()).notes == ()

    with_database(test)()


@with_database
async def test_sharers_on_different_nodes_are_left_as_they_are(shop):
    shop.file["services"]["dump"] = dict(shop.db)
    await shop.deploy_with_docker()
    assert shop.runs_on() != shop.runs_on("shop_dump")
    assert f"volume {VOLUME} is not pinned: several nodes may each have their own copy" in (
        (await shop.deploy(adopt=True)).notes
    )
    assert (shop.labelled(), await shop.problems()) == ([], {})


@with_database
async def test_the_plan_names_the_node_of_an_existing_volume(shop):
    host = shop.workers[-1].host
    host.volumes[VOLUME] = Volume(VOLUME, {}, 0.0)
    assert (await shop.deploy()).notes == (f"volume {VOLUME} exists on {host.name}",)
    [plan] = await shop.core.dry_runs.plan(
        [SourceFile("a.yaml", texts([workload("dump", 1) | {"Mounts": [f"{VOLUME}:/d"], "Command": ["dump"]}]))]
    )
    assert f"volume {VOLUME} is on node {host.name}" in plan.notes


@with_database
async def test_scaling_a_pinned_service_warns(shop):
    await shop.deploy()
    key, warning = Key(Kind.WORKLOAD, "shop_db"), f"write to volume {VOLUME} at the same time"
    [plan] = await shop.core.dry_runs.of_command(key, DryRun("scale", count=2))
    assert warning in "".join(plan.notes)
    assert warning in "".join((await shop.core.commands.scale(key, 2, Caller("ann"))).notes)
    assert (await shop.core.commands.scale(key, 3, Caller("ann"))).notes == ()


@with_database
async def test_the_plan_names_a_volume_that_a_service_leaves(shop):
    await shop.deploy()
    shop.file["volumes"]["data"] = {"name": "fresh"}
    plan = await shop.deploy(losses=(VOLUME,))
    assert f"shop_db would no longer have the data of volume {VOLUME}" in "".join(plan.notes)


@with_database
async def test_a_service_that_is_still_starting_is_adopted_where_it_starts(shop):
    kernel = shop.sim.world.kernel
    kernel.timings = replace(kernel.timings, task_start_s=100.0)
    await shop.deploy_with_docker()
    [task] = shop.swarm.services.named("shop_db").tasks
    home = shop.swarm.nodes[task.node_id].host.name
    assert (await shop.deploy(adopt=True)).notes == (f"volume {VOLUME} is on node {home}",)
    assert shop.labelled() == shop.runs_on() == [home]


@with_database
async def test_a_drain_is_refused_while_the_pinned_service_is_restarting(shop):
    await shop.deploy()
    node, kernel = shop.node(), shop.sim.world.kernel
    kernel.timings = replace(kernel.timings, task_start_s=100.0)
    shop.sim.world.kill_task("shop_db")
    await shop.sim.clock.sleep(15)
    with pytest.raises(RefusedError, match=f"wait for volume {VOLUME}"):
        await shop.core.nodes.drain(node.host.name, "", Caller("ann"))
