"""What happens to a restore while its volume transfer is prepared, and waits for a slow load."""

import pytest

from skep.model import leadership
from skep.model.views.views import Caller
from tests.sim.stack_backups.application import RESTORE, UPLOADS, Application, with_application
from tests.sim.stack_files import SHOP

pytestmark = pytest.mark.slow

LOAD_S = 400


async def prepare_restore(app: Application) -> None:
    await app.open()
    await app.back_up_and_go_on()
    app.databases.times_s["load"] = LOAD_S
    await app.start(RESTORE, force=True)
    await app.reach("volumes:wait")
    await app.sim.clock.sleep(10)


@with_application
async def test_cancelling_a_volume_ends_the_load_too(app: Application) -> None:
    await prepare_restore(app)
    await app.core.transfers.cancel(UPLOADS, "bob")
    transfer = await app.result(30)
    assert (transfer.state, transfer.error) == ("cancelled", "cancelled by bob. No volume was changed")
    assert app.late_row in app.content(UPLOADS).rows
    await app.sim.until(lambda _: not app.leftovers(), 30)


@with_application
async def test_a_new_leader_stops_nothing_before_the_load_has_ended(app: Application) -> None:
    await prepare_restore(app)
    app.sim.host = leadership.Host("second", "second")
    await app.restart()
    await app.reach("finish")
    assert not any(stored.is_halted for stored in app.core.transfers.records.unfinished())
    assert (await app.result()).state == "succeeded"
    assert app.late_row not in app.content(UPLOADS).rows


@with_application
async def test_removing_the_stack_cancels_both_transfers(app: Application) -> None:
    await prepare_restore(app)
    await app.core.commands.delete(SHOP, Caller("ann"))
    await app.sim.until(lambda _: not app.core.sets.records.unfinished(), 60)
    [restore, _] = app.core.sets.records.of("shop").transfers
    assert (restore.state, restore.error) == ("cancelled", "stack shop was removed. No volume was changed")
    await app.sim.until(lambda _: not app.core.transfers.records.unfinished() and not app.leftovers(), 60)
