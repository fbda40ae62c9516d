"""The faults that a first install finds in the files, before it logs in to any host."""

from dataclasses import replace
from pathlib import Path

import pytest

from skep.cli.install.stacks.plan import plan_stacks
from skep.installation.folder import Folder
from skep.installation.secrets import Secrets
from skep.installation.stack_files import first_install_faults, read_stacks
from tests.cli.shell import run_skep
from tests.installation.folders import make_folder
from tests.installation.test_install_command import folder, refusal
from tests.installation.test_stack_files import write
from tests.specs.compose.reading import web

__all__ = ["folder"]

DOMAIN = "x-skep: {domain: shop.example.org, port: 80}"
PORT = "ports: ['8080:80']"
DNSRR = "deploy: {endpoint_mode: dnsrr}"
PAST_THE_FILES = "install the OpenSSH client"


def write_stacks(folder: Folder, **texts: str) -> None:
    for name, text in texts.items():
        write(folder.stacks_path / name / "compose.yaml", text)


@pytest.mark.parametrize(
    ("stacks", "fault"),
    [
        ({"shop": web(PORT, DNSRR)}, "stacks/shop/compose.yaml:4: services.web.ports: with `endpoint_mode: dnsrr`"),
        ({"shop": web(PORT, DNSRR, DOMAIN)}, "`mode: host`. A service with a `domain` needs no `ports`"),
        ({"shop": web("deploy: {resources: {limits: {cpus: '0.0001'}}}")}, "must be at least 0.001"),
        ({"shop": web(DOMAIN)}, "needs a proxy"),
        ({"shop": web(PORT), "wiki": web(PORT)}, "port 8080/tcp is also published by wiki_web"),
        ({"shop": web(DOMAIN), "wiki": web(DOMAIN)}, "shop.example.org also belongs to wiki_web"),
        ({"shop": web() + "networks: {default: {driver: bridge}}"}, "cannot use a local bridge network"),
    ],
)
def test_a_stack_that_the_server_would_refuse(folder: Folder, stacks: dict[str, str], fault: str) -> None:
    write_stacks(folder, **stacks)
    assert fault in refusal(folder)


def test_a_refused_stack_holds_back_no_repair_or_rebuild(folder: Folder) -> None:
    write_stacks(folder, shop=web(PORT, DNSRR))
    assert "dnsrr" in run_skep("install", "prod", "--dry-run", "--adopt").err
    assert PAST_THE_FILES in run_skep("install", "prod", "--dry-run", "--restore").err
    folder.save_marker(replace(folder.marker, swarm_id="known"))
    assert PAST_THE_FILES in refusal(folder, "Site: prod\n")


def test_an_adopted_swarm_may_have_its_own_proxy(folder: Folder) -> None:
    write_stacks(folder, shop=web(DOMAIN))
    assert PAST_THE_FILES in run_skep("install", "prod", "--dry-run", "--adopt").err


def test_an_external_object_that_a_new_swarm_lacks_is_a_warning(folder: Folder) -> None:
    write_stacks(folder, shop=web("secrets: [key]") + "secrets: {key: {external: true}}")
    assert PAST_THE_FILES in refusal(folder, "Site: prod\n")
    lines = plan_stacks(None, read_stacks(folder, Secrets.unlock(folder)), is_new=True).lines
    assert "`skep deploy`: no stack defines the external secret key" in lines[-1]


def test_a_field_that_hosts_cannot_have(folder: Folder) -> None:
    text = folder.machines_path.read_text()
    folder.machines_path.write_text(text.replace("\nProperties:\n", "\nProperties:\n  Images: [nginx]\n", 1))
    assert "Properties.Images: skep copies no images to hosts" in refusal(folder)


DATABASE = """\
x-skep: {backup: {to: offsite, schedule: "0 3 * * *"}}
services:
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: x}
    volumes: ["data:/var/lib/postgresql/data"]
    x-skep: {database: postgres}
volumes: {data: {}}
"""


def test_the_proxy_a_domain_and_a_database_pass_unless_it_cannot_be_dumped(tmp_path: Path) -> None:
    secrets = make_folder(tmp_path, email="ann@example.org")
    write_stacks(secrets.folder, shop=web(DOMAIN), data=DATABASE)
    assert first_install_faults(read_stacks(secrets.folder, secrets), adopt=False) == []
    write_stacks(secrets.folder, data=DATABASE.replace("PASSWORD: x", "PASSWORD_FILE: /run/secrets/absent"))
    [fault] = first_install_faults(read_stacks(secrets.folder, secrets), adopt=False)
    assert "must name a secret or config" in fault.message
