"""The installation's folder of a recording, beside its key. Only `diary` is deployed: the others would call out."""

import json
from pathlib import Path

import trustme

from skep.installation.folder import Folder
from skep.installation.scaffold import NewHost, Scaffold
from skep.installation.secrets import Secrets
from skep.installation.server_settings import read_settings
from skep.installation.stack_files import read_stacks
from skep.specs.compose.folder import FolderStack
from skep.specs.endpoints import SshTarget
from tests.upgrades.written import STACK_FILES, stack_file

PASSWORD = "protects-nothing"

SETTINGS = """
[repositories.offsite]
url = "s3:https://s3.example.org/backups"
secrets = {RESTIC_PASSWORD_FILE = "password"}

[registries."registry.example.org"]
username = "ann"
password_file = "secrets/password.age"

[source]
url = "https://git.example.org/ops/own.git"
branch = "live"
path = "own"
interval = "5m"
prune = true
username = "ann"
password_file = "secrets/password.age"

[notify.ops]
url = "https://alerts.example.org"
secret_file = "secrets/password.age"
"""

DIARY = """\
x-skep:
  backup: {to: offsite, before_release: true}
services:
  db:
    image: skep/web:1
    entrypoint: [sh, -c, "echo row >/data/rows; trap 'exit 0' TERM; httpd -f -p 8080 & wait"]
    deploy: {endpoint_mode: dnsrr}
    healthcheck: {test: test -s /data/rows, interval: 2s, retries: 30}
    env_file: ../../secrets/env.age
    secrets: [password]
    volumes: [data:/data]
    x-skep: {dump_of: data, dump: echo row, load: grep row, verify: "true"}
secrets:
  password: {file: ../../secrets/password.age}
volumes:
  data:
"""
WITH_FILES = stack_file(
    {"image": "app:${TAG}", "configs": ["ca"], "x-skep": {"url": "https://shop.example.org", "ca_file": "ca.pem"}},
    configs={"ca": {"file": "ca.pem"}},
)


def write(home: Path) -> None:
    """The installation has the name of the scenario's cluster `own`."""
    manager, worker = (NewHost(SshTarget(address, "admin"), address) for address in ("192.0.2.11", "192.0.2.12"))
    folder = Scaffold(home / "own", "own", "ops@example.org", {"XDG_CONFIG_HOME": str(home)}).write([manager], [worker])
    folder.settings_path.write_text(folder.settings_path.read_text() + SETTINGS)
    _unlock(home).put("password", PASSWORD.encode())
    _unlock(home).put("env", b"TOKEN=1\n")
    files = {f"written-{number}/compose.yaml": json.dumps(file) for number, file in enumerate(STACK_FILES)} | {
        "diary/compose.yaml": DIARY,
        "site/compose.yaml": json.dumps(WITH_FILES),
        "site/.env": "TAG=3\n",
        "site/ca.pem": trustme.CA().cert_pem.bytes().decode(),
    }
    for name, text in files.items():
        (folder.stacks_path / name).parent.mkdir(exist_ok=True)
        (folder.stacks_path / name).write_text(text)


def _unlock(home: Path) -> Secrets:
    return Secrets.unlock(Folder.open(home / "own"), {"XDG_CONFIG_HOME": str(home)})


def stacks(home: Path) -> dict[str, FolderStack]:
    secrets = _unlock(home)
    return {stack.spec.name: stack for stack in read_stacks(secrets.folder, secrets)}


def facts(home: Path) -> dict[str, object]:
    """Every later release must read the same from the folder."""
    secrets = _unlock(home)
    return {
        "hosts": {host.address: host.group for host in secrets.folder.hosts()},
        "settings": read_settings(secrets.folder, secrets).document,
        "marks": {name: stack.mark for name, stack in stacks(home).items()},
    }
