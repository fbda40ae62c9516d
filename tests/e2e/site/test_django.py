"""A Django project moves onto one host with `init`, `add` and `install`, is backed up, released and updated."""

import re

import pytest

from tests.e2e.laptop import Laptop
from tests.e2e.site.django_project import STACK, django_project
from tests.e2e.site.internet import SECRET_PREFIX
from tests.e2e.waiting import eventually

EXPORTS = "/tmp/exports"


@pytest.mark.docker
@pytest.mark.alone
@pytest.mark.timeout(1500)
def test_a_django_project_reaches_https_and_a_passed_drill(laptop: Laptop) -> None:
    with django_project(laptop) as project, laptop.explaining_failures():
        added = project.move_in()
        assert "SECRET_KEY" in added
        assert "SITE_URL" in added
        assert laptop.call("git", "-C", str(project.source), "status", "--short").stdout == ""

        assert "warning" not in laptop.install().lower()
        project.upload("cat", "A cat")
        state = {"release": 1, "user": 1000, "migrations": 1, "photos": {"cat": "A cat"}, "latest": "cat"}
        assert project.state() == state

        laptop.skep("stack", "backup", STACK, "--wait")
        eventually(lambda: laptop.call("skep", "stack", "wait", STACK, "drill").returncode, 0, poll_s=3)
        assert "has passed the drill" in laptop.skep("stack", "wait", STACK, "drill")
        assert "album_db (dump), album_path.media (files), album_redis (files)" in laptop.skep(
            "stack", "backups", STACK
        )

        project.commit_release(migrates=True)
        code, screen = project.deploy_on_terminal()
        assert code == 0
        assert "If the image changes: back up, run migrate, replace web" in screen
        steps = re.findall(r"^  (\w[\w ]*?) +\d+ s", screen, re.MULTILINE)
        assert steps == ["built", "backed up", "migrate", "serving", "watched"]
        assert project.state() == state | {"release": 2, "migrations": 2}

        in_web = f"skep exec {STACK} web --"
        assert laptop.call("sh", "-c", f"{in_web} sh -c 'mkdir {EXPORTS} && echo 7 >{EXPORTS}/report'").returncode == 0
        project.commit_volume(f"./exports:{EXPORTS}")
        assert f"skep add {STACK} --update" in laptop.skep("deploy", STACK, "--yes", exits=1)
        assert "changed web: volumes" in laptop.skep("add", STACK, "--update")
        laptop.skep("deploy", STACK, "--yes")
        assert laptop.skep("exec", STACK, "web", "--", "cat", f"{EXPORTS}/report") == "7\n"
        assert "album_path.exports" in laptop.skep("volume", "ls")
        assert project.state() == state | {"release": 2, "migrations": 2}
        assert "UnsavedDatabase" not in laptop.skep("status", "-o", "json")
        assert SECRET_PREFIX not in laptop.screen + laptop.server_logs()
