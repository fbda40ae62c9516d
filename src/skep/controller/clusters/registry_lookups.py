"""Asks image registries, through a cluster's engines, whether they still have images."""

import asyncio
from collections import defaultdict
from collections.abc import Callable
from urllib.parse import urlsplit

from skep.model.docker.images import registry_host
from skep.model.docker.lookups import LookupFailure, RegistryError
from skep.ports import Engine


class RegistryLookups:
    """Shares the lookups of one cleaning or checkup, because registries limit the requests of a client.

    `login_for` returns a client's login for an image, or None for the login of skep's host.
    """

    def __init__(self, login_for: Callable[[str], str | None]) -> None:
        self._login_for = login_for
        self._digests: dict[str, str] = {}
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._silent: dict[tuple[str, str], RegistryError] = {}

    async def ask(self, engine: Engine, reference: str) -> str | RegistryError:
        """Look up the image's digest through the engine. Returns "" if the registry has no such image, or the error.

        No engine waits twice for a silent registry.
        """
        host = registry_host(reference)
        if silence := self._silent.get((engine.endpoint, host)):
            return RegistryError(silence.failure, f"{host} does not respond")
        key = f"{engine.endpoint} {reference}" if _is_loopback(host) else reference
        async with self._locks[key]:
            if key not in self._digests:
                try:
                    found = await engine.pin_image(reference, self._login_for(reference), insist=True)
                except RegistryError as error:
                    if error.failure is LookupFailure.SILENT:
                        self._silent[engine.endpoint, host] = error
                    return error
                self._digests[key] = found.reference.partition("@")[2] if found else ""
            return self._digests[key]


def _is_loopback(host: str) -> bool:
    """Whether the registry is at a loopback address, where each node may have a different one."""
    name = urlsplit(f"//{host}").hostname or ""
    return name in ("localhost", "::1") or name.startswith("127.")
