"""The Docker Engines of a program. The Docker client is slow to import, so it is loaded for the first engine."""

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING

from skep.quick_imports import import_aiohttp
from skep.system.folders import home_or_root

if TYPE_CHECKING:
    from skep.docker.engine import DockerEngine, DockerEngines
    from skep.model.engine import TlsFiles


class ProgramEngines:
    """Implements ports.Engines. `tls` has files by endpoint, and `default_tls` those for all other endpoints."""

    def __init__(self, tls: "Mapping[str, TlsFiles] | None" = None, default_tls: "TlsFiles | None" = None) -> None:
        self._tls, self._default_tls = tls or {}, default_tls
        self._engines: DockerEngines | None = None

    def engine(self, endpoint: str) -> "DockerEngine":
        """Raises InvalidError for an unsupported endpoint."""
        if self._engines is None:
            import_aiohttp()
            from skep.docker.engine import DockerEngines  # noqa: PLC0415 - slow to import
            from skep.docker.routes import Access, docker_folder  # noqa: PLC0415

            folder = docker_folder(os.environ, home_or_root())
            self._engines = DockerEngines(access=Access(self._tls, folder, default_tls=self._default_tls))
        return self._engines.engine(endpoint)

    async def close(self) -> None:
        if self._engines is not None:
            await self._engines.close()
