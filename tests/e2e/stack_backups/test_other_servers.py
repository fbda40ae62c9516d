"""The manual's `dump` and `load` for MySQL 5.7 and MongoDB, on real servers without a Swarm."""

import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from skep.model.app_jobs import AppRole
from skep.model.databases.databases import Contents
from skep.model.restic.restic import Done
from skep.planner.stack_backups.app_requests import COMMAND_SCRIPT
from tests.e2e import guides
from tests.e2e.stack_backups.lab import MYSQL, FailedError, Lab
from tests.e2e.stack_backups.test_databases import STACK_FILES
from tests.e2e.waiting import eventually
from tests.engines import conda
from tests.engines.ports import reserved_port
from tests.specs.compose.reading import read

pytestmark = pytest.mark.slow

SHOP = """
set names utf8mb4;
create database billing;
create table billing.bills (note text, raw blob) charset utf8mb4;
insert into billing.bills values ('größer 🙂', x'00ff');
create trigger billing.stamp before insert on billing.bills for each row set new.note = 'stamped';
create view shop.bills as select note, hex(raw) from billing.bills;
"""


def command(heading: str, key: str) -> str:
    """A command of the manual's service, as skep reads it. The password's file is in PASSWORD_FILE."""
    objects = {"x-skep": {"backup": "offsite"}, "volumes": {"data": {}}, "secrets": {"db-password": {"external": True}}}
    stack = read(yaml.safe_dump(yaml.safe_load(guides.snippet(heading, "yaml", STACK_FILES)) | objects))
    assert not [warning for warning in stack.warnings if "x-skep" in warning.path]
    [service] = stack.contents.services
    return service.options.commands[key].replace("/run/secrets/db-password", "$PASSWORD_FILE")


@pytest.mark.docker
def test_a_dump_of_mysql_5_loads_whole_or_not_at_all_also_after_an_upgrade(lab: Lab) -> None:
    variables = {"MYSQL_DATABASE": "shop", "MYSQL_ROOT_PASSWORD_FILE": "secret", "PASSWORD_FILE": "secret"}
    lab.start(MYSQL["5.7"], SHOP, **variables).run(AppRole.DUMP, command("MySQL 5.7", "Dump"))
    same = lab.start(MYSQL["5.7"], "create table seeds (id int);", **variables)
    same.run(AppRole.LOAD, command("MySQL 5.7", "Load"))
    newer = lab.start_copy(MYSQL["8.4"], **variables)
    assert newer.load(is_foreign=True) == Done((), Contents(2, 1, 1, ("billing", "shop")))
    client = "MYSQL_PWD=secret command mysql -h $SKEP_HOST -u root --default-character-set=utf8mb4 shop"
    for copy in (same, newer):
        assert copy.sh(f"{client} -Ne 'show tables; select * from bills'") == "bills\ngrößer 🙂\t00FF"

    lab.cut_dump()
    with pytest.raises(FailedError, match="the dump is truncated"):
        same.run(AppRole.LOAD, command("MySQL 5.7", "Load"))
    with pytest.raises(FailedError, match="the dump is truncated"):
        newer.load(is_foreign=True)


@dataclass
class Mongo:
    """A server on a loopback port. The dump and root's password are in `folder`."""

    port: int
    folder: Path

    def shell(self, script: str, *login: str) -> str:
        program = conda.mongodb(conda.MONGO_SHELL) / "bin/mongo"
        words = [program, "--quiet", f"--port={self.port}", *login, "shop", "--eval", script]
        return subprocess.run(words, capture_output=True, text=True, check=False, timeout=60).stdout.strip()

    def run(self, role: AppRole) -> subprocess.CompletedProcess[str]:
        env = {
            "PATH": f"{conda.mongodb(conda.MONGODB)}/bin:{os.environ['PATH']}",
            "SKEP_HOST": f"127.0.0.1:{self.port}",
            "SKEP_COMMAND": command("MongoDB", role.title()),
            "PASSWORD_FILE": str(self.folder / "password"),
        }
        words = ["sh", "-c", COMMAND_SCRIPT, "skep", role, str(self.folder)]
        return subprocess.run(words, env=env, capture_output=True, text=True, check=False, timeout=300)


@pytest.fixture
def start_mongo(tmp_path: Path) -> Iterator[Callable[[], Mongo]]:
    """Starts a new server with the user root, as the official image does."""
    tmp_path.chmod(0o777)  # as the helper job of a dump does
    (tmp_path / "password").write_text("secret\n")

    def start() -> Mongo:
        server = Mongo(servers.enter_context(reserved_port()), tmp_path)
        data = tmp_path / str(server.port)
        data.mkdir()
        options = (f"--dbpath={data}", f"--port={server.port}", "--bind_ip=127.0.0.1", "--nounixsocket", "--auth")
        program = conda.mongodb(conda.MONGODB) / "bin/mongod"
        process = servers.enter_context(subprocess.Popen([program, *options], stdout=subprocess.DEVNULL))
        servers.callback(process.kill)
        eventually(lambda: server.shell("print(1)"), "1")
        server.shell("db.getSiblingDB('admin').createUser({user: 'root', pwd: 'secret', roles: ['root']})")
        return server

    with ExitStack() as servers:
        yield start


def test_a_dump_of_mongodb_loads_with_its_users_and_indexes(start_mongo: Callable[[], Mongo], tmp_path: Path) -> None:
    live, copy = start_mongo(), start_mongo()
    script = """
        db.createUser({user: 'app', pwd: 'of-app', roles: ['readWrite']});
        db.orders.createIndex({note: 1});
        db.orders.insertOne({note: 'größer 🙂'});
    """
    live.shell(script, "--username=root", "--password=secret", "--authenticationDatabase=admin")
    assert live.run(AppRole.DUMP).returncode == 0
    whole = (tmp_path / "dump").read_bytes()

    (tmp_path / "dump").write_bytes(whole[:-70])
    (tmp_path / "size").write_text(str(len(whole) - 70))
    cut = copy.run(AppRole.LOAD)
    assert (cut.returncode, "archive" in cut.stderr) == (1, True)

    (tmp_path / "dump").write_bytes(whole)
    (tmp_path / "size").write_text(str(len(whole)))
    loaded = copy.run(AppRole.LOAD)
    assert loaded.returncode == 0, loaded.stderr
    facts = "print(db.orders.findOne().note, db.orders.getIndexes().length)"
    assert copy.shell(facts, "--username=app", "--password=of-app") == "größer 🙂 2"
