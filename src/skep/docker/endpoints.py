"""Turns an endpoint into a connection pool (unix, TCP, TLS, ssh, docker context), and finds this host's engine."""

import asyncio
import errno
import hashlib
import ipaddress
import json
import os
import socket
import ssl
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import aiohttp
from aiohappyeyeballs import start_connection
from aiohttp import AddrInfoType
from aiohttp.client_exceptions import UnixClientConnectorError

from skep.docker.decode import UnreachableError
from skep.docker.raw_stream import RawStream, TlsStream
from skep.docker.tls import RenewingContext, hung_up_fault, tls_context, tls_fault
from skep.docker.tunnels import SCHEME as EXEC
from skep.docker.tunnels import ExecConnector, SshConnector, TunnelConnector, split_exec_endpoint
from skep.model.docker.engine import EngineInfo, TlsFiles
from skep.model.errors import Fault, InvalidError, NotFoundError, RefusedError
from skep.ports import Engine, Fence, no_fence
from skep.specs.endpoints import endpoint_fault, without_password
from skep.system.ssh.connections import ALIVE_INTERVAL_S, Ssh
from skep.system.ssh.login_errors import SshCause, SshError

# --- Docker contexts

DEFAULT_SOCKET = Path("/var/run/docker.sock")


@dataclass(frozen=True, slots=True)
class DockerContext:
    """A context of the Docker CLI. `host` is an endpoint. `tls` is None if the context does not use TLS."""

    host: str
    tls: TlsFiles | None = None


def docker_folder(environ: Mapping[str, str], home: Path) -> Path:
    """The configuration directory of the Docker CLI."""
    return Path(environ["DOCKER_CONFIG"]) if environ.get("DOCKER_CONFIG") else home / ".docker"


def may_exist(path: Path) -> bool:
    """Whether a path exists. Also true if a parent is inaccessible, so that reading the file reports the error."""
    try:
        return path.exists()
    except PermissionError:
        return True


def read_context(folder: Path, name: str) -> DockerContext:
    """Reads a context from the Docker CLI's directory. Raises UnreachableError if it is missing or broken."""
    if name == "default":
        return DockerContext(f"unix://{DEFAULT_SOCKET}")
    digest = hashlib.sha256(name.encode()).hexdigest()
    meta = folder / "contexts" / "meta" / digest / "meta.json"
    endpoint = _endpoint(meta, name)
    files = folder / "contexts" / "tls" / digest / "docker"
    ca, cert, key = (str(files / part) if may_exist(files / part) else "" for part in ("ca.pem", "cert.pem", "key.pem"))
    skip = endpoint.get("SkipTLSVerify") is True
    tls = TlsFiles(ca, cert, key, not skip) if ca or cert or key or skip else None
    return DockerContext(str(endpoint["Host"]), tls)


def _endpoint(meta: Path, name: str) -> Mapping[str, Any]:
    try:
        endpoint = json.loads(meta.read_bytes())["Endpoints"]["docker"]
    except FileNotFoundError as error:
        raise UnreachableError(f"docker context {name!r} not found ({meta}): see `docker context ls`") from error
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise UnreachableError(f"the docker context {name!r} has no readable endpoint in {meta}: {error!r}") from error
    if not isinstance(endpoint, dict) or not endpoint.get("Host"):
        raise UnreachableError(f"the docker context {name!r} has no readable endpoint in {meta}: Host is missing")
    return endpoint


# --- Connection pools

PLAIN_PORT = 2375
TLS_PORT = 2376
"""The default ports of the Docker CLI."""


@dataclass(frozen=True, slots=True)
class Access:
    """Credentials and tools for connecting to engines.

    tls: files by endpoint, or by `#NAME` for the endpoints that end with it.
    docker_config: the Docker CLI's directory, with contexts and registry credentials; None disables both.
    ssh: the shared SSH connections; with None, each engine has its own.
    default_tls: files for the endpoints that are not in `tls`.
    fence: called before each request that changes something. It raises if this server may no longer act.
    """

    tls: Mapping[str, TlsFiles] = field(default_factory=dict)
    docker_config: Path | None = None
    ssh: Ssh | None = None
    default_tls: TlsFiles | None = None
    fence: Fence = no_fence


@dataclass(frozen=True, slots=True)
class Route:
    """The base URL and connection pool of an engine. `tls` is None without TLS."""

    url: str
    connector: aiohttp.BaseConnector
    tls: TlsFiles | None = None

    async def close(self) -> None:
        await self.connector.close()
        if isinstance(self.connector, TunnelConnector):
            await self.connector.end_tunnels()

    async def dial(self) -> RawStream:
        """Opens a connection outside the pool. Raises OSError."""
        if isinstance(self.connector, TunnelConnector):
            return RawStream(*await self.connector.dial())
        if isinstance(self.connector, aiohttp.UnixConnector):
            return RawStream(await _connect_unix(self.connector.path))
        url = urlsplit(self.url)
        context = tls_context(self.tls) if self.tls else None
        addresses = await asyncio.get_running_loop().getaddrinfo(url.hostname, url.port, type=socket.SOCK_STREAM)
        connection = await start_connection(addresses, happy_eyeballs_delay=0.25, socket_factory=keepalive_socket)
        return TlsStream(connection, context, url.hostname or "") if context else RawStream(connection)

    def fault(self, error: BaseException, *, fresh: bool) -> str:
        """Explains a connection failure; empty if the error's own message is enough.

        `fresh`: the engine has not responded yet.
        """
        causes = tuple(_causes(error))
        reasons = [str(cause) for cause in causes if isinstance(cause, UnreachableError)]
        reasons += [_no_connection(cause) for cause in causes if type(cause) in _NO_CONNECTION]
        if reasons:
            return reasons[0]
        if self.tls is None:
            return ""
        for cause in causes:
            # aiohttp's TLS errors only wrap those of ssl.
            if isinstance(cause, ssl.SSLError) and not isinstance(cause, aiohttp.ClientError):
                return tls_fault(cause, self.tls)
        if fresh and any(isinstance(cause, _HUNG_UP) for cause in causes):
            return hung_up_fault(self.tls)
        return ""


async def _connect_unix(path: str) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        await asyncio.get_running_loop().sock_connect(connection, path)
    except BaseException:
        connection.close()
        raise
    return connection


_NO_CONNECTION = (aiohttp.ClientConnectorError, aiohttp.ClientConnectorDNSError, UnixClientConnectorError)
_REASONS = {
    errno.ECONNREFUSED: "connection refused",
    errno.ENOENT: "there is no such socket",
    errno.EACCES: "permission denied: check that this user is in the docker group",
}


def _no_connection(error: BaseException) -> str:
    """Explain why no connection could be opened."""
    assert isinstance(error, aiohttp.ClientConnectorError)
    if isinstance(error, aiohttp.ClientConnectorDNSError):
        return f"cannot resolve {error.host} ({error.os_error.strerror})"
    number = error.os_error.errno
    if number is None:  # several addresses, each with its own reason
        return f"no connection: {error.os_error}"
    return _REASONS.get(number) or f"no connection: {os.strerror(number)}"


_HUNG_UP = (aiohttp.ServerDisconnectedError, ConnectionResetError, BrokenPipeError)


def is_denied(error: BaseException) -> bool:
    """Whether a connection has failed for want of a key, of trust or of permission."""
    return any(
        isinstance(cause, PermissionError | ssl.SSLCertVerificationError)
        or (isinstance(cause, SshError) and cause.cause not in (SshCause.UNREACHABLE, SshCause.TIMEOUT))
        for cause in _causes(error)
    )


def _causes(error: BaseException) -> Iterator[BaseException]:
    """The error and its chain of causes."""
    seen: set[int] = set()
    cause: BaseException | None = error
    while cause is not None and id(cause) not in seen:
        seen.add(id(cause))
        yield cause
        cause = cause.__cause__ or cause.__context__


def check_endpoint(endpoint: str) -> None:
    """Raises InvalidError for an unsupported endpoint. Does not connect."""
    if endpoint.startswith(EXEC):
        check_endpoint(split_exec_endpoint(endpoint)[1])
        return
    # `#NAME` selects TLS files, and is no part of the address.
    address = endpoint.partition("#")[0] if endpoint.startswith(("tcp:", "https:")) else endpoint
    if fault := endpoint_fault(address):
        raise InvalidError([Fault(f"engine {without_password(endpoint)!r}: {fault}")])


def open_route(endpoint: str, access: Access) -> Route:
    """Opens a pool on the running loop for an endpoint that passed `check_endpoint`. Raises UnreachableError."""
    if endpoint.startswith(EXEC):
        container, outer = split_exec_endpoint(endpoint)
        return Route("http://docker", ExecConnector(container, lambda: open_route(outer, access)))
    scheme, _, rest = endpoint.partition("://")
    if scheme == "context":
        return _route_by_context(rest, access)
    if scheme == "unix":
        return Route("http://localhost", aiohttp.UnixConnector(rest, limit=0))
    if scheme == "ssh":
        return Route("http://docker", SshConnector(endpoint, access.ssh))
    name = urlsplit(endpoint).fragment
    return _route_by_address(endpoint, access.tls.get(f"#{name}" if name else endpoint, access.default_tls))


def _route_by_context(name: str, access: Access) -> Route:
    if access.docker_config is None:
        raise UnreachableError(f"cannot use the docker context {name!r}: no Docker config directory is set")
    context = read_context(access.docker_config, name)
    if context.host.startswith("context://"):
        raise UnreachableError(f"the docker context {name!r} points to another context, {context.host}")
    try:
        check_endpoint(context.host)
    except InvalidError as error:
        raise UnreachableError(f"the docker context {name!r} can't be used: {error}") from error
    return open_route(context.host, Access({context.host: context.tls} if context.tls else {}, None, access.ssh))


def keepalive_socket(address: AddrInfoType) -> socket.socket:
    """A socket with TCP keepalive. It detects a dead peer within 30 s; an idle event stream would never notice."""
    family, type_, protocol, *_ = address
    made = socket.socket(family, type_, protocol)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, ALIVE_INTERVAL_S)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, ALIVE_INTERVAL_S)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 2)
    return made


def _route_by_address(endpoint: str, files: TlsFiles | None) -> Route:
    parts = urlsplit(endpoint)
    host = f"[{parts.hostname}]" if ":" in (parts.hostname or "") else parts.hostname
    if parts.scheme == "http" or (parts.scheme == "tcp" and files is None):
        return Route(
            f"http://{host}:{parts.port or PLAIN_PORT}", aiohttp.TCPConnector(limit=0, socket_factory=keepalive_socket)
        )
    files = files or TlsFiles()
    return Route(
        f"https://{host}:{parts.port or TLS_PORT}",
        aiohttp.TCPConnector(limit=0, ssl=RenewingContext(files), socket_factory=keepalive_socket),
        files,
    )


# --- This host's engine

CONNECT_TIMEOUT_S = 1.0
"""A local socket accepts a connection immediately if anything is listening."""


def own_sockets(state_dir: Path) -> tuple[Path, Path]:
    """Sockets of the engine that scripts/up starts: beside the state directory, or inside it as in release 0.1.0."""
    return Path(f"{state_dir}-engine") / "docker.sock", state_dir / "engine" / "docker.sock"


def find_engine(
    explicit: str, environ: Mapping[str, str], home: Path, state_dir: Path, default_socket: Path = DEFAULT_SOCKET
) -> str:
    """The endpoint of this host's engine. Searches in the Docker CLI's order, then tries skep's own engine.

    Raises NotFoundError with the places that were tried.
    """
    chosen = explicit or environ.get("DOCKER_HOST", "") or _context_endpoint(environ, home)
    if chosen:
        return chosen
    sockets = [default_socket, *own_sockets(state_dir)]
    for path in sockets:
        if _listens(path):
            return f"unix://{path}"
    raise NotFoundError(
        "found no Docker Engine: no endpoint was given, DOCKER_HOST is not set, no docker context is chosen, "
        f"and nothing listens on {' or '.join(map(str, sockets))}. Install or start one "
        "(scripts/up does both), or set DOCKER_HOST"
    )


def _listens(path: Path) -> bool:
    """Whether a process listens on a socket.

    False for a stale socket. True if permission is denied, so that the first request reports it.
    """
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(CONNECT_TIMEOUT_S)
        try:
            probe.connect(str(path))
        except PermissionError:
            return True
        except OSError:
            return False
        return True


def _context_endpoint(environ: Mapping[str, str], home: Path) -> str:
    """The endpoint of the current docker context; empty for the default. Raises NotFoundError if it is broken.

    A context with TLS files is returned as `context://NAME`, so that its files are used.
    """
    folder = docker_folder(environ, home)
    name = environ.get("DOCKER_CONTEXT", "") or _current_context(folder / "config.json")
    if name in ("", "default"):
        return ""
    try:
        context = read_context(folder, name)
    except UnreachableError as error:
        raise NotFoundError(
            f"cannot use the current docker context {name!r}: {error}. Choose another (docker context use default) "
            "or set DOCKER_HOST"
        ) from error
    return f"context://{name}" if context.tls else context.host


def host_tls(environ: Mapping[str, str], home: Path) -> TlsFiles | None:
    """The TLS files for DOCKER_HOST, by the rules of the Docker CLI; None without TLS.

    A non-empty DOCKER_TLS_VERIFY or DOCKER_TLS enables TLS, but only the first verifies the engine. The files are in
    DOCKER_CERT_PATH, or else in the CLI's directory, where they are optional.
    """
    verify = bool(environ.get("DOCKER_TLS_VERIFY"))
    if not verify and not environ.get("DOCKER_TLS"):
        return None
    given = environ.get("DOCKER_CERT_PATH", "")
    folder = Path(given) if given else docker_folder(environ, home)
    names = ("ca.pem", "cert.pem", "key.pem")
    ca, cert, key = (str(folder / name) if given or may_exist(folder / name) else "" for name in names)
    return TlsFiles(ca if verify else "", cert, key, verify)


def _current_context(config: Path) -> str:
    try:
        return str(json.loads(config.read_bytes()).get("currentContext") or "")
    except FileNotFoundError:
        return ""
    except (OSError, ValueError, AttributeError) as error:
        raise NotFoundError(
            f"could not read docker's settings in {config}: {error}; fix the file or set DOCKER_HOST"
        ) from error


def check_permission(endpoint: str) -> None:
    """Raises NotFoundError if the endpoint is a socket that this user may not open."""
    path = Path(endpoint.removeprefix("unix://"))
    if endpoint.startswith("unix://") and may_exist(path) and not os.access(path, os.W_OK, effective_ids=True):
        raise NotFoundError(f"cannot use the Docker Engine at {endpoint}: {_REASONS[errno.EACCES]}")


async def check_for_machines(engine: Engine) -> EngineInfo:
    """Raises RefusedError unless the engine can run machines, which need sockets in this host's directories."""
    if not is_local(engine.endpoint):
        raise RefusedError(
            f"cannot create machines on the remote engine {engine.endpoint}: run skep on that host, "
            "or unset DOCKER_HOST to use the local engine"
        )
    info = await engine.info()
    if "Docker Desktop" in info.operating_system:
        raise RefusedError(
            f"cannot create machines on Docker Desktop ({engine.endpoint}): its engine runs in a VM that does not "
            "share this host's sockets; use a Docker Engine on Linux"
        )
    return info


def is_local(endpoint: str) -> bool:
    """Whether an endpoint is a unix socket, or a loopback address without ssh or exec."""
    if endpoint.startswith("unix://"):
        return True
    if not endpoint.startswith(("tcp://", "http://", "https://")):
        return False
    host = urlsplit(endpoint).hostname or ""
    if host == "localhost":
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
