"""A release whose migration drops a column of a real PostgreSQL."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.e2e.machine import docker
from tests.e2e.stack_backups.conftest import POSTGRES, Swarm
from tests.e2e.stacks.test_stacks import LOCAL_IMAGES, WAIT, service
from tests.e2e.waiting import eventually

pytestmark = pytest.mark.docker

MIGRATE = "PGPASSWORD=$$(cat /run/secrets/db-password) psql -h db -U postgres shop -c 'alter table orders drop note'"


def test_the_set_from_before_a_release_undoes_its_migration(swarm: Swarm) -> None:
    stack, skep = swarm.recipe("shop"), swarm.skep
    stack.objects["x-skep"]["backup"]["before_release"] = True
    stack.deploy()
    swarm.sql("shop", "create table orders as select 1 as id, 'fragile' as note")
    for socket in swarm.sockets():
        docker(socket, "tag", POSTGRES, "skep/migrate:2")
    migration = service(MIGRATE, mode="replicated-job", restart_policy={"condition": "none"})
    stack.services["migrate"] = migration | {"image": "skep/migrate:2", "secrets": ["db-password"]}

    swarm.exec("shop_db", "psql", "-c", "alter database shop rename to away")
    held = stack.deploy("--rollback-on-failure", code=1)
    assert re.search("the deploy is blocked, because .*does not exist.*--no-backup", held), held
    assert "shop_migrate" not in swarm.world.services()

    swarm.exec("shop_db", "psql", "-c", "alter database away rename to shop")
    skep.run("stack", "retry", "shop", *WAIT)
    assert swarm.sql("shop", "select * from orders").strip() == "1"

    told = skep.run("stack", "rollback", "shop", *WAIT)
    [command] = re.findall("the data was not rolled back.*`skep (.*?)`", told)
    assert swarm.sql("shop", "select * from orders").strip() == "1"
    skep.run(*command.split(), "--yes", *WAIT)
    assert swarm.sql("shop", "select * from orders").strip() == "1|fragile"


def test_the_dump_from_before_a_release_restores_only_the_database(swarm: Swarm) -> None:
    stack, skep = swarm.recipe("blog"), swarm.skep
    stack.objects["x-skep"]["backup"] |= {"before_release": "auto", "while": "stopped"}
    stack.objects["volumes"]["uploads"] = {}
    stack.services["db"]["x-skep"] = {"database": "postgres"}
    stack.services["web"] = service("sleep 3600") | {"volumes": ["uploads:/uploads"], "init": True}
    stack.deploy()
    swarm.sql("blog", "create table orders as select 1 as id, 'fragile' as note")
    container = swarm.exec("blog_web", "hostname")
    for socket in swarm.sockets():
        docker(socket, "tag", POSTGRES, "skep/migrate:2")
    migration = service(MIGRATE, mode="replicated-job", restart_policy={"condition": "none"})
    stack.services["migrate"] = migration | {"image": "skep/migrate:2", "secrets": ["db-password"]}
    assert "the dump of blog_db is first saved" in stack.deploy()
    assert swarm.sql("blog", "select * from orders").strip() == "1"
    swarm.exec("blog_web", "touch", "/uploads/newer")
    listed = skep.run("stack", "backups", "blog")
    assert re.search(r"knows no backup.*only dumps.*release .*blog_data \(dump\)", listed, re.DOTALL), listed

    told = skep.run("stack", "rollback", "blog", *WAIT)
    [command] = re.findall("the data was not rolled back.*`skep (stack restore blog db .*?)`", told)
    restored = skep.run(*command.split(), "--yes", *WAIT)
    assert "volume blog_uploads keeps its current data" in restored
    assert swarm.sql("blog", "select * from orders").strip() == "1|fragile"
    assert swarm.exec("blog_web", "ls", "/uploads").strip() == "newer"
    assert swarm.exec("blog_web", "hostname") == container
    assert swarm.remains() == []


@pytest.mark.slow
def test_a_routine_backup_measures_in_its_own_jobs_and_restores(swarm: Swarm) -> None:
    stack, skep = swarm.recipe("wiki"), swarm.skep
    stack.objects["x-skep"]["backup"] |= {"before_release": "auto", "while": "running"}
    stack.objects["volumes"]["uploads"] = {}
    stack.services["web"] = service("sleep 3600") | {"volumes": ["uploads:/uploads"], "init": True}
    stack.deploy()
    swarm.sql("wiki", "create table orders as select 1 as id, 'old' as note")
    skep.run("stack", "backup", "wiki", *WAIT)
    swarm.sql("wiki", "update orders set note = 'fragile'")
    swarm.exec("wiki_web", "cp", "/etc/hostname", "/uploads/photo")
    for socket in swarm.sockets():
        docker(socket, "tag", POSTGRES, "skep/migrate:2")
    migration = service(MIGRATE, mode="replicated-job", restart_policy={"condition": "none"})
    stack.services["migrate"] = migration | {"image": "skep/migrate:2", "secrets": ["db-password"]}
    stack.deploy()
    eventually(swarm.remains, [])
    manifest = swarm.repository.restic("shop", "--no-lock", "dump", "--path=/sets/wiki", "latest", "/sets/wiki")
    assert "skep.reason=release" in manifest
    assert re.search(r"volume_bytes=\d{8}", manifest), manifest

    swarm.exec("wiki_web", "rm", "/uploads/photo")
    skep.run("stack", "restore", "wiki", "--yes", *WAIT)
    assert swarm.sql("wiki", "select * from orders").strip() == "1|fragile"
    assert swarm.exec("wiki_web", "ls", "/uploads").strip() == "photo"


@pytest.mark.slow
def test_a_seal_that_fails_after_a_crash_holds_the_release_until_a_retry(swarm: Swarm) -> None:
    stack, skep = swarm.recipe("news"), swarm.skep
    stack.objects["x-skep"]["backup"] |= {"before_release": "auto", "while": "running"}
    stack.objects["volumes"]["uploads"] = {}
    stack.services["web"] = service("sleep 3600") | {"volumes": ["uploads:/uploads"], "init": True}
    stack.deploy()
    swarm.sql("news", "create table orders as select 1 as id, 'old' as note")
    skep.run("stack", "backup", "news", *WAIT)
    swarm.sql("news", "update orders set note = 'fragile'")
    swarm.exec("news_web", "cp", "/etc/hostname", "/uploads/photo")
    for socket in swarm.sockets():
        docker(socket, "tag", POSTGRES, "skep/migrate:2")
    migration = service(MIGRATE, mode="replicated-job", restart_policy={"condition": "none"})
    stack.services["migrate"] = migration | {"image": "skep/migrate:2", "secrets": ["db-password"]}
    folder = swarm.repository.folder / "shop"
    earlier = {*folder.glob("snapshots/*")}

    def crash_after_the_upload() -> None:
        eventually(lambda: len({*folder.glob("snapshots/" + "?" * 64)} - earlier), 2, poll_s=0.01)
        (folder / "keys").rename(folder / "hidden-keys")  # no later run of restic opens the repository
        (folder / "keys").mkdir()
        skep.kill()

    with ThreadPoolExecutor() as threads:
        crashed = threads.submit(crash_after_the_upload)
        skep.run("stack", "deploy", "-c", stack.file(), *LOCAL_IMAGES, "news")
        crashed.result()
    skep.start()
    eventually(lambda: "skep stack retry news" in skep.run("stack", "describe", "news"), True)
    assert swarm.sql("news", "select * from orders").strip() == "1|fragile"

    (folder / "hidden-keys").replace(folder / "keys")
    skep.run("stack", "retry", "news", *WAIT)
    assert swarm.sql("news", "select * from orders").strip() == "1"
    swarm.exec("news_web", "rm", "/uploads/photo")
    told = skep.run("stack", "rollback", "news", *WAIT)
    [command] = re.findall(r"the data was not rolled back.*`skep (stack restore news --at \w+ --wait)`", told)
    skep.run(*command.split(), "--yes", *WAIT)
    assert swarm.sql("news", "select * from orders").strip() == "1|fragile"
    assert swarm.exec("news_web", "ls", "/uploads").strip() == "photo"
    assert swarm.remains() == []
