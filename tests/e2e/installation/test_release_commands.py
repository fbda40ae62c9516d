"""A `release` runs once or fails its deploy: under each kind of entry point, for each build, and at any length."""

import json
import shutil
from collections.abc import Iterator

import pytest

from skep.docker.node_image import EXAMPLE_IMAGE, Entry
from tests.e2e.laptop import Laptop, laptop
from tests.e2e.site.installation import Site, installed_site
from tests.e2e.waiting import eventually
from tests.engines import postgres
from tests.engines.host import HostEngine

pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(1800)]

COUNT = "psql -h db -U postgres -c \"create table if not exists runs (tag text); insert into runs values ('$$TAG')\""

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
        computer.add_buildx()
        start_slow_job(site)
        yield site


def start_slow_job(site: Site) -> None:
    """Its ten minutes pass during the other tests. It ends once its container has the file /done."""
    release = "until test -e /done; do sleep 1; done"
    web = {"image": "example/album:none", "deploy": {"endpoint_mode": "dnsrr"}, "x-skep": {"release": release}}
    site.laptop.write("stacks/slow/compose.yaml", json.dumps({"services": {"web": web}}))
    site.laptop.skep("stack", "deploy", "-c", "stacks/slow/compose.yaml", "slow", "--resolve-image", "changed")


def write(site: Site, tag: str, release: object = COUNT, **db: object) -> None:
    """Only the entry point of the tag `load` gives the job the database's password. `db` are further keys."""
    password = {} if tag == "load" else {"PGPASSWORD": "of-the-album"}
    services = {
        "db": {
            "image": "postgres:17",
            "environment": {"POSTGRES_PASSWORD_FILE": "/run/secrets/password"},
            "volumes": ["data:/var/lib/postgresql/data"],
            "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "2s", "start_period": "3m"},
            **db,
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
        write(site, "none", command=["postgres", "-c", "nonsense=1"])
        site.laptop.skep("stack", "deploy", "-c", "stacks/album/compose.yaml", "album", "--resolve-image", "changed")
        eventually(lambda: "Failed" in site.data_host.call("docker service ps album_db").stdout, True)
        write(site, "none")
        assert "album_db is new, and has never been up" in deploy(site)
        write(site, "load")
        assert "  backed up " in site.laptop.report("deploy", "album", "--yes")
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


def write_gallery(laptop: Laptop, version: str, release: str) -> None:
    """A `web` with a release, and a `worker` with another target of the same source."""
    stages = (f"FROM {EXAMPLE_IMAGE} AS {name}\nCOPY version /{name}\n" for name in ("worker", "web"))
    laptop.write("../gallery/Dockerfile", "".join(stages))
    laptop.write("../gallery/version", version)
    shared = {"command": "sleep 1d", "init": True, "deploy": {"endpoint_mode": "dnsrr"}}
    services = {
        "web": {"build": "../../../gallery", "x-skep": {"release": release}, **shared},
        "worker": {"build": {"context": "../../../gallery", "target": "worker"}, **shared},
    }
    laptop.write("stacks/gallery/compose.yaml", json.dumps({"services": services}))


def gallery_versions(site: Site) -> list[str]:
    read = "docker exec $(docker ps -qf 'name=gallery_{0}[.]') cat /{0}"
    return [site.data_host.run(read.format(name)).strip() for name in ("web", "worker")]


def test_a_worker_with_another_target_waits_for_the_job(site: Site) -> None:
    with site.laptop.explaining_failures():
        write_gallery(site.laptop, "one", "true")
        site.laptop.skep("deploy", "gallery", "--yes")
        worker = site.data_host.docker("ps", "--quiet", "--filter=name=gallery_worker")
        write_gallery(site.laptop, "two", "sleep 10; exit 3")
        assert "non-zero exit (3)" in site.laptop.skep("deploy", "gallery", "--yes", exits=1)
        assert site.data_host.docker("ps", "--quiet", "--filter=name=gallery_worker") == worker
        assert gallery_versions(site) == ["one", "one"]


def test_a_long_job_is_a_problem_that_holds_no_deploy(site: Site) -> None:
    laptop = site.laptop
    with laptop.explaining_failures():
        eventually(lambda: "a job has not ended" in laptop.skep("status", exits=None), True, within_s=660, poll_s=20)
        assert "See `skep stack logs slow`" in laptop.skep("deploy", "slow", "--yes", exits=1)
        assert "skep: starting the release command" in laptop.skep("stack", "logs", "slow")
        [job] = site.data_host.docker("ps", "--all", "--quiet", "--filter=name=slow_web-release").split()
        site.data_host.docker("exec", job, "touch", "/done")
        laptop.skep("wait", "stack/slow")
        assert "slow_web.1" in site.data_host.docker("ps")
        site.check_logs()
