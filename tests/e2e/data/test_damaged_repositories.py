"""A real PostgreSQL keeps every row while its repository loses packs, rots, turns read-only, and is emptied."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.e2e.shop import VOLUME, Shop, shop_fixture  # noqa: F401 - a fixture
from tests.e2e.stacks.test_stacks import WAIT
from tests.e2e.waiting import eventually

pytestmark = [pytest.mark.docker, pytest.mark.slow]

UPLOAD = f"/var/lib/docker/volumes/{VOLUME}/_data/upload"


def fails_at(shop: Shop, error: str, command: str, *arguments: str) -> str:
    """The step at which a transfer fails with this error."""
    done = shop.world.skep.call("volume", command, VOLUME, *arguments, *WAIT)
    assert (done.returncode, error in " ".join(done.stderr.split())) == (1, True), done.stderr
    return str(shop.transfers()[0]["failedStep"])


def await_problem(shop: Shop, text: str) -> None:
    eventually(lambda: text in " ".join(shop.world.skep.call("status").stdout.split()), True, poll_s=1)


@contextmanager
def read_only(folder: Path) -> Iterator[None]:
    subprocess.run(["mount", "--bind", "-o", "ro", folder, folder], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


def test_a_read_only_or_emptied_repository_costs_no_row(shop: Shop) -> None:
    shop.verify()
    skep, folder, saved = shop.world.skep, shop.repository.folder / "shop", shop.back_up()
    server = shop.verify()
    with read_only(folder):
        assert fails_at(shop, "accepts no writes", "restore", "--yes") == "lock"
        assert fails_at(shop, "accepts no writes", "backup") == "first-backup"
        assert shop.verify() == server
        given_up = max(shop.committed)
        with shop.going_back_to(saved):
            shop.volume("restore", "--yes", "--no-save", *WAIT)
    server = shop.verify()
    assert given_up not in shop.rows(server)

    shutil.rmtree(folder)
    assert "has no backup" in skep.call("volume", "restore", VOLUME, "--yes", *WAIT).stderr
    assert ("lost" in skep.call("volume", "ls").stdout.split(), shop.verify()) == (True, server)
    shop.back_up()
    await_problem(shop, "emptied or replaced")
    assert "lost" not in skep.call("volume", "ls").stdout.split()


def test_missing_or_rotten_packs_cost_no_row_and_no_old_copy(shop: Shop, tmp_path: Path) -> None:
    docker, folder = shop.world.skep.engine.docker, shop.repository.folder / "shop"
    home, away = shop.verify()[0], shop.other_worker()
    saved = shop.back_up()
    older, packs = ("--at", shop.transfers()[0]["snapshot"], "--yes"), {*folder.glob("data/*/*")}
    docker("exec", home.id, "dd", "if=/dev/urandom", f"of={UPLOAD}", "bs=1M", "count=8")
    shop.volume("backup", "--while", "running", *WAIT)
    pack = max({*folder.glob("data/*/*")} - packs, key=lambda path: path.stat().st_size)
    whole, server = pack.read_bytes(), shop.verify()

    pack.unlink()
    assert (fails_at(shop, "is damaged", "restore", "--yes"), shop.verify()) == ("read", server)
    await_problem(shop, "backups may be unreadable")
    assert fails_at(shop, "is damaged", "restore", *older) == "first-read-back"

    middle = len(whole) // 2
    pack.write_bytes(whole[:middle] + bytes(64) + whole[middle + 64 :])
    assert fails_at(shop, "add --no-save", "restore", *older) == "first-read-back"
    docker("exec", away.id, "docker", "volume", "create", VOLUME)
    docker("cp", f"{home.id}:{UPLOAD}", str(tmp_path))
    docker("cp", str(tmp_path / "upload"), f"{away.id}:{UPLOAD}")
    assert fails_at(shop, "is damaged", "move", shop.name_of(away)) == "read-back"
    assert docker("exec", away.id, "md5sum", UPLOAD) == docker("exec", home.id, "md5sum", UPLOAD)
    assert shop.verify(old_copies=[away])[0] == home
    docker("exec", away.id, "docker", "volume", "rm", VOLUME)

    pack.write_bytes(whole)
    with shop.going_back_to(saved):
        assert "The replaced data is saved" in shop.volume("restore", *older, *WAIT)
    shop.verify()
