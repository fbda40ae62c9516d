"""Which files in anonymous volumes refuse a stop, and which cover a named volume."""

from dataclasses import replace

import pytest

from skep.model.doctor.doctor import AnonymousMount, ContainerFiles
from skep.model.json import JsonObject
from skep.model.spec import Mount, WorkloadSpec
from skep.planner.unsaved.reports import mount_report
from skep.planner.volumes.live_containers import LiveContainer
from tests.planner.volume_backups.swarms import NODE, service

WRITTEN = AnonymousMount("f" * 64, "/lib/pg/data", is_written=True)
DATA = Mount("volume", "/lib/pg", "data")

ROWS = {
    "covered": ([DATA], ["data"], True),
    "a trailing slash": ([replace(DATA, target="/lib/pg/")], ["data"], True),
    "beside": ([replace(DATA, target="/lib/p")], [""], True),
    "below a bind mount": ([replace(DATA, target="/lib"), Mount("bind", "/lib/pg", "/srv")], [""], True),
    "in the spec": ([DATA, Mount("volume", WRITTEN.path)], ["data"], True),
    "a cache": ([], [""], False),
    "a reader": ([replace(DATA, read_only=True)], [""], False),
    "only a disposable volume": ([replace(DATA, disposable=True)], [""], False),
    "declared disposable": ([DATA, Mount("volume", WRITTEN.path, disposable=True)], [], False),
    "mounted by its random name": ([Mount("volume", WRITTEN.path, WRITTEN.volume)], [], False),
}


@pytest.mark.parametrize(("mounts", "covered", "is_refused"), ROWS.values(), ids=ROWS)
def test_only_a_service_with_data_is_kept_running(mounts: list[Mount], covered: list[str], is_refused: bool) -> None:
    sent: list[JsonObject] = [
        {"Type": mount.type, "Source": mount.source, "Target": mount.target, "ReadOnly": mount.read_only}
        for mount in mounts
    ]
    db = replace(service("db"), spec={"TaskTemplate": {"ContainerSpec": {"Mounts": sent}}})
    found = ContainerFiles((WRITTEN, AnonymousMount("e", "/unused")))
    report = mount_report([(LiveContainer("c", db, NODE, WorkloadSpec("db", "pg", 1, mounts=tuple(mounts))), found)])
    named = [*(find.covered for find in report.finds), *("" for _ in report.caches)]
    assert (named, bool(report.refusals)) == (covered, is_refused)
