"""The mounts that a change takes from a service, and the volumes that may have two writers."""

from dataclasses import replace

import pytest

from skep.model.spec import Mount, Restart, WorkloadSpec
from skep.planner.volumes.checks import unpinned_data
from skep.planner.volumes.sharing import shared_volumes
from skep.planner.volumes.unmounts import dropped_volumes, lost_mounts

DATA = Mount("volume", "/data", "data")
PGDATA = replace(DATA, target="/var/lib/postgresql/data")
ON_HOST = Mount("bind", "/data", "/srv/data")
WEB = WorkloadSpec("web", "web:1", 1, mounts=(DATA,))


@pytest.mark.parametrize(
    ("before", "after", "is_lost"),
    [
        (DATA, (), True),
        (DATA, (replace(DATA, target="/dta"),), True),
        (DATA, (replace(DATA, source=""),), True),
        (DATA, (replace(DATA, subpath="part"),), True),
        (DATA, (Mount("tmpfs", "/data"),), True),
        (DATA, (ON_HOST,), True),
        (ON_HOST, (DATA,), True),
        (replace(DATA, read_only=True), (), False),
        (DATA, (replace(DATA, target="/data/", read_only=True),), False),
        (replace(DATA, disposable=True), (), False),
        (replace(ON_HOST, read_only=True), (), False),
        (replace(ON_HOST, source="/var/run/docker.sock"), (), False),
    ],
)
def test_a_mount_is_lost_unless_its_files_stay_in_place(before: Mount, after: tuple[Mount, ...], is_lost: bool) -> None:
    assert len([*lost_mounts(replace(WEB, mounts=(before,)), replace(WEB, mounts=after))]) == is_lost


@pytest.mark.parametrize(
    ("mount", "mounted", "is_dropped"),
    [
        (DATA, (), True),
        (replace(DATA, read_only=True), (), True),
        (DATA, ("data",), False),
        (replace(DATA, disposable=True), (), False),
        (ON_HOST, (), False),
    ],
)
def test_a_volume_is_dropped_with_its_last_mount(mount: Mount, mounted: tuple[str, ...], is_dropped: bool) -> None:
    assert len([*dropped_volumes([replace(WEB, mounts=(mount,))], (), mounted)]) == is_dropped


def test_a_databases_volume_may_move_only_with_its_image() -> None:
    old = WorkloadSpec("db", "postgres:17", 1, mounts=(PGDATA,))
    moved = replace(old, mounts=(replace(DATA, target="/var/lib/postgresql"),))
    assert [*lost_mounts(old, moved)]
    assert not [*lost_mounts(old, replace(moved, image="postgres:18"))]


@pytest.mark.parametrize(
    ("image", "env", "lost", "is_advised"),
    [
        ("postgres:18", (), PGDATA, False),
        ("postgres:18-alpine", (), replace(PGDATA, target=f"{PGDATA.target}/"), False),
        ("postgres:17", (), PGDATA, True),
        ("postgres:18", (("PGDATA", PGDATA.target),), PGDATA, True),
        ("postgres:18", (), DATA, True),
        ("web:18", (), PGDATA, True),
    ],
)
def test_no_mount_is_advised_with_which_postgres_does_not_start(image, env, lost, is_advised) -> None:
    new = WorkloadSpec("db", image, 1, env=env)
    [unmount] = lost_mounts(replace(new, mounts=(lost,)), new)
    assert unmount.risk.remedy.startswith("To keep the data") is is_advised


OVERLAPPING = replace(WEB, updating=replace(WEB.updating, order="start-first"))
WORKER = replace(WEB, name="worker")
SHARED = {"start-first": [OVERLAPPING], "two replicas": [replace(WEB, count=2)], "two services": [WEB, WORKER]}
EXCLUSIVE = {
    "one replica": [WEB],
    "one on each node": [replace(WEB, mode="global")],
    "a reader": [WEB, replace(WORKER, mounts=(replace(DATA, read_only=True),))],
    "a job": [WEB, replace(WORKER, restart=Restart(policy="never"))],
    "no replicas": [WORKER, replace(OVERLAPPING, count=0)],
    "redis": [OVERLAPPING, replace(WORKER, image="redis:8")],
    "own postgres": [WEB, replace(WORKER, mounts=(PGDATA,))],
    "own mongo": [replace(OVERLAPPING, mounts=(replace(DATA, target="/data/db"),))],
}


@pytest.mark.parametrize("case", [*SHARED, *EXCLUSIVE])
def test_only_two_writers_without_a_database_share_a_volume(case: str) -> None:
    assert shared_volumes((SHARED | EXCLUSIVE)[case]) == ({"data"} if case in SHARED else set())


SLOW_PAIR = replace(WEB, count=2, stop_grace_s=300)


@pytest.mark.parametrize(
    ("spec", "warns"),
    [
        (SLOW_PAIR, True),
        (replace(SLOW_PAIR, count=1, mode="global"), True),
        (replace(SLOW_PAIR, count=1), False),
        (replace(SLOW_PAIR, stop_grace_s=50), False),
        (replace(SLOW_PAIR, mounts=(replace(DATA, read_only=True),)), False),
    ],
)
def test_a_plan_warns_of_slow_writers_that_get_no_handover(spec: WorkloadSpec, warns: bool) -> None:
    assert any("its successor also writes to volume data" in line for line in unpinned_data(spec, ())) == warns
