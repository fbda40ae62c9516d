"""Backups and moves of a real PostgreSQL meet faults while it is stopped. It returns with every row."""

import os
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from tests.e2e.shop import VOLUME, Shop, shop_fixture  # noqa: F401 - a fixture
from tests.e2e.stacks.test_stacks import WAIT
from tests.e2e.waiting import eventually
from tests.e2e.world import Seen

pytestmark = [pytest.mark.docker, pytest.mark.slow]

DEADLINE_S = 45
FOLDER = f"/var/lib/docker/volumes/{VOLUME}/_data"


@contextmanager
def held_at(shop: Shop, step: str) -> Iterator[None]:
    """Wait for this step of the running transfer. The repository is silent in the block, so the step cannot end."""
    eventually(lambda: shop.transfers()[0]["step"] in (step, "done"), True, poll_s=0.02)
    os.kill(shop.repository.pid, signal.SIGSTOP)
    try:
        assert (transfer := shop.transfers()[0])["step"] == step, transfer
        yield
    finally:
        os.kill(shop.repository.pid, signal.SIGCONT)


def ended(shop: Shop) -> dict[str, Any]:
    """Wait for the end of the last transfer. The command must agree with its state."""
    code, transfer = shop.world.skep.call("volume", "wait", VOLUME, *WAIT[1:]).returncode, shop.transfers()[0]
    assert (transfer["state"], code) in (("succeeded", 0), ("failed", 1)), transfer
    return transfer


def backups(shop: Shop) -> list[str]:
    """The IDs of the snapshots that a restore could choose."""
    history = shop.world.skep.read("volume", "history", VOLUME, "--from", "offsite")
    return [one["id"] for one in history["snapshots"]]


def verify_on(shop: Shop, home: Seen, other: Seen) -> None:
    """The database runs on `home` with every row. The copy on `other` is known to skep, which deletes it."""
    assert shop.verify(old_copies=[other])[0] == home
    shop.volume("rm", "--node", shop.name_of(other), "--yes")


@pytest.fixture
def short_deadline(shop: Shop) -> Iterator[None]:
    shop.set_policy(stop_deadline=f"{DEADLINE_S}s")
    yield
    shop.set_policy()


@pytest.fixture
def no_repairs(shop: Shop) -> None:
    """A killed worker stays dead until its group is applied again."""
    shop.world.skep.run("group", "free", "workers")


def test_a_move_goes_on_after_a_killed_server(shop: Shop) -> None:
    skep, home, away = shop.world.skep, shop.verify()[0], shop.other_worker()
    shop.volume("move", shop.name_of(away))
    for step in ("backup", "restore"):
        with held_at(shop, step):
            skep.kill()
            assert shop.servers() == []
            skep.start()
    assert ended(shop)["state"] == "succeeded"
    verify_on(shop, away, home)


@pytest.mark.usefixtures("short_deadline")
def test_a_backup_is_discarded_if_its_server_is_dead_until_the_deadline(shop: Shop) -> None:
    skep, before = shop.world.skep, backups(shop)
    shop.volume("backup")
    with held_at(shop, "backup"):
        skep.kill()
        time.sleep(DEADLINE_S)
        assert shop.servers() == []
        skep.start()
        shop.verify()
    assert (ended(shop)["state"], backups(shop)) == ("failed", before)
    eventually(lambda: "its last backup failed" in skep.call("status").stdout, True)
    shop.volume("backup", *WAIT)
    eventually(lambda: "its last backup failed" in skep.call("status").stdout, False)


@pytest.mark.usefixtures("no_repairs")
def test_the_source_dies_before_its_last_rows_are_copied(shop: Shop) -> None:
    """The target has a copy by then, but an older one."""
    skep, home, away = shop.world.skep, shop.verify()[0], shop.other_worker()
    shop.volume("move", shop.name_of(away))
    with held_at(shop, "backup"):
        skep.engine.docker("kill", home.id)
    assert (ended(shop)["state"], shop.servers()) == ("failed", [])
    skep.apply(shop.groups)
    verify_on(shop, home, away)


@pytest.mark.usefixtures("no_repairs")
def test_the_target_dies_during_its_last_restore(shop: Shop) -> None:
    skep, home, away = shop.world.skep, shop.verify()[0], shop.other_worker()
    shop.volume("move", shop.name_of(away))
    with held_at(shop, "restore"):
        skep.engine.docker("kill", away.id)
    assert ended(shop)["state"] == "failed"
    server = shop.verify()
    skep.apply(shop.groups)
    verify_on(shop, home, away)
    assert shop.verify() == server


def test_the_disk_of_the_target_fills_up_between_the_passes(shop: Shop) -> None:
    host, home, away = shop.world.skep.engine, shop.verify()[0], shop.other_worker()
    host.docker("exec", away.id, "sh", "-c", f"docker volume create {VOLUME}; mount -t tmpfs -o size=2g disk {FOLDER}")
    shop.volume("move", shop.name_of(away))
    with held_at(shop, "first-restore"):
        host.docker("exec", home.id, "dd", "if=/dev/urandom", f"of={FOLDER}/upload", "bs=1M", "count=30")
    with held_at(shop, "backup"):
        used_kib = int(host.docker("exec", away.id, "df", "-k", FOLDER).split()[-4])
        host.docker("exec", away.id, "mount", "-o", f"remount,size={used_kib + 1024}k", FOLDER)
    transfer = ended(shop)
    assert (transfer["state"], transfer["failedStep"], "full" in transfer["error"]) == ("failed", "restore", True)
    host.docker("exec", away.id, "umount", FOLDER)
    host.docker("exec", home.id, "rm", f"{FOLDER}/upload")
    verify_on(shop, home, away)


@pytest.mark.usefixtures("short_deadline")
def test_the_database_returns_while_the_repository_is_cut_off(shop: Shop) -> None:
    home, away = shop.verify()[0], shop.other_worker()
    shop.volume("move", shop.name_of(away))
    with held_at(shop, "restore"):
        assert shop.servers() == []
        assert shop.verify(old_copies=[away])[0] == home
    assert ended(shop)["state"] == "failed"
    verify_on(shop, home, away)


def test_a_restore_gives_a_hung_repository_up_before_its_first_write(shop: Shop) -> None:
    shop.volume("backup", *WAIT)
    home = shop.verify()[0]
    shop.volume("restore", "--yes")
    with held_at(shop, "save"):
        assert shop.servers() == []
        assert shop.verify()[0] == home
        transfer = ended(shop)
    assert (transfer["failedStep"], "has not responded" in transfer["error"]) == ("save", True), transfer
    eventually(lambda: "its restore failed" in shop.world.skep.call("status").stdout, True)


def test_a_wrong_password_stops_nothing(shop: Shop) -> None:
    shop.volume("backup", *WAIT)
    server, before = shop.verify(), backups(shop)
    failed = shop.world.skep.call("volume", "backup", VOLUME, "--to", "mistyped", *WAIT)
    assert (failed.returncode, "password" in failed.stderr) == (1, True)
    assert (shop.verify(), backups(shop)) == (server, before)
