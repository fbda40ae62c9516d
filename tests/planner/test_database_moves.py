"""The changes after which a database would not find its files in the volume that it keeps."""

from dataclasses import replace

import pytest

from skep.model.spec import Mount, WorkloadSpec
from skep.planner.volumes.database_moves import database_moves
from skep.planner.volumes.unmounts import lost_mounts

HOME = "/var/lib/postgresql"
DATA = f"{HOME}/data"
PUT_BACK = f"To keep the data, put the mount's path back to {DATA}"


def db(image: str, target: str, pgdata: str = "", subpath: str = "") -> WorkloadSpec:
    mount = Mount("volume", target, "data", subpath=subpath)
    return WorkloadSpec("db", image, 1, mounts=(mount,), env=(("PGDATA", pgdata),) if pgdata else ())


ON_15 = db("postgres:15", DATA)
MYSQL = db("mysql:8.4", "/var/lib/mysql")


@pytest.mark.parametrize(
    ("old", "new", "remedy"),
    [
        (ON_15, db("postgres:15", HOME), PUT_BACK),
        (ON_15, db("postgres:15.9", HOME), PUT_BACK),
        (ON_15, db("postgres:17", HOME), PUT_BACK),
        (ON_15, db("postgres:15", f"{DATA}/pgdata"), PUT_BACK),
        (ON_15, db("postgres:15", "/data"), PUT_BACK),
        (ON_15, db("postgres:15", DATA, subpath="pg"), f"{PUT_BACK}, without a subpath"),
        (ON_15, db("postgres:15", DATA, f"{DATA}/pgdata"), f"To keep the data, put PGDATA back to {DATA}"),
        (db("own:1", DATA), db("own:2", HOME), f"{PUT_BACK}. Only PostgreSQL 18 and newer need {HOME}"),
        (db("postgres:18", HOME), db("postgres:18", DATA), f"back to {HOME}"),
        (db("postgres:18", HOME), db("postgres:18.1", f"{HOME}/18/docker"), f"back to {HOME}"),
        (MYSQL, db("mysql:8.4", "/var/lib"), "back to /var/lib/mysql"),
        (MYSQL, replace(MYSQL, args=("--datadir=/var/lib/mysql/own",)), "put --datadir back to /var/lib/mysql"),
        (db("mongo:7", "/data/db"), db("mongo:7", "/data"), "back to /data/db"),
        (db("redis:7", "/data"), db("redis:7", "/dta"), "back to /data"),
    ],
)
def test_a_database_may_not_lose_sight_of_its_files(old: WorkloadSpec, new: WorkloadSpec, remedy: str) -> None:
    [move] = database_moves(old, new)
    assert move.remedy.endswith(remedy)
    assert [lost.risk.names for lost in lost_mounts(old, new)] == [("data",)]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (ON_15, db("postgres:15.9", f"{DATA}/")),
        (ON_15, db("postgres:18", HOME)),
        (db("postgres:18", HOME), ON_15),
        (db("postgres:18", HOME), db("postgres:19", HOME)),
        (ON_15, db("postgres:15", "/pg", "/pg")),
        (db("postgres:15", HOME), ON_15),
        (db("postgres:15", f"{DATA}x"), ON_15),
    ],
)
def test_a_mount_may_follow_its_database(old: WorkloadSpec, new: WorkloadSpec) -> None:
    assert not [*database_moves(old, new), *lost_mounts(old, new)]
