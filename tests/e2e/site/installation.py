"""The site: three hosts with systemd, set up from a laptop with `skep init`, `secret set` and `install`.

No feature is turned off, and the hosts pull every image from the registry.
"""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import cycle, islice
from pathlib import Path

from skep.docker.node_image import Entry
from tests.e2e.laptop import Laptop
from tests.e2e.site.internet import S3_KEY, S3_URL, S3_USER, SECRET_PREFIX, Internet, internet
from tests.e2e.waiting import phase
from tests.engines import postgres, restic
from tests.engines.host import HostEngine
from tests.engines.ssh_hosts import SshHost

FILES = Path(__file__).with_name("files")
DOMAIN = "shop.example.test"
VOLUMES = ("shop_data", "shop_uploads")
LASTING = ("proxy_traefik", "shop_web", "shop_api", "shop_uploads", "shop_invoices", "shop_db", "shop_redis")
NIGHTLY = f"0 {(datetime.now(UTC) + timedelta(hours=12)).hour} * * *"
"""Never due in a story, so that the last backup is known."""

_SETTINGS = f"""
disk_check_s = 60

[clusters.prod]
clean_images = true
doctor = "@every 2m"

[repositories.offsite]
url = "s3:{S3_URL}/backups"
secrets = {{RESTIC_PASSWORD_FILE = "backup-password", AWS_SHARED_CREDENTIALS_FILE = "backup-s3"}}
check = "@every 2m"

[notify.ops]
url_file = "secrets/alerts.age"
on = ["needs-you", "resolved", "deploys", "jobs"]
update_s = 5

[notify.alive]
heartbeat_file = "secrets/heartbeat.age"
"""


@dataclass(frozen=True)
class Site:
    """All hosts are managers with a server. Each has a proxy, and DNS leads to `front_host`."""

    laptop: Laptop
    internet: Internet
    front_host: SshHost
    spare_host: SshHost
    data_host: SshHost

    @property
    def hosts(self) -> list[SshHost]:
        return self.laptop.hosts

    def point(self, domain: str) -> None:
        """Let DNS lead to `front_host`, and visitors follow the working proxies."""
        self.internet.point(domain, self.front_host.address, self.spare_host.address, self.data_host.address)

    def pin(self, volume: str) -> None:
        """Choose `data_host` for a volume that does not exist yet."""
        self.laptop.skep("volume", "pin", volume, self.data_host.name)

    def deploy(self, release: str, *, exits: int = 0) -> str:
        """Edit the files of a shop whose images come from the registry, and install."""
        self.edit(release)
        return self.laptop.install(exits=exits)

    def edit(self, release: str) -> None:
        shop = "".join((FILES / "shop" / part).read_text() for part in ("compose.yaml", "backups.yaml"))
        self.laptop.write("stacks/shop/compose.yaml", shop)
        variables = {"DOMAIN": DOMAIN, "RELEASE": release, "NIGHTLY": NIGHTLY}
        self.laptop.write("stacks/shop/.env", "".join(f"{name}={value}\n" for name, value in variables.items()))

    def containers(self) -> set[str]:
        """The ID and start time of each container that is no job."""
        names = " ".join(f"--filter name={service}" for service in LASTING)
        script = f"docker ps --quiet {names} | xargs -r docker inspect -f '{{{{.Id}}}} {{{{.State.StartedAt}}}}'"
        return {line for host in self.hosts for line in host.run(script).splitlines()}

    def certificates(self) -> list[bytes | None]:
        """The shop's certificate on each host. Raises an error unless each proxy has a valid one."""
        return [self.internet.certificate(DOMAIN, host.address) for host in self.hosts]

    @contextmanager
    def explaining_failure(self) -> Iterator[None]:
        """Add the site's last events to a failed assertion."""
        try:
            yield
        except AssertionError as error:
            events = self.laptop.call("skep", "events").stdout.splitlines()
            error.add_note("\n".join(["The last events:", *events[-40:]]))
            raise

    def check_logs(self) -> None:
        """No server has met a bug, and no secret has got out."""
        logs = self.laptop.server_logs()
        assert "serving" in logs
        assert "Traceback" not in logs
        assert SECRET_PREFIX not in logs + self.laptop.screen + json.dumps(self.internet.alerts.accepted())


@contextmanager
def installed_site(laptop: Laptop, host_count: int = 3) -> Iterator[Site]:
    """A Swarm that runs the proxies. The volumes of the shop will be on `data_host`. A single host has all roles."""
    with ExitStack() as stack:
        with phase("site: images and hosts"), ThreadPoolExecutor(1) as thread:
            booting = thread.submit(laptop.boot, host_count)
            outside = stack.enter_context(internet(laptop.network))
            for image in _shop_images(laptop.network.engine):
                outside.publish(image)
            booting.result()
        with phase("site: skep, the Swarm and the proxy"):
            _write_folder(laptop, outside)
            laptop.install()
            site = Site(laptop, outside, *islice(cycle(laptop.hosts), 3))
            site.point(DOMAIN)
            for volume in VOLUMES:
                site.pin(volume)
            laptop.write("stacks/shop/schema.sql", (FILES / "shop" / "schema.sql").read_text())
            laptop.write("stacks/shop/ca.pem", outside.root)
        yield site


def _shop_images(engine: HostEngine) -> Iterator[str]:
    entries = [
        *postgres.client_entries(),
        *(Entry(f"usr/bin/{name}", FILES / "app" / name) for name in ("serve", "sql", "report", "witness")),
        *(Entry(f"www/cgi-bin/{name}", FILES / "app" / name) for name in ("orders", "uploads", "name", "inner")),
        Entry("www/cgi-bin/invoices", FILES / "app" / "uploads"),
    ]
    for release in (1, 2):
        settings = (f"ENV PATH={postgres.search_path()} RELEASE={release}", 'CMD ["serve"]')
        yield engine.import_image(f"example/shop:{release}", entries, *settings)


def _write_folder(laptop: Laptop, outside: Internet) -> None:
    laptop.init("--https", "ops@example.test")
    defaults = (laptop.folder / "skep.toml").read_text().partition("\n[")[0]  # with the firewall, if this skep has one
    laptop.write("skep.toml", defaults + _SETTINGS)
    secrets = {
        "alerts": outside.alerts.url,
        "heartbeat": outside.heartbeats.url,
        "backup-password": restic.PASSWORD,
        "backup-s3": f"[default]\naws_access_key_id = {S3_USER}\naws_secret_access_key = {S3_KEY}\n",
        "db-password": f"{SECRET_PREFIX}database",
    }
    for name, value in secrets.items():
        laptop.skep("secret", "set", name, text=value)
