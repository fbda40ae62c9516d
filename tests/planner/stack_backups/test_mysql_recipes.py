"""The guards of MySQL's recipes, with stand-ins for its clients.

`tests/e2e/stack_backups/test_mysql.py` has real servers.
"""

import os
import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from skep.model.app_jobs import AppRole
from skep.model.databases.databases import KNOWN_RECIPES, SERVERS
from skep.model.stack import ServiceOptions
from skep.planner.stack_backups.app_requests import app_service, original_of
from skep.planner.stack_backups.recipes import command_of
from tests.planner.stack_backups.test_app_requests import COPY, DATA

AS_USER = "mysql/user-1"
USER = {"MYSQL_USER": "app", "MYSQL_PASSWORD": "of-app"}
RANDOM = {**USER, "MYSQL_RANDOM_ROOT_PASSWORD": "1"}
SYSTEM_FOLDERS = ("mysql", "sys", "performance_schema", "#innodb_redo", "lost+found", ".cache")

CLIENTS = {
    "mysqladmin": "true",
    "mysqldump": """printf '%s\\n' "$@" '-- Dump completed'""",
    "mysql": r"""
        for query; do :; done
        case $query in
        'select schema_name '*) printf '%s' "$VISIBLE";;
        'select @@datadir') echo "$PWD/data/";;
        "select concat('"*) echo "$query" | cut -d "'" -f 2;;
        esac
    """,
}


def dump(folder: Path, visible: list[str], folders: tuple[str, ...]) -> subprocess.CompletedProcess[str]:
    """Dump as an account that sees the `visible` databases, beside a volume with these `folders`."""
    for name in folders:
        (folder / "data" / name).mkdir(parents=True)
    for name, script in CLIENTS.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}")
        (folder / name).chmod(0o755)
    env = {"PATH": f"{folder}:{os.environ['PATH']}", "SKEP_HOST": "db", "VISIBLE": "\n".join(visible), **RANDOM}
    script = "exec >>dump 6>/dev/null\n" + command_of(AppRole.DUMP, ServiceOptions(), AS_USER)
    return subprocess.run(["sh", "-c", script], env=env, cwd=folder, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("visible", "folders", "missing"),
    [
        (["shop"], ("shop", "billing", "shop2"), "billing, shop2"),
        ([], ("shop",), "shop"),
        (["größe"], ("gr@1i@1je", "gr@0w@1je"), "gr@0w@1je, gr@1i@1je"),
        (["shop"], ("shop",), ""),
        ([], (), ""),
        (["größe-x", "con", "日本", "a b"], ("gr@1i@1je@002dx", "con@@@", "@65e5@672c", "a@0020b"), ""),
    ],
)
def test_a_database_that_the_account_cannot_see_fails_the_dump(
    tmp_path: Path, visible: list[str], folders: tuple[str, ...], missing: str
) -> None:
    done = dump(tmp_path, visible, SYSTEM_FOLDERS + folders)
    assert done.returncode == (1 if missing else 0)
    assert (f"lacks rights: {missing}. As root, run GRANT ALL" in done.stderr) == bool(missing)
    assert (tmp_path / "dump").read_text().endswith("-- skep: end of dump\n") != bool(missing)


def test_each_database_reaches_the_dump_under_its_own_name(tmp_path: Path) -> None:
    names = ["*", " a b", "-x", "it's $HOME"]
    assert dump(tmp_path, names, SYSTEM_FOLDERS).returncode == 0
    assert "\n".join(["--databases", "--", *names, "-- Dump completed"]) in (tmp_path / "dump").read_text()


@pytest.mark.parametrize("recipe", KNOWN_RECIPES)
def test_no_dump_has_a_here_document_which_bash_skips_in_a_read_only_container(recipe: str) -> None:
    assert "<<" not in command_of(AppRole.DUMP, ServiceOptions(), recipe)


def test_a_dump_fails_if_it_cannot_list_the_volume(tmp_path: Path) -> None:
    done = dump(tmp_path, ["shop"], ())
    assert (done.returncode, "cannot list the databases" in done.stderr) == (1, True)


@pytest.mark.parametrize(
    ("variables", "login"),
    [
        (RANDOM, "app of-app"),
        (RANDOM | {"MYSQL_ROOT_PASSWORD": "ignored"}, "app of-app"),
        (USER, "app of-app"),
        (USER | {"MYSQL_ROOT_PASSWORD": "of-root", "MYSQL_RANDOM_ROOT_PASSWORD": ""}, "root of-root"),
        (USER | {"MYSQL_ALLOW_EMPTY_PASSWORD": "1"}, "root "),
    ],
)
def test_the_plan_and_the_script_choose_the_same_account(variables: dict[str, str], login: str) -> None:
    options = ServiceOptions(database="mysql", verify='printf %s "$skep_user $MYSQL_PWD"')
    words = ["/bin/sh", "-c", command_of(AppRole.VERIFY, options, "")]
    assert subprocess.check_output(words, env={"SKEP_HOST": "copy", **variables}, text=True) == login
    assert (SERVERS["mysql"].recipe_for(variables) == AS_USER) == login.startswith("app")


def container(role: AppRole, recipe: str, variables: dict[str, str]) -> Any:
    order = replace(COPY, role=role, recipe=recipe)
    fields = {"Image": "mysql:8.4", "Env": [*map("=".join, variables.items())], "Mounts": [DATA]}
    spec: Any = {"Name": "shop_db", "TaskTemplate": {"ContainerSpec": fields}}
    service: Any = app_service(
        order, original_of(order, spec, ServiceOptions(database="mysql", dump_of="shop_data")), {}
    )
    return service["TaskTemplate"]["ContainerSpec"]


@pytest.mark.parametrize(
    ("role", "recipe", "live"),
    [(AppRole.DUMP, AS_USER, [True]), (AppRole.DUMP, "mysql/1", []), (AppRole.LOAD, AS_USER, [])],
)
def test_only_the_users_dump_gets_the_volume_and_only_to_read(role: AppRole, recipe: str, live: list[bool]) -> None:
    mounts = container(role, recipe, RANDOM)["Mounts"]
    assert [mount["ReadOnly"] for mount in mounts if mount["Source"] == "shop_data"] == live


def test_a_copy_gets_a_password_for_root_only_if_that_is_unknown() -> None:
    of_random = container(AppRole.COPY, AS_USER, RANDOM)["Env"]
    assert {"MYSQL_ROOT_PASSWORD=of-app", "MYSQL_RANDOM_ROOT_PASSWORD="} <= set(of_random)
    assert "MYSQL_RANDOM_ROOT_PASSWORD=1" not in of_random
    assert "MYSQL_ROOT_PASSWORD=own" in container(AppRole.COPY, AS_USER, USER | {"MYSQL_ROOT_PASSWORD": "own"})["Env"]
