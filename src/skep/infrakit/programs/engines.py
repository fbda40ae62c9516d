"""Opens the connections of a program to Docker Engines."""

import os
from collections.abc import Mapping
from contextlib import AsyncExitStack

from skep.docker.endpoints import Access, docker_folder
from skep.docker.engine import DockerEngines
from skep.model.docker.engine import TlsFiles
from skep.system.folders import home_or_root


def open_engines(
    stack: AsyncExitStack, tls: Mapping[str, TlsFiles], default_tls: TlsFiles | None = None
) -> DockerEngines:
    """Creates the program's pool of engines, which `stack` closes.

    `tls` has files by endpoint, and `default_tls` those for all other endpoints.
    """
    engines = DockerEngines(access=Access(tls, docker_folder(os.environ, home_or_root()), default_tls=default_tls))
    stack.push_async_callback(engines.close)
    return engines
