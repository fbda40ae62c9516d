"""On a real Engine, a restore of a database's files compares the versions that the images' own variables name."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from skep.docker.node_image import example_entries
from tests.e2e.proxied import ProxiedSkep
from tests.e2e.shop import SETTINGS, create_secret
from tests.engines import restic
from tests.engines.host import host_engine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

IMAGE = "skep/mysql:8"


@pytest.fixture
def skep(tmp_path: Path) -> Iterator[ProxiedSkep]:
    with host_engine() as engine, restic.rest_server(engine, tmp_path / "repositories") as repository:
        engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        create_secret(Path(engine.endpoint.removeprefix("unix://")), "backup-password", restic.PASSWORD)
        skep = ProxiedSkep(engine, "", clusters={"prod": [engine.endpoint]})
        (skep.state / "skep.toml").write_text(SETTINGS.format(image=restic.build_restic(engine), url=repository.url))
        try:
            skep.start()
            yield skep
        finally:
            engine.docker("swarm", "leave", "--force")
            skep.remove()


def release(skep: ProxiedSkep, version: str) -> None:
    """Move the tag to an image of this version, and deploy it. The Engine then forgets the earlier image."""
    skep.engine.import_image(IMAGE, example_entries(), f"ENV MYSQL_VERSION={version}")
    db = {"image": IMAGE, "command": ["sleep", "1d"], "init": True, "volumes": ["data:/var/lib/mysql"]}
    db |= {"environment": {"RELEASE": version}, "deploy": {"endpoint_mode": "dnsrr"}}
    file = json.dumps({"services": {"db": db}, "volumes": {"data": {}}, "x-skep": {"backup": False}})
    skep.run("stack", "deploy", "-c", "-", "--resolve-image", "never", "--wait", "shop", text=file)
    skep.engine.docker("container", "prune", "--force")
    skep.engine.docker("image", "prune", "--force")


def test_files_restore_under_a_moved_tag_of_the_same_version(skep: ProxiedSkep) -> None:
    restore = ("volume", "restore", "shop_data", "--from", "offsite", "--dry-run")
    release(skep, "8.0.40-1.el9")
    skep.run("volume", "backup", "shop_data", "--to", "offsite", "--wait")
    release(skep, "8.0.41-1.el9")
    skep.run(*restore)
    release(skep, "8.4.3-1.el9")
    refusal = " ".join(skep.call(*restore).stderr.split())
    assert f"(mysql:8.4), and they are of another major version, from {IMAGE} (mysql:8.0)" in refusal
