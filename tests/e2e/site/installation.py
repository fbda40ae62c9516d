"""The site: three hosts with systemd, set up as docs/production.md says, and the services that they use outside.

No feature is turned off. The admin has only `ssh` and `skep`, and the hosts pull every image from the registry.
"""

import json
import os
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from skep.docker.node_image import Entry
from skep.model.restic import HELPER_IMAGE
from tests.e2e.skep import SKEP
from tests.e2e.waiting import WITHIN_S, phase
from tests.engines import conda, postgres, restic
from tests.engines.cache import cached
from tests.engines.host import NAME_SERVER, HostEngine
from tests.engines.host_systems import WITH_SYSTEMD
from tests.engines.newer import BUILD_WITHIN_S, PYTHON
from tests.engines.receivers import Webhook, webhook
from tests.engines.ssh_hosts import SshHost, SshHosts, ssh_hosts

ROOT = Path(__file__).parents[3]
FILES = Path(__file__).with_name("files")
CLUSTER = "prod"
S3_PORT, S3_USER, S3_KEY = 9000, "shop", "Zq7Xbucket"
COMMAND_S = 4 * WITHIN_S
"""The longest command patches and reboots all hosts."""

_SETTINGS = """
disk_check_s = 60

[clusters.prod]
clean_images = true
doctor = "@every 2m"

[repositories.offsite]
url = "s3:http://{s3}/backups"
secrets = {{RESTIC_PASSWORD_FILE = "backup-password", AWS_SHARED_CREDENTIALS_FILE = "backup-s3"}}
check = "@every 2m"

[notify.ops]
url = "{alerts}"
on = ["needs-you", "resolved", "deploys", "jobs"]
update_s = 5

[notify.alive]
heartbeat = "{heartbeats}"
"""

_MACHINES = """
ID: prod
Properties:
  Allocation: {{LogicalIDs: [{addresses}]}}
  Instance: {{Plugin: instance-ssh, Properties: {{User: admin}}}}
  Flavor: {{Plugin: flavor-swarm, Properties: {{Type: manager}}}}
"""

_PACKAGES = f"/usr/local/lib/python{PYTHON}/dist-packages"
_START_SERVER = r"""
printf '#!/usr/bin/python3\nfrom skep.cli.main import main\nmain()\n' | install /dev/stdin /usr/local/bin/skep
skep systemd-unit >/etc/systemd/system/skep.service
systemctl daemon-reload
systemctl enable --now skep
"""


@dataclass(frozen=True)
class Site:
    """All hosts are managers. Each is named here after what only it runs at first."""

    network: SshHosts
    proxy_host: SshHost
    skep_host: SshHost
    data_host: SshHost
    alerts: Webhook
    heartbeats: Webhook
    bucket: Path

    @property
    def hosts(self) -> list[SshHost]:
        return self.network.hosts

    def skep(self, *arguments: str, text: str = "", **variables: str) -> str:
        """The output of a command on the admin's computer, which must succeed."""
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("SKEP_", "DOCKER_"))}
        env = inherited | variables | {"SKEP_SERVER": f"ssh://root@{self.skep_host.address}"}
        command = [*self.network.enter, SKEP, *arguments]
        done = subprocess.run(
            command, env=env, input=text, capture_output=True, text=True, timeout=COMMAND_S, check=False
        )
        print(f"$ skep {shlex.join(arguments)}\n{done.stdout}{done.stderr}")
        assert done.returncode == 0, done.stderr
        return done.stdout

    def told(self, topic: str) -> list[dict[str, Any]]:
        """The `problems` or `events` that the receiver of alerts has got, in order."""
        return [item for message in self.alerts.accepted() for item in message[topic]]

    def backups(self, volume: str) -> list[dict[str, Any]]:
        """The volume's snapshots, as plain restic finds them in the bucket's files."""
        if not any(self.bucket.glob("snapshots/*")):
            return []
        wanted = ("--tag=skep.backup", f"--path=/volumes/{volume}")
        return json.loads(restic.read(self.bucket, "snapshots", "--json", "--no-lock", *wanted))

    def log(self) -> str:
        return self.skep_host.call("journalctl --unit=skep --output=cat").stdout


@contextmanager
def installed_site(engine: HostEngine) -> Iterator[Site]:
    """A Swarm that runs the proxy. The volumes of the shop will be on `data_host`."""
    with ExitStack() as stack:
        with phase("site: images and hosts"):
            network = stack.enter_context(ssh_hosts(engine, disk_size="4g"))
            for image in _images(engine):
                network.hub.publish(image)
                engine.docker("rmi", image)
            hosts = network.create(3, WITH_SYSTEMD)
            for host in hosts:
                host.return_after_reboots()
        with engine.network():
            receivers = [stack.enter_context(webhook(NAME_SERVER)) for _ in range(2)]
        site = Site(network, *hosts, *receivers, stack.enter_context(_bucket(network)))
        stack.callback(lambda: print(site.log()))
        with phase("site: skep, the Swarm and the proxy"):
            _install_skep(site)
            _form_swarm(site)
        yield site


def _images(engine: HostEngine) -> Iterator[str]:
    yield engine.import_program("traefik:3", conda.program("traefik"))
    yield postgres.build_like_official(engine, "postgres:latest")
    yield restic.build_restic(engine, HELPER_IMAGE)
    entries = [
        *postgres.client_entries(),
        *(Entry(f"usr/bin/{name}", FILES / "app" / name) for name in ("serve", "sql", "report")),
        *(Entry(f"www/cgi-bin/{name}", FILES / "app" / name) for name in ("orders", "uploads")),
    ]
    for release in (1, 2):
        settings = (f"ENV PATH={postgres.search_path()} RELEASE={release}", 'CMD ["serve"]')
        yield engine.import_image(f"example/shop:{release}", entries, *settings)


@contextmanager
def _bucket(network: SshHosts) -> Iterator[Path]:
    """Serve S3 with a login. Yields the folder of the bucket."""
    bucket = network.folder / "s3" / "backups"
    bucket.mkdir(parents=True)
    arguments = ("s3", f"--auth-key={S3_USER},{S3_KEY}", str(bucket.parent))
    with restic.rclone_serve(network.engine, S3_PORT, *arguments, rclone=conda.program("rclone")):
        yield bucket


def _install_skep(site: Site) -> None:
    """Run this checkout under systemd, with the admin's SSH key."""
    network, host = site.network, site.skep_host
    settings = _SETTINGS.format(s3=f"{NAME_SERVER}:{S3_PORT}", alerts=site.alerts.url, heartbeats=site.heartbeats.url)
    host.run(f"mkdir -p {_PACKAGES}; mkdir -m 700 /var/lib/skep; echo {shlex.quote(settings)} >/var/lib/skep/skep.toml")
    copies = {f"{_dependencies()}/.": _PACKAGES, f"{ROOT}/src/skep": _PACKAGES, f"{network.home}/.ssh": "/root"}
    for source, target in copies.items():
        network.engine.docker("cp", source, f"{host.container}:{target}")
    host.run(_START_SERVER)


def _dependencies() -> Path:
    """skep's locked libraries for the hosts' Python."""
    lock = ROOT / "requirements.lock"

    def install(folder: Path) -> None:
        options = (f"--python-version={PYTHON}", "--only-binary=:all:", "--no-deps", "--no-compile", "-qq")
        command = [sys.executable, "-m", "pip", "install", *options, f"--requirement={lock}", f"--target={folder}"]
        subprocess.run(command, check=True, timeout=BUILD_WITHIN_S)

    return cached("dependencies", (PYTHON, lock.read_text()), install)


def _form_swarm(site: Site) -> None:
    machines = _MACHINES.format(addresses=", ".join(host.address for host in site.hosts))
    site.skep("apply", "-f", "-", "--wait", text=machines)
    login = f"[default]\naws_access_key_id = {S3_USER}\naws_secret_access_key = {S3_KEY}"
    for name, value in (("backup-password", restic.PASSWORD), ("backup-s3", login)):
        site.skep_host.run(f"echo {shlex.quote(value)} | docker secret create {name} -")
    site.skep("stack", "deploy", "-c", str(FILES / "proxy"), "proxy", "--wait")
    for volume in ("shop_data", "shop_uploads"):
        site.skep("volume", "pin", volume, site.data_host.name)
