"""`skep install --restore` on one wiped host: a mistyped repository, a moved tag, and a second run."""

from pathlib import Path

import pytest

from skep.model.restic.restic import HELPER_IMAGE
from tests.e2e.laptop import Laptop
from tests.e2e.stack_backups.test_databases import SERVER
from tests.engines import postgres, restic
from tests.engines.host_systems import WITH_SYSTEMD
from tests.engines.ssh_hosts import SshHost
from tests.installation.folders import contents

pytestmark = [pytest.mark.docker, pytest.mark.slow]

SETTINGS = '[repositories.offsite]\nurl = "{}"\nsecrets = {{RESTIC_PASSWORD_FILE = "password"}}\n'
STACK = """\
x-skep:
  backup: {to: offsite, schedule: false, drill: false}
services:
  db:
    image: IMAGE
    environment: {POSTGRES_DB: shop, POSTGRES_PASSWORD_FILE: /run/secrets/db-password, PGUSER: postgres}
    secrets: [db-password]
    volumes: [data:DATA]
    x-skep: {database: postgres}
    deploy: {endpoint_mode: dnsrr}
  files:
    image: example/files:1
    command: sh -c 'cat /uploads/a /pages/a >/seen; exec sleep 9999'
    stop_signal: SIGKILL
    volumes: [uploads:/uploads, pages:/pages]
    deploy: {endpoint_mode: dnsrr}
secrets:
  db-password: {file: ../../secrets/password.age}
volumes:
  data:
  uploads: {x-skep: {backup: {while: running}}}
  pages: {x-skep: {backup: {to: offsite, schedule: false, while: running}}}
"""
WAIT = "until pg_isready -q -h 127.0.0.1; do sleep 1; done"
BILLS = "\\connect billing\ncreate table bills as select 7 as id;"
READ = """PGPASSWORD=changed psql -h $(hostname) -U reports -d shop -Atc 'select tags from orders'
    psql -d billing -Atc 'select id from bills'"""


def inside(host: SshHost, service: str, script: str) -> str:
    return host.docker("exec", host.docker("ps", "-qf", f"name=shop_{service}").strip(), "sh", "-c", script).strip()


def publish_files(laptop: Laptop, build: str) -> None:
    image = laptop.network.engine.import_image("example/files:1", postgres.client_entries(), f"ENV BUILD={build}")
    laptop.network.hub.publish(image)


@pytest.mark.parametrize("major", [17, 18])
def test_one_command_brings_a_wiped_host_back(laptop: Laptop, tmp_path: Path, major: int) -> None:
    engine, [host] = laptop.network.engine, laptop.boot(1)
    laptop.network.hub.publish(restic.build_restic(engine, HELPER_IMAGE))
    image = postgres.build_like_official(engine, f"postgres:{major}", major)
    laptop.network.hub.publish(image)
    publish_files(laptop, "saved")
    laptop.init()
    laptop.skep("secret", "set", "password", text=restic.PASSWORD)
    laptop.write("stacks/shop/compose.yaml", STACK.replace("IMAGE", image).replace("DATA", postgres.data_mount(major)))
    with restic.rest_server(engine, tmp_path) as storage:
        laptop.write("skep.toml", SETTINGS.format(f"{storage.url}/backups"))
        laptop.install()
        inside(host, "db", f"{WAIT}; psql -d shop -v ON_ERROR_STOP=1 <<'END'\n{';'.join(SERVER)};\n{BILLS}\nEND")
        inside(host, "files", "echo upload >/uploads/a; echo page >/pages/a")
        laptop.skep("stack", "backup", "shop", "--wait")
        laptop.skep("volume", "backup", "shop_pages", "--wait")
        host.rebuild(WITH_SYSTEMD)
        publish_files(laptop, "later")
        before = contents(tmp_path / "backups")

        laptop.write("skep.toml", SETTINGS.format(f"{storage.url}/mistyped"))
        assert "--restore creates none" in laptop.install("--restore", exits=1)
        assert "has not finished" in laptop.install(exits=1)
        assert not (tmp_path / "mistyped").exists()

        laptop.write("skep.toml", SETTINGS.format(f"{storage.url}/backups"))
        assert "run `skep resume`" in laptop.install("--restore")
        assert inside(host, "db", f"{WAIT}; {READ}").split() == ['"a"=>"1"', "7"]
        assert inside(host, "files", "echo $(cat /seen) $BUILD") == "upload page saved"
        containers = host.docker("ps", "-qf", "name=shop_")
        assert "nothing is restored" in laptop.install("--restore")
        assert "No changes" in laptop.install()
        assert host.docker("ps", "-qf", "name=shop_") == containers
        assert before and contents(tmp_path / "backups") == before
