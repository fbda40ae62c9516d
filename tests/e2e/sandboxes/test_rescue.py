"""Deleted rows of a Django application come back by the manual's commands, on two hosts and under a writing visitor."""

import json
import os
import re
import signal
import time

import pytest

from tests.e2e.guides import LOAD, commands
from tests.e2e.laptop import Laptop
from tests.e2e.sandboxes.outside import inventory, reaches, sql, surroundings
from tests.e2e.site.django_project import STACK, django_project
from tests.e2e.site.installation import DOMAIN
from tests.e2e.site.test_newest_data import visiting
from tests.e2e.stack_backups.test_databases import set_id
from tests.e2e.waiting import eventually, phase

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def paste(laptop: Laptop, block: str) -> str:
    """Run a block of the manual, with the names of the project's stack, role and table."""
    block = block.replace("shop", STACK).replace("-U postgres", "-U album").replace("prices", "album_photo")
    began_s = time.monotonic()
    done = laptop.call("bash", "-ec", block)
    print(f"The block took {time.monotonic() - began_s:.1f} s")
    assert done.returncode == 0, done
    return done.stdout


@pytest.mark.timeout(1800)
def test_ten_deleted_rows_return_while_the_site_runs_on(laptop: Laptop) -> None:
    with django_project(laptop, host_count=2) as project, laptop.explaining_failures():
        project.move_in()
        laptop.install()
        project.outside.point(DOMAIN, laptop.hosts[0].address)
        deleted = {f"old-{number}" for number in range(10)}
        for name in deleted:
            project.upload(name, name)
        backup = set_id(laptop.skep("stack", "backup", STACK, "--wait"))
        eventually(lambda: laptop.call("skep", "stack", "wait", STACK, "drill").returncode, 0, poll_s=3)
        before = inventory(laptop)
        start, _, remove = commands("Get one table back")
        [move_rows] = commands("Deleted rows in PostgreSQL", LOAD)

        with phase("rescue: ten rows"), visiting(project, "new") as confirmed:
            sql(laptop, STACK, "delete from album_photo where file like '%/old-%'")
            assert deleted.isdisjoint(project.state()["photos"])
            paste(laptop, start.replace(" ID ", f" {backup} "))
            paste(laptop, move_rows)
            assert re.search(r"^rescue +album +1/1 ", laptop.skep("status"), re.M)
            assert "add --yes" in laptop.skep("stack", "rm", "rescue", exits=1)
            paste(laptop, remove)
        assert {*confirmed} == {f"new-{number}" for number in range(len(confirmed))}
        assert project.state()["photos"] == {name: name for name in (*deleted, *confirmed)}
        eventually(lambda: inventory(laptop), before)

        with phase("rescue: all services, on the other host"):
            home = json.loads(laptop.call("skep", "volume", "ls", "-o", "json").stdout)[0]["node"]
            other = next(host for host in laptop.hosts if host.name != home)
            laptop.skep("stack", "restore", STACK, "--as", "whole", "--node", other.name, "--wait")
            assert "whole_db" in other.docker("volume", "ls", "-q").split()
            with laptop.start("skep", "forward", "whole", "web", "8000") as forward:
                fetch = (
                    "python3",
                    "-c",
                    "import urllib.request as r; print(r.urlopen('http://127.0.0.1:8000').read())",
                )
                eventually(lambda: "old-7" in laptop.call(*fetch).stdout, True)
                os.killpg(forward.pid, signal.SIGINT)

        with phase("rescue: it is closed"):
            targets = surroundings(laptop, STACK)
            assert [reaches(laptop, STACK, *target) for target in targets] == [True] * len(targets)
            assert [reaches(laptop, "whole", *target) for target in targets] == [False] * len(targets)
            assert reaches(laptop, "whole", f"{STACK}_db", 5432)

        with phase("rescue: a release beside a broken one"):
            laptop.skep(
                "exec", "whole", "db", "--", "sh", "-c", "rm $PGDATA/global/pg_control; kill -QUIT 1", exits=None
            )
            project.commit_release(migrates=True)
            assert "whole" not in laptop.skep("deploy", STACK, "--yes") + laptop.install()
            assert project.state()["release"] == project.release
            status = json.loads(laptop.call("skep", "status", "-o", "json").stdout)
            assert "whole" not in str(status["problems"])
            assert not next(stack for stack in status["stacks"] if stack["name"] == "whole")["converged"]
            laptop.skep("status")
            assert "folder stacks/proxy" in laptop.skep("stack", "restore", STACK, "--as", "proxy", exits=1)
            laptop.skep("stack", "rm", "whole", "--accept-loss", "whole", "--wait")
        eventually(lambda: inventory(laptop), before)
