"""The release that repairs a database's first start waits for no backup, unless the stack has older data."""

import pytest

from skep.model.docker.engine import Volume
from tests.sim.stack_backups.application import DATA, Application, with_application
from tests.sim.stack_backups.test_before_release import backups, stated

BROKEN = "web:2"


async def start_broken_database(app: Application, before_release: str | bool = "auto") -> None:
    """Deploy a database whose health check never passes, and put a working one into the file."""
    app.policy["before_release"] = before_release
    app.swarm.services.unhealthy_images[BROKEN] = "no response"
    app.db["healthcheck"] = {"test": "true", "interval": "1s", "start_period": "1h"}
    working, app.db["image"] = app.db["image"], BROKEN
    await app.send()
    await app.sim.clock.sleep(60)
    app.db["image"] = working


@with_application
async def test_the_repair_of_a_first_start_takes_no_backup_and_the_next_release_does(app: Application) -> None:
    await start_broken_database(app)
    assert "shop_db is new, and has never been up" in str((await app.deploy()).notes)
    assert (backups(app), len(app.serving(DATA))) == ([], 1)
    app.swarm.services.unhealthy_images.clear()
    app.web["image"] = "web:2"
    await app.deploy()
    assert len(backups(app)) == 1


@pytest.mark.guard
@with_application
async def test_a_volume_from_before_keeps_the_backup_due(app: Application) -> None:
    host = next(node.host for node in app.swarm.nodes.values() if not node.in_raft)
    host.volumes[DATA] = Volume(DATA, {}, 0.0)
    await start_broken_database(app)
    await app.send()
    assert await stated(app, "Preparing", 10)


@pytest.mark.guard
@with_application
async def test_older_files_beside_a_new_database_keep_the_backup_due(app: Application) -> None:
    app.file["services"] = {"web": {**app.web, "depends_on": []}}
    await app.send()
    await app.sim.converged(200)
    app.file["services"]["db"] = app.db
    await start_broken_database(app, before_release=False)
    app.policy["before_release"] = "auto"
    assert (await app.send()).backs_up
