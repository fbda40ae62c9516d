"""Miniflux, Django's admin and Gitea run with the passwords that `skep add` generates, and refuse their samples."""

import base64
import re
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlencode

import pytest
from ruamel.yaml import YAML

from tests.e2e.laptop import Laptop
from tests.e2e.site.django_project import build_django
from tests.e2e.site.installation import FILES
from tests.e2e.site.internet import Internet, internet
from tests.e2e.waiting import eventually
from tests.engines import conda, debian
from tests.engines.host import program_entries
from tests.git import commit

pytestmark = [pytest.mark.docker, pytest.mark.alone, pytest.mark.timeout(1800)]

SAMPLES = {"feeds": "test123", "office": "changeme", "code": "gitea-admin"}
"""The published password of each project's admin."""

SLOW_ANSWER_S = 60.0
TOKEN = "a" * 32


@pytest.fixture
def outside(laptop: Laptop) -> Iterator[Internet]:
    """One host without skep, the images, and the DNS records."""
    engine = laptop.network.engine
    with ThreadPoolExecutor(1) as thread:
        booting = thread.submit(laptop.boot, 1)
        with internet(laptop.network) as outside:
            miniflux = program_entries(debian.programs("miniflux") / "miniflux")
            settings = ("ENV PATH=/usr/bin:/bin LISTEN_ADDR=0.0.0.0:8080", 'CMD ["/usr/bin/miniflux"]')
            outside.publish(engine.import_image("example/miniflux:1", miniflux, *settings))
            programs = (conda.program("gitea"), Path("/usr/bin/git"))
            gitea = {entry.path: entry for program in programs for entry in program_entries(program)}
            settings = ("ENV PATH=/usr/bin:/bin USER=git HOME=/tmp GITEA_WORK_DIR=/tmp", "USER 1000")
            outside.publish(engine.import_image("example/gitea:1", gitea.values(), *settings))
            outside.publish(build_django(engine))
            [host] = booting.result()
            outside.give_authority(host)
            for stack in SAMPLES:
                outside.point(f"{stack}.example.test", host.address)
            yield outside


def add(laptop: Laptop, stack: str) -> str:
    """Add a project with the command that its refusal shows. Returns the admin's password, as the advice prints it."""
    commit(shutil.copytree(FILES / "passwords" / stack, laptop.network.home / stack))
    port = ("--port", "8000") if stack == "office" else ()
    refusal = laptop.skep("add", stack, f"../{stack}", "--domain", f"{stack}.example.test", *port, exits=1)
    added = laptop.call("sh", "-c", re.findall(r"`(skep add .*)`", refusal)[-1])
    assert added.returncode == 0, added
    [command] = re.findall(r"To see the login's \w+, run `(.*)`", added.stdout)
    password = laptop.call("sh", "-c", command).stdout.strip().partition("=")[2]
    assert password not in added.stdout + added.stderr
    file = laptop.folder / "stacks" / stack / "compose.yaml"
    content = YAML().load(file)
    for name in ("web", "db"):  # the machine of a test may lack IPVS
        content["services"].setdefault(name, {})["deploy"] = {"endpoint_mode": "dnsrr"}
    YAML().dump(content, file)
    return password


def log_in(outside: Internet, stack: str, password: str) -> int:
    """The status of a login as ann."""
    domain = f"{stack}.example.test"
    if stack == "office":
        form = urlencode({"username": "ann", "password": password, "csrfmiddlewaretoken": TOKEN}).encode()
        headers = {"Cookie": f"csrftoken={TOKEN}", "Origin": f"https://{domain}"}
        headers["Content-Type"] = "application/x-www-form-urlencoded"
        return outside.ask(domain, "POST", "/admin/login/", form, SLOW_ANSWER_S, **headers)[0]
    login = "Basic " + base64.b64encode(f"ann:{password}".encode()).decode()
    path = "/v1/me" if stack == "feeds" else "/api/v1/user"
    return outside.ask(domain, "GET", path, None, SLOW_ANSWER_S, Authorization=login)[0]


def test_admins_log_in_with_generated_passwords(laptop: Laptop, outside: Internet) -> None:
    with laptop.explaining_failures():
        laptop.init("--https", "ops@example.test")
        passwords = {"feeds": add(laptop, "feeds")}
        assert "Log in now at feeds.example.test:" in laptop.install()
        passwords |= {stack: add(laptop, stack) for stack in ("office", "code")}
        assert "Log in now at code.example.test, office.example.test:" in laptop.skep("deploy", "--yes")
        for stack, (accepted, refused) in {"feeds": (200, 401), "office": (302, 200), "code": (200, 401)}.items():
            eventually(lambda stack=stack: log_in(outside, stack, passwords[stack]), accepted)
            assert log_in(outside, stack, SAMPLES[stack]) == refused
            assert "No file" in laptop.skep("add", stack, "--update")

        service = "{image: example/django:1, command: sleep 9999, init: true, environment: {ADMIN_PASSWORD: admin}}"
        laptop.write("stacks/old/compose.yaml", f"services: {{app: {service}}}")
        assert "keep_samples: [ADMIN_PASSWORD]" in laptop.skep("deploy", "old", "--yes", exits=1)
        laptop.write("stacks/old/compose.yaml", "x-skep: {keep_samples: [ADMIN_PASSWORD]}", append=True)
        assert "Log in now" not in laptop.skep("deploy", "old", "--yes")
        assert re.findall(r"can guess (.*?);", laptop.skep("doctor", exits=None)) == ["ADMIN_PASSWORD of stack old"]
