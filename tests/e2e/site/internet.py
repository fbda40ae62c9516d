"""The services that a site uses outside its hosts: a registry, DNS, certificates, S3, and receivers of alerts."""

import http.client
import json
import shlex
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from skep.model.restic.restic import HELPER_IMAGE
from tests.engines import conda, postgres, restic
from tests.engines.host import NAME_SERVER
from tests.engines.pebble import pebble
from tests.engines.receivers import Webhook, webhook
from tests.engines.ssh_hosts import SshHost, SshHosts

S3_PORT, S3_USER, S3_KEY = 9000, "shop", "Zq7Xbucket"
S3_URL = f"http://{NAME_SERVER}:{S3_PORT}"
SECRET_PREFIX = "Zq7X"
"""Of every secret value."""
OWN_AUTHORITIES = "/usr/local/share/ca-certificates"
"""A host trusts these once skep has installed the package ca-certificates."""
ANSWER_S = 10.0
CONNECT_S = 1.0
"""After this much silence, a visitor turns to the name's next address."""

RELEASED_HELPER_IMAGE = "restic/restic:0.18.1"
"""The default `backup_image` up to 0.9.0, which the tests of upgrades install first."""


@dataclass
class Internet:
    network: SshHosts
    alerts: Webhook
    heartbeats: Webhook
    bucket: Path
    root: str
    """The only authority that browsers trust, as PEM."""
    addresses: dict[str, list[str]] = field(default_factory=dict)
    """Where visitors reach each name. They stay with the first address until it fails, or its proxy is stopping."""

    @cached_property
    def _browser(self) -> ssl.SSLContext:
        return ssl.create_default_context(cadata=self.root)

    def publish(self, image: str) -> None:
        """Move an image from the outer engine into the registry."""
        self.network.hub.publish(image)
        self.network.engine.docker("rmi", image)

    def give_authority(self, host: SshHost) -> None:
        """Put the root of the certificates on a host. A bare one trusts it once skep has installed Docker."""
        host.run(f"mkdir -p {OWN_AUTHORITIES}; echo {shlex.quote(self.root)} >{OWN_AUTHORITIES}/pebble.crt")
        if host.call("command -v dockerd && ! command -v update-ca-certificates").returncode == 0:
            host.run("apt-get install -y --no-install-recommends ca-certificates")

    def point(self, name: str, address: str, *spare: str) -> None:
        """Set a DNS record. Only visitors know the `spare` addresses."""
        self.addresses[name] = [address, *spare]
        self.network.engine.set_address(name, address)

    def leave_stopping_proxies(self) -> None:
        """Do one round of the check that the guide gives to balancers."""
        for address in {addresses[0] for addresses in self.addresses.values()}:
            if self._is_stopping(address):
                for name, addresses in self.addresses.items():
                    if addresses[0] == address:
                        self.addresses[name] = [*addresses[1:], address]

    def _is_stopping(self, address: str) -> bool:
        connection = http.client.HTTPConnection(address, timeout=CONNECT_S)
        with self.network.engine.network(), closing(connection), suppress(OSError, http.client.HTTPException):
            connection.request("GET", "/.proxy-ready")
            return connection.getresponse().status == 503
        return False

    def _connect(self, name: str, limit_s: float) -> socket.socket:
        addresses = self.addresses[name]
        for index, address in enumerate(addresses):
            with suppress(OSError):
                plain = socket.create_connection((address, 443), CONNECT_S if addresses[1:] else limit_s)
                plain.settimeout(limit_s)
                if index:
                    self.addresses[name] = addresses[index:] + addresses[:index]
                return plain
        raise ConnectionError(f"none of {addresses} accepts connections")

    def ask(
        self, name: str, method: str, path: str, body: bytes | None = None, limit_s: float = ANSWER_S, **headers: str
    ) -> tuple[int, str]:
        """The status and text of one request over HTTPS. The status is 0 if no response came."""
        with self.network.engine.network(), closing(http.client.HTTPConnection(name)) as connection:
            try:
                connection.sock = self._browser.wrap_socket(self._connect(name, limit_s), server_hostname=name)
                connection.request(method, path, body, headers)
                response = connection.getresponse()
                return response.status, response.read().decode()
            except (OSError, http.client.HTTPException) as error:
                return 0, repr(error)

    def certificate(self, name: str, address: str) -> bytes | None:
        """The certificate that a browser accepts for the name at this address."""
        with (
            self.network.engine.network(),
            socket.create_connection((address, 443), ANSWER_S) as plain,
            self._browser.wrap_socket(plain, server_hostname=name) as secure,
        ):
            return secure.getpeercert(binary_form=True)

    def told(self, topic: str) -> list[dict[str, Any]]:
        """The `problems` or `events` that the receiver of alerts has got, in order."""
        return [item for message in self.alerts.accepted() for item in message[topic]]

    def open_problems(self) -> set[tuple[str, str]]:
        """The object and reason of each alert that was not resolved."""
        latest = {problem["id"]: problem for problem in self.told("problems")}
        return {(problem["name"], problem["reason"]) for problem in latest.values() if problem["state"] != "resolved"}

    def bucket_state(self) -> dict[Path, int]:
        """The time of each file's and folder's last change. A lock that came and went shows in its folder's."""
        return {path: path.stat().st_mtime_ns for path in (self.bucket, *self.bucket.rglob("*"))}

    def backups(self, volume: str) -> list[dict[str, Any]]:
        """The volume's snapshots, as plain restic finds them in the bucket's files."""
        if not any(self.bucket.glob("snapshots/*")):
            return []
        wanted = ("--tag=skep.backup", f"--path=/volumes/{volume}")
        return json.loads(restic.read(self.bucket, "snapshots", "--json", "--no-lock", *wanted))


@contextmanager
def internet(network: SshHosts) -> Iterator[Internet]:
    """The registry has Traefik, PostgreSQL and restic."""
    engine, bucket = network.engine, network.folder / "s3" / "backups"
    # rclone removes a folder with its last object. An upload that meets this removal can no longer be deleted, although
    # rclone confirms its deletion. Such a lock would block restic for 30 minutes, so this folder is never empty.
    (bucket / "locks" / "placeholder").mkdir(parents=True)
    with ExitStack() as stack:
        s3 = ("s3", f"--auth-key={S3_USER},{S3_KEY}", str(bucket.parent))
        stack.enter_context(restic.rclone_serve(engine, S3_PORT, *s3, rclone=conda.program("rclone")))
        authority = stack.enter_context(pebble(engine, network.folder / "pebble"))
        with engine.network():
            alerts, heartbeats = (stack.enter_context(webhook(NAME_SERVER)) for _ in range(2))
        outside = Internet(network, alerts, heartbeats, bucket, authority.root)
        outside.publish(authority.build_traefik())
        outside.publish(postgres.build_like_official(engine, "postgres:17"))
        engine.docker("tag", restic.build_restic(engine, HELPER_IMAGE), RELEASED_HELPER_IMAGE)
        for image in (HELPER_IMAGE, RELEASED_HELPER_IMAGE):
            outside.publish(image)
        yield outside
