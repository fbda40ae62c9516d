"""`x-skep.database` in the backups, drills and restores of a stack."""

from dataclasses import replace

import pytest

from skep.model.databases.databases import Contents
from skep.model.databases.servers import postgres
from skep.model.errors import RefusedError
from skep.model.spec import Key, Kind
from skep.model.stack_backups.stack_transfers import Proof
from skep.model.views.views import Caller
from tests.sim.stack_backups.application import (
    BACKUP,
    COMMANDS,
    DATA,
    DRILL,
    POSTGRES_VARIABLES,
    RESTORE,
    Application,
    with_application,
)

pytestmark = pytest.mark.slow


@with_application
async def test_a_drill_counts_the_rows_and_only_verify_verifies(app: Application) -> None:
    app.use_recipe()
    del app.db["healthcheck"]
    await app.open()
    backup = await app.do(BACKUP)
    drill = await app.do(DRILL)
    assert [part.recipe for part in backup.parts] == ["postgres/1", ""]
    assert drill.parts[0].contents == Contents(1, 1, len(app.sealed()[0][DATA].rows), ("shop",))
    assert drill.proof is Proof.FILES
    app.use_recipe(verify="check-it")
    await app.open()
    assert (await app.do(DRILL)).proof is Proof.VERIFIED
    assert app.databases.commands["verify"].endswith(f"{postgres.CONNECT}check-it")


@with_application
async def test_the_warnings_of_a_dump_reach_the_transfer_and_its_event(app: Application) -> None:
    app.use_recipe()
    app.databases.warnings["dump"] = ["work_mem is not saved", f"odd {POSTGRES_VARIABLES['POSTGRES_PASSWORD']}"]
    await app.open()
    await app.start(BACKUP)
    backup = await app.result()
    assert backup.state == "succeeded"
    assert backup.warning.startswith("the dump of shop_db: work_mem is not saved; the dump of shop_db: odd ")
    assert POSTGRES_VARIABLES["POSTGRES_PASSWORD"] not in backup.warning
    assert any(backup.warning in event.message for event in await app.core.status.events(0, 0))


@with_application
async def test_a_switch_restarts_nothing_and_each_set_keeps_its_load(app: Application) -> None:
    app.db["environment"] = POSTGRES_VARIABLES
    await app.open()
    old = await app.do(BACKUP)
    versions = [service.version for service in app.swarm.services.listed() if service.name.startswith("shop_")]
    app.use_recipe()
    await app.open()
    assert [service.version for service in app.swarm.services.listed() if service.name.startswith("shop_")] == versions
    new = await app.do(BACKUP)
    await app.do(RESTORE, set_id=old.set_id, force=True)
    assert app.databases.commands["load"].endswith(postgres.LOAD_FOREIGN)
    app.db["x-skep"] = COMMANDS
    await app.open()
    await app.do(DRILL, set_id=new.set_id)
    assert app.databases.commands["load"].endswith(postgres.LOAD)


@pytest.mark.guard
@pytest.mark.parametrize(("recipe", "words"), [("postgres/9", "newer skep"), ("mariadb/1", "is of mariadb")])
def test_a_dump_of_an_unsuited_recipe_is_refused(recipe: str, words: str) -> None:
    async def scenario(app: Application) -> None:
        app.use_recipe()
        await app.open()
        await app.do(BACKUP)
        await app.sim.clock.sleep(30)
        snapshots = app.restic.repository.snapshots
        snapshots[:] = (
            replace(one, tags=tuple(tag.replace("postgres/1", recipe) for tag in one.tags)) for one in snapshots
        )
        with pytest.raises(RefusedError, match=words):
            await app.plan(RESTORE)

    with_application(scenario)()


@with_application
async def test_a_rollback_to_before_the_line_keeps_it(app: Application) -> None:
    app.db["x-skep"] = {}
    app.db["environment"] = POSTGRES_VARIABLES
    await app.open()
    app.use_recipe()
    app.web["environment"] = {"RELEASE": "2"}
    await app.open()
    await app.do(BACKUP)
    await app.core.commands.rollback(Key(Kind.STACK, app.name), None, Caller("ann"))
    await app.sim.converged(200)
    assert (await app.do(DRILL)).parts[0].contents


@with_application
async def test_a_restore_says_first_that_a_dump_of_mysql_lacks_other_accounts(app: Application) -> None:
    login = {"MYSQL_USER": "app", "MYSQL_PASSWORD": "of-app", "MYSQL_RANDOM_ROOT_PASSWORD": "1"}
    app.db |= {"environment": login, "volumes": ["data:/var/lib/mysql"], "x-skep": {"database": "mysql"}}
    await app.open()
    assert (await app.do(BACKUP)).parts[0].recipe == "mysql/user-1"
    remarks = str((await app.plan(RESTORE)).remarks)
    assert "the dump of shop_db has no account but MYSQL_USER" in remarks
    assert "all other users get theirs from the dump" not in remarks
