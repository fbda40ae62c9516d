"""As `skep add` leaves a Django project with uploads and no health check, a release that crashes fails no request."""

import secrets
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from tests.e2e.laptop import Laptop
from tests.e2e.site.django_project import STACK, DjangoProject, django_project
from tests.e2e.site.installation import DOMAIN
from tests.e2e.waiting import eventually, phase

pytestmark = [pytest.mark.docker, pytest.mark.alone, pytest.mark.timeout(1500)]

PAUSE_S = 0.2
WSGI = "from django.core.wsgi import get_wsgi_application\n\napplication = get_wsgi_application()\n"
SLOW_BROKEN_IMPORT = "import time\n\ntime.sleep(3)\nimport missing\n"
"""Gunicorn listens all the while, so a check of its port would pass."""


def edit(project: DjangoProject, path: str, old: str, new: str) -> None:
    file = project.source / path
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


@contextmanager
def uploading(project: DjangoProject) -> Iterator[Counter[tuple[int, str]]]:
    """Keep sending uploads during the block, and count the statuses and releases. No request is repeated."""
    results = Counter[tuple[int, str]]()
    ended = threading.Event()

    def upload() -> None:
        while not ended.wait(PAUSE_S):
            results[project.outside.ask(DOMAIN, "POST", f"/photos/photo-{results.total()}", b"A cat")] += 1

    with ThreadPoolExecutor(1) as thread:
        visitor = thread.submit(upload)
        try:
            yield results
        finally:
            ended.set()
        visitor.result()


def test_the_old_container_serves_through_releases_that_crash(laptop: Laptop) -> None:
    with django_project(laptop) as project, laptop.explaining_failures():
        [host] = laptop.hosts
        check = "    healthcheck:\n      test: wget -qO- http://127.0.0.1:8000/release\n      interval: 5s\n"
        edit(project, "compose.yaml", check, "")
        edit(project, "Dockerfile", '"--preload", ', "")
        edit(project, "Dockerfile", "django.core.wsgi:get_wsgi_application()", "album.wsgi")
        edit(project, "album/settings.py", ', "127.0.0.1"', "")
        wsgi = project.source / "album/wsgi.py"
        wsgi.write_text(WSGI)
        project.commit_release()
        project.move_in("--start-first", "yes")
        laptop.install()

        def healthy() -> str:
            return host.docker("ps", "--quiet", f"--filter=name={STACK}_web", "--filter=health=healthy")

        first = healthy()
        assert first
        with uploading(project) as results:
            for code in (SLOW_BROKEN_IMPORT, "import missing\n"):
                with phase("a release that crashes"):
                    wsgi.write_text(code)
                    project.commit_release(migrates=code == SLOW_BROKEN_IMPORT)
                    output = laptop.skep("deploy", STACK, "--yes", exits=1)
                    assert "skep does not roll back by itself" in output
                    assert "No module named 'missing'" in output
                    assert healthy() == first
            assert set(results) == {(200, "2")}
            with phase("the repair"):
                wsgi.write_text(WSGI)
                project.commit_release()
                laptop.skep("deploy", STACK, "--yes")
            with phase("a variable"):
                repaired = healthy()
                laptop.skep("env", "set", STACK, "SECRET_KEY=" + secrets.token_hex(32))
                output = laptop.report("deploy", STACK, "--yes", "--no-watch")
                assert "album/web, album/migrate: not built again" in output
                assert "  built " not in output
                eventually(lambda: repaired in healthy(), False)
        assert set(results) == {(200, "2"), (200, "5")}
        assert len(project.state()["photos"]) == results.total()
        assert "DisallowedHost" not in host.run(f"docker logs {healthy().strip()} 2>&1")
