"""Each fault at each step of a stack's backup, restore and drill. `application.py` watches the data all the time.

A rescue restores after the loss of the database's node, and a rebuild after that of the Swarm. Both load in place.
A live backup stops nothing. A routine one follows an earlier set, is scheduled, and freezes its files beside its dump.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any

import pytest

from skep.controller.state.records import RESTORED_PATH
from skep.model import leadership
from skep.model.errors import ConflictError, RefusedError
from skep.model.stack_backups.stack_transfers import StackStep, StackTransfer
from skep.planner.stack_backups import graphs, steps
from tests.fakes.instances import Machine
from tests.sim.data.transfer_run import recover, suffer
from tests.sim.forks import run_in_fork, run_in_world
from tests.sim.stack_backups.application import (
    BACKUP,
    DATA,
    DRILL,
    RESTORE,
    UPLOADS,
    Application,
    formed_application,
    repository_of_a_lost_swarm,
)

pytestmark = pytest.mark.slow

STEPS = {
    "backup": "queued dump save init volumes :first-backup :stop :backup :start seal clean",
    "live": "save :backup",
    "routine": "dump :wait save :staged-backup seal",
    "drill": "queued fetch load verify finish clean",
    "restore": (
        "queued fetch load verify finish volumes :read :first-save :stop :save :read-back :restore :pin :start clean"
    ),
    "rescue": "load :restore",
    "rebuild": "queued fetch :mark copy load verify finish :pin clean",
}
"""A colon marks a step of the inner transfer. Where `copy` is missing, it begins with `fetch`."""

PLACES = [(case, step.replace(":", "volumes:")) for case, names in STEPS.items() for step in names.split()]
WITH_WORK = ("dump", "fetch", "load", "save", "backup", "restore")


class Trial:
    """A transfer and its world. `target` is the node of its database, and `source` that of its uploads."""

    def __init__(self, app: Application, case: str, source: Machine, target: Machine, **fields: Any) -> None:
        self.app, self.case, self.source, self.target, self.fields = app, case, source, target, fields
        self.kind = {"backup": BACKUP, "live": BACKUP, "routine": BACKUP, "drill": DRILL}.get(case, RESTORE)

    async def reach(self, step: str) -> None:
        if step != "queued":
            await self.app.reach(step)
        if step.endswith(WITH_WORK):
            await self.app.sim.clock.sleep(1.5)

    async def check_end(self) -> StackTransfer:
        """The services return, with the data that the result claims. Each set is whole, and nothing is left."""
        app, transfer = self.app, await self.app.result()
        await recover(app)
        await app.sim.clock.sleep(15)
        damaged = [volume for volume in (DATA, UPLOADS) if app.core.transfers.records.of("managers", volume).damage]
        is_restored = self.kind is RESTORE and (transfer.state == "succeeded" or "have the restored" in transfer.error)
        if damaged or not app.labelled(DATA):
            assert (self.kind, is_restored, any(map(app.serving, damaged))) == (RESTORE, False, False), transfer
            await app.start(RESTORE, **self.fields)
            assert (again := await app.result()).state == "succeeded", again
            is_restored = True
        if self.case == "rebuild" and transfer.state != "succeeded":  # the stack's first deploy may have failed with it
            await app.send()
        rows = len(app.rows)
        await app.sim.until(lambda _: len(app.rows) > rows and not app.leftovers(), 400)
        if app.late_row and "skep's state" not in transfer.error:
            assert (app.late_row in app.content(DATA).rows) != is_restored, transfer
        for parts in app.sealed():
            assert not parts[DATA].torn
            assert not parts[UPLOADS].torn or self.case == "live"  # its files are written during their copy
            assert set() < set(parts[DATA].rows) <= set(parts[UPLOADS].rows), "rows lack their uploads"
        assert app.sealed() or transfer.state != "succeeded"
        return transfer


@asynccontextmanager
async def planned_trial(case: str) -> AsyncIterator[Trial]:
    """The world of a case, just before its transfer."""
    async with formed_application() as app:
        if case == "live":
            app.policy["while"] = "running"
        elif case == "routine":
            app.policy["while"] = "frozen"
        is_rebuild = case == "rebuild"
        await (app.inherit(repository_of_a_lost_swarm()) if is_rebuild else app.open())
        await app.let_machines_stay_dead()
        if case == "routine":
            app.sim.node_endpoints["managers"] = "ssh://{hostname}"
        source, target = app.sim.world.group("workers") if is_rebuild else (app.home(UPLOADS), app.home(DATA))
        fields: dict[str, Any] = {"force": True}
        if is_rebuild:
            fields = {"fill": ((DATA, target.host.node_id), (UPLOADS, source.host.node_id))}
        elif case not in ("backup", "live"):
            await app.back_up_and_go_on()
        if case == "routine":
            fields = {"due_s": app.sim.clock.wall_s()}
        if case == "rescue":
            app.sim.world.stop(target)
            await app.sim.clock.sleep(30)
            target, fields["node"] = source, source.id
        yield Trial(app, case, source, target, **fields)


def run_trial(case: str, test: Callable[[Trial], Awaitable[None]], run: Callable[..., None] = run_in_fork) -> None:
    """Start the case's transfer, and run the test."""
    if case == "rebuild":
        repository_of_a_lost_swarm()  # it is cached from here on, and needs a loop of its own

    async def start_and_test(trial: Trial) -> None:
        await trial.app.start(trial.kind, **trial.fields)
        assert trial.app.core.sets.records.unfinished()[0].has_files_beside_dumps == (case == "routine")
        await test(trial)

    run(start_and_test, planned_trial, case)


@pytest.mark.parametrize(
    ("case", "step", "fault"),
    [
        *((*place, fault) for place in PLACES for fault in ("kill", "leader", "target dies", "full")),
        *(
            (case, step, "source dies")
            for case, step in PLACES
            if step.endswith(("dump", "fetch", "backup", "restore"))
        ),
        *((case, step, "target is cut off") for case, step in PLACES if step in ("dump", "load", "finish")),
        ("backup", "save", "cut"),
        ("routine", "save", "cut"),
        ("drill", "fetch", "cut"),
        ("rebuild", "fetch", "cut"),
    ],
)
def test_a_fault_loses_no_row_and_the_services_return(case: str, step: str, fault: str) -> None:
    async def test(trial: Trial) -> None:
        await trial.reach(step)
        await suffer(trial.app, fault, trial.source, trial.target)
        transfer = await trial.check_end()
        assert transfer.state == "succeeded" or fault not in ("kill", "leader"), transfer

    run_trial(case, test)


@pytest.mark.parametrize("acts", range(2, 40, 7))
@pytest.mark.parametrize("case", ["backup", "routine", "rebuild"])
def test_a_crash_beside_any_act_only_delays_a_transfer(case: str, acts: int) -> None:
    async def test(trial: Trial) -> None:
        trial.app.databases.calls.clear()
        trial.app.life.gate.crash_in(acts, after=acts % 2 == 1)
        await trial.app.life.gate.dead.wait()
        await trial.app.restart()
        assert (await trial.check_end()).state == "succeeded"
        assert [role for _, role in trial.app.databases.calls if role in ("dump", "load")] in (["dump"], ["load"])

    run_trial(case, test)


@pytest.mark.parametrize(("case", "step"), [p for p in PLACES if p[1].endswith((*WITH_WORK, "seal", "pin"))])
def test_a_cancelled_transfer_takes_its_way_back(case: str, step: str) -> None:
    async def test(trial: Trial) -> None:
        app, is_late = trial.app, step in ("volumes:pin", "seal")
        await trial.reach(step)
        if is_late:
            with pytest.raises(RefusedError, match="too late"):
                await app.core.sets.cancel("shop", "bob")
        else:
            await app.core.sets.cancel("shop", "bob")
        assert (await trial.check_end()).state == ("succeeded" if is_late else "cancelled")
        assert trial.kind is not BACKUP or len(app.sealed()) == is_late + (case == "routine")

    run_trial(case, test)


@pytest.mark.parametrize(
    ("case", "step", "is_told"),
    [
        ("backup", "dump", True),
        ("restore", "load", True),
        ("restore", "fetch", False),
        ("rebuild", "copy", False),
        ("restore", "verify", False),
    ],
)
def test_a_store_that_has_gone_back_repeats_no_transfer(case: str, step: str, is_told: bool) -> None:
    async def test(trial: Trial) -> None:
        app, store = trial.app, trial.app.sim.store
        await app.reach(step)
        saved = {stored.key: stored.value for stored in await store.list("")}
        await trial.check_end()
        await app.life.kill()
        rows = set(app.content(DATA).rows)
        for stored in await store.list(""):
            await store.delete(stored.key)
        for key, value in (saved | ({RESTORED_PATH: b"1"} if is_told else {})).items():
            await store.put(key, value)
        await app.restart()
        transfer = await trial.check_end()
        assert (transfer.state, "skep's state was" in transfer.error) == ("failed", True), transfer
        assert (rows <= set(app.content(DATA).rows), len(app.sealed())) == (True, 1)

    run_trial(case, test)


@pytest.mark.parametrize(("case", "step"), [("rebuild", "copy"), ("drill", "fetch")])
def test_a_former_leaders_late_request_does_no_harm(case: str, step: str) -> None:
    async def test(trial: Trial) -> None:
        app = trial.app
        await app.reach("load")
        request = next(job.spec for job in app.swarm.services.listed() if job.name.startswith(f"skep-{step}-"))
        app.sim.host = leadership.Host("second", "second")
        await app.restart()
        await app.result()
        await app.sim.clock.sleep(60)
        if case == "rebuild":
            with pytest.raises(ConflictError):
                app.swarm.services.create(request)
        else:
            app.swarm.services.create(request)
        await trial.check_end()

    run_trial(case, test)


def _files_first(graph: graphs.Graph, begin: int, stored: Any, backup: Any = graphs._backup) -> None:
    only_dump = replace(stored, volumes=stored.volumes.with_items([stored.items_by_volume[DATA]]))
    backup(graph, graph.add(StackStep.VOLUMES, [begin]), only_dump)


@pytest.mark.parametrize(
    ("case", "module", "name", "mutant"),
    [("backup", graphs, "_backup", _files_first), ("rebuild", steps, "is_loaded", lambda stored: True)],
)
def test_the_checks_notice_a_wrong_order(
    monkeypatch: pytest.MonkeyPatch, case: str, module: object, name: str, mutant: object
) -> None:
    async def test(trial: Trial) -> None:
        await trial.check_end()

    monkeypatch.setattr(module, name, mutant)
    with pytest.raises(AssertionError, match=r"rows lack their uploads|torn or empty"):
        run_trial(case, test, run_in_world)
