"""The changes of a database's image that leave its files unreadable."""

from typing import get_args

import pytest

from skep.model.databases.database_images import USUAL_PORTS, Server, major_of, official_twin
from skep.model.spec import Mount, WorkloadSpec
from skep.model.stacks.risks import RiskKind
from skep.planner.volume_backups.database_upgrades import (
    UPGRADE_RULES,
    DatabaseImage,
    DeployedDatabase,
    cannot_read,
    is_unknown_series,
    version_risks,
)


@pytest.mark.parametrize(
    ("writer", "unreadable_by", "no_proof_against"),
    [
        ("postgres:16.2", "postgres:17 postgres:15-alpine postgres", "postgres:16.9 postgres@sha256:1 app:17"),
        ("postgres:16", "pgvector/pgvector:0.8.1-pg17", "postgis/postgis:16-3.5 pgautoupgrade/pgautoupgrade:17"),
        ("postgres:17", "postgres:trixie postgres:alpine3.22", "postgres:17-trixie postgres:alpine3.20"),
        ("postgres:18", "postgres:17 postgres:latest", "postgres:alpine3.22"),
        ("postgres:19", "postgres:18", "postgres:latest"),
        ("postgres:latest", "", "postgres:17"),
        ("mariadb:11.4", "mariadb:10.11 mariadb:10", "mariadb:11 mariadb:11.8 mariadb:12 mariadb:lts"),
        ("mysql:5.7", "mysql:8.4 mysql:9 mysql:8 mysql", "mysql:8.0 mysql:8@sha256:1 mariadb:10.11"),
        ("mysql:8.0", "mysql:9.0 mysql:lts", "mysql:8.3 mysql:8"),
        ("mysql:8.4", "mysql:8.0 mysql:26.10 mysql:26.7.1 mysql:26", "mysql:9.1 mysql:8 mysql:lts"),
        ("mysql:9.6", "mysql:26.7", "mysql:9 mysql:9.7"),
        ("mysql:9.7", "mysql:9.6", "mysql:9 mysql:26.7 mysql:26.10 mysql:lts"),
        ("mysql:26.10", "mysql:26.7 mysql:9.7", "mysql:26.10.1 mysql:latest"),
        ("mongo:6.0", "mongo:8 mongo:4.4", "mongo:7.0.14"),
        ("mongo:7", "mongo:8.2 mongo:9.0", "mongo:8.0 mongo:7.0"),
        ("mongo:8.0", "", "mongo:8 mongo:8.2 mongo:8.3 mongo:9"),
        ("mongo:8.2", "mongo:8.0 mongo:9.0", "mongo:8.3"),
    ],
)
def test_only_the_tags_prove_that_files_are_unreadable(writer: str, unreadable_by: str, no_proof_against: str) -> None:
    readers = [*unreadable_by.split(), *no_proof_against.split()]
    assert [reader for reader in readers if cannot_read(reader, writer)] == unreadable_by.split()


@pytest.mark.parametrize(
    ("writer", "unknown", "others"),
    [
        ("mysql:9.7", "mysql:9.8 mysql:27.1 mysql:28", "mysql:9.7.3 mysql:9 mysql:26.10"),
        ("mysql:27.1.0", "mysql:27.4", "mysql:27.1.2 mysql:27.1-oracle"),
        ("mongo:9.0", "mongo:9.1 mongo:10 mongo:10.0.1", "mongo:9 mongo:9.0.4"),
        ("mongo:10", "mongo:11.0", "mongo:10.0.4"),
        ("mariadb:11.4", "", "mariadb:40.1"),
    ],
)
def test_a_step_to_a_series_outside_the_table_is_unknown(writer: str, unknown: str, others: str) -> None:
    readers = [*unknown.split(), *others.split()]
    assert [reader for reader in readers if is_unknown_series(reader, writer)] == unknown.split()


@pytest.mark.parametrize(
    ("before", "twin", "after", "cause"),
    [
        ("mysql:8.4", "", "mysql:26.10", "MySQL 26.10 cannot read the files of 8.4"),
        ("mysql:9.7", "", "mysql:27.1", "does not know whether MySQL 27.1 reads the files of 9.7"),
        ("mysql:lts", "mysql:9.7", "mysql:28.4", "does not know whether MySQL 28.4"),
        ("mongo:9.0", "", "mongo:10", "does not know whether MongoDB 10"),
        ("mysql:8.4", "", "mysql:latest", "mysql:latest may be a series that cannot read"),
        ("mysql:lts", "mysql:8.4", "mysql:innovation", "mysql:innovation may be a series"),
        ("mongo:7.0", "", "mongo:noble", "mongo:noble may be a series"),
        ("mysql:27.1.0", "", "mysql:27.1.1", ""),
        ("mysql:latest", "mysql:27.1", "mysql:27.1", ""),
        ("mysql:lts", "mysql:9.7", "mysql:lts", ""),
        ("mysql:latest", "mysql:27.1", "mysql:latest", ""),
        ("mariadb:11.4", "", "mariadb:lts", ""),
    ],
)
def test_a_step_to_an_unknown_series_is_blocked(before: str, twin: str, after: str, cause: str) -> None:
    def database(image: str) -> WorkloadSpec:
        data = Mount(type="volume", source="data", target="/data")
        return WorkloadSpec(name="db", image=image, count=1, mounts=(data,))

    running = DatabaseImage(before, f"{before}@sha256:1", twin)
    old = DeployedDatabase(database(before), running, running, running, is_stopped=False)
    risks = version_risks("data", old, database(after), DatabaseImage(after, f"{after}@sha256:2"))
    blocking = [risk.text for risk in risks if risk.kind is RiskKind.DATABASE_VERSION]
    assert [cause in text for text in blocking] == [True] * bool(cause)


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
