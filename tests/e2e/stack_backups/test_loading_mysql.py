"""The manual's commands that load a table, rows or a dump into MySQL and MariaDB, with faults in each load."""

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from tests.e2e.guides import LOAD, commands
from tests.e2e.stack_backups.loading import Fault, User, user_of_a_swarm
from tests.e2e.stack_backups.test_databases import set_id
from tests.engines import mariadb, mysql

pytestmark = [pytest.mark.docker, pytest.mark.slow]

DIGITS = "(select 0 d " + " ".join(f"union select {digit}" for digit in range(1, 10)) + ")"
PRICES = f"""create table prices (id int auto_increment primary key, label text, data blob) charset utf8mb4;
    insert into prices (label, data) select concat(repeat(uuid(), 9), '🐝'), unhex('00ff0a')
    from {DIGITS} a, {DIGITS} b, {DIGITS} c, {DIGITS} d"""
"""Its dump has several statements of 1 MB."""
SUMMARY = "select count(*), sum(crc32(concat(id, hex(label), hex(data)))) from {}"


@dataclass
class Shop:
    """The stack `shop`. On MySQL, nobody knows its root's password."""

    user: User
    is_mariadb: bool

    def adapted(self, text: str) -> str:
        """A text of the manual, with the changes that it names for MariaDB."""
        if not self.is_mariadb:
            return text
        text = text.replace("mysqldump", "mariadb-dump").replace("--set-gtid-purged=OFF", "")
        return re.sub(r"(?<!/)\bmysql\b", "mariadb", text.replace(":8.4", ":11.8"))

    def prepared(self, block: str) -> str:
        [prepare] = commands("MySQL and MariaDB", LOAD)
        return self.adapted(prepare + block)

    def blocks(self, heading: str) -> list[str]:
        return [self.prepared(block) for block in commands(heading, LOAD)]

    def sql(self, statement: str) -> str:
        """Run a statement as the application."""
        login = ("-ushop", f"-p{(self.user.folder / 'db-password').read_text()}")
        client = (self.adapted("mysql"), *login, "--default-character-set=utf8mb4", "shop", "-Ne", statement)
        return self.user.skep.run("exec", "shop", "db", "--", *client, text="").strip()

    def rescue_sql(self, statement: str) -> str:
        """Run a statement as root in the rescue."""
        client = f"in_rescue mysql --default-character-set=utf8mb4 shop -Ne {shlex.quote(statement)}"
        return self.user.paste(self.prepared(client)).strip()


@pytest.fixture(scope="module", params=["mysql", "mariadb"])
def shop(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    with user_of_a_swarm(tmp_path_factory.mktemp("home")) as user:
        made = Shop(user, request.param == "mariadb")
        variables = {"MYSQL_DATABASE": "shop", "MYSQL_USER": "shop", "MYSQL_PASSWORD_FILE": "/run/secrets/db-password"}
        root = {"MYSQL_ROOT_PASSWORD": "kV9-of-root"} if made.is_mariadb else {"MYSQL_RANDOM_ROOT_PASSWORD": "1"}
        image = made.adapted("mysql:8.4")
        db = {
            "image": image,
            "environment": variables | root,
            "secrets": ["db-password"],
            "volumes": ["data:/var/lib/mysql"],
            "healthcheck": {"test": "nc 127.0.0.1 3306 </dev/null", "interval": "1s", "retries": 300},
            "x-skep": {"database": request.param},
        }
        (mariadb if made.is_mariadb else mysql).build_like_official(user.skep.engine, image)
        user.deploy("shop", {"services": {"db": db}})
        made.sql(PRICES)
        user.rescue(user.back_up())
        yield made


def test_rows_and_a_table_return_whole_or_not_at_all(shop: Shop) -> None:
    user = shop.user
    saved = shop.sql(SUMMARY.format("prices"))
    dump, load = shop.blocks("Deleted rows in MySQL")
    shop.sql("delete from prices where id between 7 and 8999")
    before = shop.sql(SUMMARY.format("prices"))
    user.paste(dump.replace("id = 7", "id between 7 and 9000"))
    assert "Duplicate entry" in user.paste(load, fails=True)
    user.paste(dump.replace("id = 7", "id between 7 and 8999"))
    user.paste_with_cut_file(load, "rows.sql")
    user.paste_with_fault(load, Fault.CTRL_C)
    user.paste_with_fault(load, Fault.CRASH)
    assert shop.sql(SUMMARY.format("prices")) == before
    user.paste(load)
    assert shop.sql(SUMMARY.format("prices")) == saved

    dump, load = shop.blocks("A dropped table in MySQL")
    shop.sql("drop table prices")
    user.paste(dump)
    user.paste_with_cut_file(load, "prices.sql")
    user.paste_with_fault(load, Fault.CTRL_C)
    user.paste_with_fault(load, Fault.CRASH)
    assert shop.sql("show tables like 'prices'") == ""
    user.paste(load)
    assert (shop.sql("show tables"), shop.sql(SUMMARY.format("prices"))) == ("prices", saved)


def test_an_sql_file_replaces_the_database_only_if_it_is_whole(shop: Shop) -> None:
    user = shop.user
    old_server = f"""{PRICES.replace("prices", "orders")}; create user former; grant all on shop.* to former;
        create definer = former view few as select id from orders limit 2;
        create definer = former trigger marks before insert on orders for each row set new.label = 'marked';
        create definer = former function seven() returns int deterministic return 7;
        drop table if exists prices, prices_incoming"""
    shop.rescue_sql(old_server)
    rows = shop.rescue_sql(SUMMARY.format("orders"))
    [dump] = re.findall(r"`(mysqldump [^`]* shop)`", LOAD)
    user.paste(shop.prepared(f"in_rescue {dump} >../shop.sql"))
    user.remove_rescue()

    start, load, _, restore = shop.blocks("An SQL file")
    user.paste(start)
    user.paste_with_cut_file(load, "shop.sql")
    user.paste_with_fault(load, Fault.CTRL_C)
    assert shop.sql("show tables") == "prices"
    user.paste(restore.replace(" ID ", f" {set_id(user.paste(load))} "))
    assert shop.sql(SUMMARY.format("orders")) == rows
    uses = "insert into orders () values (); select label, seven() from orders where id = last_insert_id()"
    assert shop.sql(f"{uses}; select * from few").split() == ["marked", "7", "1", "2"]
    for way in ("", "-h 127.0.0.1"):
        as_root = f"skep exec -e MYSQL_PWD shop db -- mysql {way} -e 'select 1'"
        assert "Access denied" in user.paste(shop.prepared(as_root), fails=True)
    user.back_up()
