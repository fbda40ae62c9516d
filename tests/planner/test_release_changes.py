"""The releases that an install rolls back by itself."""

import json
from typing import Any

import pytest

from skep.model.docker.engine import Task
from skep.planner.releases.changes import Change, Reach, Release, Services, data_obstacle, has_never_run
from skep.specs.compose.host import Host
from skep.specs.compose.reader import read_stack
from skep.specs.stack_service import workload_of

WEB = {"image": "web:1", "x-skep": {"domain": "shop.test", "port": 80}}
NEW = {**WEB, "image": "web:2"}
DB = {"image": "db:1", "volumes": ["data:/data"]}
JOB = {"image": "web:1", "deploy": {"mode": "replicated-job"}}


def revision(**services: dict[str, Any]) -> Services:
    files = {"/s.yml": json.dumps({"services": services, "volumes": {"data": {}}}).encode(), "/.env": b""}
    contents = read_stack(["/s.yml"], "shop", Host(files.__getitem__, {}, "/")).contents
    return {service.name: workload_of(service, "shop", "") for service in contents.services}


@pytest.mark.parametrize(
    ("services", "reach", "obstacle"),
    [
        ({"worker": {"image": "web:2"}}, Reach(), ""),
        ({"web": {**NEW, "volumes": ["data:/data:ro", "/cache", "/var/run/docker.sock:/d.sock"]}}, Reach(), ""),
        ({"web": {**NEW, "restart": "no"}}, Reach(), ""),
        ({"web": {**NEW, "volumes": ["/srv:/srv"]}}, Reach(), "web has changed, and writes a volume"),
        ({"db": {"image": "db:2"}}, Reach(), "db has changed, and writes a volume"),
        ({"db": {"image": "db:2"}}, Reach(untouched={"db"}), ""),
        ({"migrate": {**JOB, "image": "web:2"}}, Reach(), "the job migrate may have changed data"),
        ({"seed": {"image": "web:2"}}, Reach(jobs={"seed"}), "the job seed may have changed data"),
        ({"db": None}, Reach(), "db has left the file, and could change data if it ran again"),
        ({"db": None}, Reach(untouched={"db"}), ""),
    ],
)
def test_a_job_or_a_written_volume_prevents_a_rollback(services: dict[str, Any], reach: Reach, obstacle: str) -> None:
    before = {"web": WEB, "db": DB, "migrate": JOB}
    after = {name: service for name, service in (before | services).items() if service}
    assert data_obstacle(Release(revision(**before), [revision(**after)]), reach) == obstacle


POSTGRES = {"image": "postgres:17"}
MIGRATED = "the new version of web may have changed the data of db"


@pytest.mark.parametrize(
    ("db", "web", "reach", "obstacle"),
    [
        (POSTGRES, NEW, Reach(), MIGRATED),
        (POSTGRES, {**WEB, "command": "migrate"}, Reach(), MIGRATED),
        (POSTGRES, {**WEB, "entrypoint": "migrate"}, Reach(), MIGRATED),
        ({"image": "clickhouse/clickhouse-server"}, NEW, Reach(), MIGRATED),
        ({"image": "own:1", "volumes": ["data:/var/lib/mysql"]}, NEW, Reach(), MIGRATED),
        (POSTGRES, {**WEB, "environment": {"A": "1"}}, Reach(), ""),
        (POSTGRES, NEW, Reach(unstarted={"web"}), ""),
        (POSTGRES, NEW, Reach(untouched={"web"}), ""),
        ({"image": "redis:7", "volumes": ["data:/data"]}, NEW, Reach(), ""),
    ],
)
def test_a_new_program_stays_once_it_has_run_beside_a_database(
    db: dict[str, Any], web: dict[str, Any], reach: Reach, obstacle: str
) -> None:
    assert data_obstacle(Release(revision(web=WEB, db=db), [revision(web=web, db=db)]), reach) == obstacle


NO_START = ("failed", "starting container failed: no such file")


@pytest.mark.parametrize(
    ("ends", "expected"),
    [
        ([NO_START, ("ready", "")], True),
        ([("rejected", "No such image"), ("preparing", "")], True),
        ([NO_START, ("starting", "")], False),
        ([NO_START, ("failed", "task: non-zero exit (3)")], False),
        ([("preparing", "")], False),
        ([], False),
    ],
)
def test_only_refused_starts_show_that_a_version_has_never_run(ends: list[tuple[str, str]], expected: bool) -> None:
    tasks = [Task("id", "web", "node", 1, state, "running", "", error, "", 1) for state, error in ends]
    assert has_never_run(tasks) == expected


def test_a_moved_tag_and_a_new_service_are_new_programs() -> None:
    both = revision(web=WEB, db=POSTGRES)
    assert data_obstacle(Release(both, [both], renewed={"web"}), Reach()) == MIGRATED
    assert data_obstacle(Release(revision(db=POSTGRES), [both]), Reach()) == MIGRATED


def test_a_failed_deploy_in_between_counts() -> None:
    since = [revision(web=NEW, db=DB), revision(web=NEW, db={**DB, "image": "db:2"})]
    assert data_obstacle(Release(revision(web=WEB, db=DB), since), Reach()) == "db has changed, and writes a volume"


def test_a_moved_tag_counts_and_a_service_that_left_the_file_does_not() -> None:
    release = Release(revision(web=WEB, worker={"image": "web:1"}), [revision(web=WEB)], renewed={"web"})
    assert (release.changes(), data_obstacle(release, Reach())) == ({"web": Change.CONTAINERS}, "")


@pytest.mark.parametrize("old", [DB, JOB])
def test_a_rollback_brings_back_no_database_or_job_unasked(old: dict[str, Any]) -> None:
    release = Release(revision(web=WEB, old=old), [revision(web=NEW)])
    assert data_obstacle(release, Reach()) == "old has left the file, and could change data if it ran again"


def test_a_first_deploy_stays() -> None:
    assert data_obstacle(Release({}, [revision(web=WEB)]), Reach()) == "no earlier deploy has succeeded"


def test_a_new_count_is_not_watched() -> None:
    release = Release(revision(web=WEB), [revision(web={**WEB, "deploy": {"replicas": 2}})])
    assert release.changes() == {"web": Change.OTHER}
