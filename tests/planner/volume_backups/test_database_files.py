"""Which images can read a database's files, and the notes of plans about those files."""

from dataclasses import replace

import pytest

from skep.controller.state.stack_workloads import workloads_of
from skep.model.databases.database_images import major_of, server_in
from skep.model.restic.backup_sets import BackupSet, Part
from skep.model.spec import StackSpec, WorkloadSpec
from skep.planner.stack_backups.policy_checks import policy_effects, set_notes
from skep.planner.volume_backups.database_files import SavedFiles, can_read, file_notes, files_in_set
from skep.planner.volume_backups.members import Member
from skep.planner.volume_backups.policy_checks import policy_notes
from skep.planner.volumes.databases import database_volumes
from tests.specs.compose.reading import read

A = "@sha256:" + "a" * 64
B = "@sha256:" + "b" * 64
PGDATA = "/var/lib/postgresql/data"
LOGIN = "environment: {POSTGRES_PASSWORD: a, MYSQL_ROOT_PASSWORD: a}"


def stack(image: str, path: str = PGDATA, policy: str = "offsite", own: str = "{}", more: str = LOGIN) -> StackSpec:
    service = f"{{image: '{image}', volumes: ['data:{path}'], {more}}}"
    text = f"x-skep: {{backup: {policy}}}\nservices: {{db: {service}}}\nvolumes: {{data: {own}}}"
    return StackSpec("st", read(text).contents)


def specs(spec: StackSpec) -> list[WorkloadSpec]:
    return [*workloads_of(spec, "")]


def notes(spec: StackSpec) -> str:
    """Those of the stack's policy, and of the volume's own."""
    effects = policy_effects("st", spec.contents, specs(spec), {})
    assert effects
    return "\n".join(map(str, (*set_notes("st", effects, {}, 0), *policy_notes(["st_data"], [], specs(spec), 0))))


@pytest.mark.parametrize(
    ("image", "server", "major"),
    [
        ("postgres:17.2-alpine3.21", "postgres", "17"),
        (f"docker.io/library/postgres:18beta1{A}", "postgres", "18"),
        ("postgres:9.6.24", "postgres", "9.6"),
        ("registry.example:5000/postgres", "postgres", ""),
        (f"postgres{A}", "postgres", ""),
        ("postgres:alpine3.21", "postgres", ""),
        ("postgis/postgis:17-3.5", "postgres", "17"),
        ("pgvector/pgvector:0.8.1-pg17", "postgres", "17"),
        ("timescale/timescaledb:2.17.2-pg16", "postgres", "16"),
        ("mariadb:11.8.2-noble", "mariadb", "11.8"),
        ("mariadb:11", "mariadb", ""),
        ("mysql:8.4", "mysql", "8.4"),
        ("mongo:7.0.14", "mongo", "7"),
        ("prometheuscommunity/postgres-exporter:17", "", ""),
    ],
)
def test_an_image_names_its_server_and_major_version(image: str, server: str, major: str) -> None:
    assert (server_in(image), major_of(image)) == (server, major)


@pytest.mark.parametrize(
    ("reader", "writer", "expected"),
    [
        (f"postgres:17.4{A}", f"postgres:17{B}", True),
        ("pgvector/pgvector:pg17", "postgres:17", True),
        (f"postgres:latest{A}", f"postgres:17{A}", True),
        ("postgres:18", "postgres:17", False),
        ("postgres:17", "postgres:18", False),
        (f"postgres:latest{A}", f"postgres:latest{B}", False),
        ("postgres:latest", "postgres:latest", False),
        ("postgres:17", "postgres:latest", False),
        ("mariadb:11.4", "mariadb:11.8", False),
        ("mariadb:5.5", "mysql:5.5", False),
        (f"own/db:1{A}", f"own/db:1{A}", True),
        (f"own/db:1{A}", f"own/db:1{B}", False),
        ("own/db:1", "own/db:1", True),
        ("own/db:17.1", "own/db:17.2", False),
    ],
)
def test_files_need_the_same_major_version_or_the_same_image(reader: str, writer: str, expected: bool) -> None:
    assert can_read(reader, writer) is expected


@pytest.mark.parametrize(
    ("image", "path", "more", "expected"),
    [
        ("postgres:18", "/var/lib/postgresql", "", True),
        ("own/db", "/var/lib/mysql/", "", True),
        ("postgres:17", "/pg", "environment: {PGDATA: /pg/data}", True),
        ("mongo:7", "/data/db", "", True),
        ("postgres:17", "/backups", "", False),
        ("postgres:17", f"{PGDATA}:ro", "", False),
        ("web", "/data", "", False),
        ("web", "/var/lib/mysql-files", "", False),
    ],
)
def test_the_path_tells_a_database(image: str, path: str, more: str, expected: bool) -> None:
    assert bool(database_volumes(*specs(stack(image, path, more=more)))) is expected


@pytest.mark.parametrize(
    ("reader", "reader_twin", "writer", "writer_twin", "expected"),
    [
        (f"mysql:8{B}", "mysql:8.4", f"mysql:8{A}", "mysql:8.4", True),
        (f"mysql:8{B}", "mysql:8.4", f"mysql:8{A}", "mysql:8.0", False),
        (f"mysql:8{B}", "", f"mysql:8{A}", "mysql:8.4", False),
        (f"mysql:8{B}", "mysql:8.4", f"mysql:8{A}", "", False),
        (f"mysql:8{B}", "mysql:8.4", "", "", False),
        (f"mysql:8{A}", "", f"mysql:8{A}", "mysql:8.4", True),
        ("mariadb:11.4", "", f"mariadb:11{A}", "mariadb:11.4", True),
        ("own/db:1", "postgres:18", "own/db:1", "postgres:17", False),
    ],
)
def test_real_versions_decide_if_both_are_known(
    reader: str, reader_twin: str, writer: str, writer_twin: str, expected: bool
) -> None:
    assert SavedFiles("data", "db", reader, writer, writer_twin, reader_twin).are_readable is expected


def test_a_renamed_database_is_known_by_its_image() -> None:
    backup = BackupSet(
        "1", "old", 0, (Part("st_data", "2"),), images={"old_postgres": "postgres:17", "old_web": "web:18"}
    )
    assert next(files_in_set(backup, ["st_data"], specs(stack("postgres:17.5")), {})).are_readable
    assert not next(files_in_set(backup, ["st_data"], specs(stack("postgres:18")), {})).are_readable
    two = replace(backup, images={**backup.images, "old_other": "postgres:16"})
    assert not next(files_in_set(two, ["st_data"], specs(stack("postgres:17.5")), {})).are_readable


@pytest.mark.parametrize("is_own", [False, True])
def test_a_copy_while_running_names_sqlite_and_warns_of_a_server(is_own: bool) -> None:
    policy = "{to: offsite, while: running}"
    where = {"own": f"{{x-skep: {{backup: {policy}}}}}"} if is_own else {"policy": policy}
    assert "such as SQLite" in notes(stack("gitea/gitea", "/data", **where))
    assert "Otherwise the backups of volume st_data may be corrupt" in notes(stack("postgres:17", **where))
    assert "warning: remove `while: running`" in notes(stack("mysql:5.7", "/var/lib/mysql", **where))


def test_a_plan_that_stops_a_known_server_suggests_its_recipe() -> None:
    assert "`x-skep: {database: postgres}` on service db" in notes(stack("postgres:17"))
    assert "{database: mariadb}" in notes(stack("mariadb:11.8", "/var/lib/mysql"))
    assert "{database: mysql}" in notes(stack("mysql:8.4", "/var/lib/mysql"))
    assert "move the volume's `backup`" in notes(stack("postgres:17", own="{x-skep: {backup: offsite}}"))
    assert "database:" not in notes(stack("gitea/gitea", "/data")) + notes(stack("mysql:5.7", "/var/lib/mysql"))


@pytest.mark.parametrize(
    ("image", "path", "more"),
    [
        ("bitnami/postgresql:17", "/bitnami/postgresql", LOGIN),
        ("bitnami/mariadb:11.8", "/bitnami/mariadb", LOGIN),
        ("bitnami/mysql:8.4", "/bitnami/mysql/data", LOGIN),
        ("timescale/timescaledb-ha:pg17", PGDATA, LOGIN),
        ("postgres:18", PGDATA, LOGIN),
        ("mariadb:11.8", "/var/lib/mysql", "environment: {MARIADB_RANDOM_ROOT_PASSWORD: 1}"),
    ],
)
def test_a_plan_suggests_no_recipe_that_does_not_fit(image: str, path: str, more: str) -> None:
    assert "database:" not in notes(stack(image, path, more=more))


def test_a_frozen_server_gets_no_note() -> None:
    workloads = specs(stack("postgres:17"))
    assert [*file_notes([Member("st_data", "stopped")], workloads)]
    assert not [*file_notes([Member("st_data", "frozen")], workloads)]


def test_the_plan_of_the_short_form_names_the_stop_the_zone_and_the_needs_of_a_drill() -> None:
    found = notes(stack("gitea/gitea", "/data"))
    assert "each backup stops st_db" in found
    assert "before each new image (if you agree to its stop)" in found
    assert " UTC" in found
    assert "disk space for a second copy" in found


@pytest.mark.parametrize(("writer", "is_advised"), [("postgres:17", True), ("postgres:latest", False)])
def test_a_refusal_advises_only_an_image_that_the_service_lacks(writer: str, is_advised: bool) -> None:
    refusal = SavedFiles("shop_data", "shop_db", "postgres:latest", writer).refusal()
    assert ("give shop_db the image" in refusal, "--any-version" in refusal) == (is_advised, True)


@pytest.mark.parametrize(("unsaved", "is_warned"), [("ignore", True), ("block", False)])
def test_a_policy_without_a_volume_warns_unless_skep_guards_the_stack(unsaved: str, is_warned: bool) -> None:
    text = f"x-skep: {{backup: offsite, unsaved: {unsaved}}}\nservices: {{web: {{image: app}}}}"
    told = notes(StackSpec("st", read(text).contents))
    assert ("covers no volume" in told, "arning" in told) == (True, is_warned)
