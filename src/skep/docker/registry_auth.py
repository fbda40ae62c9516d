"""Reads registry credentials from the Docker CLI's configuration. They are never stored or logged."""

import asyncio
import base64
import contextlib
import hashlib
import json
import os
from asyncio.subprocess import DEVNULL, PIPE
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from skep.model.builds.builds import is_build

if TYPE_CHECKING:  # the laptop needs none of the other ports
    from skep.ports import Clock

DOCKER_HUB = "https://index.docker.io/v1/"
"""The Docker CLI's credential key for images without a registry host."""
HELPER_TIMEOUT_S = 10.0
"""Enough for a keychain or cloud request. Stops a helper that waits for user input."""
HELPER_TRUST_S = 60.0
"""How long a login's hash is cached, because each lookup may start a helper process."""
VARIABLE = "DOCKER_AUTH_CONFIG"
"""Holds text like that of config.json, as CI systems provide it. Its logins come first."""
_NOT_FOUND = "credentials not found"
"""A helper's output if it has no credentials for the registry."""
_TOKEN_USER = "<token>"


@dataclass(frozen=True, slots=True)
class Credentials:
    """The login for one registry. `header` is the secret value of X-Registry-Auth; empty without credentials.

    `complaint` explains why configured credentials could not be read. It contains no secrets.
    """

    header: str = field(default="", repr=False)
    complaint: str = ""


ANONYMOUS = Credentials()


def registry_of(image: str) -> str:
    """The credential key of an image's registry: its host, or Docker Hub's URL."""
    first, slash, _ = image.partition("@")[0].partition("/")
    is_host = bool(slash) and ("." in first or ":" in first or first == "localhost")
    return first if is_host and first not in ("docker.io", "index.docker.io") else DOCKER_HUB


async def credentials(folder: Path | None, image: str) -> Credentials:
    """The credentials for an image's registry. Never raises, because an anonymous pull may work."""
    if folder is None or is_build(image):
        return ANONYMOUS
    registry = registry_of(image)
    config = folder / "config.json"
    text = os.environ.get(VARIABLE, "")
    first = await _read(VARIABLE, text.encode, registry) if text else ANONYMOUS
    found = first if first.header else await _read(str(config), config.read_bytes, registry)
    return replace(found, complaint=found.complaint or first.complaint)


def login_in(config: bytes, image: str) -> str:
    """The value of X-Registry-Auth that a config.json without helpers has for an image's registry, or ""."""
    found = {} if is_build(image) else _stored(json.loads(config), registry_of(image))
    return _header(found) if found else ""


async def _read(source: str, content: Callable[[], bytes], registry: str) -> Credentials:
    """The credentials for a registry in one configuration. `source` names that in errors."""
    try:
        settings = json.loads(content())
        helper = _helper(settings, registry)
        found = await _run_helper(helper, registry) if helper else _stored(settings, registry)
    except FileNotFoundError:
        return ANONYMOUS
    except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
        # Report only the error type: its message could quote secrets from the file.
        return Credentials(complaint=f"docker's settings in {source} could not be read ({type(error).__name__})")
    except _HelperError as error:
        return Credentials(complaint=str(error))
    return Credentials(_header(found)) if found else ANONYMOUS


class Logins:
    """Detects changes to this host's registry logins, because Swarms keep copies. Exposes only hashes."""

    def __init__(self, folder: Path | None, clock: "Clock") -> None:
        """Watch the logins in `folder`, the Docker CLI's configuration directory."""
        self._folder = folder
        self._clock = clock
        self._known: dict[str, _CachedLogin] = {}
        self._locks: dict[str, asyncio.Lock] = {}

    async def mark(self, image: str) -> str:
        """A hash of the credentials for the image's registry; empty without credentials."""
        stamp = _stamp(self._folder)
        if stamp is None and not os.environ.get(VARIABLE):
            return ""
        registry = registry_of(image)
        async with self._locks.setdefault(registry, asyncio.Lock()):
            known = self._known.get(registry)
            now_s = self._clock.monotonic_s()
            if known is None or known.stamp != stamp or now_s - known.at_s >= HELPER_TRUST_S:
                header = (await credentials(self._folder, image)).header
                mark = hashlib.sha256(header.encode()).hexdigest() if header else ""
                known = _CachedLogin(stamp, now_s, mark)
                self._known[registry] = known
            return known.mark


@dataclass(frozen=True, slots=True)
class _CachedLogin:
    """A cached hash, with its time and the stamp of config.json."""

    stamp: tuple[int, int, int] | None
    at_s: float
    mark: str = field(repr=False)


def _stamp(folder: Path | None) -> tuple[int, int, int] | None:
    """The inode, mtime and size of config.json; None if it is missing."""
    if folder is None:
        return None
    try:
        status = (folder / "config.json").stat()
    except OSError:
        return None
    return status.st_ino, status.st_mtime_ns, status.st_size


class _HelperError(Exception):
    """A credential helper failed."""


def _helper(settings: Mapping[str, Any], registry: str) -> str:
    """The name of the credential helper for a registry, or an empty string."""
    helpers = settings.get("credHelpers") or {}
    name = next((helpers[key] for key in helpers if _host(key) == _host(registry)), settings.get("credsStore") or "")
    if "/" in name:
        raise ValueError("a helper is a name, not a path")
    return str(name)


def _stored(settings: Mapping[str, Any], registry: str) -> dict[str, str]:
    """Reads `auths`, which is unencrypted: base64 of USER:PASSWORD, or a token."""
    auths = settings.get("auths") or {}
    entry = auths.get(registry) or next((auths[key] for key in auths if _host(key) == _host(registry)), None)
    if not entry:
        return {}
    if entry.get("identitytoken"):
        return {"identitytoken": str(entry["identitytoken"]), "serveraddress": registry}
    user, _, password = base64.b64decode(entry.get("auth", "")).decode().rstrip("\0").partition(":")
    user = user or entry.get("username", "")
    password = password or entry.get("password", "")
    return {"username": user, "password": password, "serveraddress": registry} if user else {}


def _host(key: str) -> str:
    """The host in a credential key. Older clients wrote URLs: `https://registry.example.com/v1/`."""
    return key.partition("://")[2].partition("/")[0] if "://" in key else key.partition("/")[0]


async def _run_helper(helper: str, registry: str) -> dict[str, str]:
    """Runs a credential helper. The result is empty if it has no credentials. Raises _HelperError."""
    program = f"docker-credential-{helper}"
    try:
        process = await asyncio.create_subprocess_exec(
            program, "get", stdin=PIPE, stdout=PIPE, stderr=DEVNULL, start_new_session=True
        )
    except OSError as error:
        raise _HelperError(f"docker's credential helper {program} could not be run: {error.strerror}") from error
    try:
        async with asyncio.timeout(HELPER_TIMEOUT_S):
            out, _ = await process.communicate(registry.encode())
    except TimeoutError as error:
        raise _HelperError(
            f"docker's credential helper {program} did not respond within {HELPER_TIMEOUT_S:g} s"
        ) from error
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
    if process.returncode != 0:
        if _NOT_FOUND in out.decode(errors="replace"):
            return {}
        raise _HelperError(f"docker's credential helper {program} failed with code {process.returncode}")
    answer = json.loads(out)
    user = str(answer["Username"])
    secret = str(answer["Secret"])
    if user == _TOKEN_USER:
        return {"identitytoken": secret, "serveraddress": registry}
    return {"username": user, "password": secret, "serveraddress": registry}


def _header(found: Mapping[str, str]) -> str:
    return base64.urlsafe_b64encode(json.dumps(found).encode()).decode()
