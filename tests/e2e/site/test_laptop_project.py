"""A project that was written for a laptop goes online with its variables and a new password, and survives a kill."""

import re

import pytest
from ruamel.yaml import YAML

from tests.e2e.laptop import Laptop
from tests.e2e.site.django_project import django_project
from tests.e2e.site.installation import DOMAIN
from tests.e2e.waiting import eventually
from tests.git import commit

pytestmark = [pytest.mark.docker, pytest.mark.alone, pytest.mark.timeout(1800)]

PROJECT = {
    ".gitignore": ".env\n",
    ".env": "POLICY=no\nPOSTGRES_PASSWORD=changeme\nGREETING=hello\nSITE_URL=http://0.0.0.0:8000\n",
    "compose.yaml": """\
services:
  web:
    build: .
    restart: ${POLICY:-always}
    ports: ["8000:8000"]
    depends_on: {db: {condition: service_healthy}}
  db:
    image: postgres:17
    restart: ${POLICY:-always}
    env_file: .env
    healthcheck: {test: pg_isready -h 127.0.0.1 -U postgres, interval: 5s, start_period: 3m}
""",
    "Dockerfile": """\
FROM example/django:1 AS source
COPY . /src
FROM example/django:1
COPY --from=source /src/till.py /app/
CMD ["gunicorn", "--chdir=/app", "--bind=0.0.0.0:8000", "till"]
""",
    "till.py": """\
import os

import psycopg2


def application(_, respond):
    psycopg2.connect(os.getenv("DB_URL", "postgres://postgres:changeme@db/postgres")).close()
    respond("200 OK", [])
    return [f"{os.environ['GREETING']} from {os.environ['SITE_URL']}".encode()]
""",
}


def test_a_laptops_project_serves_and_comes_back_after_a_kill(laptop: Laptop) -> None:
    with django_project(laptop) as project, laptop.explaining_failures():
        [host] = laptop.hosts
        source = laptop.network.home / "till"
        source.mkdir()
        for name, text in PROJECT.items():
            (source / name).write_text(text)
        commit(source)
        laptop.init("--https", "ops@example.test")
        refusal = laptop.skep("add", "till", "../till", "--domain", DOMAIN, exits=1)
        assert "till.py has the old value of POSTGRES_PASSWORD" in refusal
        command = re.findall(r"`(skep add .*)`", refusal)[-1].replace(
            "SERVICE:VARIABLE_OR_KEEP_OR_REPLACE", "web:DB_URL"
        )
        added = laptop.call("sh", "-c", command)
        assert added.returncode == 0, added
        file = laptop.folder / "stacks/till/compose.yaml"
        content = YAML().load(file)
        for service in content["services"].values():  # the machine of a test may lack IPVS
            service["deploy"] = {"endpoint_mode": "dnsrr"}
        YAML().dump(content, file)
        laptop.install()
        page = (200, f"hello from https://{DOMAIN}")
        eventually(lambda: project.outside.ask(DOMAIN, "GET", "/"), page)

        def healthy() -> set[str]:
            return set(host.docker("ps", "--quiet", "--filter=name=till_", "--filter=health=healthy").split())

        killed = healthy()
        assert len(killed) == 2
        assert "changeme" not in host.docker("inspect", *killed)
        host.docker("kill", *killed)
        eventually(lambda: len(healthy() - killed), 2)
        eventually(lambda: project.outside.ask(DOMAIN, "GET", "/"), page)
