"""`x-skep.database`: the volume that it finds, and its faults in a file and in a plan."""

import json
from typing import Any

import pytest

from skep.model.spec import StackSpec
from skep.specs.canonical import from_json, to_json
from skep.specs.compose.dumps import database_to_advise
from skep.specs.compose.reader import create_requests
from tests.planner.stack_backups.test_policy_checks import faults, promise
from tests.specs.compose.reading import errors, read

HOME = "/var/lib/postgresql"
MARIADB = {"image": "mariadb:11", "volumes": ["data:/var/lib/mysql"], "x-skep": {"database": "mariadb"}}
MYSQL = {"image": "mysql:8.4", "volumes": ["data:/var/lib/mysql"], "x-skep": {"database": "mysql"}}
RANDOM_ROOT = {"MYSQL_RANDOM_ROOT_PASSWORD": "1", "MYSQL_USER": "app"}


def file(**keys: Any) -> str:
    db = {
        "image": "postgres:17",
        "environment": {"POSTGRES_PASSWORD": "secret"},
        "volumes": [f"data:{HOME}/data"],
        "x-skep": {"database": "postgres"},
    }
    objects = {"volumes": {"data": {}, "other": {}}, "secrets": {"key": {"external": True}}}
    return json.dumps({"x-skep": {"backup": {"to": "offsite"}}, "services": {"db": db | keys}, **objects})


def stack(**keys: Any) -> StackSpec:
    return StackSpec("st", read(file(**keys)).contents)


def test_the_stack_stores_the_line_and_no_request_changes() -> None:
    spec = stack()
    options = json.loads(to_json(spec))["Services"]["db"]["Options"]
    assert options == {"Database": "postgres", "DumpOf": "st_data"}
    assert from_json(to_json(spec)) == spec
    assert create_requests(spec.contents) == create_requests(stack(**{"x-skep": {}}).contents)
    assert (faults(spec), promise(spec).stops, promise(spec).unchecked) == ([], (), ())


@pytest.mark.parametrize(
    "keys",
    [
        {"volumes": [f"data:{HOME}/data/", f"other:{HOME}"]},
        {"image": "postgres:18-alpine", "volumes": [f"data:{HOME}"]},
        {"image": "postgres:18", "volumes": [f"other:{HOME}", f"data:{HOME}/18/docker"]},
        {"image": "postgres:18", "environment": {"PGDATA": f"{HOME}/data/pg"}},
        {"image": "pgvector/pgvector:0.8.1-pg18", "volumes": [f"data:{HOME}"]},
        {"image": "postgis/postgis:17-3.5"},
        {"image": "postgres", "volumes": [f"data:{HOME}"]},
        {"image": "registry:5000/own:18"},
        {"image": "own", "volumes": [f"data:{HOME}/18/docker"]},
        {"environment": {"PGDATA": "/pg/data"}, "volumes": ["data:/pg", f"other:{HOME}/data"]},
        MARIADB,
        MARIADB | {"command": "--datadir=/db", "volumes": ["data:/db", "other:/var/lib/mysql"]},
        MYSQL,
        MYSQL | {"command": "--datadir /db", "volumes": ["data:/db", "other:/var/lib/mysql"]},
        {"healthcheck": {"disable": True}},
    ],
)
def test_the_volume_is_found_as_the_official_images_do(keys: dict[str, Any]) -> None:
    assert stack(**keys).contents.services[0].options.dump_of == "st_data"


@pytest.mark.parametrize(
    ("keys", "words"),
    [
        ({"volumes": []}, f"Mount one at {HOME}/data."),
        ({"volumes": [f"data:{HOME}"]}, f"Mount one at {HOME}/data."),
        ({"volumes": [f"/srv/db:{HOME}/data"]}, "is in no named volume"),
        ({"volumes": [f"{HOME}/data"]}, "is in no named volume"),
        ({"image": "postgres:18"}, f"the data in {HOME}/18/docker is in no named volume. Mount one at {HOME}."),
        ({"image": "pgvector/pgvector:pg18"}, f"Mount one at {HOME}."),
        ({"environment": {"PGDATA": "/pg"}}, "Mount one at /pg."),
        (MARIADB | {"volumes": ["data:/var/lib"]}, "Mount one at /var/lib/mysql."),
        (MYSQL | {"volumes": ["data:/var/lib"]}, "Mount one at /var/lib/mysql."),
        ({"x-skep": {"database": "mongo"}}, "mysql"),
        ({"x-skep": {"database": "postgres", "load": "psql"}}, "cannot stand beside `database`"),
    ],
)
def test_a_file_is_refused_without_the_volume_or_with_commands(keys: dict[str, Any], words: str) -> None:
    [error] = errors(file(**keys))
    assert words in str(error)


def test_a_mount_of_postgres_17_is_named_from_18_on() -> None:
    [error] = errors(file(image="postgres:18"))
    assert f"Remove the mount at {HOME}/data," in str(error) and "`volumes: !override`" in str(error)

    both = [f"data:{HOME}/data", f"data:{HOME}"]
    warnings = str(read(file(image="postgres:18", volumes=both)).warnings)
    assert f"remove the mount at {HOME}/data:" in warnings and "`volumes: !override`" in warnings


@pytest.mark.parametrize(
    "keys",
    [
        {"image": "postgres:18", "volumes": [f"data:{HOME}"]},
        {"image": "postgres:18", "environment": {"PGDATA": f"{HOME}/data"}},
        {"image": "postgres:17", "volumes": [f"data:{HOME}/data", f"other:{HOME}"]},
        {"image": "postgres"},
    ],
)
def test_a_mount_that_postgres_may_use_is_not_to_be_removed(keys: dict[str, Any]) -> None:
    assert "remove the mount" not in str(read(file(**keys)).warnings)


def advised(**keys: Any) -> str:
    return database_to_advise(stack(**keys | {"x-skep": {}}).contents.services[0].body)


@pytest.mark.parametrize(
    ("image", "path", "database"),
    [
        ("timescale/timescaledb-ha:pg17", "/home/postgres/pgdata", "postgres"),
        ("timescale/timescaledb:2.19.3-pg17-bitnami", "/bitnami/postgresql", "postgres"),
        ("bitnami/postgresql:17", "/bitnami/postgresql", "postgres"),
        ("bitnamilegacy/mariadb:11.8", "/bitnami/mariadb", "mariadb"),
        ("lscr.io/linuxserver/mariadb", "/config", "mariadb"),
        ("vendor/postgres:17", "/pgdata", "postgres"),
        ("postgres:latest", "/data", "postgres"),
    ],
)
def test_an_unknown_data_folder_is_never_guessed(image: str, path: str, database: str) -> None:
    login = {"POSTGRES_PASSWORD": "a", "MARIADB_ROOT_PASSWORD": "a"}
    keys = {"image": image, "volumes": [f"data:{path}"], "environment": login, "x-skep": {"database": database}}
    assert advised(**keys) == ""
    [error] = errors(file(**keys))
    assert "does not know where this image keeps its data" in str(error)
    assert "/var/lib" not in str(error)


def test_another_vendors_image_is_accepted_with_its_folder_named() -> None:
    variables = {"POSTGRES_PASSWORD": "a", "PGDATA": "/home/postgres/pgdata/data"}
    keys = {
        "image": "timescale/timescaledb-ha:pg17",
        "volumes": ["data:/home/postgres/pgdata"],
        "environment": variables,
    }
    assert advised(**keys) == "postgres"
    assert "start empty" not in str(read(file(**keys)).warnings)


@pytest.mark.parametrize(
    ("tag", "database"),
    [
        ("8.0", "mysql"),
        ("8", "mysql"),
        ("9-oracle", "mysql"),
        ("lts", "mysql"),
        ("5.7", ""),
        ("5", ""),
        ("5-debian", ""),
    ],
)
def test_mysql_is_advised_from_version_8_on(tag: str, database: str) -> None:
    assert advised(**MYSQL | {"image": f"mysql:{tag}"}, environment=RANDOM_ROOT | {"MYSQL_PASSWORD": "a"}) == database


def test_the_official_image_of_another_server_gets_a_warning() -> None:
    assert "write mysql, or each backup fails" in str(read(file(**MARIADB | {"image": "mysql:8.4"})).warnings)
    assert "each backup fails" not in str(read(file(**MYSQL)).warnings)


def test_another_vendors_image_at_the_official_path_gets_a_warning() -> None:
    assert "may start empty" in str(read(file(image="timescale/timescaledb-ha:pg17")).warnings)


@pytest.mark.parametrize(
    ("server", "variables", "words"),
    [
        ({}, {}, "needs the superuser's password"),
        ({}, {"POSTGRES_HOST_AUTH_METHOD": "trust"}, ""),
        ({}, {"POSTGRES_PASSWORD_FILE": "/run/secrets/key"}, ""),
        ({}, {"POSTGRES_PASSWORD_FILE": "/in/the/image"}, ""),
        ({}, {"POSTGRES_PASSWORD_FILE": "/run/secrets/other"}, "must name a secret or config"),
        ({}, {"POSTGRES_PASSWORD": "a", "POSTGRES_USER_FILE": f"{HOME}/data/user"}, "POSTGRES_USER_FILE must name"),
        (MARIADB, {"MYSQL_ROOT_PASSWORD_FILE": "/run/secrets/key"}, ""),
        (MARIADB, {"MARIADB_ALLOW_EMPTY_ROOT_PASSWORD": "1"}, ""),
        (MARIADB, {"MARIADB_USER": "app", "MARIADB_PASSWORD": "a"}, "no other user sees all databases"),
        (MARIADB, {"MARIADB_RANDOM_ROOT_PASSWORD": "1", "MARIADB_ROOT_PASSWORD": "a"}, "RANDOM_ROOT_PASSWORD keeps"),
        (MARIADB, {"MARIADB_ROOT_PASSWORD_HASH_FILE": "/run/secrets/key"}, "PASSWORD_HASH keeps"),
        (MARIADB, {"MARIADB_ROOT_PASSWORD": "a", "MYSQL_ROOT_HOST": "localhost"}, "MYSQL_ROOT_HOST forbids"),
        (MYSQL, {"MYSQL_ROOT_PASSWORD_FILE": "/run/secrets/key", "MYSQL_PASSWORD_FILE": "/run/secrets/other"}, ""),
        (MYSQL, {"MYSQL_ALLOW_EMPTY_PASSWORD": "1"}, ""),
        (MYSQL, {"MYSQL_ROOT_PASSWORD": "a", "MYSQL_ROOT_HOST": "localhost"}, "MYSQL_ROOT_HOST forbids"),
        (MYSQL, RANDOM_ROOT | {"MYSQL_PASSWORD_FILE": "/run/secrets/key", "MYSQL_ROOT_HOST": "localhost"}, ""),
        (MYSQL, RANDOM_ROOT | {"MYSQL_PASSWORD_FILE": "/run/secrets/other"}, "MYSQL_PASSWORD_FILE must name"),
        (MYSQL, RANDOM_ROOT | {"MYSQL_ROOT_PASSWORD": "a"}, "the dump needs an account"),
        (MYSQL | {"image": "mysql:5.7.44-debian"}, {"MYSQL_ROOT_PASSWORD": "a"}, "needs MySQL 8.0 or newer"),
    ],
)
def test_a_plan_needs_the_superusers_login(server: dict[str, Any], variables: dict[str, str], words: str) -> None:
    found = faults(stack(**server, environment=variables, secrets=["key"]))
    assert [words in fault and "x-skep.database" in fault for fault in found] == ([True] if words else [])
