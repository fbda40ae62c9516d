"""The scripts of `database: mysql` on real servers, in plain containers. `test_databases.py` uses a Swarm."""

import time

import pytest

from skep.model.app_jobs import AppRole
from skep.model.databases.databases import Contents
from skep.model.restic.restic import Done
from skep.model.stack import ServiceOptions
from skep.planner.stack_backups import recipes
from tests.e2e.stack_backups.lab import MYSQL, MYSQLDUMP_9_7, SCHEMAS, FailedError, Lab, Server
from tests.e2e.waiting import eventually

pytestmark = [pytest.mark.docker, pytest.mark.slow]

APP = {"MYSQL_DATABASE": "shop", "MYSQL_USER": "app", "MYSQL_PASSWORD": "of-app"}
ROOT = {**APP, "MYSQL_ROOT_PASSWORD": "first $ecret"}
RANDOM = {**APP, "MYSQL_RANDOM_ROOT_PASSWORD": "1"}
"""As in WordPress's Compose file."""

SCHEMA = (SCHEMAS / "mysql.sql").read_text()
FACTS = """
use shop;
select replace(note, char(13), "<CR>"), hex(raw), size, twice, hidden from orders;
select a, hex(b), c + 0, d, st_astext(e), f, hex(g) from kinds;
select * from v0;
call count_orders();
insert into years values (1);
select * from years order by 1;
select event_name, status from information_schema.events;
"""
SEEN = [
    "größer 🙂\t00FF0D0A1A5C27\t13\t26\t5",
    "-- skep: end of accounts<CR>\\nUSE `other`;\tNULL\t38\t76\t5",
    '{"a": "🙂"}\t00FE00\t5\tx,y\tPOINT(1 2)\t2020-01-02 03:04:05.678000\tE9',
    *("2", "4", "2", "3", "1999", "2001", "nightly\tENABLED"),
]


def as_root(server: Server, statements: str) -> str:
    """Run SQL with the random password that the first start has logged."""
    log = server.lab.engine.docker("logs", server.id)
    password = log.partition("GENERATED ROOT PASSWORD: ")[2].split()[0]
    return server.sh(f"MYSQL_PWD={password} mysql -u root -N <<'END'\n{statements}\nEND")


@pytest.mark.parametrize("version", ["8.0", "8.4", "9.6"])
@pytest.mark.parametrize("variables", [ROOT, RANDOM], ids=["root", "user"])
def test_each_kind_of_object_returns(lab: Lab, version: str, variables: dict[str, str]) -> None:
    options = ("--gtid-mode=ON", "--enforce-gtid-consistency=ON")
    live = lab.start(MYSQL[version], SCHEMA, *options, **variables)
    assert live.dump() == Done()
    saved = lab.statements()
    copy = lab.start_copy(MYSQL[version], "create database seeds; create table seeds (id int);", *options, **variables)
    loaded = copy.load()
    assert loaded.contents == Contents(1, 5, 5, ("shop",))
    lost_definers = [] if variables is ROOT else ["narrow@%"]
    assert [warning.rpartition(": ")[2] for warning in loaded.warnings] == lost_definers
    copy.restart()
    copy.dump()
    assert lab.statements() == saved
    assert copy.sh(f"MYSQL_PWD=of-app mysql -u app -N <<'END'{FACTS}END") == "\n".join(SEEN)


ACCOUNTS = """
create database `bill ``ing`;
create table `bill ``ing`.bills as select 1 as id;
create role staff;
grant select on `bill ``ing`.bills to staff;
create user reports identified by 'of-reports' comment 'it''s \\\\ theirs';
grant staff to reports with admin option;
set default role staff to reports;
create user `a w``ay` account lock password expire;
create user admin;
grant all on *.* to admin;
create user root@'127.0.0.9' identified by 'of-the-office';
create definer = gone procedure shop.orphan() select 1;
set password for app = 'changed';
"""
ACCOUNT_FACTS = """
set print_identified_with_as_hex = 1;
select user, host from mysql.user order by 1, 2;
show create user reports;
show create user `a w``ay`;
show grants for reports;
show grants for app;
"""


@pytest.mark.parametrize(("old", "new"), [("8.0", "8.4"), ("8.4", "9.6")])
def test_accounts_return_in_a_newer_version_and_root_keeps_its_password(lab: Lab, old: str, new: str) -> None:
    live = lab.start(MYSQL[old], ACCOUNTS, **ROOT)
    assert live.dump() == Done()
    init = "create user seeded; create role staff;"
    copy = lab.start_copy(MYSQL[new], init, **APP, MYSQL_ROOT_PASSWORD_FILE="second", MYSQL_ONETIME_PASSWORD="1")
    assert copy.load() == Done((), Contents(2, 1, 1, ("bill `ing", "shop")))
    copy.restart()
    assert copy.sql(ACCOUNT_FACTS) == live.sql(ACCOUNT_FACTS)
    assert copy.sh("MYSQL_PWD=of-reports mysql -u reports -Ne 'select id from `bill ``ing`.bills'") == "1"
    assert copy.sh("MYSQL_PWD=changed mysql -u app -Ne 'select 2'") == "2"
    with pytest.raises(FailedError, match="Access denied"):
        copy.sh("mysql '-pfirst $ecret' -e 'select 1'")


def test_a_hidden_database_fails_the_dump_until_its_advice_is_followed(lab: Lab) -> None:
    variables = {"MYSQL_DATABASE": "my_shop-1", "MYSQL_USER_FILE": "app", "MYSQL_PASSWORD_FILE": "of-app"}
    variables |= {"MYSQL_RANDOM_ROOT_PASSWORD": "yes", "MYSQL_ROOT_PASSWORD": "ignored", "MYSQL_ROOT_HOST": "%"}
    hidden = ("con", "größe", "my_shop.1", "partly", "日本")
    init = "".join(f"create database `{name}`; create table `{name}`.t as select 1;" for name in hidden)
    live = lab.start(MYSQL["8.4"], f"set names utf8mb4; {init} grant select on partly.* to app;", **variables)
    live.sh("mkdir /var/lib/mysql/lost+found /var/lib/mysql/.cache")
    with pytest.raises(
        FailedError, match=r"lacks rights: 日本, con, gr@1i@1je, my_shop\.1, partly. As root, run GRANT"
    ):
        live.dump()
    with pytest.raises(FailedError, match="cannot list the databases in /var/lib/mysql/"):
        live.run(AppRole.DUMP, recipes.command_of(AppRole.DUMP, ServiceOptions(), live.recipe))

    as_root(live, "".join(f"GRANT ALL ON `{name}`.* TO 'app'@'%';" for name in hidden))
    as_root(live, "create procedure partly.of_root() select 1; create view con.v as select * from partly.t")
    with pytest.raises(FailedError, match=r"run GRANT SHOW_ROUTINE ON \*.\* TO that account"):
        live.dump()
    as_root(live, "GRANT SHOW_ROUTINE ON *.* TO 'app'@'%'")
    assert live.dump() == Done()

    copy = lab.start_copy(MYSQL["8.4"], **variables)
    assert copy.load().contents == Contents(6, 5, 5, ("con", "größe", "my_shop-1", "my_shop.1", "partly", "日本"))
    copy.restart()
    assert copy.dump() == Done()  # the account has its grants again
    for host in ("$SKEP_HOST", "localhost"):
        with pytest.raises(FailedError, match="Access denied"):
            copy.sh(f"command mysql -h {host} -u root -pof-app -e 'select 1'")


@pytest.mark.parametrize("variables", [ROOT, RANDOM], ids=["root", "user"])
def test_events_rest_in_the_copy_and_run_after_its_restart(lab: Lab, variables: dict[str, str]) -> None:
    init = """
        create table ticks (id int);
        create event tick on schedule every 1 second do insert into ticks values (1);
        alter user app identified with mysql_native_password by 'of-app';
    """
    lab.start(MYSQL["8.0"], init, **variables).dump()
    copy = lab.start_copy(MYSQL["8.0"], **variables)
    contents = copy.load().contents
    assert contents

    def ticks() -> int:
        return int(copy.sql("select count(*) from shop.ticks"))

    time.sleep(2)  # two of the event's periods
    assert ticks() == contents.rows
    copy.restart()
    eventually(lambda: ticks() > contents.rows, True)
    assert "'mysql_native_password'" in copy.sh("mysql -u app -pof-app -Ne 'show create user current_user()'")


def test_mysql_says_what_it_cannot_save(lab: Lab) -> None:
    live = lab.start(MYSQL["9.6"], "", "--port=3307", SKEP_PORT="3307", MYSQL_ALLOW_EMPTY_PASSWORD="yes")
    copy = lab.start_copy(MYSQL["9.6"], "", "--sql-mode=ANSI", "--event-scheduler=DISABLED", **RANDOM)
    assert live.dump() == Done()
    live.sql("""
        create database shop;
        create table shop.logs (id int) engine MyISAM;
        create table shop.tastes (taste vector(2));
        insert into shop.tastes values (string_to_vector('[1,2]'));
        create table shop.gone (id int);
        create user app identified by 'of-app';
        grant select on shop.gone to app;
        grant select on shop.tastes to app;
        drop table shop.gone;
        set persist max_connections = 99;
    """)
    assert [warning.rpartition(": ")[2] for warning in live.dump().warnings] == ["max_connections", "shop.logs"]
    whole = (lab.folder / "dump").read_bytes()
    load = recipes.command_of(AppRole.LOAD, ServiceOptions(), live.recipe)
    with pytest.raises(FailedError, match="could not be read to its end"):
        copy.run(AppRole.LOAD, f"cat() {{ head -n 30; return 137; }}\n{load}")
    lab.cut_dump()
    with pytest.raises(FailedError, match="the dump is truncated"):
        copy.load(live.recipe)
    lab.put_dump(whole)
    [warning] = copy.load(live.recipe).warnings
    assert "shop.gone" in warning
    assert copy.sql("select vector_to_string(taste) from shop.tastes") == "[1.00000e+00,2.00000e+00]"

    dump = recipes.command_of(AppRole.DUMP, ServiceOptions(), live.recipe)
    with pytest.raises(FailedError, match="has not finished its dump"):
        live.run(AppRole.DUMP, f'command() {{ [ $1 = mysqldump ] || env "$@"; }}\n{dump}')
    live.sql("set password = 'other'")
    with pytest.raises(FailedError, match="must be that of the database"):
        live.dump()


@pytest.mark.parametrize("variables", [ROOT, RANDOM], ids=["root", "user"])
def test_the_commands_of_a_download_load_a_dump(lab: Lab, variables: dict[str, str]) -> None:
    init = """
        set names utf8mb4;
        create table orders as select 'größer 🙂' as note;
        create definer = app view v1 as select * from orders;
        create definer = app view v2 as select * from v1;
    """
    live = lab.start(MYSQL["8.4"], init + (ACCOUNTS if variables is ROOT else ""), **variables)
    live.dump()
    query = " -Ne 'select note from shop.v2 limit 1; select @@event_scheduler'"
    done = lab.load_download(live, query)
    assert (done.returncode, done.stdout.endswith("\ngrößer 🙂\nOFF\n")) == (0, True), done.stderr
    lab.require_failed_download(live, query)


@pytest.mark.parametrize("variables", [ROOT, RANDOM], ids=["root", "user"])
def test_the_dump_of_9_7_has_no_error_about_masking_policies(lab: Lab, variables: dict[str, str]) -> None:
    live = lab.start(MYSQLDUMP_9_7, SCHEMA, **variables)
    assert "Ver 9.7" in live.sh("mysqldump --version")
    assert live.dump() == Done()
    assert lab.start_copy(MYSQLDUMP_9_7, **variables).load().contents == Contents(1, 5, 5, ("shop",))
