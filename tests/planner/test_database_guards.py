"""The second writers of a database's files, and the variables that only its first start reads."""

from dataclasses import replace
from typing import Any

import pytest

from skep.model.spec import FileRef, Mount, Rolling, WorkloadSpec
from skep.planner.volumes.database_logins import login_changes
from skep.planner.volumes.sharing import second_writer_problems, second_writer_risks

DATA = Mount(type="volume", source="data", target="/var/lib/postgresql/data")
DB = WorkloadSpec("db", "postgres:17", 1, mounts=(DATA,))
SECRET = (("POSTGRES_PASSWORD_FILE", "/run/secrets/password"),)


@pytest.mark.parametrize(
    ("fields", "is_risk"),
    [
        ({}, False),
        ({"count": 2}, True),
        ({"count": 2, "max_per_node": 1}, False),
        ({"mode": "global"}, False),
        ({"updating": Rolling(order="start-first")}, True),
        ({"count": 2, "mounts": (replace(DATA, type="bind", source="/srv/db"),)}, True),
        ({"count": 2, "mounts": (replace(DATA, source="data-{{.Task.Slot}}"),)}, False),
        ({"count": 2, "mounts": (replace(DATA, read_only=True),)}, False),
        ({"count": 2, "mounts": (replace(DATA, target="/backups"),)}, False),
        ({"count": 2, "image": "redis:7", "mounts": (replace(DATA, target="/data"),)}, True),
        ({"count": 2, "image": "nginx:1", "mounts": (replace(DATA, target="/uploads"),)}, False),
    ],
)
def test_two_containers_on_a_databases_files_are_a_risk(fields: dict[str, Any], is_risk: bool) -> None:
    spec = replace(DB, **fields)
    assert [risk.names for risk in second_writer_risks(spec, DB)] == [("db",)] * is_risk
    assert [problem.reason for problem in second_writer_problems("farm", [spec])] == ["SecondWriter"] * is_risk


def test_fewer_writers_pass() -> None:
    assert not [*second_writer_risks(replace(DB, count=2), replace(DB, count=3))]


def test_a_second_server_on_the_same_files_is_a_risk_and_a_client_is_none() -> None:
    others = [replace(DB, name="copy"), replace(DB, name="archiver", command=("pgbackrest",))]
    assert [risk.names for risk in second_writer_risks(DB, DB, others)] == [("copy", "db")]


def with_env(**env: str) -> WorkloadSpec:
    return replace(DB, env=tuple(env.items()))


def with_secret(source: str) -> WorkloadSpec:
    return replace(DB, env=SECRET, secrets=(FileRef(source, "password"),))


OLD = with_env(POSTGRES_PASSWORD="old")


@pytest.mark.parametrize(
    ("new", "variables"),
    [
        (with_env(POSTGRES_PASSWORD="old", TZ="UTC"), []),
        (with_env(), []),
        (with_env(POSTGRES_PASSWORD="new"), ["POSTGRES_PASSWORD"]),
        (with_env(POSTGRES_PASSWORD="old", POSTGRES_DB="shop"), ["POSTGRES_DB"]),
        (replace(with_env(POSTGRES_PASSWORD="new"), name="renamed"), ["POSTGRES_PASSWORD"]),
        (replace(with_env(POSTGRES_PASSWORD="new"), mounts=(replace(DATA, source="empty"),)), []),
        (with_secret("password"), ["POSTGRES_PASSWORD_FILE"]),
    ],
)
def test_only_a_changed_account_of_existing_files_counts(new: WorkloadSpec, variables: list[str]) -> None:
    assert [name for change in login_changes([new], [OLD], {}) for name in change.variables] == variables


def test_a_rotated_secret_is_tried_with_its_content_outside_the_command() -> None:
    [change] = login_changes([with_secret("v2")], [with_secret("v1")], {"v2": b"s3cret\n"})
    assert change.login and "SKEP_PASSWORD=s3cret" in change.login.env
    assert "s3cret" not in f"{change} {change.risk} {change.login.command}"
    [unknown] = login_changes([with_secret("v2")], [with_secret("v1")], {})
    assert unknown.login is None
