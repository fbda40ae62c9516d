"""An image's `VOLUME` hides a real PostgreSQL from its named volume. No stop may delete its rows or logs."""

import json
import re
from collections.abc import Iterator

import pytest

from skep.docker.node_image import Entry, example_entries
from tests.e2e.conftest import MakeSkep
from tests.e2e.shop import SETTINGS, create_secret
from tests.e2e.specs import changed, document, quickstart
from tests.e2e.stacks.test_stacks import HOST_NETWORK, WAIT, Stack
from tests.e2e.waiting import eventually
from tests.e2e.world import World
from tests.engines import postgres, restic
from tests.engines.postgres import DATA

pytestmark = [pytest.mark.docker, pytest.mark.slow]

POSTGRES, APP = "skep/official-postgres:1", "skep/two-volumes:1"
ON_WORKER = {"replicas": 1, "placement": {"constraints": ["node.role==worker"]}}


def _services() -> dict[str, dict[str, object]]:
    db = {
        "image": POSTGRES,
        "environment": {"POSTGRES_PASSWORD": "secret"},
        "volumes": ["data:/var/lib/postgresql"],
        "healthcheck": {"test": "pg_isready -h 127.0.0.1 -U postgres", "interval": "2s", "retries": 100},
    }
    app = {"image": APP, "stop_signal": "SIGKILL", "deploy": ON_WORKER}
    start = "chown -R 7 /config; mkdir /config/run; mkfifo /config/run/pipe; sleep 9999"
    return {
        "db": db | {"deploy": {"replicas": 1}},
        "app": app | {"command": ["sh", "-c", start], "volumes": ["files:/data"]},
        "cache": app | {"command": ["sh", "-c", "date >/data/dump.rdb; sleep 9999"]},
    }


@pytest.fixture(scope="module")
def shop(make_skep: MakeSkep, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    """A manager and a worker."""
    skep, folder = make_skep(), tmp_path_factory.mktemp("shop")
    entries = [*example_entries(), Entry("config/defaults", text="from the image")]
    skep.engine.import_image(APP, entries, "VOLUME /data", "VOLUME /config")
    helper, _ = restic.build_restic(skep.engine), postgres.build_like_official(skep.engine, POSTGRES)
    with restic.rest_server(skep.engine, folder / "repositories") as repository:
        skep.stop()
        (skep.state / "skep.toml").write_text(SETTINGS.format(image=helper, url=repository.url))
        skep.disk_check_s = 600
        skep.start()
        groups = "---\n".join(document(quickstart(skep), f"ID: {name}") for name in ("managers", "workers"))
        groups = changed(groups, "Images: [skep/web:1]", f"Images: [{POSTGRES}, {APP}, {helper}]", 2)
        skep.apply(changed(groups, "Size: 2", "Size: 1", 1))
        create_secret(World(skep).manager(), "backup-password", restic.PASSWORD)
        volumes = {name: {"x-skep": {"backup": {"to": "offsite"}}} for name in ("data", "files")}
        stack = Stack(World(skep), folder, "shop", _services(), {**HOST_NETWORK, "volumes": volumes})
        skep.run("volume", "pin", "shop_data", node(stack, "worker"), "--force")  # one repository is unreadable
        stack.deploy()
        sql(stack, "CREATE TABLE rows AS SELECT generate_series(1, 1000)")
        yield stack


def sql(shop: Stack, statement: str) -> str:
    return shop.exec("db", "psql", "-U", "postgres", "-Atc", statement).strip()


def said(shop: Stack, *arguments: str, code: int) -> str:
    done = shop.world.skep.call(*arguments)
    assert done.returncode == code, done.stdout + done.stderr
    return " ".join((done.stdout + done.stderr).split())


def node(shop: Stack, role: str) -> str:
    return shop.docker("node", "ls", f"--filter=role={role}", "--format={{.Hostname}}")


def is_reported(shop: Stack) -> bool:
    return "no part of volume shop_data" in " ".join(shop.world.skep.call("status").stdout.split())


def test_a_covered_volume_is_a_problem_and_nothing_stops_its_database(shop: Stack) -> None:
    eventually(lambda: is_reported(shop), True, poll_s=3)
    tasks = shop.tasks()
    running = said(shop, "volume", "backup", "shop_data", "--while", "running", *WAIT, code=0)
    assert f"Warning: the snapshot lacks the database {DATA}" in running and "the snapshot is empty" in running
    for command in (
        ("volume", "backup", "shop_data", *WAIT),
        ("volume", "move", "shop_data", node(shop, "manager"), *WAIT),
        ("volume", "restore", "shop_data", "--yes", *WAIT),
        ("stack", "stop", "shop"),
        ("drain", node(shop, "worker")),
    ):
        assert f"add `db-database:{DATA}`" in said(shop, *command, code=1)
    assert (shop.tasks(), sql(shop, "SELECT count(*) FROM rows")) == (tasks, "1000")


def test_the_advised_mount_keeps_every_row(shop: Stack) -> None:
    shop.services["db"]["volumes"].append(f"db-database:{DATA}")
    shop.objects["volumes"]["db-database"] = shop.objects["volumes"]["data"]
    shop.deploy()
    assert "Warning" not in said(shop, "volume", "backup", "shop_db-database", *WAIT, code=0)
    assert sql(shop, "SELECT count(*) FROM rows") == "1000"
    eventually(lambda: is_reported(shop), False, poll_s=3)


def test_the_files_of_an_image_do_not_count_and_a_backup_saves_the_log(shop: Stack) -> None:
    skep = shop.world.skep
    padding = "x" * 400
    shop.exec("app", "sh", "-c", f"exec >/proc/1/fd/1; seq 30000 | sed s/$/{padding}/; echo last evening")
    written = [*(f"{number}{padding}" for number in range(1, 30001)), "last evening"]
    assert "the snapshot is empty" in said(shop, "volume", "backup", "shop_files", *WAIT, code=0)
    skep.stop()
    skep.start()
    saved = skep.run("workload", "logs", "shop_app", "--previous", "--no-prefix").splitlines()
    assert saved == written[-len(saved) :]
    assert 9e6 < sum(map(len, saved)) < 11e6
    assert "last evening" in skep.run("workload", "logs", "shop_app")
    day = skep.call("stack", "logs", "shop", "app", "--since", "24h", "--no-prefix")
    assert day.stdout.splitlines()[: len(saved)] == saved
    assert "output of shop_app.1 may be missing: a stop deleted the lines before" in day.stderr
    assert day.returncode == 1
    assert "last evening" in skep.run("stack", "logs", "shop", "--previous", "--tail", "1")


def test_a_second_volume_is_kept_until_it_is_disposable_and_a_cache_is_named(shop: Stack) -> None:
    def checked() -> dict[str, str]:
        findings = json.loads(shop.world.skep.call("doctor", "managers", "-o", "json").stdout)["findings"]
        return {found["result"]: found["detail"] for found in findings if found["check"] == "mounts"}

    shop.exec("app", "sh", "-c", "echo key >/config/key")
    assert "add `app-config:/config`" in said(shop, "volume", "backup", "shop_files", code=1)
    assert "shop_app loses the files in /config" in checked()["failed"]
    shop.services["app"]["volumes"].append("app-config:/config")
    shop.objects["volumes"]["app-config"] = {"x-skep": {"disposable": True}}
    shop.services["cache"]["environment"] = {"RELEASE": "2"}
    assert re.findall(r"(\w+) loses the files", " ".join(shop.deploy().split())) == ["shop_cache"]
    shop.exec("app", "sh", "-c", "echo key >/config/key")
    said(shop, "volume", "backup", "shop_files", *WAIT, code=0)
    assert "shop_cache loses the files in /data" in checked()["warning"]
