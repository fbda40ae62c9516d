"""One table and one file come back from a copy of a stack, while the stack itself runs on."""

import json

import pytest

from tests.e2e.stack_backups.conftest import Swarm
from tests.e2e.stacks.test_stacks import service

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def test_a_table_and_a_file_come_back_from_a_copy(swarm: Swarm) -> None:
    skep = swarm.skep
    shop = swarm.recipe("shop")
    copy = swarm.recipe("copy")
    for stack in (shop, copy):
        stack.services["web"] = service() | {"volumes": ["uploads:/uploads"]}
        stack.objects["volumes"]["uploads"] = {}
        stack.services["db"]["x-skep"] = {"database": "postgres"}
    shop.objects["volumes"]["uploads"] = {"name": "pictures"}
    (copy.folder / "db-password").write_text("another-password")
    shop.deploy()
    swarm.sql(
        "shop", "CREATE TABLE orders AS SELECT 1 AS id; CREATE TABLE prices AS SELECT generate_series(1, 3) AS id"
    )
    shop.exec("web", "sh", "-c", "echo first >/uploads/a")
    skep.run("stack", "backup", "shop", "--wait")
    swarm.sql("shop", "DROP TABLE prices; INSERT INTO orders VALUES (2)")
    shop.exec("web", "mv", "/uploads/a", "/uploads/b")
    tasks = shop.tasks()

    def history() -> list[str]:
        """The IDs of the source's sets and transfers, without the drill that follows a recipe's first set."""
        listed = json.loads(skep.run("stack", "backups", "shop", "-o", "json"))
        return [found["id"] for found in (*listed["sets"], *listed["transfers"]) if found.get("kind") != "drill"]

    before = history()

    print(copy.deploy())
    restored = skep.run("stack", "restore", "copy", "--stack", "shop", "--no-save", "--yes", "--wait")
    print(restored)
    assert "Stack copy is restored from stack shop's backup" in restored
    table = copy.exec("db", "pg_dump", "--table", "prices", "shop")
    print(skep.run("exec", "shop_db", "--", "psql", "-1", "-v", "ON_ERROR_STOP=1", "-f", "-", "shop", text=table))
    assert swarm.sql("shop", "SELECT (SELECT count(*) FROM prices), count(*) FROM orders") == "3|2"
    assert copy.exec("web", "cat", "/uploads/a").strip() == "first"
    assert shop.exec("web", "ls", "/uploads").split() == ["b"]
    assert (shop.tasks(), history()) == (tasks, before)
    assert "skep knows no backup of stack copy" in skep.run("stack", "backups", "copy")

    shop.remove()
    listed = skep.run("stack", "backups", "shop")
    print(listed)
    assert "stack shop does not exist" in listed
    swarm.sql("copy", "DROP TABLE prices")
    print(skep.run("stack", "restore", "copy", "--stack", "shop", "--yes", "--wait"))
    assert swarm.sql("copy", "SELECT count(*) FROM prices") == "3"
    copy.remove()
    for volume in ("copy_data", "copy_uploads"):
        print(skep.run("volume", "rm", volume, "--yes"))
    assert not swarm.remains()
