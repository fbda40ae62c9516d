"""A database's password changes only in the order of the guide: first in the server, and then in the stack."""

import re
import subprocess
from dataclasses import replace

import pytest

from skep.model.spec import Mount, WorkloadSpec
from skep.planner.volumes.database_logins import ACCEPTED, LoginChange, login_changes
from tests.e2e.stack_backups.conftest import PASSWORD, Swarm
from tests.e2e.stack_backups.lab import MARIADB, MYSQL, PG17, Lab, Server
from tests.e2e.stack_backups.test_dumps import run

pytestmark = [pytest.mark.docker, pytest.mark.slow]

NEW = 'n3w $x "y'
OF_USER = {"MYSQL_ROOT_PASSWORD": "root", "MYSQL_USER": "ann", "MYSQL_PASSWORD": "old", "MYSQL_DATABASE": "shop"}


def statement_in(advice: str, password: str) -> str:
    [statement] = {*re.findall(r"statement `([^`]+)`", advice)}
    return str(statement).replace("'PASSWORD'", f"'{password}'").replace("'USER'", "'ann'")


def is_accepted(server: Server, change: LoginChange) -> bool:
    assert change.login
    env = (f"--env={variable}" for variable in change.login.env)
    words = ["docker", "-H", server.lab.engine.endpoint, "exec", *env, server.id, *change.login.command]
    return subprocess.run(words, capture_output=True, text=True, check=False).stdout.split() == [ACCEPTED]


@pytest.mark.parametrize(
    ("image", "variables", "changed"),
    [
        (PG17, {"POSTGRES_PASSWORD": "old", "POSTGRES_USER": "ann"}, "POSTGRES_PASSWORD"),
        (MARIADB, {"MARIADB_ROOT_PASSWORD": "old"}, "MARIADB_ROOT_PASSWORD"),
        (MARIADB, OF_USER, "MYSQL_PASSWORD"),
        (MYSQL["8.4"], OF_USER, "MYSQL_ROOT_PASSWORD"),
        (MYSQL["8.4"], OF_USER, "MYSQL_PASSWORD"),
    ],
)
def test_the_printed_statement_makes_the_login_pass(
    lab: Lab, image: str, variables: dict[str, str], changed: str
) -> None:
    server = lab.start(image, **variables)
    data = Mount(type="volume", source="data", target="/var/lib/postgresql" if image == PG17 else "/var/lib/mysql")
    old = WorkloadSpec("db", image, 1, env=tuple(variables.items()), mounts=(data,))
    new = replace(old, env=tuple((variables | {changed: NEW}).items()))
    [change] = login_changes([new], [old], {})
    [way_back] = login_changes([old], [new], {})
    assert (is_accepted(server, change), is_accepted(server, way_back)) == (False, True)
    server.sql(statement_in(change.remedy, NEW))
    assert (is_accepted(server, change), is_accepted(server, way_back)) == (True, False)


def test_a_new_secret_waits_for_the_database(swarm: Swarm) -> None:
    stack = swarm.recipe("shop")
    stack.services["db"]["x-skep"] = {"database": "postgres"}
    stack.deploy()
    tasks = stack.tasks()
    (stack.folder / "db-password").write_text(f"{NEW}\n")
    assert "Blocked:" in swarm.skep.call("stack", "deploy", "-c", stack.file(), "shop", "--dry-run").stdout
    refusal = stack.deploy(code=1)
    assert (NEW in refusal, PASSWORD in refusal, stack.tasks()) == (False, False, tasks)

    swarm.sql("shop", statement_in(refusal, NEW))
    assert "locked out" not in stack.deploy()
    run(swarm, "backup", "shop")
    assert "ALTER USER" in swarm.skep.run("stack", "rollback", "shop", "--dry-run")
