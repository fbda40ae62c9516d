"""Restores that swap five volumes with their restored copies. `five_volumes.py` watches the data all the time."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import count

import pytest

from skep.model.errors import RefusedError, UnavailableError
from skep.model.volume_backups.swaps import ASIDE_PREFIX
from skep.model.volume_backups.transfers import TransferKind, TransferRequest
from skep.planner.volume_backups.old_copies import aside_problems
from tests.sim.data.transfer_run import recover, suffer
from tests.sim.stack_backups.application import DATA, RESTORE, UPLOADS
from tests.sim.stack_backups.five_volumes import FiveVolumes, run_five

pytestmark = pytest.mark.slow

run = partial(run_five, swaps=True)
STEPS = ("lock", "stage", "wait", "stop", "swap", "pin", "start", "save", "read-back")
RENAMES = 15
"""Each volume's new data goes to its aside, and then two renames swap it."""


def unsaved(app: FiveVolumes) -> dict[str, str]:
    """The advice for each volume whose replaced data is only on a disk."""
    return {problem.name: problem.advice for problem in aside_problems(app.core.transfers.records.unfinished())}


def replaced(app: FiveVolumes) -> set[str]:
    """The volumes whose late row is in a snapshot of replaced data."""
    saved = app.restic.repository.tagged("skep.replaced")
    return {one.path.rpartition("/")[2] for one in saved if app.late_row in one.content.rows}


async def save_asides(app: FiveVolumes) -> None:
    """Follow the advice of each problem."""
    for volume, advice in unsaved(app).items():
        node = app.home(volume).host.name
        assert f"`skep volume backup {volume} --node {node} --wait`" in advice
        started = await app.core.transfers.start(TransferRequest(TransferKind.BACKUP, volume, "ann", node=node))
        assert (await app.core.transfers.get(volume, started.id, wait_s=3600)).state == "succeeded"
    await app.sim.until(lambda _: not unsaved(app) and not app.leftovers(), 120)


def at_rename(app: FiveVolumes, number: int, fault) -> asyncio.Future:
    """Call `fault` with the machine that makes this rename, and break its script off. The result is the machine."""
    struck, numbers = asyncio.get_running_loop().create_future(), count(1)

    def after_rename(machine) -> None:
        if next(numbers) == number:
            fault(machine)
            struck.set_result(machine)
            raise UnavailableError("the connection broke")

    for machine in map(app.home, app.volumes):
        app.sim.systems[machine.host.name].after_rename = partial(after_rename, machine)
    return struck


@pytest.mark.parametrize("nodes", [1, 2])
def test_the_outage_does_not_wait_for_any_copy(nodes: int) -> None:
    async def test(app: FiveVolumes) -> None:
        app.restic.pass_s = app.restic.last_pass_s = 200.0
        plan = await app.plan(RESTORE, force=True)
        verbs = [line.split()[0] for line in plan.steps]
        assert verbs.index("restore") < verbs.index("swap") < verbs.index("save") < verbs.index("delete")
        restore = await app.do(RESTORE, force=True)
        assert restore.outage_s < 20
        assert len(restore.undo) == 2 + len(app.volumes)
        await app.check_services(is_restored=True)
        assert replaced(app) == set(app.volumes)

    run(test, nodes)


def test_a_single_volume_is_swapped_and_comes_back_by_its_snapshot() -> None:
    async def restore(app: FiveVolumes, snapshot: str):
        request = TransferRequest(TransferKind.RESTORE, "shop_mail", "ann", snapshot=snapshot, force=True)
        assert any(line.startswith("swap") for line in (await app.core.transfers.plan(request)).steps)
        started = await app.core.transfers.start(request)
        return await app.core.transfers.get("shop_mail", started.id, wait_s=3600)

    async def test(app: FiveVolumes) -> None:
        app.is_writing, late_row, app.late_row = False, app.late_row, 0
        [backup] = (one for one in app.restic.repository.snapshots if one.path.endswith("shop_mail"))
        restored = await restore(app, backup.id)
        assert late_row not in app.content("shop_mail").rows
        assert (await restore(app, restored.saved_snapshot)).state == "succeeded"
        await app.check_services(is_restored=False)

    run(test)


@pytest.mark.guard
@pytest.mark.parametrize(("rename", "nodes"), [*((rename, 1) for rename in range(1, RENAMES + 1)), (3, 2), (12, 2)])
def test_a_power_cut_after_any_rename_ends_on_the_new_data(rename: int, nodes: int) -> None:
    async def test(app: FiveVolumes) -> None:
        struck = at_rename(app, rename, app.sim.world.stop)
        await app.begin(RESTORE)
        await struck
        await app.life.kill()
        await app.sim.clock.sleep(60)
        await recover(app)
        await app.restart()
        assert (await app.check_end()).state == "succeeded"
        assert replaced(app) == set(app.volumes)

    run(test, nodes)


@pytest.mark.guard
@pytest.mark.parametrize("step", STEPS)
def test_a_power_cut_in_any_step_leaves_all_old_or_all_new_data(step: str) -> None:
    async def test(app: FiveVolumes) -> None:
        await app.begin(RESTORE)
        await app.reach(f"volumes:{step}")
        app.sim.world.stop(app.home(UPLOADS))
        await app.life.kill()
        await app.sim.clock.sleep(60)
        await recover(app)
        await app.restart()
        restore = await app.result()
        is_restored = restore.state == "succeeded" or restore.error.endswith("The volumes have the restored data")
        assert is_restored or STEPS.index(step) < STEPS.index("swap"), restore
        await app.check_services(is_restored=is_restored)

    run(test, 2)


@pytest.mark.parametrize("step", STEPS)
def test_a_former_leader_does_no_harm(step: str) -> None:
    async def test(app: FiveVolumes) -> None:
        await app.begin(RESTORE)
        await app.reach(f"volumes:{step}")
        await suffer(app, "leader", app.home(DATA), app.home(UPLOADS))
        assert (await app.check_end()).state == "succeeded"

    run(test, 2)


@pytest.mark.guard
@pytest.mark.parametrize("rename", [1, 6, 7, 14])
def test_a_cancel_swaps_back_without_the_repository(rename: int) -> None:
    async def test(app: FiveVolumes) -> None:
        struck = at_rename(app, rename, app.sim.world.stop)
        await app.begin(RESTORE)
        await struck
        await app.core.sets.cancel(app.name, "ann")
        await app.sim.clock.sleep(5)
        await recover(app)
        app.restic.repository.cut = True
        restore = await app.check_end()
        assert (restore.state, restore.undo) == ("cancelled", ())
        assert restore.error.endswith("The volumes have their earlier data again")

    run(test, 2)


@pytest.mark.guard
@pytest.mark.parametrize("rename", [8, 9])
def test_a_host_that_stays_away_keeps_the_services_stopped_and_the_old_data(rename: int) -> None:
    async def test(app: FiveVolumes) -> None:
        struck = at_rename(app, rename, app.sim.world.stop)
        await app.begin(RESTORE)
        await struck
        assert "Volumes are left incomplete" in (await app.result()).error
        await recover(app)
        await app.sim.until(lambda _: bool(unsaved(app)), 120)
        assert not any(map(app.serving, app.volumes))
        await app.do(RESTORE, force=True)
        await save_asides(app)
        await app.check_services(is_restored=True)

    run(test)


@pytest.mark.guard
@pytest.mark.parametrize("fault", ["cut", "read_only", "lost row", "cancel"])
def test_old_data_stays_on_its_disk_until_it_is_read_back(fault: str) -> None:
    async def test(app: FiveVolumes) -> None:
        repository = app.restic.repository
        await app.begin(RESTORE)
        await app.reach("volumes:swap")
        if fault == "lost row":
            repository.lost_rows.add(app.late_row)
        elif fault == "cancel":
            app.restic.last_pass_s = 200.0
            await app.reach("volumes:save")
            await app.core.sets.cancel(app.name, "ann")
            app.restic.last_pass_s = 2.0
        else:
            setattr(repository, fault, True)
        restore = await app.result(3 * 3600)
        assert (restore.state, restore.undo) == ("succeeded", ())
        assert f"skep volume backup {DATA} --node" in restore.warning
        assert not any(part.saved_snapshot for part in restore.parts)
        await app.sim.clock.sleep(300)
        assert unsaved(app).keys() == set(app.volumes)
        repository.cut = repository.read_only = False
        repository.lost_rows.clear()
        await save_asides(app)
        await app.check_services(is_restored=True)

    run(test)


def test_two_unsaved_copies_of_a_volume_say_which_one_the_command_saves() -> None:
    async def test(app: FiveVolumes) -> None:
        asides: list[str] = []
        for _ in range(2):
            await app.begin(RESTORE)
            await app.reach("volumes:swap")
            asides += (item.aside for item in app.volume_transfer().items if item.volume == UPLOADS)
            app.restic.unreadable.update(asides)
            await app.result()
        older, newer = aside_problems(app.core.transfers.records.unfinished())
        assert older.cause != newer.cause
        assert older.advice.startswith("Save it with")
        assert f"2 times. It saves the older data in {asides[0]} first" in newer.advice
        app.restic.unreadable.clear()
        request = TransferRequest(TransferKind.BACKUP, UPLOADS, "ann", node=app.home(UPLOADS).host.name)
        for aside in asides:
            assert aside in (await app.core.transfers.plan(request)).steps[0]
            await app.core.transfers.get(UPLOADS, (await app.core.transfers.start(request)).id, wait_s=3600)
        await app.sim.until(lambda _: not unsaved(app) and not app.leftovers(), 120)

    run(test)


def test_the_problem_ends_when_its_volume_is_removed() -> None:
    async def test(app: FiveVolumes) -> None:
        await app.begin(RESTORE)
        await app.reach("volumes:swap")
        app.restic.unreadable.update(item.aside for item in app.volume_transfer().items if item.volume == UPLOADS)
        await app.result()
        [advice] = unsaved(app).values()
        volumes = app.home(UPLOADS).host.volumes
        await app.sim.clock.sleep(60)
        [aside] = (name for name in volumes if name.startswith(ASIDE_PREFIX))
        assert f"`docker volume rm {aside}`" in advice
        del volumes[aside]
        await app.sim.until(lambda _: not app.core.transfers.records.unfinished(), 120)
        app.is_writing = False
        app.rows.clear()

    run(test)


def test_a_short_outage_of_the_repository_only_delays_the_save() -> None:
    async def test(app: FiveVolumes) -> None:
        await app.begin(RESTORE)
        await app.reach("volumes:swap")
        app.restic.repository.cut = True
        await app.sim.clock.sleep(120)
        assert all(map(app.serving, app.volumes))
        app.restic.repository.cut = False
        assert (await app.check_end()).warning == ""

    run(test)


@pytest.mark.guard
def test_a_damaged_backup_stops_nothing() -> None:
    async def test(app: FiveVolumes) -> None:
        repository = app.restic.repository
        [part] = (one for one in repository.snapshots if one.path.endswith("shop_mail"))
        repository.snapshots[repository.snapshots.index(part)] = replace(
            part, content=replace(part.content, rows=(-1,))
        )
        repository.lost_rows.add(-1)
        await app.begin(RESTORE)
        restore = await app.check_end()
        assert (restore.state, restore.services) == ("failed", ())
        assert "Choose another backup with --at" in restore.error

    run(test)


def test_no_save_deletes_the_old_data_and_writes_nothing_to_the_repository() -> None:
    async def test(app: FiveVolumes) -> None:
        app.restic.repository.read_only = True
        await app.do(RESTORE, force=True, no_save=True)
        assert app.volume_transfer().is_swap
        await app.check_services(is_restored=True)
        app.is_writing = False
        app.rows.clear()

    run(test)


@pytest.mark.parametrize("lack", ["room", "root", "--ignore-space"])
def test_a_host_that_cannot_swap_has_its_volumes_written(lack: str) -> None:
    async def test(app: FiveVolumes) -> None:
        host = app.home(UPLOADS).host.name
        app.sim.systems[host].has_sudo = lack != "root"
        if lack == "room":
            app.restic.free_bytes[host] = 100 * 2**20
        fields = {"force": True, "ignore_space": lack == "--ignore-space"}
        notes = " ".join(remark.text for remark in (await app.plan(RESTORE, **fields)).remarks)
        assert (f"saved and written, because {host}" in notes) == (lack != "--ignore-space")
        await app.do(RESTORE, **fields)
        assert not app.volume_transfer().is_swap
        await app.check_services(is_restored=True)

    run(test, 2)


def test_a_host_that_fails_before_the_stop_has_its_volumes_written() -> None:
    async def test(app: FiveVolumes) -> None:
        await app.begin(RESTORE)
        await app.reach("volumes:stage")
        app.systems()[-1].swap_obstacle = "a folder is mounted by its path"
        restore = await app.check_end()
        assert restore.state == "succeeded"
        assert restore.warning.endswith("cannot swap the volumes: a folder is mounted by its path")
        assert replaced(app) == set(app.volumes)

    run(test, 2)


@pytest.mark.parametrize("step", STEPS)
def test_a_cancel_in_any_step_leaves_all_old_or_all_new_data(step: str) -> None:
    async def test(app: FiveVolumes) -> None:
        await app.begin(RESTORE)
        await app.reach(f"volumes:{step}")
        with suppress(RefusedError):
            await app.core.sets.cancel(app.name, "ann")
        await app.result()
        await save_asides(app)
        await app.check_end()

    run(test, 2)
