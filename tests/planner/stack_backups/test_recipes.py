"""The parts of the recipes that need no server.

`tests/e2e/stack_backups/test_recipes.py` runs them against real ones.
"""

import os
import subprocess
from pathlib import Path

import pytest

from skep.model.app_jobs import AppOrder, AppRole
from skep.model.databases.databases import KNOWN_RECIPES, Contents, contents_text, port_of, server_of
from skep.model.logs.logs import LogLine
from skep.model.restic.restic import Done
from skep.model.runs.runs import RunState, Verdict
from skep.model.stack import ServiceOptions
from skep.model.stack_backups.downloads import Download
from skep.model.stack_backups.stack_transfers import (
    StackPartView,
    StackTransfer,
    StackTransferKind,
    StoredStackTransfer,
)
from skep.planner.stack_backups.app_outcomes import failure
from skep.planner.stack_backups.downloads import with_load
from skep.planner.stack_backups.plans import dump_bytes
from skep.planner.stack_backups.recipes import command_of, read_report

SHELLS = ["dash", "busybox sh", "bash --posix"]


@pytest.mark.parametrize("shell", SHELLS)
@pytest.mark.parametrize("recipe", KNOWN_RECIPES)
def test_each_script_is_valid_in_the_shells_of_the_images(shell: str, recipe: str) -> None:
    for role, name in ((AppRole.DUMP, recipe), (AppRole.LOAD, recipe), (AppRole.LOAD, "")):
        script = command_of(role, ServiceOptions(database=server_of(recipe)), name)
        subprocess.run([*shell.split(), "-n", "-c", script], check=True)


@pytest.mark.parametrize("shell", SHELLS)
@pytest.mark.parametrize(
    ("variables", "seen"),
    [
        ({"PGUSER": "app", "PGHOST": "/tmp"}, "copy postgres  postgres "),
        ({"POSTGRES_USER": "ann", "POSTGRES_PASSWORD": "a$b", "SKEP_PORT": "5433"}, "copy ann a$b ann 5433"),
        ({"POSTGRES_PASSWORD_FILE": "key", "POSTGRES_DB": "shop", "PGPORT": "7"}, "copy postgres from file shop 7"),
    ],
)
def test_verify_gets_the_connection(shell: str, variables: dict[str, str], seen: str, tmp_path: Path) -> None:
    (tmp_path / "key").write_text("from file\n")
    verify = """sh -c 'printf %s "$PGHOST $PGUSER $PGPASSWORD $PGDATABASE $PGPORT"'"""
    words = [*shell.split(), "-c", command_of(AppRole.VERIFY, ServiceOptions(database="postgres", verify=verify), "")]
    env = {"PATH": os.environ["PATH"], "SKEP_HOST": "copy", **variables}
    assert subprocess.run(words, env=env, cwd=tmp_path, capture_output=True, text=True, check=True).stdout == seen


@pytest.mark.parametrize(
    ("command", "port"),
    [
        ("postgres -p 5433", "5433"),
        ("-c port=6", "6"),
        ("--port=3307", "3307"),
        ("--extra-port=1", ""),
        ("mkdir -p a", ""),
    ],
)
def test_the_port_comes_from_the_servers_command(command: str, port: str) -> None:
    assert port_of(command.split()) == port


def test_a_report_has_warnings_and_contents_and_is_missed_aloud() -> None:
    log = [LogLine(0, False, "4096"), LogLine(0, False, "report 11 1 12000 73686F70"), LogLine(0, True, "odd")]
    assert read_report(log, str.upper) == Done(("ODD",), Contents(11, 1, 12000, ("SHOP",)))
    assert contents_text(Contents(11, 1, 12000, ("shop",))) == "11 databases (shop, …), 1 table and 12,000 rows"
    assert read_report([LogLine(0, False, "report")], str) == Done()
    assert read_report([], str).warnings


@pytest.mark.parametrize(("last_recipe", "expected"), [("postgres/1", 10), ("", 500)])
def test_only_a_dump_of_the_same_recipe_tells_the_size(last_recipe: str, expected: int) -> None:
    def backup(recipe: str) -> StackTransfer:
        part = StackPartView("data", "node", "db", 10, recipe=recipe)
        return StackTransfer("", StackTransferKind.BACKUP, "shop", "swarm", "offsite", parts=(part,))

    stored = StoredStackTransfer(backup("postgres/1"), volume_bytes=(("data", 500),))
    assert dump_bytes(stored, backup(last_recipe)) == {"data": expected}


@pytest.mark.parametrize("recipe", KNOWN_RECIPES)
def test_only_a_failed_load_names_the_way_by_hand(recipe: str) -> None:
    def message(role: AppRole) -> str:
        order = AppOrder("job", "swarm", "node", role, "owner", "shop", "db", recipe=recipe)
        end = Verdict(RunState.FAILED, message="exited with code 1", exit_code=1)
        return failure(order, "node", end, ["ERROR"]).message

    assert f"`{KNOWN_RECIPES[recipe].by_hand}`" in message(AppRole.LOAD)
    assert "by hand" not in message(AppRole.DUMP)


WHOLE = "-- skep: end of dump\n"


def load_download(folder: Path, recipe: str, client: str, dump: str = WHOLE) -> "subprocess.CompletedProcess[str]":
    """Run the printed load, with the script `client` in place of the database's."""
    programs = {
        "docker": 'shift 3; POSTGRES_USER="shop owner" exec "$@"',
        **dict.fromkeys(("pg_isready", "mariadb-admin", "mysqladmin"), "true"),
        **dict.fromkeys(("psql", "mariadb", "mysql"), client),
    }
    for name, text in programs.items():
        (folder / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / name).chmod(0o755)
    _, load = with_load(Download("", "", 0), recipe, "image", "copy", None).load
    command = ["sh", "-c", load.replace("cd /tmp", f"cd {folder}")]
    env = {"PATH": f"{folder}:{os.defpath}"}
    return subprocess.run(command, input=dump, env=env, capture_output=True, text=True, check=False)


def test_a_download_loads_as_a_superuser_with_a_space(tmp_path: Path) -> None:
    done = load_download(tmp_path, "postgres/1", 'printf "%s\\n" "$@"')
    assert done.stderr.splitlines()[:3] == ["-U", "shop owner", "-d"]


@pytest.mark.parametrize("recipe", KNOWN_RECIPES)
@pytest.mark.parametrize(
    ("client", "dump", "code"),
    [
        ("echo a warning >&2", WHOLE, 0),
        ("echo ERROR: no such type >&2", WHOLE, 1),
        ("exit 2", WHOLE, 1),
        ("true", "half of it", 1),
    ],
)
def test_the_load_of_a_download_fails_after_errors(
    tmp_path: Path, recipe: str, client: str, dump: str, code: int
) -> None:
    done = load_download(tmp_path, recipe, client, dump)
    assert (done.returncode, "ERROR" in done.stderr) == (code, bool(code))
