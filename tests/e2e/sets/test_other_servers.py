"""The manual's `dump` and `load` for MySQL 5.7 and MongoDB, on a Swarm."""

import pytest
import yaml

from skep.model.app_jobs import AppRole
from skep.model.databases import Contents
from skep.model.restic import Done
from tests.e2e import guides
from tests.e2e.sets.conftest import PASSWORD, Swarm
from tests.e2e.sets.lab import MYSQL, FailedError, Lab
from tests.e2e.sets.test_databases import STACK_FILES, answer, load_image
from tests.e2e.sets.test_dumps import run
from tests.e2e.stacks.test_stacks import Stack
from tests.e2e.waiting import eventually
from tests.engines import mongodb, mysql

pytestmark = [pytest.mark.docker, pytest.mark.slow]

SHOP = """
set names utf8mb4;
create database billing;
create table billing.bills (note text, raw blob) charset utf8mb4;
insert into billing.bills values ('größer 🙂', x'00ff');
create trigger billing.stamp before insert on billing.bills for each row set new.note = 'stamped';
create view shop.bills as select note, hex(raw) from billing.bills;
"""


def service_of(heading: str) -> dict:
    return yaml.safe_load(guides.snippet(heading, "yaml", STACK_FILES))["services"]["db"]


def deployed(swarm: Swarm, name: str, heading: str, image: str) -> Stack:
    stack = swarm.recipe(name)
    stack.services["db"] = service_of(heading) | {"image": image, "deploy": stack.services["db"]["deploy"]}
    stack.deploy()
    return stack


def test_mysql_5_survives_a_drill_and_a_restore(swarm: Swarm) -> None:
    def sql(statements: str) -> str:
        client = f"MYSQL_PWD={PASSWORD} mysql -uroot -N --default-character-set=utf8mb4"
        return answer(swarm, "five_db", f'{client} -e "{statements}"')

    image = load_image(swarm, mysql.build_like_official(swarm.skep.engine, "skep/mysql:5.7", "5.7"))
    deployed(swarm, "five", "MySQL 5.7", image)
    assert sql(SHOP) == ""
    run(swarm, "backup", "five")
    run(swarm, "drill", "five")
    sql("drop database billing")
    run(swarm, "restore", "five", "--yes")
    eventually(lambda: sql("select * from shop.bills"), "größer 🙂\t00FF")


def test_a_dump_of_mysql_5_loads_after_an_upgrade_and_never_in_part(lab: Lab) -> None:
    def command(key: str) -> str:
        line = service_of("MySQL 5.7")["x-skep"][key]
        return line.replace("$$", "$").replace("/run/secrets/db-password", "$MYSQL_ROOT_PASSWORD_FILE")

    variables = {"MYSQL_DATABASE": "shop", "MYSQL_ROOT_PASSWORD_FILE": "secret"}
    old = lab.start(MYSQL["5.7"], SHOP, **variables)
    old.run(AppRole.DUMP, command("dump"))
    new = lab.start_copy(MYSQL["8.4"], **variables)
    assert new.load(is_foreign=True) == Done((), Contents(2, 1, 1, ("billing", "shop")))
    lab.cut_dump()
    with pytest.raises(FailedError, match="the dump is truncated"):
        old.run(AppRole.LOAD, command("load"))
    with pytest.raises(FailedError, match="the dump is truncated"):
        new.load(is_foreign=True)


def test_mongodb_survives_a_drill_and_a_restore(swarm: Swarm) -> None:
    def ask(script: str, login: str = f"-u root -p {PASSWORD} --authenticationDatabase admin") -> str:
        return answer(swarm, "mongo_db", f"{mongodb.SHELL} --quiet {login} shop --eval '{script}'")

    deployed(
        swarm, "mongo", "MongoDB", load_image(swarm, mongodb.build_like_official(swarm.skep.engine, "skep/mongo:8"))
    )
    ask("""db.createUser({user: "app", pwd: "of-app", roles: ["readWrite"]});
        db.orders.createIndex({note: 1}); db.orders.insertOne({note: "größer"})""")
    run(swarm, "backup", "mongo")
    run(swarm, "drill", "mongo")
    ask('db.dropUser("app"); db.dropDatabase()')
    run(swarm, "restore", "mongo", "--yes")
    facts = "print(db.orders.findOne().note, db.orders.getIndexes().length)"
    eventually(lambda: ask(facts, "-u app -p of-app"), "größer 2")
