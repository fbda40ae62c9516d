"""`release` under each kind of entry point. A counter in PostgreSQL shows that it has run once, or the deploy fails."""

import json
import shutil
from collections.abc import Iterator

import pytest

from skep.docker.node_image import Entry
from tests.e2e.laptop import laptop
from tests.e2e.site.installation import Site, installed_site
from tests.e2e.waiting import eventually
from tests.engines import postgres
from tests.engines.host import HostEngine

pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(1800)]

COUNT = 'psql -h db -U postgres -c "create table if not exists runs (tag text); insert into runs values (\'$$TAG\')"'

SCRIPTS = {
    "load": 'set -x\nexport PGPASSWORD="$(cat /run/secrets/password)"\nexec "$@"',
    "ignore": 'set -x\necho "$@"',
    "serve": 'set -x\n: "$@"\nexec sleep 1d',
}

ENTRY_POINTS = {"none": [], "shell": ["/bin/sh", "-lc"], **{name: [f"/bin/{name}"] for name in SCRIPTS}}
"""By the tag of an image."""


@pytest.fixture(scope="module")
def site(host_engine: HostEngine) -> Iterator[Site]:
    with laptop(host_engine) as computer, installed_site(computer, 1) as site:
        scripts = [Entry(f"bin/{name}", text=f"#!/bin/sh\n{text}\n") for name, text in SCRIPTS.items()]
        for tag, entry_point in ENTRY_POINTS.items():
            command = ["sleep 1d"] if tag == "shell" else ["sleep", "1d"]
            settings = [f"ENV PATH={postgres.search_path()} TAG={tag}", f"CMD {json.dumps(command)}"]
            settings += [f"ENTRYPOINT {json.dumps(entry_point)}"] if entry_point else []
            entries = [*postgres.client_entries(), *scripts]
            site.internet.publish(host_engine.import_image(f"example/album:{tag}", entries, *settings))
        shutil.rmtree(computer.folder / "stacks/shop")
        yield site


def write(site: Site, tag: str, release: object = COUNT) -> None:
    """Only the entry point of the tag `load` gives the job the database's password."""
    password = {} if tag == "load" else {"PGPASSWORD": "of-the-album"}
    services = {
        "db": {
            "image": "postgres:17",
            "environment": {"POSTGRES_PASSWORD_FILE": "/run/secrets/password"},
            "volumes": ["data:/var/lib/postgresql/data"],
            "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "2s", "start_period": "3m"},
        },
        "web": {
            "image": f"example/album:{tag}",
            "environment": password,
            "stop_signal": "SIGKILL",
            "depends_on": {"db": {"condition": "service_healthy"}},
            "x-skep": {"release": release},
        },
    }
    shared = {"secrets": ["password"], "deploy": {"endpoint_mode": "dnsrr"}}
    file = {
        "services": {name: service | shared for name, service in services.items()},
        "volumes": {"data": None},
        "secrets": {"password": {"file": "password"}},
        "x-skep": {"backup": False},
    }
    site.laptop.write("stacks/album/password", "of-the-album")
    site.laptop.write("stacks/album/compose.yaml", json.dumps(file))


def deploy(site: Site, *, exits: int = 0) -> str:
    return " ".join(site.laptop.skep("deploy", "album", "--yes", exits=exits).split())


def runs(site: Site) -> list[str]:
    query = "psql -U postgres -qAtc 'select tag from runs'"
    return site.data_host.run(f"docker exec $(docker ps -qf name=album_db) {query}").split()


def images(site: Site) -> list[str]:
    """Those of the containers of `web` and of its job."""
    return site.data_host.docker("ps", "--filter=name=album_web", "--format={{.Image}}").split()


def test_the_command_runs_once_or_the_deploy_says_why_not(site: Site) -> None:
    with site.laptop.explaining_failures():
        for tag in ("none", "load"):
            write(site, tag)
            deploy(site)
        assert runs(site) == ["none", "load"]

        write(site, "shell")
        told = deploy(site, exits=1)
        assert "the entry point `/bin/sh -lc` exited without starting it" in told
        assert '`release: ["COMMAND"]`' in told
        assert (runs(site), images(site)) == (["none", "load"], ["example/album:load"])
        write(site, "shell", [COUNT])
        deploy(site)
        assert (runs(site), images(site)) == (["none", "load", "shell"], ["example/album:shell"])

        write(site, "ignore")
        assert "the entry point `/bin/ignore` exited without starting it" in deploy(site, exits=1)
        site.data_host.run("docker container prune --force && systemctl restart skep")
        assert "the entry point `/bin/ignore`" in deploy(site, exits=1)

        write(site, "serve")
        told = deploy(site, exits=1)
        assert "the entry point `/bin/serve` had not started it after 120 s" in told
        assert 'must end with `exec "$@"`' in told
        eventually(lambda: images(site), ["example/album:shell"])
        assert "the release command never ran" in " ".join(site.laptop.skep("status", exits=None).split())

        write(site, "load")
        deploy(site)
        assert (runs(site), images(site)) == (["none", "load", "shell", "load"], ["example/album:load"])
        site.check_logs()
