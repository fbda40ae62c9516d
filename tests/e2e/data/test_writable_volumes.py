"""The mode of a new volume on real Engines, and PostgreSQL's start in such a volume."""

import asyncio
import json
import secrets
from collections.abc import Iterator

import pytest

from skep.docker.engine import DockerEngines
from skep.docker.node_image import Entry, example_entries
from tests.e2e.proxied import ProxiedSkep
from tests.e2e.waiting import eventually
from tests.engines import postgres
from tests.engines.debian import engine_programs
from tests.engines.host import HostEngine, host_engine

pytestmark = pytest.mark.docker

IMAGE = "example/plain:1"
POSTGRES = "example/postgres:1"


@pytest.fixture(scope="module", params=["this host's", "containerd store"])
def engine(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[HostEngine]:
    programs = engine_programs(tmp_path_factory.mktemp("engine")) if request.param == "containerd store" else None
    with host_engine(containerd_store=programs) as engine:
        engine.import_image(IMAGE, [*example_entries(), Entry("own", mode=0o750), Entry("own/file", text="1")])
        postgres.build_like_official(engine, POSTGRES)
        yield engine


def create_writable(engine: HostEngine, volume: str) -> str:
    async def create() -> None:
        engines = DockerEngines()
        try:
            await engines.engine(engine.endpoint).data_volumes.create_writable(volume, {})
        finally:
            await engines.close()

    asyncio.run(create())
    return volume


def mode_and_files(engine: HostEngine, volume: str, target: str = "/new") -> list[str]:
    script = f"stat -c %a {target}; ls -A {target}"
    return engine.docker("run", "--rm", f"--volume={volume}:{target}", IMAGE, "sh", "-c", script).split()


def test_every_user_can_write_unless_the_image_has_the_folder(engine: HostEngine) -> None:
    create_writable(engine, "uploads")
    engine.docker("run", "--rm", "--user=1000", "--volume=uploads:/app/uploads", IMAGE, "touch", "/app/uploads/photo")
    assert mode_and_files(engine, "uploads") == ["777", "photo"]
    assert mode_and_files(engine, create_writable(engine, "filled"), "/own") == ["750", "file"]


def test_an_existing_volume_changes_only_after_an_interruption(engine: HostEngine) -> None:
    engine.docker("volume", "create", "old")
    assert mode_and_files(engine, create_writable(engine, "old")) == ["755"]
    engine.docker("create", "--name=begun.writer", "--volume=begun:/volume", IMAGE, "true")
    assert mode_and_files(engine, create_writable(engine, "begun")) == ["777"]
    engine.docker("volume", "rm", "begun")


@pytest.mark.slow
def test_a_stacks_user_can_write_its_new_named_volumes() -> None:
    def service(image: str, *volumes: str, **keys: str) -> dict[str, object]:
        sleep = {"command": ["sleep", "1d"], "stop_signal": "SIGKILL", "deploy": {"endpoint_mode": "dnsrr"}}
        return {"image": image, "volumes": [f"{name}:/{name}" for name in volumes], **sleep, **keys}

    def shell(name: str, script: str) -> list[str]:
        return engine.docker("exec", engine.docker("ps", "-qf", f"name=shop_{name}"), "sh", "-c", script).split()

    with host_engine() as engine:
        engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        engine.docker("volume", "create", "shop_old")
        entries = [*example_entries(), Entry("own", mode=0o750)]
        services = {
            "image": service(engine.import_image("example/user:1", entries, "USER 1000"), "uploads", "own", "old"),
            "file": service(engine.import_image(IMAGE, entries), "pages", user="1000:1000"),
            "root": service(IMAGE, "logs"),
        }
        file = {"services": services, "volumes": {name: {} for name in ("uploads", "own", "old", "pages", "logs")}}
        skep = ProxiedSkep(engine, "", clusters={"prod": [engine.endpoint]})
        try:
            skep.start()
            skep.run("stack", "deploy", "-c", "-", "--resolve-image=never", "--wait", "shop", text=json.dumps(file))
            assert shell("image", "touch /uploads/a && id -u && stat -c %a /own /old") == ["1000", "750", "755"]
            assert shell("file", "touch /pages/a && id -u") == ["1000"]
            assert shell("root", "stat -c %a /logs") == ["755"]
            assert len(engine.docker("volume", "ls", "-qf", "label=com.docker.stack.namespace=shop").split()) == 4
        finally:
            engine.docker("swarm", "leave", "--force")
            skep.remove()


@pytest.mark.parametrize(
    ("target", "data", "user"),
    [
        (postgres.DATA, postgres.DATA, "root"),
        ("/new", "/new", "root"),
        ("/new", "/new/pg", "root"),
        ("/new", "/new/pg", "postgres"),
    ],
)
def test_postgresql_keeps_its_rows_in_such_a_volume(engine: HostEngine, target: str, data: str, user: str) -> None:
    volume = f"db-{secrets.token_hex(4)}"
    options = (f"--user={user}", f"--volume={volume}:{target}", f"--env=PGDATA={data}", "--env=POSTGRES_PASSWORD=x")

    def ask_new_server(statement: str) -> str:
        create_writable(engine, volume)
        server = engine.docker("run", "--detach", *options, POSTGRES)
        eventually(lambda: engine.docker("exec", server, "sh", "-c", "pg_isready -qh 127.0.0.1; echo $?"), "0")
        answer = engine.docker("exec", server, "psql", "-U", "postgres", "-Atc", statement)
        engine.docker("stop", server)
        return answer

    ask_new_server("CREATE TABLE rows AS SELECT 7")
    assert ask_new_server("TABLE rows") == "7"
