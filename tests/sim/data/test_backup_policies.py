"""Backup policies on a simulated Swarm: their admission, schedules, upkeep and problems."""

import random
from dataclasses import replace

import pytest

from skep.model.docker.engine import StaticCluster
from skep.model.errors import InvalidError, RefusedError
from skep.model.spec import Key
from skep.model.views.overview import Attention
from skep.model.views.views import Caller
from skep.model.volume_backups.transfers import TransferKind, TransferRequest, TransferState
from tests.fakes.restic import REPOSITORY
from tests.sim.controller import simulation, workload
from tests.sim.data.backed_up import BackedUp, with_repository
from tests.sim.database import VOLUME
from tests.sim.loop import run
from tests.sim.operations.test_alerts import Site, simulated
from tests.sim.seeds import batches

GOOD = TransferState.SUCCEEDED


def mounted(**backup: object) -> dict[str, object]:
    return workload("copy", 1) | {"Mounts": [{"Source": VOLUME, "Target": "/d", "ReadOnly": True, "Backup": backup}]}


@with_repository
async def test_a_policy_restarts_nothing_and_its_plan_names_the_outage(shop: BackedUp):
    await shop.deploy()
    tasks, version = shop.tasks(), shop.swarm.services.named("shop_db").version
    shop.set_policy(schedule="@yearly")
    [note] = (await shop.deploy()).notes
    assert note.startswith(f"volume {VOLUME} is backed up to offsite at ")
    assert "stops shop_db" in note
    assert (await shop.deploy()).notes == ()
    await shop.sim.apply(mounted(To="offsite", Schedule="@yearly"))
    await shop.sim.apply(mounted(To="offsite", Schedule="@yearly") | {"Count": 0})
    await shop.sim.delete(mounted(To="offsite"))
    await shop.settle()
    shop.file["volumes"]["data"] = {}
    assert "no longer backed up" in (await shop.deploy()).notes[0]
    assert (shop.tasks(), shop.swarm.services.named("shop_db").version, shop.restic.calls) == (tasks, version, [])


@with_repository
async def test_plans_name_a_missing_secret_and_the_list_shows_the_failure(shop: BackedUp):
    shop.sim.repositories = {"offsite": replace(REPOSITORY, secrets={"RESTIC_PASSWORD_FILE": "absent"})}
    await shop.restart()
    await shop.deploy()
    shop.set_policy(schedule="@every 5m", keep={"daily": 7})
    assert "docker secret create absent" in (await shop.deploy()).notes[-1]
    with pytest.raises(RefusedError, match="needs secret absent"):
        await shop.core.transfers.plan(TransferRequest(TransferKind.BACKUP, VOLUME, "ann"))
    await shop.until(shop.history, 400)
    [volume] = (await shop.core.volumes.list()).volumes
    assert volume.backup_error.count("needs secret absent") == 1
    assert "to offsite every 5m, next at" in volume.policy
    assert "daily 7" in volume.policy
    assert shop.restic.calls == []


@with_repository
async def test_new_policies_are_refused_and_stored_ones_are_not(shop: BackedUp):
    shop.set_policy(to="ofsite")
    shop.db["deploy"]["replicas"] = 2
    shop.db["deploy"]["placement"]["max_replicas_per_node"] = 1
    with pytest.raises(InvalidError) as refused:
        await shop.send()
    path = f"volumes.{VOLUME}.x-skep.backup"
    assert [fault.path for fault in refused.value.faults] == [f"{path}.to", path]
    shop.set_policy(schedule="@every 5m")
    shop.db["deploy"]["replicas"] = 1
    await shop.deploy()
    with pytest.raises(InvalidError, match=r"sim:1: Mounts\[0\].Backup: .* another policy in stack shop"):
        await shop.sim.apply(mounted(To="offsite"))
    shop.db["image"] = "web:2"
    await shop.deploy()
    shop.sim.repositories = {}
    await shop.restart()
    await shop.core.commands.rollback(Key.parse("stack/shop"), None, Caller("ann"))
    assert "offsite" in (await shop.problems(360))["BackupFailed"].error


@pytest.mark.slow
@with_repository
async def test_good_backups_are_retained_and_checked_and_wake_nobody(shop: BackedUp):
    shop.db["volumes"] += ["log:/log"]
    shop.set_policy(schedule="@every 10m", keep={"last": 2})
    shop.set_policy("log", schedule="@every 10m")
    await shop.deploy()
    for _ in range(4):
        await shop.sleep_past(600, 200)
    assert [one.state for volume in (VOLUME, "shop_log") for one in shop.history(volume)][-8:] == [GOOD] * 8
    kept = [one.path.rpartition("/")[2] for one in shop.restic.repository.tagged()]
    assert (kept.count(VOLUME), kept.count("shop_log")) == (2, len(shop.history("shop_log")))
    assert (shop.jobs("prune"), shop.jobs("check") > 0, await shop.problems(0)) == (1, True, {})
    assert "NeedsYou" not in {event.reason for event in await shop.core.status.events(0, 0, "")}


@with_repository
async def test_an_idle_policy_calls_no_engine(shop: BackedUp):
    shop.set_policy(schedule="@yearly", keep={"last": 1})
    await shop.deploy()
    assert await shop.transfer(TransferKind.BACKUP) is GOOD
    shop.sim.repositories, shop.sim.resync_s, shop.sim.overview = {"offsite": REPOSITORY}, 10**6, False
    await shop.restart()
    await shop.sim.clock.sleep(300)
    calls, through = set(), shop.life.gate.through
    shop.life.gate.through = lambda name, *a, **k: calls.add(name) or through(name, *a, **k)
    await shop.sim.clock.sleep(3600)
    assert calls == {"get"}


@pytest.mark.parametrize("seed", batches(8, 1, in_ci=1))
def test_each_due_time_has_one_backup_across_crashes(seed: int):
    async def test(shop: BackedUp):
        shop.set_policy(schedule="@every 5m", **{"while": "running"})
        await shop.deploy()
        await shop.sleep_past(300, 100)
        before, chance = len(shop.history()), random.Random(seed)
        for _ in range(3):
            await shop.sleep_past(300, chance.choice((0, 0.01, 0.1, 5)))
            await shop.restart()
            await shop.sim.clock.sleep(1)
        await shop.sim.clock.sleep(100)
        due = [one.due_s for one in shop.history()[before - 1 :]]
        assert due == [due[0] + 300 * number for number in range(4)]
        assert len(shop.restic.repository.tagged()) == before + 3

    with_repository(test, seed)()


@with_repository
async def test_after_an_outage_the_last_due_time_runs_late_or_the_backup_is_overdue(shop: BackedUp):
    shop.set_policy(schedule="@every 2h")
    await shop.deploy()
    for late_s, states in ((3000, ["missed", "succeeded"]), (4000, ["missed"])):
        before = len(shop.history())
        await shop.life.kill()
        await shop.sleep_past(7200, 7200 + late_s)
        await shop.restart()
        problems = await shop.problems(120)
        assert [one.state for one in shop.history()[before:]] == states
        assert list(problems) == ([] if GOOD in states else ["BackupOverdue"])
    assert "could not start it within 1h" in problems["BackupOverdue"].error
    assert (await shop.transfer(TransferKind.BACKUP), await shop.problems(5)) == (GOOD, {})


@with_repository
async def test_a_failed_backup_needs_you_until_one_succeeds(shop: BackedUp):
    shop.set_policy(schedule="@every 5m")
    await shop.deploy()
    await shop.sleep_past(300, 100)
    shop.restic.repository.wrong_password = True
    await shop.sleep_past(300, 100)
    await shop.restart()
    problem = (await shop.problems(5))["BackupFailed"]
    assert (problem.attention, problem.name, "password" in problem.error) == (Attention.NEEDS_YOU, VOLUME, True)
    shop.restic.repository.wrong_password = False
    await shop.sleep_past(300, 100)
    assert "BackupFailed" not in await shop.problems(0)


@pytest.mark.slow
def test_a_damaged_repository_needs_you_across_a_restart():
    async def test(shop: BackedUp):
        shop.set_policy(keep={"last": 1})
        await shop.deploy()
        await shop.back_up_as_scheduled()
        shop.restic.repository.damaged = True
        await shop.sleep_past(1800, 60)
        await shop.restart()
        assert (await shop.problems(5))["RepositoryDamaged"].attention is Attention.NEEDS_YOU
        assert await shop.transfer(TransferKind.BACKUP) is GOOD
        await shop.sim.clock.sleep(60)
        assert len(shop.restic.repository.tagged()) == 2

    with_repository(test)()


@pytest.mark.slow
@pytest.mark.parametrize("has_backup", [True, False])
def test_the_problem_of_a_lost_node_names_the_last_backup(has_backup: bool):
    async def test(shop: BackedUp):
        await shop.deploy()
        assert not has_backup or await shop.transfer(TransferKind.BACKUP) is GOOD
        shop.sim.world.vanish(shop.sim.world.machines[shop.runs_on()[0]])
        advice = (await shop.problems(125))["WaitingForVolume"].advice
        first = f"`skep volume restore {VOLUME} --from offsite --node machine-" if has_backup else "knows of no backup"
        assert first in advice.partition("`skep volume pin")[0]
        assert (f"of {VOLUME} is 3 min old" in advice) is has_backup

    with_repository(test)()


def database(**backup: object) -> dict[str, object]:
    return workload("db", 1) | {"Mounts": [{"Source": "data", "Target": "/d", "Backup": {"To": "offsite", **backup}}]}


@pytest.mark.slow
def test_a_failed_backup_is_one_alert_and_a_dead_node_names_the_last_good_one():
    async def body(site: Site):
        sim, restic = site.sim, site.sim.world.restic
        sim.repositories = {"offsite": REPOSITORY}
        async with sim.running() as core:
            await sim.apply(workload("db", 1) | {"Mounts": [{"Source": "data", "Target": "/d"}]})
            await sim.clock.sleep(10)
            await sim.apply(database(Schedule="@every 2m", While="running"))
            await sim.clock.sleep(290)  # the Swarm lacks the repository's secret
            restic.add_secret(sim.world.swarms()[0])
            await sim.clock.sleep(400)
            assert site.titles() == ["Needs you: volume data in prod", "Resolved: volume data in prod"]
            worker = site.machines[1].host.name
            if not any("data" in one.host.volumes for one in site.machines[1:2]):
                move = await core.transfers.start(TransferRequest(TransferKind.MOVE, "data", "ann", node=worker))
                assert (await core.transfers.get("data", move.id, wait_s=300)).state is GOOD
            sim.world.stop(site.machines[1])
            await sim.clock.sleep(60)
            [down] = [one for one in await core.status.problems() if one.reason == "NodeDown"]
            assert "The last backup of data is " in down.advice

    simulated(body)


def test_a_plain_engine_has_schedules_and_retention_too():
    async def main():
        sim = simulation(1)
        sim.world.add_engine("e1", "web:1")
        sim.static, sim.repositories = (StaticCluster("farm", ("sim://e1",)),), {"offsite": REPOSITORY}
        async with sim.running():
            await sim.apply(database(Schedule="@every 2m", Keep={"Last": 2}))
            await sim.clock.sleep(120 - sim.clock.wall_s() % 120 + 3 * 120 + 100)
        confirmed = [words for _, words in sim.world.restic.calls if words[0] == "tag"]
        assert (len(confirmed), len(sim.world.restic.repository.tagged())) == (4, 2)

    run(main)
