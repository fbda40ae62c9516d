"""A site whose last backups have only dumps loses one host and then all, and gets each saved row back both times."""

import json
import re
import shlex
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from threading import Event, Thread

import pytest
from ruamel.yaml import YAML

from tests.e2e.laptop import Laptop
from tests.e2e.site.django_project import STACK, DjangoProject, django_project
from tests.e2e.site.installation import DOMAIN
from tests.e2e.waiting import eventually, phase
from tests.engines.host_systems import WITH_SYSTEMD

pytestmark = [pytest.mark.docker, pytest.mark.alone, pytest.mark.slow]

EVERY_S = 300


@pytest.mark.timeout(3000)
def test_each_row_that_status_calls_saved_comes_back(laptop: Laptop) -> None:
    with django_project(laptop, host_count=2) as project, laptop.explaining_failures():
        manager, worker = laptop.hosts
        project.move_in()
        save_only_dumps_frequently(laptop)
        laptop.install()
        project.outside.point(DOMAIN, manager.address)
        project.upload("cat", "A cat")
        for volume in json.loads(laptop.call("skep", "volume", "ls", "-o", "json").stdout):
            if volume["node"] != worker.name:
                laptop.skep("volume", "move", volume["name"], worker.name, "--wait")
                laptop.skep("volume", "rm", volume["name"], "--node", manager.name, "--yes")
        laptop.skep("stack", "backup", STACK, "--wait")

        with phase("site: one lost host"):
            with visiting(project, "first") as confirmed:
                release_and_await_dump(project)
                worker.stop()
            saved = saved_rows(laptop, confirmed)
            eventually(lambda: len(advised_restores(laptop)), 1)
            [restore] = advised_restores(laptop)
            assert "the newest rows may lack their files" in laptop.skep(*shlex.split(restore), "--yes")
            check_site(project, saved)

        with phase("site: the host is replaced"):
            worker.rebuild(WITH_SYSTEMD)
            laptop.install(exits=None)

        with phase("site: all hosts lost"):
            with visiting(project, "second") as confirmed:
                release_and_await_dump(project)
                saved |= saved_rows(laptop, confirmed)
                laptop.wipe_hosts()
            shutil.rmtree(project.source)
            assert "the newest rows may lack their files" in laptop.install("--restore")
            check_site(project, saved)


def save_only_dumps_frequently(laptop: Laptop) -> None:
    """A frequent backup stops no service, so it leaves out the files that need a stop."""
    file = laptop.folder / "stacks" / STACK / "compose.yaml"
    stack = YAML().load(file)
    stack["x-skep"]["backup"]["every"] = "5m"
    stack["volumes"] = {"redis": {"x-skep": {"backup": {"while": "stopped"}}}}
    YAML().dump(stack, file)


@contextmanager
def visiting(project: DjangoProject, prefix: str) -> Iterator[dict[str, float]]:
    """Upload a photo each second. Gives the wall time at which the site has confirmed each one."""
    confirmed: dict[str, float] = {}
    is_over = Event()

    def visit() -> None:
        for number in count():
            name = f"{prefix}-{number}"
            if project.outside.ask(DOMAIN, "POST", f"/photos/{name}", name.encode(), limit_s=5)[0] == 200:
                confirmed[name] = time.time()
            if is_over.wait(1):
                return

    visitor = Thread(target=visit)
    visitor.start()
    try:
        yield confirmed
    finally:
        is_over.set()
        visitor.join()


def release_and_await_dump(project: DjangoProject) -> None:
    """Release a migration, and wait for a backup that has its schema, and no files."""
    laptop = project.laptop
    project.commit_release(migrates=True)
    laptop.skep("deploy", STACK, "--yes")
    released_s = time.time()
    eventually(lambda: ages(laptop)["dump"]["timeSeconds"] > released_s, True, within_s=3 * EVERY_S, poll_s=10)
    assert ages(laptop)["files"]["timeSeconds"] < released_s


def status(laptop: Laptop) -> dict:
    return json.loads(laptop.call("skep", "status", "-o", "json").stdout)


def ages(laptop: Laptop) -> dict:
    return next(ages for ages in status(laptop)["backupAges"] if ages["stack"] == STACK)


def saved_rows(laptop: Laptop, confirmed: dict[str, float]) -> set[str]:
    """The rows that status calls saved. Only a dump without a set has any of them."""
    dump_s = ages(laptop)["dump"]["timeSeconds"]
    saved = {name for name, time_s in dict(confirmed).items() if time_s < dump_s}
    assert saved
    return saved


def advised_restores(laptop: Laptop) -> set[str]:
    advice = " ".join(problem["advice"] for problem in status(laptop)["problems"])
    return set(re.findall(r"`skep (stack restore .*?)`", advice))


def check_site(project: DjangoProject, saved: set[str]) -> None:
    """The last release runs on its own schema, with all saved rows, and with the file of the complete backup."""
    eventually(lambda: project.outside.ask(DOMAIN, "GET", "/")[0], 200)
    found = project.state()
    print(f"status called {len(saved)} rows saved, and {len(found['photos'])} are back")
    assert saved <= found["photos"].keys()
    assert found["release"] == found["migrations"] == project.release
    assert found["photos"]["cat"] == "A cat"
    assert "JobsUndone" not in str(status(project.laptop)["problems"])
