"""`x-skep.database` on a Swarm: whole servers survive a drill, a restore and a restart, and old sets still load."""

import re

import pytest

from tests.e2e import guides
from tests.e2e.stack_backups.conftest import PASSWORD, POSTGRES, Swarm
from tests.e2e.stack_backups.test_dumps import run
from tests.e2e.stacks.test_stacks import Stack
from tests.e2e.waiting import eventually
from tests.engines import mariadb, mysql, postgres

pytestmark = [pytest.mark.docker, pytest.mark.slow]

STACK_FILES = (guides.ROOT / "docs/reference/stack-files.md").read_text()
NEW_PASSWORD = "xT4-after-the-change"
SERVER = (
    "create role reports login password 'first'",
    "alter role reports password 'changed'",
    "create extension hstore",
    "create table orders as select 'a=>1'::hstore as tags",
    "alter table orders owner to reports",
    "create database billing",
)
"""The statements that give a PostgreSQL all that a dump of one database lacks."""


def load_image(swarm: Swarm, image: str) -> str:
    swarm.groups = swarm.groups.replace(POSTGRES, f"{POSTGRES}, {image}")
    swarm.skep.apply(swarm.groups)
    return image


def switch(stack: Stack, database: str) -> None:
    """Replace the commands of 0.4.0 by the line, which must restart nothing."""
    tasks = stack.tasks("running")
    stack.services["db"]["x-skep"] = {"database": database}
    stack.deploy()
    assert stack.tasks("running") == tasks


def change_password(stack: Stack) -> None:
    """Give the service the password that the database already has. It also loses its health check."""
    (stack.folder / "db-password").write_text(NEW_PASSWORD)
    del stack.services["db"]["healthcheck"]
    stack.deploy()


def set_id(said: str) -> str:
    return str(re.findall(r"as backup (\w+)", said)[0])


def answer(swarm: Swarm, service: str, script: str) -> str:
    """The output of a script in the service's container, also if it fails, as while the server starts."""
    return swarm.exec(service, "sh", "-c", f"{{ {script}; }} 2>&1 || true")


@pytest.mark.parametrize("major", [17, 18])
def test_postgresql_survives_a_drill_a_restore_and_a_restart(swarm: Swarm, major: int) -> None:
    name = f"pg{major}"
    image = load_image(swarm, postgres.build_like_official(swarm.skep.engine, f"skep/postgres:{major}", major))
    stack = swarm.recipe(name, image=image)
    stack.services["db"]["volumes"] = [f"data:{postgres.data_mount(major)}"]
    stack.deploy()
    swarm.sql(name, "create table orders as select generate_series(1, 7)")
    old_set = set_id(run(swarm, "backup", name))
    switch(stack, "postgres")
    assert "has 1 database (shop), 1 table and 7 rows" in run(swarm, "restore", name, "--at", old_set, "--yes")

    for statement in ("drop table orders", *SERVER, "alter system set work_mem = '9MB'"):
        swarm.sql(name, statement)
    swarm.exec(f"{name}_db", "psql", "-d", "billing", "-c", "create table bills as select generate_series(1, 2)")
    assert "settings of ALTER SYSTEM are not saved" in run(swarm, "backup", name)
    swarm.sql(name, f"alter role postgres password '{NEW_PASSWORD}'")
    change_password(stack)
    drill = run(swarm, "drill", name)
    assert f"The dump of {name}_db has 2 databases (billing, shop), 2 tables and 3 rows." in drill
    assert "verified" not in drill

    for statement in ("drop database billing", "drop table orders", "drop role reports"):
        swarm.sql(name, statement)
    stack.services["db"]["x-skep"]["verify"] = "psql -c 'select from orders'"
    stack.deploy()
    run(swarm, "restore", name, "--yes")
    swarm.skep.run("workload", "restart", f"{name}_db")
    swarm.skep.run("wait", f"workload/{name}_db")
    script = f"""export PGHOST=$(hostname)
        PGPASSWORD=changed psql -U reports -d shop -Atc "select tags -> 'a' from orders" &&
        PGPASSWORD={NEW_PASSWORD} psql -d billing -Atc 'select count(*) from bills'"""
    eventually(lambda: answer(swarm, f"{name}_db", script).split(), ["1", "2"])


def test_mariadb_survives_a_drill_a_restore_and_a_restart(swarm: Swarm) -> None:
    def sql(statements: str, password: str = PASSWORD) -> str:
        return swarm.exec("whole_db", "mariadb", f"-p{password}", "shop", "-Ne", statements)

    image = load_image(swarm, mariadb.build_like_official(swarm.skep.engine, "skep/mariadb:11"))
    stack = swarm.recipe("whole", "MariaDB", image)
    stack.deploy()
    sql("create table orders as select 1 as id")
    old_set = set_id(run(swarm, "backup", "whole"))
    switch(stack, "mariadb")
    assert "has 1 database (shop), 1 table and 1 row" in run(swarm, "drill", "whole", "--at", old_set)

    sql("""create database billing; create table billing.bills as select 2 as id;
        grant select on billing.bills to reports identified by 'first';
        set password for reports = password('changed')""")
    run(swarm, "backup", "whole")
    sql(f"alter user root@'%' identified by '{NEW_PASSWORD}', root@localhost identified by '{NEW_PASSWORD}'")
    stack.services["db"]["x-skep"]["verify"] = "mariadb shop -e 'select 1 from orders'"
    change_password(stack)
    drill = run(swarm, "drill", "whole")
    assert "has 2 databases (billing, shop), 2 tables and 2 rows" in drill
    assert "verified" in drill

    sql("drop database billing; drop user reports", NEW_PASSWORD)
    run(swarm, "restore", "whole", "--yes")
    swarm.skep.run("workload", "restart", "whole_db")
    swarm.skep.run("wait", "workload/whole_db")
    script = f"""mariadb -u reports -pchanged -Ne 'select id from billing.bills' &&
        mariadb -h $(hostname) -p{NEW_PASSWORD} -Ne 'select id from shop.orders' &&
        mariadb --defaults-file={mariadb.HEALTH_LOGIN} -Ne 'select 3'"""
    eventually(lambda: answer(swarm, "whole_db", script).split(), ["2", "1", "3"])


def test_mysql_without_roots_password_fails_until_it_sees_all_and_then_restores(swarm: Swarm) -> None:
    def sql(statements: str) -> str:
        return answer(swarm, "blog_db", f'MYSQL_PWD={PASSWORD} mysql -h $(hostname) -u app shop -Ne "{statements}"')

    image = load_image(swarm, mysql.build_like_official(swarm.skep.engine, "skep/mysql:8.4"))
    stack = swarm.recipe("blog", "MariaDB", image)
    login = {"MYSQL_USER": "app", "MYSQL_PASSWORD_FILE": "/run/secrets/db-password", "MYSQL_RANDOM_ROOT_PASSWORD": "1"}
    stack.services["db"] |= {
        "environment": {"MYSQL_DATABASE": "shop", **login},
        "configs": [{"source": "init", "target": "/docker-entrypoint-initdb.d/init.sql"}],
        "healthcheck": {"test": "mysqladmin -h 127.0.0.1 ping", "interval": "2s", "start_period": "5m"},
        "x-skep": {"database": "mysql", "verify": "mysql shop -e 'select 1 from orders'"},
    }
    stack.objects["configs"] = {"init": {"file": "init.sql"}}
    (stack.folder / "init.sql").write_text("""
        create database billing;
        create table orders (id int);
        create trigger twice before insert on orders for each row set new.id = 2 * new.id;
    """)
    stack.deploy()
    sql("insert into orders values (1)")
    assert "on which MYSQL_USER lacks rights: billing." in run(swarm, "backup", "blog", code=1)

    [set_root] = re.findall(r"```sql\n(.*?)```", guides.section("MySQL without root's password", STACK_FILES), re.S)
    (stack.folder / "set-root").write_text(set_root.replace("NEW PASSWORD", NEW_PASSWORD))
    stack.objects["secrets"]["set-root"] = {"file": "set-root"}
    stack.services["db"] |= {"command": "--init-file=/run/secrets/set-root", "secrets": ["db-password", "set-root"]}
    stack.deploy()
    swarm.exec("blog_db", "mysql", f"-p{NEW_PASSWORD}", "-e", "GRANT ALL ON `billing`.* TO 'app'@'%'")
    del stack.services["db"]["command"]
    stack.deploy()
    sql("create table billing.bills as select 3 as id")
    run(swarm, "backup", "blog")

    sql("drop table orders, billing.bills")
    restore = run(swarm, "restore", "blog", "--yes")
    assert "has no account but MYSQL_USER" in restore
    assert "has 2 databases (billing, shop), 2 tables and 2 rows" in restore
    rows = "select id from orders; select id from billing.bills"
    eventually(lambda: sql(rows).split(), ["2", "3"])
    assert sql(f"insert into orders values (2); {rows}").split() == ["2", "4", "3"]
    assert "Access denied" in answer(swarm, "blog_db", f"mysql -h $(hostname) -p{PASSWORD} -e 'select 1'")
