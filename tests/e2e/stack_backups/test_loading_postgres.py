"""The manual's commands that load a table, rows or a dump into PostgreSQL, with faults in the middle of each load."""

from collections.abc import Iterator

import pytest

from tests.e2e.guides import LOAD, commands
from tests.e2e.stack_backups.loading import Fault, User, user_of_a_swarm
from tests.e2e.stack_backups.test_databases import set_id
from tests.e2e.stacks.test_stacks import service
from tests.engines import postgres

pytestmark = [pytest.mark.docker, pytest.mark.slow]

PRICES = """create table prices (id serial primary key, label text);
    insert into prices (label) select md5(n::text) || 'ü' from generate_series(1, 50000) n"""
SUMMARY = "select count(*), md5(string_agg(label, '' order by id)) from {}"


DB = {
    "image": "postgres:17",
    "environment": {"POSTGRES_DB": "shop", "POSTGRES_PASSWORD_FILE": "/run/secrets/db-password"},
    "secrets": ["db-password"],
    "volumes": ["data:/var/lib/postgresql/data"],
    "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "1s", "retries": 200},
    "x-skep": {"database": "postgres"},
}


@pytest.fixture(scope="module")
def user(tmp_path_factory: pytest.TempPathFactory) -> Iterator[User]:
    with user_of_a_swarm(tmp_path_factory.mktemp("home")) as made:
        postgres.build_like_official(made.skep.engine, "postgres:17", 17)
        made.deploy("shop", {"services": {"db": {**DB}, "web": service()}})
        sql(made, "create role app login; create role former login")
        yield made


def sql(user: User, statement: str, database: str = "shop", role: str = "postgres") -> str:
    return user.skep.run("exec", "shop", "db", "--", "psql", "-U", role, database, "-qAtc", statement, text="").strip()


def test_a_table_and_its_rows_return_whole_or_not_at_all(user: User) -> None:
    _, move_table, _ = commands("Get one table back")
    sql(user, PRICES)
    saved = sql(user, SUMMARY.format("prices"))
    user.rescue(user.back_up())

    sql(user, "drop table prices")
    for fault in Fault:
        user.paste_with_fault(move_table, fault)
        assert sql(user, "select to_regclass('prices')") == ""
    user.paste(move_table)
    user.paste(move_table, fails=True)
    assert sql(user, SUMMARY.format("prices")) == saved

    [move_rows] = commands("Deleted rows in PostgreSQL", LOAD)
    sql(user, "delete from prices where id % 2 = 0; insert into prices (label) values ('newer')")
    before = sql(user, SUMMARY.format("prices"))
    for fault in Fault:
        user.paste_with_fault(move_rows, fault)
        assert sql(user, SUMMARY.format("prices")) == before
    user.paste(move_rows)
    assert sql(user, SUMMARY.format("prices where label != 'newer'")) == saved
    assert sql(user, "insert into prices (label) values ('newest') returning id") == "50002"
    user.remove_rescue()


def test_ctrl_c_commits_nothing_even_with_psql(user: User) -> None:
    sql(user, "create table lines (line text)")
    user.file("lines.sql").write_text("insert into lines values ('a line');\n" * 20_000)
    user.paste_with_fault("skep exec shop db -- psql -U postgres -q -1 -f - shop <../lines.sql", Fault.CTRL_C)
    assert sql(user, "select count(*) from lines") == "0"


def dump_of_the_old_server(user: User, options: str, name: str) -> str:
    """Dump a database of another owner, with the table `orders`. Returns a summary of its rows."""
    sql(user, "drop database if exists old")
    sql(user, "create database old owner former")
    sql(user, PRICES.replace("prices", "orders"), "old", "former")
    user.paste(f"skep exec shop db -- pg_dump -U postgres {options} old >../{name}")
    return sql(user, SUMMARY.format("orders"), "old")


def test_an_archive_replaces_the_database_only_if_it_is_whole(user: User) -> None:
    move_in, start, drop_incoming = commands("A PostgreSQL archive", LOAD)
    rows = dump_of_the_old_server(user, "-Fc", "shop.dump")
    sql(user, "drop table if exists orders; create table orders as select 'seed' as label")
    for fault in Fault:
        user.paste_with_fault(move_in, fault)
        assert sql(user, "table orders") == "seed"
        user.paste(drop_incoming)

    user.paste(move_in)
    user.paste(start)
    assert sql(user, SUMMARY.format("orders"), role="app") == rows
    assert sql(user, "insert into orders (label) values ('new') returning id", role="app") == "50001"
    assert sql(user, "table orders", "previous") == "seed"


def test_an_extension_of_the_superuser_is_created_first(user: User) -> None:
    create, load, *_ = commands("A PostgreSQL archive", LOAD)[0].splitlines()
    sql(user, "create database vectors")
    sql(user, "create extension vector; create table orders as select '[1]'::vector", "vectors")
    user.paste("skep exec shop db -- pg_dump -U postgres -Fc vectors >../shop.dump")
    user.paste(f"{create} {load} true", fails=True)
    sql(user, "create extension vector", "incoming")
    user.paste(f"{load.replace('pg_restore', 'pg_restore --no-comments')} true")
    assert sql(user, "table orders", "incoming", "app") == "[1]"


def test_an_sql_file_replaces_the_database_only_if_it_is_whole(user: User) -> None:
    start, _, load, restore = commands("An SQL file", LOAD)
    rows = dump_of_the_old_server(user, "-Ox", "shop.sql")
    user.paste(start.replace("\n", " &&\n", 1))
    user.paste_with_cut_file(load, "shop.sql")
    user.paste_with_fault(load, Fault.CTRL_C)
    user.paste(restore.replace(" ID ", f" {set_id(user.paste(load))} "))
    assert sql(user, SUMMARY.format("orders"), role="app") == rows
    user.remove_rescue()
