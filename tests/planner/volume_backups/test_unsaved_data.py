"""Which files count as data outside volumes, and which mount would keep them."""

from dataclasses import replace

import pytest

from skep.model.doctor.doctor import AnonymousMount, ContainerFiles, DatabaseFile, UploadFolder
from skep.model.spec import Mount, WorkloadSpec
from skep.model.stack import NAMESPACE_LABEL
from skep.model.unsaved import DataFolder
from skep.planner.unsaved import texts
from skep.planner.unsaved.data_folders import find_of, may_lose
from skep.planner.unsaved.reports import mount_report
from skep.planner.volumes.live_containers import LiveContainer
from tests.planner.volume_backups.swarms import NODE, service

PGDATA = "/var/lib/postgresql/data"
BESIDE_CODE = DatabaseFile("/app/db.sqlite3")


def container(image: str = "app:1", *mounts: Mount, env: tuple[str, ...] = ()) -> LiveContainer:
    sent = [{"Type": mount.type, "Source": mount.source, "Target": mount.target} for mount in mounts]
    spec = {"TaskTemplate": {"ContainerSpec": {"Image": image, "Mounts": sent, "Env": list(env)}}}
    live = replace(service("shop_web"), spec=spec, labels={NAMESPACE_LABEL: "shop"})
    return LiveContainer("c", live, NODE, WorkloadSpec("shop_web", image, 1, mounts=mounts))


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
        ContainerFiles((AnonymousMount("f" * 64, "/var/lib/postgresql"),)),
        [],
    ),
    "IPython's history": (container(), in_layer(DatabaseFile("/root/.ipython/profile_default/history.sqlite")), []),
    "a package manager's": (container(), in_layer(DatabaseFile("/var/lib/rpm/rpmdb.sqlite")), []),
    "uploads": (container(), ContainerFiles(uploads=(UploadFolder("/app/media"),)), ["media:/app/media"]),
    "uploads in a VOLUME with code": (
        container(),
        replace(written("/html"), uploads=(UploadFolder("/html/content/uploads", "/html"),)),
        ["uploads:/html/content/uploads"],
    ),
    "uploads beside a database": (
        container(),
        ContainerFiles((), (DatabaseFile("/s/a.db", "/", "/s"),), (UploadFolder("/s/uploads"),)),
        ["database:/s"],
    ),
    "two folders of uploads": (
        container(),
        ContainerFiles(uploads=(UploadFolder("/a/media"), UploadFolder("/b/media"))),
        ["media:/a/media", "media-2:/b/media"],
    ),
    "an anonymous volume beside a named one": (
        container("app:1", Mount("volume", "/data", "shop_data")),
        written("/config"),
        ["config:/config"],
    ),
    "an unread anonymous volume": (
        container(),
        ContainerFiles((AnonymousMount("f" * 64, "/data", is_unread=True),)),
        ["data:/data"],
    ),
    "a cache": (container("redis:7"), written("/data"), []),
    "disposable": (
        container("mysql:8", Mount("volume", "/var/lib/mysql", disposable=True)),
        written("/var/lib/mysql", DatabaseFile("/var/lib/mysql/ibdata1", "/var/lib/mysql")),
        [],
    ),
}


@pytest.mark.parametrize(("live", "found", "mounts"), ROWS.values(), ids=ROWS)
def test_all_data_gets_a_mount_that_hides_no_code(live: LiveContainer, found: ContainerFiles, mounts: list) -> None:
    folders = find.folders if (find := find_of(live, found)) else ()
    assert [f"{folder.volume.removeprefix('shop_web-')}:{folder.target}" for folder in folders] == mounts


def test_the_advice_names_the_variable_and_hides_its_value() -> None:
    find = find_of(
        container(env=("DATABASE_URL=sqlite:////app/db.sqlite3?key=hunter2", "OTHER=1")), in_layer(BESIDE_CODE)
    )
    assert "Change DATABASE_URL so that the application opens /database/db.sqlite3. " in texts.remedy(find)
    assert "hunter2" not in repr(find)


def test_a_cache_is_only_named() -> None:
    report = mount_report([(container("redis:7"), written("/data"))])
    assert (len(report.notes), report.refusals) == (1, [])


def test_a_listed_database_does_not_exempt_the_uploads_beside_it() -> None:
    find = find_of(container(), ROWS["uploads beside a database"][1])
    assert find.places == ["/s/a.db", "/s/uploads"]


@pytest.mark.parametrize(("target", "is_lost"), [("/app/media", True), ("/app", True), ("/app/media/a", False)])
def test_a_disposable_volume_gives_up_the_folders_that_it_has(target: str, is_lost: bool) -> None:
    spec = WorkloadSpec("web", "app:1", 1, mounts=(Mount("volume", target, "v", disposable=True),))
    assert may_lose(spec, DataFolder("/app/media", "uploads", target="/app/media")) is is_lost
