"""Restores while the registry of restic's image is down, on a Swarm of one node."""

import pytest

from skep.docker.node_image import RESTIC_IMAGE
from skep.model.restic.restic import HELPER_IMAGE
from tests.e2e.data.test_backup_guide import CREATE_SECRETS, REPOSITORY, Reader, reader
from tests.e2e.stacks.test_stacks import WAIT
from tests.e2e.waiting import eventually
from tests.engines.real_registry import ADDRESS, real_registry

__all__ = ["reader"]

pytestmark = [pytest.mark.docker, pytest.mark.slow]

IMAGE = f"{ADDRESS}/restic:1"
RESTORE = ("volume", "restore", "shop_data", "--yes", *WAIT)


def test_a_restore_works_after_a_restart_or_changes_nothing(reader: Reader) -> None:
    skep, engine = reader.skep, reader.skep.engine
    engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1", "--listen-addr", "127.0.0.1")
    image_id = engine.docker("inspect", "--format={{.Id}}", RESTIC_IMAGE)
    with real_registry(engine.pid, reader.folder):
        engine.docker("tag", RESTIC_IMAGE, IMAGE)
        engine.docker("push", IMAGE)
        engine.docker("rmi", IMAGE, RESTIC_IMAGE, HELPER_IMAGE)
        reader.shell(CREATE_SECRETS)
        reader.serve(f'backup_image = "{IMAGE}"\n' + REPOSITORY)
        reader.shell("skep stack deploy -c stack.yml shop --wait")
        reader.sql("INSERT INTO rows VALUES (1)")
        skep.run("volume", "backup", "shop_data", *WAIT)
    assert engine.docker("inspect", "--format={{.RepoTags}}", image_id) == "[]"

    skep.stop()
    skep.start()
    reader.sql("INSERT INTO rows VALUES (2)")
    skep.run(*RESTORE)
    assert reader.sql("SELECT id FROM rows") == ["1"]

    reader.sql("INSERT INTO rows VALUES (3)")
    running = engine.docker("ps", "-q", "--filter=name=shop_db")
    eventually(lambda: engine.docker("ps", "-aq", f"--filter=ancestor={image_id}"), "")
    engine.docker("rmi", "--force", image_id)
    failed = skep.call(*RESTORE)
    assert (failed.returncode, f"{ADDRESS}/restic" in failed.stderr) == (1, True), failed.stderr
    assert reader.sql("SELECT id FROM rows") == ["1", "3"]
    assert engine.docker("ps", "-q", "--filter=name=shop_db") == running
