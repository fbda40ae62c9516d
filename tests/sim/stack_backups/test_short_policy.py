"""`backup: NAME` stops no service for the backup before a release, unless a user agrees."""

import pytest

from skep.model.views.views import Caller
from tests.sim.stack_backups.application import COMMANDS, Application, with_application
from tests.sim.stack_files import SHOP

pytestmark = pytest.mark.slow

ANN = Caller("ann")
RUNNING = {"x-skep": {"backup": {"while": "running"}}}


async def opened(app: Application) -> None:
    """Deploy web:1 with the short form, and put web:2 into the file."""
    app.file["x-skep"] = {"backup": "offsite"}
    await app.open()
    app.web["image"] = "web:2"


def outages(app: Application) -> list[tuple[str, tuple[str, ...]]]:
    """The state of each backup before a release, and the services that it has stopped."""
    transfers = app.core.sets.records.of("shop").transfers
    return [(transfer.state, transfer.services) for transfer in transfers if transfer.release]


@with_application
async def test_a_release_takes_a_set_that_stops_nothing(app: Application) -> None:
    app.file["volumes"]["uploads"] = RUNNING
    await opened(app)
    assert (await app.deploy()).backs_up
    assert outages(app) == [("succeeded", ())]


@with_application
async def test_a_release_saves_only_the_dump_if_the_files_need_a_stop(app: Application) -> None:
    await opened(app)
    plan = await app.deploy()
    assert (plan.backs_up, outages(app), app.sealed()) == (True, [("succeeded", ())], [])
    assert "The files are not, because that would stop shop_web" in str(plan.notes)


@with_application
async def test_a_dump_that_comes_with_the_release_does_not_count(app: Application) -> None:
    app.file["volumes"]["uploads"] = RUNNING
    del app.db["x-skep"]
    await opened(app)
    app.db["x-skep"] = dict(COMMANDS)
    assert "its backup needs a stop of shop_db, shop_web" in str((await app.send()).notes)
    await app.sim.clock.sleep(60)
    assert outages(app) == []


@with_application
async def test_a_start_does_not_cost_a_stopped_stack_its_set(app: Application) -> None:
    await opened(app)
    await app.core.lifecycle.carry_out("stop", SHOP, (), ANN)
    await app.sim.clock.sleep(60)
    app.restic.pass_s = 100
    assert (await app.send()).backs_up
    await app.sim.clock.sleep(30)
    assert outages(app) == [("running", ())]
    await app.core.lifecycle.carry_out("start", SHOP, (), ANN)
    await app.settle()
    await app.result()
    assert [state for state, _ in outages(app)] == ["succeeded"]
    assert not any(part.torn for part in app.sealed()[0].values())
