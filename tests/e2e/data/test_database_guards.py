"""A real PostgreSQL on a Swarm of one node: its init scripts, and the versions that its tags do not name."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from skep.docker.node_image import example_entries
from skep.model.builds.builds import BUILD_PREFIX
from tests.e2e.proxied import ProxiedSkep
from tests.engines import postgres
from tests.engines.host import host_engine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

IMAGE = "skep/own-database:1"
DNSRR = {"endpoint_mode": "dnsrr"}
DB = {
    "image": IMAGE,
    "environment": {"POSTGRES_HOST_AUTH_METHOD": "trust"},
    "volumes": [f"data:{postgres.DATA}"],
    "healthcheck": {"test": "pg_isready -U postgres", "interval": "2s", "retries": 100},
    "deploy": DNSRR,
}


@pytest.fixture(scope="module")
def skep() -> Iterator[ProxiedSkep]:
    with host_engine() as engine:
        engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        postgres.build_like_official(engine, IMAGE)
        skep = ProxiedSkep(engine, "", clusters={"prod": [engine.endpoint]})
        try:
            skep.start()
            yield skep
        finally:
            engine.docker("swarm", "leave", "--force")
            skep.remove()


def deploy(skep: ProxiedSkep, file: Path, flag: str, **services: Any) -> str:
    """Deploy the stack that is named after the file, and return the output. A plan with changes may exit 1."""
    file.write_text(json.dumps({"services": services, "volumes": {"data": {}}}))
    done = skep.call("stack", "deploy", "-c", str(file), "--resolve-image", "never", flag, file.stem)
    assert done.returncode == 0 or flag == "--dry-run", done.stdout + done.stderr
    return " ".join((done.stdout + done.stderr).split())


def test_a_migration_starts_after_the_init_scripts(skep: ProxiedSkep, tmp_path: Path) -> None:
    script = tmp_path / "slow.sql"
    script.write_text("SELECT pg_sleep(30); CREATE TABLE seeded ()")
    script.chmod(0o644)
    db = DB | {"volumes": [*DB["volumes"], f"{script}:/docker-entrypoint-initdb.d/slow.sql:ro"]}
    migrate = {
        "image": IMAGE,
        "command": ["psql", "-h", "db", "-U", "postgres", "-c", "ALTER TABLE seeded ADD id int"],
        "depends_on": {"db": {"condition": "service_healthy"}},
        "deploy": DNSRR | {"mode": "replicated-job", "restart_policy": {"condition": "none"}},
    }
    assert "accepts no connections yet" in deploy(skep, tmp_path / "shop.yml", "--wait", db=db, migrate=migrate)


@pytest.mark.parametrize(
    ("stack", "old", "new"),
    [
        ("built", f"{BUILD_PREFIX}built/db:a", f"{BUILD_PREFIX}built/db:b"),
        ("moved", "skep/postgres:stable", "skep/postgres:stable"),
    ],
)
def test_the_images_own_version_is_compared(skep: ProxiedSkep, tmp_path: Path, stack: str, old: str, new: str) -> None:
    file = tmp_path / f"{stack}.yml"
    skep.engine.docker("tag", IMAGE, old)
    deploy(skep, file, "--wait", db=DB | {"image": old})
    skep.engine.import_image(new, example_entries(), "ENV PG_MAJOR=99")
    plan = deploy(skep, file, "--dry-run", db=DB | {"image": new, "user": "70"})
    assert f"PostgreSQL 99 cannot read the files of {postgres.host_major()}" in plan
    assert "would no longer have the" in deploy(skep, file, "--dry-run", db=DB | {"image": old, "volumes": []})
