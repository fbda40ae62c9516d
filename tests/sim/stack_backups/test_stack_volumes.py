"""One transfer carries a stack's volumes on two nodes. The worker must never run without its database."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

import pytest

from skep.controller.volume_backups.stack_volumes import StackVolumes
from skep.model.errors import RefusedError
from skep.model.runs.runs import RunRequest
from skep.model.views.views import Caller
from skep.model.views.volume_views import VolumeRequest
from skep.model.volume_backups.transfers import (
    Reservation,
    StoredTransfer,
    TransferItem,
    TransferKind,
    TransferStep,
    VolumesRequest,
)
from skep.model.volumes.copy_marks import CopyState, marked
from skep.planner.volume_backups import dependency_order
from skep.planner.volume_backups.reports import undo_commands
from skep.planner.volume_backups.transitions import STALL_S
from tests.fakes.instances import Machine
from tests.sim.data.test_older_stores import go_back
from tests.sim.data.transfer_run import BACKUP, MOVE, RESTORE, Shop, with_shop
from tests.sim.recovery.test_restored_backups import either_copy

pytestmark = pytest.mark.slow

DATA, UPLOADS = "shop_data", "shop_uploads"
BOTH = (TransferItem(DATA), TransferItem(UPLOADS))
ONE_STOP = ["-worker", "-web", "-db", "+db", "+web", "+worker"]


class App:
    """worker needs web, which needs db by way of a migration. `changes` has each start and end of a service."""

    def __init__(self, shop: Shop) -> None:
        self.shop, self.sleep, self.changes, self.running, self.id = shop, shop.sim.clock.sleep, [], set(), ""
        migrated = {"migrate": {"condition": "service_completed_successfully"}}
        shop.file["volumes"]["uploads"] = {}
        shop.file["services"] |= {
            "migrate": {"image": "web:1", "command": ["sh", "-c", "exit 0"], "depends_on": ["db"]}
            | {"deploy": {"restart_policy": {"condition": "none"}}},
            "web": {**shop.db, "volumes": ["uploads:/uploads"], "depends_on": migrated},
            "worker": {"image": "web:1", "depends_on": ["web"]},
            "report": {"image": "web:1", "command": ["sh", "-c", "exit 0"], "depends_on": ["db"]}
            | {"x-skep": {"schedule": "0 0 29 2 *"}, "deploy": {"replicas": 0}},
            "other": {"image": "web:1"},
        }
        for name in ("migrate", "worker", "other"):
            shop.file["services"][name].setdefault("deploy", {})["placement"] = {"constraints": ["node.role==manager"]}

    async def open(self) -> None:
        await self.shop.pin_apart(DATA, UPLOADS)
        self.db, self.web = await self.shop.open()
        assert self.shop.runs_on("shop_web") == [self.web.id]
        await self.shop.let_machines_stay_dead()
        self.upload("old")
        self.changes.clear()

    async def watch(self) -> None:
        while True:
            names = (name for node in self.shop.swarm.nodes for name, _ in self.shop.swarm.services.running_on(node))
            now = {name.removeprefix("shop_") for name in names if name.startswith("shop_")}
            self.changes += [f"-{name}" for name in sorted(self.running - now)]
            self.changes += [f"+{name}" for name in sorted(now - self.running, reverse=True)]
            self.running = now
            await self.sleep(0.1)

    def upload(self, name: str) -> None:
        self.shop.restic.write(self.web.host, UPLOADS, name)

    @property
    def uploads(self) -> tuple[object, ...]:
        return self.shop.content(self.web, UPLOADS).rows

    @property
    def stack_volumes(self) -> StackVolumes:
        return self.shop.core._features.backups.stack_volumes

    @property
    def key(self) -> tuple[str, str, str]:
        return "managers", "shop", self.id

    async def start(self, kind: TransferKind, cargo: tuple[TransferItem, ...] = BOTH, **fields: Any) -> None:
        self.id += "1"
        self.shop.is_restoring |= kind is RESTORE
        request = VolumesRequest(kind, "shop", "managers", "offsite", cargo, self.id, set_id=self.id, **fields)
        self.plan = await self.stack_volumes.plan(request)
        self.changes.clear()
        await self.stack_volumes.start(replace(request, cargo=self.plan.items))

    async def until(self, holds: Callable[[StoredTransfer], object]) -> StoredTransfer:
        async with asyncio.timeout(3000):
            while not holds(stored := self.stack_volumes.find(*self.key)):
                assert stored.transfer.is_active, stored.transfer
                await self.sleep(0.02)
        return stored

    async def ended(self, state: str = "succeeded") -> StoredTransfer:
        stored = await self.until(lambda now: not now.transfer.is_active)
        assert stored.transfer.state == state, stored.transfer
        await self.sleep(10)
        return stored

    async def parts(self) -> tuple[TransferItem, ...]:
        """Back up, and then add an upload."""
        await self.start(BACKUP)
        cargo = (await self.ended()).items
        self.upload("new")
        return tuple(TransferItem(item.volume, snapshot=item.snapshot) for item in cargo)

    def partial(self, machine: Machine) -> tuple[str, ...]:
        return marked(self.shop.swarm.shown(self.shop.swarm.nodes[machine.host.node_id]), CopyState.PARTIAL)


def with_app(test: Callable[[App], Awaitable[None]]) -> Callable[[], None]:
    async def main(shop: Shop) -> None:
        app = App(shop)
        watch = asyncio.create_task(app.watch())
        try:
            await app.open()
            await test(app)
        finally:
            watch.cancel()

    return with_shop(main)


async def back_up_in_order(app: App) -> None:
    await app.start(BACKUP)
    stored = await app.ended()
    assert app.changes == ONE_STOP, "out of order"
    saved = {snapshot.id: snapshot.content for snapshot in app.shop.restic.repository.snapshots}
    assert [saved[item.snapshot].torn for item in stored.items] == [False, False]
    assert "stop shop_worker, shop_web, shop_db for at most 10m" in app.plan.view.steps
    assert "judging by" in app.plan.view.notes[0]
    assert app.stack_volumes.records.of("managers", DATA).last_good is None
    await app.start(BACKUP, stop_s=2)
    assert ("as the last one" in app.plan.view.notes[0], "would pass" in app.plan.view.notes[1]) == (True, True)


test_a_backup_stops_writers_and_dependants_once_and_in_order = with_app(back_up_in_order)


@pytest.mark.parametrize("name", ["queued_to_stop", "queued_at_start"])
def test_the_checks_notice_a_broken_order(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    monkeypatch.setattr(dependency_order, name, lambda *_: ())
    with pytest.raises(AssertionError, match="out of order"):
        with_app(back_up_in_order)()


@with_app
async def test_a_running_volume_stops_nothing_and_adds_nothing_to_the_stop(app):
    await app.start(BACKUP, tuple(replace(item, is_running=True) for item in BOTH))
    assert (all(item.snapshot for item in (await app.ended()).items), app.changes) == (True, [])
    app.shop.restic.delays_s[DATA] = 100
    await app.start(BACKUP, (TransferItem(DATA, is_running=True), TransferItem(UPLOADS)), stop_s=60)
    data, uploads = (await app.ended()).items
    assert (app.changes, data.snapshot_s > uploads.snapshot_s) == (["-worker", "-web", "+web", "+worker"], True)


MOMENTS = {
    "first stop": lambda now: now.transfer.step is TransferStep.STOP,
    "last stop": lambda now: now.is_halted and not now.queued,
    "copy": lambda now: now.transfer.step is TransferStep.BACKUP,
    "start": lambda now: now.transfer.step is TransferStep.START,
}


@pytest.mark.parametrize(
    ("moment", "fault"),
    [*((moment, fault) for moment in MOMENTS for fault in ("cancel", "crash")), ("copy", "deadline"), ("copy", "full")],
)
def test_the_order_holds_after_a_fault(moment: str, fault: str) -> None:
    async def test(app: App) -> None:
        await app.start(BACKUP, stop_s=50)
        await app.until(MOMENTS[moment])
        app.shop.restic.repository.cut, app.shop.restic.repository.full = fault == "deadline", fault == "full"
        if fault == "cancel":
            await app.stack_volumes.cancel(*app.key, "cancelled")
        elif fault == "crash":
            await app.shop.restart()
        stored = await app.ended({"cancel": "cancelled", "crash": "succeeded"}.get(fault, "failed"))
        stopped = len(app.changes) // 2
        assert (app.changes, stored.transfer.warning) == (ONE_STOP[:stopped] + ONE_STOP[6 - stopped :], "")

    with_app(test)()


@with_app
async def test_dependants_start_with_a_warning_if_the_database_does_not_return(app):
    await app.start(BACKUP)
    await app.until(MOMENTS["start"])
    app.shop.sim.world.stop(app.db)
    await app.sleep(30)
    assert "waiting for shop_db to be ready" in app.stack_volumes.find(*app.key).transfer.message
    assert "shop_db was not ready" in (await app.ended()).transfer.warning
    assert app.running == {"web", "worker", "other"}


@with_app
async def test_a_run_of_a_dependant_waits_for_the_database(app):
    await app.start(BACKUP)
    await app.until(MOMENTS["last stop"])
    await app.shop.core.runs.start(RunRequest("shop_report", "ann"))
    await app.ended()
    [run] = [change for change in app.changes if change.startswith("+report")]
    assert app.changes.index("+db") < app.changes.index(run)


@with_app
async def test_a_restore_starts_nothing_until_all_volumes_are_back_and_can_be_undone(app):
    data, uploads = await app.parts()
    app.shop.restic.write(app.db.host, "scratch", "loaded")
    await app.start(RESTORE, (replace(data, is_dump=True, scratch="scratch"), uploads))
    await app.shop.reach(TransferStep.RESTORE)
    app.shop.restic.delays_s[UPLOADS] = 40
    await app.sleep(30)
    assert (app.running, app.partial(app.db), app.partial(app.web)) == ({"other"}, (DATA,), (UPLOADS,))
    stored = await app.ended()
    assert (app.changes, app.uploads, app.shop.content(app.db).rows[0]) == (ONE_STOP, ("old",), "loaded")
    for words in map(str.split, undo_commands(stored)[1:-1]):
        await app.shop.do(RESTORE, words[3], snapshot=words[words.index("--at") + 1], force=True)
    assert (app.uploads, app.shop.content(app.db).rows[0]) == (("old", "new"), app.shop.rows[0])


@with_app
async def test_a_restore_names_a_dependant_that_has_ended_and_does_not_wait_for_it(app):
    app.shop.file["services"]["worker"]["deploy"]["restart_policy"] = {"condition": "none"}
    await app.shop.send()
    await app.shop.settle()
    parts = await app.parts()
    app.shop.swarm.services.end("shop_worker", 1, 1)
    await app.sleep(10)
    await app.start(RESTORE, parts)
    assert ("shop_worker had ended" in (await app.ended()).transfer.warning, app.changes) == (
        True,
        ONE_STOP[1:5],
    )
    await app.shop.send()
    await app.sleep(20)
    assert "worker" in app.running


@pytest.mark.guard
@with_app
async def test_a_failure_undoes_a_volume_that_was_complete(app):
    data, uploads = await app.parts()
    await app.start(RESTORE, (data, uploads))
    await app.shop.reach(TransferStep.RESTORE)
    app.shop.restic.delays_s[DATA] = 40
    await app.until(lambda now: now.items[1].is_done)
    await app.stack_volumes.cancel(*app.key, "cancelled")
    assert undo_commands(await app.ended("cancelled")) == ()
    assert (app.changes, app.uploads) == (ONE_STOP, ("old", "new"))
    assert app.shop.content(app.db).rows == tuple(app.shop.rows)


@with_app
async def test_a_dead_node_keeps_no_other_from_its_undo_and_its_volume_goes_elsewhere(app):
    parts = await app.parts()
    await app.start(RESTORE, parts)
    await app.shop.reach(TransferStep.RESTORE)
    app.shop.restic.delays_s[DATA] = 40
    await app.sleep(10)
    app.shop.sim.world.stop(app.db)
    await app.ended("failed")
    assert (app.uploads, app.running) == (("old", "new"), {"other"})
    assert "skep stack restore shop" in app.stack_volumes.records.of("managers", DATA).damage
    with pytest.raises(RefusedError, match=r"is down\. Add --node"):
        await app.start(RESTORE, parts)
    app.shop.restic.repository.locks.clear()
    await app.start(RESTORE, parts, node=app.web.id)
    assert not any("pin" in command for command in undo_commands(await app.ended()))
    assert (app.changes, app.uploads, app.shop.runs_on()) == (ONE_STOP[3:], ("old",), [app.web.id])


@with_app
async def test_new_volumes_need_one_job_each_and_are_marked_before_their_load(app):
    _, uploads = await app.parts()
    app.shop.sim.world.stop(app.web)
    await app.sleep(40)
    await app.start(RESTORE, (uploads, TransferItem("shop_new", is_dump=True)), node=app.db.id)
    app.shop.restic.calls.clear()
    await app.until(lambda now: now.may_load)
    assert "shop_new" in app.partial(app.db)
    await app.sleep(STALL_S + 10)
    assert (app.shop.runs_on("shop_web"), app.shop.labelled("shop_new")) == ([], [])
    await app.stack_volumes.loaded(*app.key)
    await app.ended()
    assert [words[0] for _, words in app.shop.restic.calls] == ["restore"]
    assert (app.partial(app.db), app.shop.labelled("shop_new")) == ((), [app.db.id])


@pytest.mark.guard
@with_app
async def test_no_dump_is_loaded_into_a_volume_that_has_got_data_since_the_plan(app):
    await app.start(RESTORE, (TransferItem("shop_new", is_dump=True, target=app.web.id),))
    app.shop.restic.write(app.web.host, "shop_new", "row")
    assert "since the plan" in (await app.ended("failed")).transfer.error
    assert app.partial(app.web) == ()


@either_copy
def test_an_older_store_learns_of_a_load_in_place(take):
    async def test(app: App) -> None:
        older = await take(app.shop.sim)
        await app.start(RESTORE, (TransferItem("shop_new", is_dump=True),))
        await app.until(lambda now: now.may_load)
        await go_back(app.shop, older)
        await app.sleep(20)
        assert "incomplete" in app.stack_volumes.records.of("managers", "shop_new").damage

    with_app(test)()


@pytest.mark.guard
@with_app
async def test_a_reservation_keeps_commands_from_its_volumes_and_nodes(app):
    shop, forced = app.shop, VolumeRequest(DATA, "ann", accepted_losses=(DATA,))
    reservation = Reservation("managers", "shop", "drill", (DATA,), (app.db.host.node_id,))
    await shop.start(BACKUP)
    with pytest.raises(RefusedError, match="skep volume wait shop_data"):
        async with app.stack_volumes.reserving(reservation):
            pass
    await shop.result()
    app.stack_volumes.records.reservations = lambda: [reservation]
    for command in (
        lambda: shop.start(MOVE, node=app.web.id),
        lambda: shop.core.volumes.pin(forced, app.web.id),
        lambda: shop.core.volumes.remove(forced),
        lambda: shop.core.nodes.drain(app.db.id, "", Caller("ann")),
    ):
        with pytest.raises(RefusedError, match="skep stack wait shop drill`"):
            await command()


@pytest.mark.guard
@with_app
async def test_the_look_for_anonymous_volumes_covers_dependants(app):
    app.shop.file["services"]["worker"]["image"] = "web:2"
    app.shop.sim.world.probes.image_volumes["web:2"] = {"/queue": True}
    await app.shop.send()
    await app.shop.settle()
    await app.start(BACKUP)
    assert "shop_worker loses the files in /queue" in " ".join(app.plan.view.notes)
    await app.ended()
    app.shop.file["volumes"]["own"], app.shop.file["services"]["worker"]["volumes"] = {}, ["own:/own"]
    await app.shop.send()
    await app.shop.settle()
    with pytest.raises(RefusedError, match=r"shop_worker.*/queue"):
        await app.start(BACKUP)
