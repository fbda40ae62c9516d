"""A user's own commands back up, prove and restore real databases, and their copies reach nothing."""

import json

import pytest

from tests.e2e.stack_backups.conftest import PASSWORD, POSTGRES, Swarm
from tests.e2e.stacks.test_stacks import WAIT, Stack, service
from tests.e2e.waiting import eventually
from tests.engines import mariadb, restic

pytestmark = [pytest.mark.docker, pytest.mark.slow]

ROWS = "SELECT count(*) FROM orders"
PAUSE = "until [ -e /tmp/go ]; do sleep 1; done\n"


def with_init_script(stack: Stack) -> Stack:
    """Its row would pass `verify` if a recipe kept it."""
    (stack.folder / "init.sql").write_text("CREATE TABLE orders (id int); INSERT INTO orders VALUES (0);")
    stack.objects["configs"] = {"init": {"file": "init.sql"}}
    stack.services["db"]["configs"] = [{"source": "init", "target": "/docker-entrypoint-initdb.d/init.sql"}]
    return stack


def deploy_with(stack: Stack, **commands: str) -> None:
    """`{}` stands for the recipe's command."""
    recipe = stack.services["db"]["x-skep"]
    stack.services["db"]["x-skep"] = recipe | {key: text.format(recipe[key].strip()) for key, text in commands.items()}
    stack.deploy()
    stack.services["db"]["x-skep"] = recipe


def run(swarm: Swarm, *words: str, code: int = 0) -> str:
    done = swarm.skep.call("stack", *words, *WAIT)
    said = done.stdout + done.stderr
    assert done.returncode == code, said + swarm.skep.last_words()
    assert PASSWORD not in said + swarm.skep.log.read_text()
    eventually(swarm.remains, [])
    return said


@pytest.fixture(scope="module")
def shop(swarm: Swarm) -> Stack:
    stack = with_init_script(swarm.recipe("shop"))
    stack.services["db"]["ports"] = [{"target": 5432, "published": 15432, "mode": "host"}]
    stack.deploy()
    swarm.sql("shop", "INSERT INTO orders SELECT generate_series(1, 9999)")
    return stack


def test_postgresql_comes_back_beside_another_stacks_db(swarm: Swarm, shop: Stack) -> None:
    network = {"networks": {"default": {"external": True, "name": "shop_default"}}}
    other = Stack(swarm.world, swarm.folder, "other", {"db": service("nc -ll -p 5432 -e touch /tmp/reached")}, network)
    other.deploy()
    tasks = shop.tasks("running")
    run(swarm, "backup", "shop")
    assert shop.tasks("running") == tasks
    swarm.sql("shop", "DELETE FROM orders")
    run(swarm, "restore", "shop", "--yes")
    assert (swarm.sql("shop", ROWS), swarm.exec("other_db", "ls", "/tmp")) == ("10000", "")


def test_a_drill_reaches_no_live_database_and_outlasts_a_crash(swarm: Swarm, shop: Stack) -> None:
    def running(role: str) -> list[str]:
        names = shop.docker("service", "ls", f"--filter=label=skep.restic={role}", "--format={{.Name}} {{.Replicas}}")
        return [line.split()[0] for line in names.splitlines() if line.endswith("1/1")]

    def reached(client: str) -> list[str]:
        script = 'for way; do (pg_isready -q -t 5 -h $way && echo "$way") & done; wait'
        return sorted(swarm.exec(client, "sh", "-c", script, "sh", *ways).splitlines())

    deploy_with(shop, load=PAUSE + "{}")
    run(swarm, "backup", "shop")
    worker = shop.docker("node", "ls", "-q", "--filter=role=worker")
    node = shop.docker("node", "inspect", "--format={{.Status.Addr}}", worker)
    addresses = swarm.exec("shop_db", "sh", "-c", "ip -o -4 address | awk -F '[ /]+' '/eth/ {print $4}'").split()
    ways = sorted(["shop_db", *addresses, f"{node} -p 15432"])
    swarm.skep.run("stack", "drill", "shop")
    eventually(lambda: len(running("load")), 1, poll_s=1)
    swarm.skep.kill()
    try:
        [copy], [load] = running("copy"), running("load")
        seen = reached("shop_db"), reached(copy), reached(load)
        swarm.exec(load, "touch", "/tmp/go")
    finally:
        swarm.skep.start()
    swarm.skep.run("stack", "wait", "shop", "drill")
    assert seen == (ways, [], [])
    eventually(swarm.remains, [])


@pytest.mark.parametrize(("dump", "words"), [("{}2", "`verify` of shop_db"), ("{} | head -c 9000", "end of file")])
def test_a_drill_finds_a_wrong_or_truncated_dump(swarm: Swarm, shop: Stack, dump: str, words: str) -> None:
    swarm.sql("shop", "DROP DATABASE IF EXISTS shop2")
    swarm.sql("shop", "CREATE DATABASE shop2")
    deploy_with(shop, dump=dump)
    run(swarm, "backup", "shop")
    assert words in run(swarm, "drill", "shop", code=1)


def test_a_dump_needs_no_root_and_its_errors_hide_secrets(swarm: Swarm) -> None:
    stack = swarm.recipe("plain")
    server = {"entrypoint": ["sh", "-c", "trap 'exit 0' TERM; httpd -f -p 8080 & wait"], "stop_signal": "SIGTERM"}
    stack.services["db"] |= server | {
        "user": "70",
        "read_only": True,
        "healthcheck": {"test": "true", "interval": "1s"},
    }
    deploy_with(stack, dump="echo half; echo no login with $$(cat /run/secrets/*) >&2; exit 3")
    assert "exited with code 3: no login with [hidden]" in run(swarm, "backup", "plain", code=1)
    deploy_with(stack, dump="id -u", load="grep -x 70", verify="true")
    run(swarm, "backup", "plain")
    assert "x-skep.dump_of empty" in run(swarm, "drill", "plain", code=1)
    stack.services["db"] |= {"stop_signal": "SIGKILL"}
    deploy_with(stack, load="true", verify="true")
    assert "did not stop cleanly" in run(swarm, "drill", "plain", code=1)
    del stack.services["db"]["healthcheck"]
    stack.deploy()
    assert "has no health check" in run(swarm, "drill", "plain", code=1)


def test_mariadb_comes_back_and_refuses_a_dump_without_its_end(swarm: Swarm) -> None:
    def sql(statement: str) -> str:
        return swarm.exec("maria_db", "mariadb", f"-p{PASSWORD}", "shop", "-Ne", statement)

    image = mariadb.build_like_official(swarm.skep.engine, "skep/mariadb:1")
    swarm.skep.apply(swarm.groups.replace(POSTGRES, f"{POSTGRES}, {image}"))
    stack = with_init_script(swarm.recipe("maria", "MariaDB", image))
    stack.deploy()
    sql("INSERT INTO orders VALUES (1), (2)")
    run(swarm, "backup", "maria")
    sql("DELETE FROM orders WHERE id = 2")
    run(swarm, "restore", "maria", "--yes", "--no-save")
    assert sql(ROWS) == "3"
    deploy_with(stack, dump="{} | sed '/^UNLOCK/q'")
    run(swarm, "backup", "maria")
    assert "the dump is truncated" in run(swarm, "drill", "maria", code=1)


def test_a_drill_finds_a_missing_data_pack_and_a_missing_tree_pack(swarm: Swarm, shop: Stack) -> None:
    """Each drill runs on the node whose cache has the trees. The repository counts as damaged afterwards."""

    def paths() -> list[str]:
        listed = swarm.repository.restic("shop", "snapshots", "--no-lock", "--json", "--tag=skep.stack=files")
        return [snapshot["paths"][0] for snapshot in json.loads(listed)]

    web = service("echo upload >/up/one; sleep 9999") | {"volumes": ["uploads:/up"], "stop_signal": "SIGKILL"}
    objects = {"volumes": {"uploads": {}}, "x-skep": {"backup": {"to": "offsite", "schedule": False, "drill": False}}}
    files = Stack(swarm.world, swarm.folder, "files", {"web": web | {"deploy": shop.services["db"]["deploy"]}}, objects)
    worker = shop.docker("node", "ls", "-q", "--filter=role=worker")
    for stack in (shop, files):
        stack.deploy()
        run(swarm, "backup", stack.name)
    eventually(paths, ["/volumes/files_uploads", "/sets/files"], poll_s=3)  # the first pass is forgotten
    assert "files restored" in run(swarm, "drill", "files", "--node", worker)
    for kind in ("tree", "data"):
        with restic.without_packs(swarm.repository.folder / "shop", kind):
            for name in ("shop", "files"):
                assert "repository offsite is damaged" in run(swarm, "drill", name, "--node", worker, code=1)
