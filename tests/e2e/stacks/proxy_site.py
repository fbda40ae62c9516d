"""A Swarm of one node with skep, the image of a real Traefik, and pebble for its certificates."""

import http.client
import ssl
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from skep.model.domains.domains import ROUTER_HEADER
from tests.e2e.proxied import ProxiedSkep
from tests.e2e.waiting import WITHIN_S
from tests.engines.host import NAME_SERVER, host_engine
from tests.engines.pebble import pebble


@dataclass(frozen=True)
class Site:
    """A Swarm of one node, for a proxy. `root` signs its certificates. Its `image` has a shell."""

    skep: ProxiedSkep
    folder: Path
    root: str
    image: str

    def deploy(self, name: str, text: str) -> str:
        file = self.folder / f"{name}.yml"
        file.write_text(text)
        return self.skep.run("stack", "deploy", "-c", str(file), "--resolve-image=never", name)

    def deploy_proxy(self, text: str) -> str:
        """Deploy a proxy's file, with the socket of this Engine."""
        return self.deploy("proxy", text.replace("- /var/run/", f"- {self.skep.engine.folder}/"))

    def get(self, host: str, path: str = "/", header: str = ROUTER_HEADER) -> tuple[int, str | None] | str:
        """The status and one header, or else the error. The certificate must be valid for `host`."""
        context = ssl.create_default_context(cadata=self.root)
        try:
            with self.skep.engine.network(), closing(http.client.HTTPConnection(NAME_SERVER, 443, WITHIN_S)) as client:
                client.connect()
                client.sock = context.wrap_socket(client.sock, server_hostname=host)
                client.request("GET", path, headers={"Host": host})
                response = client.getresponse()
                return response.status, response.getheader(header)
        except OSError as error:
            return str(error)


@contextmanager
def proxy_site(folder: Path, names: Sequence[str], engine_options: Sequence[str] = ()) -> Iterator[Site]:
    """A site without a proxy yet. DNS leads the names to its node."""
    with host_engine(engine_options) as engine, pebble(engine, folder / "pebble") as authority:
        engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        image = authority.build_traefik()
        for name in names:
            engine.set_address(name, NAME_SERVER)
        enter = "nsenter", "--net", f"--target={engine.pid}"
        skep = ProxiedSkep(engine, "", clusters={"prod": [engine.endpoint]}, enter=enter)
        try:
            skep.start()
            skep.run("image", "example")
            yield Site(skep, folder, authority.root, image)
        finally:
            engine.docker("swarm", "leave", "--force")
            skep.remove()
