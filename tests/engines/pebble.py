"""Debian's pebble in place of Let's Encrypt, and an image of Traefik that asks it for certificates."""

import http.client
import json
import os
import shutil
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from skep.docker.node_image import Entry
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines import conda
from tests.engines.certificates import Authority
from tests.engines.host import NAME_SERVER, EngineMissingError, HostEngine, program_entries

ACME, MANAGEMENT = f"{NAME_SERVER}:14000", f"{NAME_SERVER}:15000"


@dataclass(frozen=True)
class Pebble:
    """It looks each name up (`HostEngine.set_address`), and fetches the challenge from port 80 or a TXT record."""

    engine: HostEngine
    own_ca: Path
    """Has signed the certificate of pebble's own ports."""
    root: str
    """The root of the certificates that it issues, as PEM."""

    def build_traefik(self, *more_settings: str) -> str:
        """Import an image with the tag of Traefik's minor version, so that stack files need no change."""
        image = f"traefik:v{conda.VERSIONS['traefik'].rpartition('.')[0]}"
        entries = [*program_entries(conda.program("traefik")), Entry("pebble.pem", self.own_ca)]
        start = ["/usr/bin/traefik", f"--certificatesResolvers.letsencrypt.acme.caServer=https://{ACME}/dir"]
        settings = ("ENV LEGO_CA_CERTIFICATES=/pebble.pem", f"ENTRYPOINT {json.dumps(start)}")
        return self.engine.import_image(image, entries, *settings, *more_settings)


@contextmanager
def pebble(engine: HostEngine, folder: Path) -> Iterator[Pebble]:
    """Listen in the engine's network. `folder` must not exist yet."""
    if shutil.which("pebble") is None:
        raise EngineMissingError("pebble is missing: run scripts/setup --dev")
    authority = Authority(folder)
    files = authority.issue("server", NAME_SERVER)
    ports = {"listenAddress": ACME, "managementListenAddress": MANAGEMENT, "httpPort": 80, "tlsPort": 443}
    config = folder / "pebble.json"
    config.write_text(json.dumps({"pebble": ports | {"certificate": files.cert, "privateKey": files.key}}))
    serve = ["pebble", f"-config={config}", f"-dnsserver={NAME_SERVER}:53"]
    env = os.environ | {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0"}  # no delays and refusals by chance
    with subprocess.Popen(["nsenter", "--net", f"--target={engine.pid}", *serve], env=env) as process:
        try:
            eventually(lambda: {ACME, MANAGEMENT} - set(engine.inside("ss", "-ltn").split()), set())
            yield Pebble(engine, authority.ca, _root(engine, authority.ca))
        finally:
            process.kill()


def _root(engine: HostEngine, ca: Path) -> str:
    context = ssl.create_default_context(cafile=ca)
    with engine.network(), closing(http.client.HTTPSConnection(MANAGEMENT, timeout=WITHIN_S, context=context)) as api:
        api.request("GET", "/roots/0")
        return api.getresponse().read().decode()
