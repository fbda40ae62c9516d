"""skep's state is restored from an older backup during a transfer. A real PostgreSQL keeps every row."""

from pathlib import Path

import pytest

from skep.model.restic.restic import TARGET_LABEL, VOLUME_LABEL
from tests.e2e.data.test_backup_faults import FOLDER, held_at
from tests.e2e.data.test_backups import advised
from tests.e2e.machine import ask
from tests.e2e.shop import VOLUME, Shop, shop_fixture  # noqa: F401 - a fixture
from tests.e2e.stacks.test_stacks import LOCAL_IMAGES, WAIT
from tests.e2e.waiting import eventually

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def jobs(shop: Shop, label: str) -> int:
    """The running containers with this label, as the machines' own engines tell."""
    listed = (ask(shop.world.socket(machine), "/containers/json") for machine in shop.world.machines())
    return sum(label in container["Labels"] for containers in listed for container in containers)


def saved_state(shop: Shop, folder: Path) -> str:
    shop.world.skep.run("backup", path := str(folder / "state.db"))
    return path


def go_back(shop: Shop, state: str) -> None:
    """Restore the state, and deploy the current file, as status advises."""
    skep = shop.world.skep
    skep.kill()
    skep.run("restore", state, "--force")
    skep.start()
    skep.run("stack", "deploy", "-c", shop.stack.file(), *LOCAL_IMAGES, "shop")


def test_no_database_starts_on_the_copy_of_a_forgotten_restore(shop: Shop, tmp_path: Path) -> None:
    skep, home = shop.world.skep, shop.verify()[0]
    shop.back_up()
    older = saved_state(shop, tmp_path)
    shop.volume("restore", "--yes")
    with held_at(shop, "restore"):
        eventually(lambda: jobs(shop, TARGET_LABEL), 1)
        skep.engine.docker("exec", home.id, "rm", "-r", f"{FOLDER}/pg/base")  # as if the job had come this far
        go_back(shop, older)
        eventually(lambda: jobs(shop, VOLUME_LABEL), 0)
    go_back(shop, older)  # now only the mark is left
    command = advised(shop, f"volume restore {VOLUME} --at ID --yes")
    assert "incomplete" in skep.call("volume", "backup", VOLUME).stderr
    assert (shop.servers(), shop.stack.docker("service", "ps", "-q", "shop_db")) == ([], "")
    snapshots = skep.read("volume", "history", VOLUME)["snapshots"]
    [saved] = [snapshot["id"] for snapshot in snapshots if snapshot["purpose"] == "saved"]
    skep.run(*command.replace("ID", saved).split(), *WAIT)
    shop.verify()


def test_a_forgotten_backup_is_stopped(shop: Shop, tmp_path: Path) -> None:
    older = saved_state(shop, tmp_path)
    shop.volume("backup")
    with held_at(shop, "backup"):
        eventually(lambda: jobs(shop, VOLUME_LABEL), 1)
        go_back(shop, older)
        eventually(lambda: jobs(shop, VOLUME_LABEL), 0)
    shop.verify()
    assert shop.transfers()[0]["state"] == "failed"


def test_a_forgotten_move_costs_neither_copy(shop: Shop, tmp_path: Path) -> None:
    skep, home, away = shop.world.skep, shop.verify()[0], shop.other_worker()
    older = saved_state(shop, tmp_path)
    shop.volume("move", shop.name_of(away))
    with held_at(shop, "restore"):
        eventually(lambda: jobs(shop, TARGET_LABEL), 1)
        go_back(shop, older)
        eventually(lambda: jobs(shop, VOLUME_LABEL), 0)
    assert shop.verify(old_copies=[away])[0] == home
    assert f"an incomplete copy is on node {shop.name_of(away)}" in skep.run("volume", "ls")

    shop.volume("move", shop.name_of(away), *WAIT)
    go_back(shop, older)
    skep.run("group", "scale", "workers", "1")
    give_up = advised(shop, f"volume rm {VOLUME} --node {shop.name_of(home)} --yes")
    assert shop.verify(old_copies=[home])[0] == away
    skep.run(*give_up.split())
    eventually(lambda: shop.world.machines("workers"), [away])
    shop.verify()
