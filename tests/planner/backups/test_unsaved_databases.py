"""Which files count as databases outside volumes, and which mount the rescue gives them."""

from dataclasses import replace

import pytest

from skep.model.doctor import AnonymousMount, ContainerFiles, DatabaseFile
from skep.model.spec import Mount
from skep.model.stack import NAMESPACE_LABEL
from skep.planner.volumes.live_containers import LiveContainer
from skep.planner.volumes.real_mounts import mount_report
from skep.planner.volumes.unsaved_databases import database_folders
from tests.planner.backups.swarms import NODE, service

PGDATA = "/var/lib/postgresql/data"
BESIDE_CODE = DatabaseFile("/app/db.sqlite3")


def container(image: str = "app:1", *mounts: Mount, env: tuple[str, ...] = ()) -> LiveContainer:
    sent = [{"Type": mount.type, "Source": mount.source, "Target": mount.target} for mount in mounts]
    spec = {"TaskTemplate": {"ContainerSpec": {"Image": image, "Mounts": sent, "Env": list(env)}}}
    return LiveContainer("c", replace(service("shop_web"), spec=spec, labels={NAMESPACE_LABEL: "shop"}), NODE, mounts)


def written(path: str, *databases: DatabaseFile) -> ContainerFiles:
    return ContainerFiles((AnonymousMount("f" * 64, path, is_written=True),), databases)


def in_layer(*databases: DatabaseFile) -> ContainerFiles:
    return ContainerFiles((), databases)


ROWS = {
    "beside the code": (container(), in_layer(BESIDE_CODE), ["database:/database"]),
    "two beside the code": (container(), in_layer(BESIDE_CODE, DatabaseFile("/app/b.db")), ["database:/database"]),
    "in its own folder": (container(), in_layer(DatabaseFile("/s/db/a.db", "/", "/s")), ["database:/s"]),
    "in an image that was not read": (
        container(),
        in_layer(DatabaseFile("/app/a.db", "/", "/")),
        ["database:/database"],
    ),
    "below a shared folder": (
        container(),
        in_layer(DatabaseFile("/var/lib/x/a.db", "/", "/var")),
        ["database:/var/lib/x"],
    ),
    "beside a mount": (
        container("app:1", Mount("volume", "/s/files", "shop_web-database")),
        in_layer(DatabaseFile("/s/db/a.db", "/", "/s")),
        ["database-2:/s/db"],
    ),
    "in two folders": (
        container(),
        in_layer(BESIDE_CODE, DatabaseFile("/s/a.db", "/", "/s")),
        ["database:/database", "database-2:/s"],
    ),
    "temporary": (container(), in_layer(DatabaseFile("/app/tmp/a.db"), DatabaseFile("/root/.Cache/a.db")), []),
    "a browser's certificates": (container(), in_layer(DatabaseFile("/root/.pki/nssdb/cert9.db")), []),
    "in an anonymous volume": (
        container(),
        written("/data", DatabaseFile("/data/a.db", "/data", "/data")),
        ["database:/data"],
    ),
    "in a VOLUME with code": (container(), written("/app", DatabaseFile("/app/a.db", "/app")), ["database:/database"]),
    "a built PostgreSQL": (
        container(),
        written(PGDATA, DatabaseFile(f"{PGDATA}/global/pg_control", PGDATA, PGDATA)),
        [f"database:{PGDATA}"],
    ),
    "MySQL in the layer": (container(), in_layer(DatabaseFile("/var/lib/mysql/ibdata1")), ["database:/var/lib/mysql"]),
    "a known server": (container("clickhouse/clickhouse-server"), written("/data"), ["database:/data"]),
    "a server's logs": (container("percona:8"), written("/var/log/mysql"), []),
    "around a server's volume": (
        container("postgres:18", Mount("volume", "/var/lib/postgresql/18/docker", "shop_data")),
        written("/var/lib/postgresql"),
        [],
    ),
    "a cache": (container("redis:7"), written("/data"), []),
    "disposable": (
        container("mysql:8", Mount("volume", "/var/lib/mysql", disposable=True)),
        written("/var/lib/mysql", DatabaseFile("/var/lib/mysql/ibdata1", "/var/lib/mysql")),
        [],
    ),
}


@pytest.mark.parametrize(("live", "found", "mounts"), ROWS.values(), ids=ROWS)
def test_each_database_gets_a_mount_that_hides_no_code(
    live: LiveContainer, found: ContainerFiles, mounts: list
) -> None:
    folders = database_folders(live, found)
    assert [f"{folder.volume.removeprefix('shop_web-')}:{folder.target}" for folder in folders] == mounts


def test_the_rescue_names_the_variable_and_hides_its_value() -> None:
    live = container(env=("DATABASE_URL=sqlite:////app/db.sqlite3?key=hunter2", "OTHER=1"))
    [found] = mount_report([live], {"c": in_layer(BESIDE_CODE)}, {}).databases
    assert "Change DATABASE_URL so that the application opens /database/db.sqlite3. " in found.remedy
    assert "hunter2" not in found.remedy


@pytest.mark.parametrize(("unsaved", "reported", "refused"), [("warn", 1, 0), ("block", 1, 1), ("ignore", 0, 0)])
def test_only_a_guarded_database_refuses_a_stop(unsaved, reported: int, refused: int) -> None:
    report = mount_report([replace(container(), unsaved=unsaved)], {"c": in_layer(BESIDE_CODE)}, {})
    assert (len(report.databases), len(report.refusals)) == (reported, refused)


def test_a_guard_for_databases_leaves_a_cache_alone() -> None:
    report = mount_report([replace(container("redis:7"), unsaved="block")], {"c": written("/data")}, {})
    assert (len(report.files), report.refusals) == (1, [])
