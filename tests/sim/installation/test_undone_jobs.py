"""A release whose migration is abandoned by a rollback and a restore, and then the loss of all hosts."""

import copy
from dataclasses import replace
from itertools import count
from pathlib import Path

import pytest

from skep.cli.install.repositories import deliver_repositories
from skep.model.builds.build_record import image_of
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from skep.model.stack_backups.undone_jobs import JobMark
from skep.planner.volume_backups.restic_tags import ORIGIN_TAG
from tests.fakes.restic import REPOSITORY, SimRepository
from tests.sim.installation.test_rebuild import Admin, new_site, retag
from tests.sim.installation.test_saved_builds import (
    BACK,
    BUILT,
    FILES,
    begin,
    build,
    release,
    running_tag,
    saved_tags,
    transfer,
    wait,
    write_folder,
)

pytestmark = pytest.mark.slow

JOB = BUILT | {"command": ["exit 0"], "deploy": {"restart_policy": {"condition": "none"}}}
MIGRATED = {"worker": JOB, "files": FILES | {"depends_on": {"worker": {"condition": "service_completed_successfully"}}}}


def abandon_release(admin: Admin, *, had_job: bool) -> SimRepository:
    """Release v2, return to v1 and its data, and back that up. The job is `worker`."""
    assert not deliver_repositories(admin, admin.settings)
    write_folder(admin, "v1", **(MIGRATED if had_job else {"worker": {}}))
    build(admin, "v1")
    admin.install()
    admin.add_row("first")
    before = transfer(admin)
    write_folder(admin, "v2", **MIGRATED)
    build(admin, "v2")
    admin.install()
    admin.post("/v1/stacks/shop/rollback", {})
    wait(admin, 30)
    sets = admin.site.core.sets
    admin.run(
        sets.start(StackTransferRequest(StackTransferKind.RESTORE, "shop", "ann", set_id=before.set_id, force=True))
    )
    assert admin.run(sets.get("shop", wait_s=600)).is_complete
    assert transfer(admin).is_complete
    assert running_tag(admin, "shop_worker") == "v2"
    [problem] = admin.run(admin.site.core.status.problems())
    assert "shop_worker. Do not run it" in problem.error
    assert problem.advice.startswith("Correct a faulty job before the next release")
    repository = replace(copy.deepcopy(admin.restic.repository), locks=[])
    retag(repository.snapshots, len(repository.snapshots), ORIGIN_TAG, f"{ORIGIN_TAG}lost")
    return repository


@pytest.mark.guard
def test_the_repository_keeps_the_build_that_a_mark_names(tmp_path: Path, monkeypatch) -> None:
    with new_site(tmp_path) as admin:
        core = admin.site.core
        monkeypatch.setattr(core.catalog, "_history", 2)
        begin(admin)
        mark = JobMark("shop_job", "restore", "managers", True, image_of("shop/worker", "v1"), 0.0, 0.0)
        admin.run(core.sets.records.change("shop", lambda document: replace(document, job_marks=(mark,))))
        for tag in ("v2", "v3", "v4"):
            wait(admin, 30)
            release(admin, tag)
        transfer(admin)
        wait(admin)
        assert saved_tags(admin) == ["v1", "v3", "v4"]


@pytest.mark.parametrize("had_job", [True, False])
def test_a_rebuild_does_not_run_the_abandoned_migration(had_job: bool, tmp_path_factory, tmp_path: Path) -> None:
    with new_site(tmp_path_factory.mktemp("lost")) as admin:
        repository = abandon_release(admin, had_job=had_job)
    with new_site(tmp_path) as admin:
        admin.restic.repositories[REPOSITORY.url] = repository
        admin.restic.numbers = count(10**6)
        write_folder(admin, "v2", **MIGRATED)
        admin.rebuild()
        assert admin.rows() == BACK
        if had_job:
            assert running_tag(admin, "shop_worker") == "v1"
        else:
            assert not admin.site.site.swarm.services.find("shop_worker")
        assert "JobsUndone" not in admin.problems()
