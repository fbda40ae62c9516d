"""Django, FastAPI, Express and Next.js move in without a Dockerfile, get a second release, and get a staging."""

import json
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from threading import Event

import pytest

from tests.e2e.laptop import laptop as new_laptop
from tests.e2e.site.internet import SECRET_PREFIX
from tests.e2e.site.own_code import LAST_WORDS, OwnProject, domain_of, empty_site
from tests.e2e.waiting import eventually
from tests.engines.host import HostEngine

pytestmark = [pytest.mark.docker, pytest.mark.alone, pytest.mark.slow, pytest.mark.timeout(1500)]

NewProject = Callable[..., OwnProject]

PROCESSES = ("web", "worker")


@pytest.fixture(scope="module")
def new_project(host_engine: HostEngine) -> Iterator[NewProject]:
    with ExitStack() as stack:
        laptop = stack.enter_context(new_laptop(host_engine, "12g"))
        outside = stack.enter_context(empty_site(laptop))

        def new_project(name: str, *layers: str) -> OwnProject:
            project = OwnProject(laptop, outside, name)
            project.create(*layers)
            return project

        yield new_project


def test_django_with_pip(new_project: NewProject) -> None:
    project = new_project("django")
    laptop = project.laptop
    assert "Python 3.12 with pip" in project.add("--release", "web", "--samples", "replace")
    assert "\n  DEBUG is on" in laptop.skep("deploy", project.name, "--yes", exits=1)
    assert laptop.hosts[0].docker("ps", "--quiet", "--filter=name=django_web") == ""
    laptop.skep("env", "set", project.name, "DYNO=web")
    check_life(project, "--inherit", "DYNO", "--env", "SECRET_KEY=only-for-staging")
    assert "teal" in project.get("/static/shop.css")
    with laptop.explaining_failures():
        check_queue_is_served(project)


def test_fastapi_with_uv(new_project: NewProject) -> None:
    project = new_project("fastapi")
    assert "Python 3.13 with uv" in project.add()
    check_life(project)


def test_express_and_typescript_with_npm(new_project: NewProject) -> None:
    project = new_project("express", "node")
    assert "Node 22 with npm" in project.add()
    check_life(project)


def test_next_with_pnpm(new_project: NewProject) -> None:
    project = new_project("next", "node")
    assert "Node 24 with pnpm" in project.add("--env", "NEXT_PUBLIC_TITLE=Teapots")
    check_life(project, "--inherit", "NEXT_PUBLIC_TITLE")
    assert "<h1>Teapots</h1>" in project.get("/")


def check_life(project: OwnProject, *staging_flags: str) -> None:
    with project.laptop.explaining_failures():
        check_first_release(project)
        check_second_release(project)
        check_staging(project, *staging_flags)
    assert "Traceback" not in project.laptop.server_logs()
    assert SECRET_PREFIX not in project.laptop.screen


def settled(release: int, orders: int) -> dict[str, int]:
    """The state after the worker of a release has packed all orders."""
    return {"release": release, "schema": release, "worker": release, "user": 1000, "orders": orders, "packed": orders}


def check_first_release(project: OwnProject) -> None:
    laptop = project.laptop
    assert " answers through " in laptop.report("deploy", project.name, "--yes")
    project.state("POST")
    eventually(project.state, settled(1, 1))
    files = laptop.skep("exec", project.name, "web", "--", "ls", "-A", "/app").split()
    assert "Procfile" in files
    assert not {".env", ".git"} & set(files)


def check_second_release(project: OwnProject) -> None:
    """No order fails or gets lost, and each old process ends by its own handler of SIGTERM."""
    laptop = project.laptop
    project.commit_release()
    with project.ordering() as sent:
        laptop.skep("deploy", project.name, "--yes")
    responses = [future.result() for future in sent]
    print(f"{project.name}: {len(responses)} requests during the release")
    assert [response for response in responses if response[0] != 200] == []
    assert {json.loads(text)["release"] for _, text in responses} == {1, 2}
    project.state("POST")
    eventually(project.state, settled(2, len(responses) + 2))
    for process in PROCESSES:
        eventually(lambda name=process: laptop.skep("logs", project.name, name).count(LAST_WORDS), 1, poll_s=3)


def check_queue_is_served(project: OwnProject) -> None:
    """With Gunicorn's default of one request at a time, three of four visitors always wait in its queue."""
    laptop = project.laptop
    laptop.skep("env", "set", project.name, "GUNICORN_CMD_ARGS=--threads=1")
    laptop.skep("deploy", project.name, "--yes")
    is_over = Event()

    def visit() -> int:
        count = 0
        while not is_over.is_set():
            project.get("/orders?seconds=1")
            count += 1
        return count

    with ThreadPoolExecutor(4) as threads:
        visitors = [threads.submit(visit) for _ in range(4)]
        try:
            laptop.skep("restart", project.name, "web", "--wait")
        finally:
            is_over.set()
    assert all(visitor.result() > 1 for visitor in visitors)
    eventually(lambda: laptop.skep("logs", project.name, "web").count(LAST_WORDS), 3, poll_s=3)


def check_staging(project: OwnProject, *flags: str) -> None:
    """Staging has a password, and a database and a worker of its own."""
    laptop = project.laptop
    live = project.state()
    domain = domain_of(project.staging)
    answers = ("--domain", domain, "--env", "POSTGRES_PASSWORD=only-for-staging", *flags)
    laptop.skep("add", project.staging, "--sandbox-of", project.name, *answers)
    assert domain in laptop.report("deploy", project.staging, "--yes")
    assert project.outside.ask(domain, "GET", "/orders")[0] == 401
    project.staging_state("POST")
    eventually(project.staging_state, settled(2, 1))
    assert project.state() == live
    laptop.skep("stack", "rm", project.staging, "--wait")
