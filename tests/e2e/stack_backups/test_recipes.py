"""The scripts of `x-skep.database` on real servers, in plain containers. `test_databases.py` uses a Swarm."""

import pytest
import yaml

from skep.model.app_jobs import AppRole
from skep.model.databases.databases import KNOWN_RECIPES, Contents
from skep.model.restic.restic import Done
from skep.model.stack import ServiceOptions
from skep.planner.stack_backups import recipes
from tests.e2e.stack_backups.conftest import RECIPES as OLD_RECIPES
from tests.e2e.stack_backups.lab import MARIADB, PG17, PG18, SCHEMAS, TIMESCALE, FailedError, Lab, Server
from tests.e2e.waiting import eventually
from tests.engines import mariadb

pytestmark = [pytest.mark.docker, pytest.mark.slow]

OLD_HYPERTABLE = OLD_RECIPES.with_name("dumps-0.5.0") / "hypertable.sql"
OLD_VIEWS = OLD_HYPERTABLE.with_name("views.sql")
"""Dumps by the recipes of 0.5.0. Never regenerate them."""


def old_dump(name: str) -> str:
    """The `dump` of a recipe of 0.4.0."""
    service = yaml.safe_load((OLD_RECIPES / f"{name}.yaml").read_text())["services"]["db"]
    return str(service["x-skep"]["dump"]).replace("$$", "$")


# --- PostgreSQL

SHOP = r"""
create role reports login password 'of-reports';
create role staff;
grant staff to reports;
create table orders (note text);
insert into orders values ('CREATE ROLE "Ad min";'), ('\connect other'), ('größer');
alter table orders owner to reports;
create extension hstore;
alter database postgres set search_path = "$user", 'a b', public;
alter role reports in database postgres set work_mem = '7MB';
revoke connect on database postgres from public;
grant connect on database postgres to staff;
create database "bill ing=|'" encoding 'LATIN1' locale 'C' template template0;
\connect -reuse-previous=on "dbname='bill ing=|\''"
create table bills as select 'é' as sign;
alter database "bill ing=|'" set default_transaction_read_only = on;
"""
INIT = """
create role reports;
create role seeded;
create table seeds as select 1;
grant select on seeds to seeded;
create database template_seeded is_template true;
"""
FACTS = """
select string_agg(note, '/') from orders;
select tableowner from pg_tables where tablename = 'orders';
select extname from pg_extension order by 1;
select rolname, pg_has_role(oid, 'staff', 'member') from pg_roles where rolname !~ '^pg_' order by 1;
select datname, encoding, datistemplate, (select array_agg(a::text order by a::text) from unnest(datacl) a)
    from pg_database order by 1;
select setconfig from pg_db_role_setting order by 1;
"""


@pytest.mark.parametrize(("old", "new"), [(PG17, PG17), (PG17, PG18), (PG18, PG18)])
def test_postgresql_returns_whole_with_the_present_password(lab: Lab, old: str, new: str) -> None:
    login = {"POSTGRES_USER_FILE": "Ad min", "POSTGRES_DB": "shop", "PGUSER": "nobody"}
    live = lab.start(old, POSTGRES_PASSWORD="first $ecret", **login)
    live.sql(SHOP)
    assert live.dump() == Done()
    copy = lab.start(new, INIT, POSTGRES_PASSWORD_FILE="second", **login)
    assert copy.load() == Done((), Contents(2, 2, 4, ("bill ing=|'", "shop")))
    copy.restart()
    assert copy.sql(FACTS) == live.sql(FACTS)
    assert copy.sh("PGPASSWORD=of-reports psql -U reports -d postgres -Atc 'show work_mem'") == "7MB"
    with pytest.raises(FailedError, match="password authentication failed"):
        copy.sh("PGPASSWORD='first $ecret' psql -c ''")


def test_pgvector_and_postgis_return_with_their_template(lab: Lab) -> None:
    init = "create database template_postgis is_template true; create extension postgis;"
    live = lab.start(PG17, init, POSTGRES_PASSWORD="secret")
    live.sql("""
        create extension vector;
        create table places as select '[1,2]'::vector(2) as taste, 'SRID=4326;POINT(9 0)'::geometry as spot;
        create index on places using hnsw (taste vector_l2_ops);
    """)
    assert live.dump() == Done()
    copy = lab.start(PG17, init, POSTGRES_PASSWORD="secret")
    assert copy.load() == Done((), Contents(1, 1, 1, ("postgres",)))
    assert copy.sql("select taste <-> '[1,5]', round(st_x(st_transform(spot, 32632))) from places") == "3|500000"


def test_each_kind_of_object_of_postgresql_returns(lab: Lab) -> None:
    live = lab.start(PG18, POSTGRES_PASSWORD="secret")
    live.sql((SCHEMAS / "postgres.sql").read_text())
    assert live.dump() == Done()
    saved = lab.statements()
    copy = lab.start(PG18, "", "--wal_level=logical", POSTGRES_PASSWORD="secret")
    assert copy.load() == Done((), Contents(1, 6, 5, ("postgres",)))
    assert copy.sql("select * from shop.m0") == "6"
    copy.dump()
    assert lab.statements() == saved


TIMESCALE_INIT = "create extension timescaledb;\n\\connect template1\ncreate extension timescaledb;"
"""As in the vendor's image."""
READINGS = """
create table sensors (id int primary key);
create table readings (at timestamptz, sensor int references sensors, primary key (at, sensor));
select create_hypertable('readings', 'at');
insert into sensors values (1);
insert into readings values ('2020-01-01', 1), ('2021-01-01', 1);
"""


def assert_hypertable_works(server: Server) -> None:
    server.sql("insert into readings values ('2022-01-01', 1)")
    assert server.sql("select count(*) from readings") == "3"
    assert server.sql("select count(*) from show_chunks('readings')") == "3"
    with pytest.raises(FailedError, match="violates foreign key"):
        server.sql("insert into readings values ('2020-01-01', 2)")


@pytest.mark.parametrize("is_foreign", [False, True])
def test_a_hypertable_returns_with_its_foreign_key(lab: Lab, is_foreign: bool) -> None:
    variables = {"POSTGRES_DB": "shop", "POSTGRES_PASSWORD_FILE": "secret", "PGUSER": "postgres"}
    live = lab.start(TIMESCALE, TIMESCALE_INIT, **variables)
    live.sql(READINGS)
    if is_foreign:
        live.run(AppRole.DUMP, old_dump("PostgreSQL"))
    else:
        assert live.dump() == Done()
    copy = lab.start(TIMESCALE, TIMESCALE_INIT, **variables)
    assert copy.load(is_foreign=is_foreign) == Done((), Contents(1, 4, 3, ("shop",)))
    assert_hypertable_works(copy)


def test_a_stored_hypertable_loads_without_background_jobs(lab: Lab) -> None:
    probe = b"""
        SELECT _timescaledb_functions.restart_background_workers();
        SELECT pg_sleep(2);
        CREATE TABLE public.seen AS SELECT count(*) FROM pg_stat_activity
            WHERE datname = 'shop' AND backend_type LIKE 'TimescaleDB%';
    """
    end = b"\n-- skep: end of dump"
    lab.put_dump(OLD_HYPERTABLE.read_bytes().replace(end, probe + end))
    copy = lab.start(TIMESCALE, TIMESCALE_INIT, POSTGRES_DB="shop", POSTGRES_PASSWORD="secret")
    assert copy.load().warnings == ()
    assert copy.sql("select * from seen") == "0"
    copy.restart()
    assert_hypertable_works(copy)
    schedulers = "select count(*) from pg_stat_activity where datname = 'shop' and backend_type like '%Scheduler'"
    eventually(lambda: copy.sql(schedulers), "1")


def test_another_version_of_timescaledb_is_a_warning(lab: Lab) -> None:
    server = lab.start(TIMESCALE, TIMESCALE_INIT, POSTGRES_DB="shop", POSTGRES_PASSWORD="secret")
    server.sql("update _timescaledb_catalog.metadata set value = '2.18.0' where key = 'timescaledb_version'")
    for done in (server.dump(), server.load()):
        assert [warning.rpartition(": ")[2] for warning in done.warnings] == ["shop has 2.18.0"]


def test_postgresql_says_what_it_cannot_save(lab: Lab) -> None:
    live = lab.start(PG18, "", "-p", "5433", SKEP_PORT="5433", POSTGRES_HOST_AUTH_METHOD="trust")
    live.sh("mkdir /tmp/fast && chown postgres /tmp/fast")
    live.sql("""
        alter system set work_mem = '9MB';
        create tablespace fast location '/tmp/fast';
        create table orders tablespace fast as select 1;
    """)
    assert [warning.rpartition(": ")[2] for warning in live.dump().warnings] == ["work_mem", "fast"]
    copy = lab.start(PG18, POSTGRES_HOST_AUTH_METHOD="trust")
    assert copy.load().contents == Contents(1, 1, 1, ("postgres",))
    lab.cut_dump()
    with pytest.raises(FailedError, match="the dump is truncated"):
        copy.load()
    live.sql("create database closed allow_connections false")
    with pytest.raises(FailedError, match="allow no connections: closed"):
        live.dump()


def test_a_load_stops_at_its_first_error_and_a_dump_at_a_wrong_password(lab: Lab) -> None:
    live = lab.start(PG17, "create extension vector", POSTGRES_PASSWORD="secret")
    live.dump()
    with pytest.raises(FailedError, match='extension "vector" is not available'):
        lab.start(PG18, POSTGRES_PASSWORD="secret").load()
    live.sql("alter role postgres password 'other'")
    with pytest.raises(FailedError, match="must be those of the database"):
        live.dump()


def test_the_old_recipes_archive_loads_and_plain_sql_is_refused(lab: Lab) -> None:
    variables = {"POSTGRES_DB": "shop", "POSTGRES_PASSWORD_FILE": "secret", "PGUSER": "postgres"}
    live = lab.start(PG17, "create role reports", **variables)
    live.sql("create table orders as select 1; grant select on orders to reports")
    live.run(AppRole.DUMP, old_dump("PostgreSQL"))
    copy = lab.start(PG18, "create table seeds as select 1", **variables)
    with pytest.raises(FailedError, match='role "reports" does not exist'):  # the archive has no roles
        copy.load(is_foreign=True)
    copy.sql("create role reports")
    assert copy.load(is_foreign=True) == Done((), Contents(1, 1, 1, ("shop",)))
    live.sh("psql -d postgres -c 'create table users as select 1'")
    live.run(AppRole.DUMP, old_dump("PostgreSQL").replace("shop", "postgres"))  # as in that release's tutorial
    assert copy.load(is_foreign=True) == Done((), Contents(2, 2, 2, ("postgres", "shop")))
    live.run(AppRole.DUMP, old_dump("PostgreSQL").replace("-Fc", ""))
    with pytest.raises(FailedError, match="`load`"):
        copy.load(is_foreign=True)


# --- MariaDB

MARIA_SHOP = """
create table shop.orders (note text, raw blob);
insert into shop.orders values ('größer 🙂', x'00ff0d0a'), ('-- skep: end of accounts', null);
create database `bill ``ing`;
create table `bill ``ing`.bills as select 1 as id;
create role staff;
grant select on `bill ``ing`.bills to staff;
create user reports identified by 'of-reports';
grant staff to reports with admin option;
grant select on shop.orders to public;
create user away account lock password expire;
grant proxy on reports to away;
create sequence shop.numbers start with 7;
create trigger shop.stamp before insert on shop.orders for each row set new.note = 'stamped';
set default role staff for reports;
create definer = reports view shop.one as select 1;
create procedure shop.count_orders() select count(*) from shop.orders;
grant execute on procedure shop.count_orders to reports;
create event shop.nightly on schedule every 1 day do select 1;
create user root@'192.0.2.1' identified by 'of-the-office';
set password for app = password('changed');
"""
MARIA_FACTS = """
select note, hex(raw) from shop.orders;
show databases;
select user, host from mysql.global_priv order by 1, 2;
select name from mysql.event;
show grants for reports;
show grants for app;
show grants for away;
show grants for public;
show create user away;
select next_not_cached_value from shop.numbers;
"""


def test_mariadb_returns_whole_and_keeps_its_own_logins_after_a_restart(lab: Lab) -> None:
    variables = {"MARIADB_DATABASE": "shop", "MARIADB_USER": "app", "MARIADB_PASSWORD": "initial"}
    live = lab.start(MARIADB, MYSQL_ROOT_PASSWORD="first $ecret", **variables)
    live.sql(MARIA_SHOP)
    assert live.dump() == Done()
    init = "create database seeds; create user seeded; create role staff; grant select on seeds.* to public;"
    copy = lab.start(MARIADB, init, MARIADB_ROOT_PASSWORD_FILE="second", **variables)
    assert copy.load() == Done((), Contents(2, 2, 3, ("bill `ing", "shop")))
    copy.restart()
    assert sorted(copy.sql(MARIA_FACTS).splitlines()) == sorted(live.sql(MARIA_FACTS).splitlines())
    assert copy.sh("mariadb -u reports -pof-reports -Ne 'select id from `bill ``ing`.bills'") == "1"
    assert copy.sh("mariadb -u app -pchanged -Ne 'call shop.count_orders()'") == "2"
    assert copy.sh(f"command mariadb --defaults-file={mariadb.HEALTH_LOGIN} -h 127.0.0.1 -Ne 'select 1'") == "1"
    with pytest.raises(FailedError, match="Access denied"):
        copy.sh("mariadb '-pfirst $ecret' -e 'select 1'")


MARIA_APP = {"MARIADB_DATABASE": "shop", "MARIADB_USER": "app", "MARIADB_PASSWORD": "of-app"}


def test_a_stored_dump_with_a_view_on_a_view_loads(lab: Lab) -> None:
    lab.put_dump(OLD_VIEWS.read_bytes())
    copy = lab.start(MARIADB, MARIADB_ROOT_PASSWORD="second", **MARIA_APP)
    assert copy.load() == Done((), Contents(1, 1, 1, ("shop",)))
    assert copy.sh("mariadb -u app -pof-app -Ne 'select id from shop.v2'") == "7"


def test_each_kind_of_object_of_mariadb_returns(lab: Lab) -> None:
    live = lab.start(MARIADB, MARIADB_ROOT_PASSWORD="secret", **MARIA_APP)
    schema = (SCHEMAS / "mariadb.sql").read_text()
    live.sql(schema)
    assert live.dump() == Done()
    saved = lab.statements()
    copy = lab.start(MARIADB, schema, MARIADB_ROOT_PASSWORD="secret", **MARIA_APP)
    assert copy.load() == Done((), Contents(2, 6, 6, ("annex", "shop")))
    assert copy.sql("select shop.total(id) from shop.staff2") == "6"
    copy.dump()
    assert lab.statements() == saved


def test_mariadb_says_what_it_cannot_save(lab: Lab) -> None:
    live = lab.start(MARIADB, "", "--port=3307", SKEP_PORT="3307", MARIADB_ROOT_PASSWORD="secret")
    copy = lab.start(MARIADB, "", "--sql-mode=ANSI", MARIADB_ROOT_PASSWORD="secret")
    assert (live.dump(), copy.load()) == (Done(), Done((), Contents(0, 0, 0)))
    live.sql("""
        create database shop;
        create table shop.logs (id int) engine MyISAM;
        create table shop.prices (id int) with system versioning;
        create table shop.gone (id int);
        grant select on shop.gone to reports identified by 'of-reports';
        drop table shop.gone;
    """)
    assert [warning.rpartition(": ")[2] for warning in live.dump().warnings] == ["shop.logs", "shop.prices"]
    [warning] = copy.load().warnings
    assert "shop.gone" in warning
    load = recipes.command_of(AppRole.LOAD, ServiceOptions(), "mariadb/1")
    with pytest.raises(FailedError, match="could not be read to its end"):
        copy.run(AppRole.LOAD, f"sed() {{ return 137; }}\n{load}")
    lab.cut_dump()
    with pytest.raises(FailedError, match="the dump is truncated"):
        copy.load()
    live.sql("set password = password('other')")
    with pytest.raises(FailedError, match="must be that of the database"):
        live.dump()


def test_the_old_recipes_sql_loads_and_the_schema_mysql_is_refused(lab: Lab) -> None:
    variables = {"MARIADB_DATABASE": "shop", "MARIADB_ROOT_PASSWORD_FILE": "secret"}
    live = lab.start(MARIADB, "create table orders as select 1", **variables)
    live.run(AppRole.DUMP, old_dump("MariaDB"))
    copy = lab.start(MARIADB, "create table seeds as select 1", **variables)
    assert copy.load(is_foreign=True) == Done((), Contents(1, 1, 1, ("shop",)))
    live.run(AppRole.DUMP, old_dump("MariaDB").replace("--databases shop", "--all-databases"))
    with pytest.raises(FailedError, match=r"has the schema mysql.*`load`"):
        copy.load(is_foreign=True)


# --- Without skep


def load_by_hand(server: Server) -> None:
    """Run the command that a failed load names. The password is given as if at its prompt."""
    command = KNOWN_RECIPES[server.recipe].by_hand.replace(" -p", " -psecret")
    server.lab.engine.docker("cp", str(server.lab.folder / "dump"), f"{server.id}:/DUMP")
    server.lab.engine.docker("exec", server.id, "sh", "-c", command)


def test_postgresql_loads_by_hand_past_a_missing_extension(lab: Lab) -> None:
    lab.put_dump(OLD_HYPERTABLE.read_bytes().replace(b"CREATE TABLE", b"CREATE EXTENSION vector; CREATE TABLE", 1))
    variables = {"POSTGRES_DB": "shop", "POSTGRES_PASSWORD": "secret"}
    failed = lab.start(TIMESCALE, TIMESCALE_INIT, **variables)
    with pytest.raises(FailedError, match='extension "vector" is not available'):
        failed.load()
    assert failed.sql("show timescaledb.restoring") == "off"
    server = lab.start(TIMESCALE, TIMESCALE_INIT, **variables)
    load_by_hand(server)
    assert_hypertable_works(server)


def test_mariadb_loads_by_hand_past_a_missing_plugin(lab: Lab) -> None:
    live = lab.start(MARIADB, MARIADB_ROOT_PASSWORD="first", **MARIA_APP)
    live.sql("""
        use shop;
        create sequence numbers start with 7;
        create table orders (id int default nextval(numbers));
        insert into orders values ();
        create definer = app view v1 as select * from orders;
        create definer = app view v2 as select * from v1;
        create user reports;
        grant select on v2 to reports;
    """)
    live.dump()
    lab.put_dump(b"CREATE USER odd IDENTIFIED VIA missing;\n" + (lab.folder / "dump").read_bytes())
    with pytest.raises(FailedError, match="Plugin 'missing' is not loaded"):
        lab.start(MARIADB, MARIADB_ROOT_PASSWORD="secret").load()
    server = lab.start(MARIADB, MARIADB_ROOT_PASSWORD="secret")
    load_by_hand(server)
    assert server.sh("mariadb -u reports --password= -Ne 'select id from shop.v2'") == "7"


def test_the_commands_of_a_download_load_a_dump_of_mariadb(lab: Lab) -> None:
    live = lab.start(MARIADB, MARIADB_ROOT_PASSWORD="first", **MARIA_APP)
    live.sql(MARIA_SHOP)
    live.dump()
    query = "first -Ne 'select id from `bill ``ing`.bills; show grants for reports'"
    done = lab.load_download(live, query)
    assert (done.returncode, "\n1\n" in done.stdout, "count_orders" in done.stdout) == (0, True, True), done.stderr
    lab.require_failed_download(live, query)


def test_the_commands_of_a_download_load_a_dump_of_postgresql(lab: Lab) -> None:
    live = lab.start(PG17, POSTGRES_PASSWORD="secret")
    live.sql(SHOP)
    live.dump()
    query = " -Atc 'select count(*) from orders'"
    done = lab.load_download(live, query)
    assert (done.returncode, done.stdout.endswith("\n3\n"), done.stderr) == (0, True, ""), done.stderr
    lab.require_failed_download(live, query)
