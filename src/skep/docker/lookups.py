"""Asks registries, through an engine, for the digests and platforms of images."""

import asyncio
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from types import MappingProxyType
from urllib.parse import quote

from skep.docker import decode
from skep.docker.connection import Connection, Lane, refusal_of
from skep.docker.registry_auth import Credentials
from skep.model.builds.builds import is_build
from skep.model.docker.engine import Image, PinnedImage, platform
from skep.model.docker.images import HUB, is_id, registry_host, repository, unaliased
from skep.model.docker.lookups import LookupFailure, RegistryError
from skep.model.docker.swarm_errors import is_pull_limit
from skep.model.errors import NotFoundError, RejectedError, SkepError, shortened
from skep.model.phrases import RAISE_PULL_LIMIT

MANIFESTS_MAX = 100

BUILT_TIMEOUT_S = 5.0
"""Registry timeout for an image that was built or loaded locally. Without DNS, the engine waits 20 s."""
SILENCE_S = 300.0
"""For so long after a timeout, that registry is not asked about images that may be local."""

_NO_ANSWER = ("dial tcp", "timeout", "Timeout", "deadline exceeded")
_NO_LOGIN = ("no basic auth credentials", "unauthorized", "401 Unauthorized")
"""The engine relays these errors of its HTTP client with status 500."""

_DESCRIPTIONS = {
    LookupFailure.REFUSED: "refuses the credentials",
    LookupFailure.FAILING: "is failing",
    LookupFailure.SILENT: "does not respond",
}


def failure_of(image: str, status: int, message: str) -> LookupFailure:
    """Classifies the engine's error. Docker Hub denies access to an official image only if it does not exist."""
    if is_pull_limit(message):
        return LookupFailure.FAILING
    if status == 404 or (status == 403 and registry_host(image) == HUB and "/" not in repository(image)):
        return LookupFailure.MISSING
    if status in (401, 403) or any(text in message for text in _NO_LOGIN):
        return LookupFailure.REFUSED
    is_silent = status == 500 and "HTTP status" not in message and any(text in message for text in _NO_ANSWER)
    return LookupFailure.SILENT if is_silent else LookupFailure.FAILING


def refusal_error(image: str, status: int, message: str, login: Credentials) -> RegistryError:
    """The error of a lookup that the engine has answered with this status and message."""
    failure = failure_of(image, status, message)
    why = "; ".join(filter(None, (decode.redact(shortened(" ".join(message.split()))), login.complaint)))
    start = f"could not look up {image}: {registry_host(image)}"
    if is_pull_limit(message):
        return RegistryError(failure, f"{start} has reached its pull limit ({why}); {RAISE_PULL_LIMIT}")
    # Registries answer alike for a private repository and for a mistyped one.
    if failure is LookupFailure.REFUSED and not login.header:
        return RegistryError(failure, f"{start} has no such image, or asks for credentials ({why})")
    if failure is LookupFailure.REFUSED and status == 403:
        return RegistryError(failure, f"{start} has no such image, or hides it from these credentials ({why})")
    return _error(image, failure, why)


def _error(image: str, failure: LookupFailure, why: str) -> RegistryError:
    return RegistryError(failure, f"could not look up {image}: {registry_host(image)} {_DESCRIPTIONS[failure]} ({why})")


class LookupCalls:
    """The calls that look images up, on the engine and in their registries.

    Registry lookups have their own concurrency limit, so that a silent registry delays no other call.
    """

    _platforms: Mapping[str, Sequence[str]] = MappingProxyType({})
    """Caches the platforms of recently resolved images, to save a second registry request."""
    _silent_until_s: Mapping[str, float] = MappingProxyType({})

    def __init__(self, connection: Connection) -> None:
        self._http = connection

    async def image(self, image: str) -> Image | None:
        details = await self._details(image)
        return decode.read_image(details) if details else None

    async def _details(self, image: str) -> decode.ImageDetails | None:
        try:
            return await self._http.read(f"inspect image {image}", f"images/{quote(image)}/json", decode.ImageDetails)
        except NotFoundError:
            return None

    async def pin_image(self, image: str, login: str | None = None, *, insist: bool = False) -> PinnedImage | None:
        answer = await self._manifest(image, login, insist=insist)
        return decode.read_pinned(image, answer) if answer else None

    async def resolve_digest(self, image: str, *, insist: bool = False) -> str | None:
        """The image as `name:tag@sha256:…`, or None if its registry lacks it. The tag stays, as with the Docker CLI."""
        if "@" in image:
            return image
        if (answer := await self._manifest(image, insist=insist)) is None:
            return None
        name = f"{image}@{answer.descriptor.digest}"
        entries = [*self._platforms.items(), (name, decode.read_platforms(answer))]
        self._platforms = dict(entries[-MANIFESTS_MAX:])
        return name

    async def platforms(self, image: str) -> Sequence[str]:
        """The platforms that an image runs on, or none if they are unknown.

        A pulled image may be multi-platform, and only its registry knows all platforms. An image of the containerd
        store was built or loaded if its registry does not know its digest.
        """
        if image in self._platforms:
            return self._platforms[image]
        details = None if "@" in image else await self._details(image)
        local = decode.read_image(details) if details else None
        is_local = local is not None and (local.is_built or is_id(image) or unaliased(image) != image)
        try:
            name = f"{image}@{local.id}" if local and local.unconfirmed else image
            answer = None if is_local else await self._manifest(name)
        except RegistryError:
            return []  # unknown, so no node is ruled out
        if answer:
            return decode.read_platforms(answer)
        own = platform(details.os, details.architecture) if details and local and not local.digests else ""
        return [own] if own else []

    async def _manifest(
        self, image: str, login: str | None = None, *, insist: bool = False
    ) -> decode.ManifestAnswer | None:
        """The image's manifest, or None for an ID, a build or an image that the registry lacks. Raises RegistryError.

        An image that may run without a registry does not wait for a silent one again and again, unless `insist` is set.
        """
        if is_id(image) or is_build(image):
            return None
        local = None
        registry = registry_host(image)
        with suppress(RejectedError):  # the lookup reports an invalid name
            local = await self.image(image)
        may_be_local = local is not None and not local.digests and not insist
        if may_be_local and time.monotonic() < self._silent_until_s.get(registry, 0.0):
            raise _error(image, LookupFailure.SILENT, f"it timed out within the last {SILENCE_S / 60:g} minutes")
        timeout_s = BUILT_TIMEOUT_S if may_be_local and local and local.is_built else None
        began_s = time.monotonic()
        try:
            answer = await self._ask_registry(image, login, timeout_s)
        except RegistryError as error:
            if error.failure is LookupFailure.SILENT and time.monotonic() - began_s >= BUILT_TIMEOUT_S:
                self._silent_until_s = {**self._silent_until_s, registry: time.monotonic() + SILENCE_S}
            raise
        self._silent_until_s = {**self._silent_until_s, registry: 0.0}
        return answer

    async def _ask_registry(
        self, image: str, login: str | None, timeout_s: float | None
    ) -> decode.ManifestAnswer | None:
        found = Credentials(login) if login else await self._http.credentials(image)
        auth = found.header
        path = f"distribution/{image}/json"
        try:
            async with asyncio.timeout(timeout_s):
                what = f"look up {image}"
                return await self._http.read(what, path, decode.ManifestAnswer, registry_auth=auth, lane=Lane.WAIT)
        except (SkepError, TimeoutError) as error:
            refusal = refusal_of(error)
            if refusal is None:
                await self._http.raw("ping", "_ping")  # raises if the engine is the silent one
                raise _error(image, LookupFailure.SILENT, "no response in time") from error
            status, message = refusal
            if failure_of(image, status, message) is LookupFailure.MISSING:
                return None
            raise refusal_error(image, status, message, found) from error
