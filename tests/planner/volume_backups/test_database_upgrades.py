"""The changes of a database's image that leave its files unreadable."""

from typing import get_args

import pytest

from skep.model.databases.database_images import USUAL_PORTS, Server, major_of, official_twin
from skep.planner.volume_backups.database_upgrades import UPGRADE_RULES, cannot_read


@pytest.mark.parametrize(
    ("writer", "unreadable_by", "no_proof_against"),
    [
        ("postgres:16.2", "postgres:17 postgres:15-alpine postgres", "postgres:16.9 postgres@sha256:1 app:17"),
        ("postgres:16", "pgvector/pgvector:0.8.1-pg17", "postgis/postgis:16-3.5 pgautoupgrade/pgautoupgrade:17"),
        ("postgres:17", "postgres:trixie postgres:alpine3.22", "postgres:17-trixie postgres:alpine3.20"),
        ("postgres:18", "postgres:17", "postgres:latest"),
        ("postgres:latest", "", "postgres:17"),
        ("mariadb:11.4", "mariadb:10.11 mariadb:10", "mariadb:11 mariadb:11.8 mariadb:12 mariadb:lts"),
        ("mysql:5.7", "mysql:8.4 mysql:9 mysql:8 mysql", "mysql:8.0 mysql:8@sha256:1 mariadb:10.11"),
        ("mysql:8.4", "mysql:8.0", "mysql:9.1 mysql:8 mysql:lts"),
        ("mongo:6.0", "mongo:8 mongo:4.4", "mongo:7.0.14"),
    ],
)
def test_only_the_tags_prove_that_files_are_unreadable(writer: str, unreadable_by: str, no_proof_against: str) -> None:
    readers = [*unreadable_by.split(), *no_proof_against.split()]
    assert [reader for reader in readers if cannot_read(reader, writer)] == unreadable_by.split()


@pytest.mark.parametrize(
    ("variables", "twin"),
    [
        ({"PG_MAJOR": "17"}, "postgres:17"),
        ({"PG_MAJOR": "17", "PGTARGET": "17.5"}, ""),
        ({"MARIADB_VERSION": "1:11.4.3+maria~ubu2404"}, "mariadb:11.4"),
        ({"MYSQL_MAJOR": "innovation", "MYSQL_VERSION": "9.1.0-1.el9"}, "mysql:9.1"),
        ({"MONGO_VERSION": "8.0.4"}, "mongo:8"),
        ({"PG_MAJOR": "new"}, ""),
    ],
)
def test_an_images_variables_name_its_version(variables: dict[str, str], twin: str) -> None:
    assert official_twin(variables) == twin


@pytest.mark.parametrize("server", [server for server in get_args(Server) if server])
def test_each_server_has_its_own_rules_port_and_form_of_version(server: Server) -> None:
    assert server in UPGRADE_RULES
    assert server in USUAL_PORTS
    assert major_of(f"{server}:10.1")
