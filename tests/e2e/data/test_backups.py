"""A real PostgreSQL is backed up on a schedule, moves with every row, and comes back after the loss of its disk."""

import json
import re
from typing import Any

import pytest

from tests.e2e.machine import ask
from tests.e2e.shop import VOLUME, Shop, shop_fixture  # noqa: F401 - a fixture
from tests.e2e.specs import changed, document
from tests.e2e.stacks.test_stacks import WAIT
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines.restic import PASSWORD

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def advised(shop: Shop, pattern: str) -> str:
    """Wait until `skep status` gives such a command, and return it without `skep`."""

    def found() -> list[str]:
        return re.findall(rf"skep ({pattern})", " ".join(shop.world.skep.call("status").stdout.split()))

    eventually(lambda: bool(found()), True, poll_s=1)
    return found()[0]


def test_scheduled_backups_are_taken_and_thinned_out(shop: Shop) -> None:
    def good() -> list[dict[str, Any]]:
        return [one for one in shop.transfers() if one["state"] == "succeeded"]

    def kept() -> set[str]:
        return {one["id"] for one in json.loads(shop.repository.restic("shop", "snapshots", "--json", "--no-lock"))}

    shop.verify()
    shop.set_policy(schedule="@every 30s", keep={"last": 2})
    eventually(lambda: len(good()) >= 3, True, within_s=3 * WITHIN_S)
    shop.set_policy(keep={"last": 2})
    eventually(lambda: {one["state"] for one in shop.transfers()} - {"skipped"}, {"succeeded"})
    eventually(kept, {one["snapshot"] for one in good()[:2]}, poll_s=2)
    shop.verify()
    files = shop.repository.restic("shop", "ls", "latest", "--no-lock")
    assert ("/pg/PG_VERSION" in files, "postmaster.pid" in files) == (True, False)  # the server had shut down
    assert PASSWORD not in shop.world.skep.log.read_text()
    shop.set_policy()


def test_a_move_there_and_back_keeps_every_row(shop: Shop) -> None:
    """The way back overwrites the old copy, which has fewer rows."""
    home, away = shop.verify()[0], shop.other_worker()
    for target, old in ((away, home), (home, away)):
        shop.volume("move", shop.name_of(target), *WAIT)
        assert shop.verify(old_copies=[old])[0] == target
    shop.volume("rm", "--node", shop.name_of(away), "--yes")
    shop.verify()


def test_a_drain_moves_the_data_first(shop: Shop) -> None:
    skep, home, away = shop.world.skep, shop.verify()[0], shop.other_worker()
    assert "--move-data" in skep.call("drain", shop.name_of(home)).stderr
    skep.run("drain", shop.name_of(home), "--move-data")
    assert shop.verify(old_copies=[home])[0] == away
    assert shop.stack.docker("node", "inspect", "--format={{.Spec.Availability}}", shop.name_of(home)) == "drain"
    skep.run("activate", shop.name_of(home))
    shop.volume("rm", "--node", shop.name_of(home), "--yes")


def test_a_held_rollout_names_the_move_and_goes_on_after_it(shop: Shop) -> None:
    skep, home, old = shop.world.skep, shop.verify()[0], set(shop.world.machines("workers"))
    shop.groups = shop.groups.replace(
        workers := document(shop.groups, "ID: workers"), changed(workers, "Memory: 1GiB", "Memory: 2GiB", 1)
    )
    assert skep.call("apply", "-f", "-", *WAIT, text=shop.groups).returncode == 1
    eventually(lambda: old & set(shop.world.machines("workers")), {home})
    skep.run(*advised(shop, rf"volume move {VOLUME} (?!NODE)[\w-]+").split(), *WAIT)
    give_up = advised(shop, rf"volume rm {VOLUME} --node [\w-]+ --yes")
    shop.verify(old_copies=[home])
    skep.run(*give_up.split())
    skep.await_converged()
    assert (len(now := shop.world.machines("workers")), old & set(now)) == (2, set())
    shop.verify()
    eventually(lambda: [one["oldCopies"] for one in ask(skep.socket, "/v1/volumes")["volumes"]], [[]])


def test_the_volume_is_restored_elsewhere_after_the_loss_of_its_disk(shop: Shop) -> None:
    skep, home, away, saved = shop.world.skep, shop.verify()[0], shop.other_worker(), shop.back_up()
    [disk] = [one for one in shop.world.volumes() if one in skep.engine.docker("inspect", home.id)]
    with skep.held():
        skep.engine.docker("rm", "-f", home.id)
        skep.engine.docker("volume", "rm", "-f", disk)
    command = advised(shop, rf"volume restore {VOLUME} --from \S+ --node(?= (?!NODE))")
    assert f"last backup of {VOLUME} is" in " ".join(skep.call("status").stdout.split())
    assert (shop.servers(), shop.copies()) == ([], set())
    with shop.going_back_to(saved):
        skep.run(*command.split(), shop.name_of(away), "--yes", *WAIT)
    assert shop.verify()[0] == away
    skep.await_converged()


def test_the_stale_copy_of_a_node_that_returns_is_not_used(shop: Shop) -> None:
    skep, home, away, saved = shop.world.skep, shop.verify()[0], shop.other_worker(), shop.back_up()
    skep.run("group", "free", "workers")  # or skep would start the machine again at once
    skep.engine.docker("kill", home.id)
    shop.await_waiting()
    with shop.going_back_to(saved):
        shop.volume("restore", "--node", shop.name_of(away), "--yes", *WAIT)
    server = shop.verify()
    skep.apply(shop.groups)
    assert shop.verify(old_copies=[home]) == server
    shop.volume("rm", "--node", shop.name_of(home), "--yes")
    assert shop.verify() == server
