"""`infrakit-flavor-swarm`: makes machines initialise or join a Swarm (infrakit-compat.md 1.1, 4.1)."""

import asyncio
import os
from collections.abc import Iterator, Mapping
from contextlib import AsyncExitStack
from pathlib import Path

import click

from skep.clock import SystemClock
from skep.docker.engine import DockerEngines
from skep.docker.routes import Access, docker_folder
from skep.http_client import UrlFetch
from skep.infrakit.plugin_server import Application
from skep.infrakit.programs.program import DEFAULT_HOST, default_folder, plugin_command, run, tls_files, tls_options
from skep.infrakit.rpc_server import flavor_methods, rpc_app
from skep.model.engine import TlsFiles
from skep.plugins.flavors.swarm import SwarmFlavor
from skep.plugins.flavors.swarm_host import HostCluster, SwarmIdFile
from skep.settings.folders import home_or_root


class SharedTlsFiles(Mapping[str, TlsFiles]):
    """The same TLS files for every endpoint, because managers are discovered at run time."""

    def __init__(self, files: TlsFiles) -> None:
        self._files = files

    def __getitem__(self, endpoint: str) -> TlsFiles:
        return self._files

    def __iter__(self) -> Iterator[str]:
        return iter(())

    def __len__(self) -> int:
        return 0


@plugin_command("flavor-swarm", "Flavor plugin for the managers and workers of a Docker Swarm.")
@click.option(
    "--host",
    "hosts",
    multiple=True,
    default=[DEFAULT_HOST],
    show_default=DEFAULT_HOST,
    help="Engine of a manager; repeatable. Other managers are discovered if they listen on the same TCP port.",
)
@tls_options
@click.option(
    "--bootstrap",
    default="",
    metavar="LOGICAL_ID",
    help="Manager that initialises the Swarm if none exists. By default, machines only join.",
)
@click.option(
    "--state-dir",
    type=click.Path(path_type=Path),
    help="Directory that records the Swarm, so that it is initialised only once.  [default: ~/.infrakit/skep/NAME]",
)
def main(
    name: str,
    log: int,
    hosts: tuple[str, ...],
    tlscacert: str,
    tlscert: str,
    tlskey: str,
    tlsverify: bool,
    bootstrap: str,
    state_dir: Path | None,
) -> None:
    """Serve until stopped."""
    files = tls_files(tlscacert, tlscert, tlskey, tlsverify)
    tls = SharedTlsFiles(files) if files else {}
    folder = state_dir or default_folder(f"skep/{name}", "--state-dir")

    async def serve(stack: AsyncExitStack, stop: asyncio.Event) -> Application:
        clock = SystemClock()
        engines = DockerEngines(access=Access(tls, docker_folder(os.environ, home_or_root())))
        stack.push_async_callback(engines.close)
        for host in hosts:
            engines.engine(host)  # reject an invalid endpoint at startup
        seen = SwarmIdFile(folder / "swarm")
        cluster = HostCluster(engines, hosts, clock, bootstrap, seen)
        flavor = SwarmFlavor(cluster, engines, clock, fetch=UrlFetch(), lenient=True)
        return rpc_app(flavor_methods(flavor))

    run(name, log, serve)


if __name__ == "__main__":
    main()
