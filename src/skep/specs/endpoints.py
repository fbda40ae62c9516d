"""Parses engine endpoints (`tcp://10.0.0.1:2376`, `ssh://ann@build`) and listen addresses."""

import re
from dataclasses import dataclass
from ipaddress import ip_address
from urllib.parse import SplitResult, quote, unquote, urlsplit

_PASSWORD = re.compile(r"(//[^/:@,]*):[^,]*@")

_LISTENING = re.compile(r"([^:/@\s\[\]]*|\[[^/@\s\[\]]+\]):([0-9]{1,5})")

_HOSTNAME = re.compile(r"\w[\w-]{0,62}(\.\w[\w-]{0,62}){0,20}", re.ASCII)

WANTED = (
    "use unix:///PATH, tcp://HOST:PORT, http://HOST:PORT, https://HOST:PORT, ssh://[USER@]HOST[:PORT][/SOCKET] or "
    "context://NAME"
)


@dataclass(frozen=True, slots=True)
class SshTarget:
    """An SSH login. `path` is the remote engine's socket, or empty for Docker's default.

    `machine` names a machine that skep created. skep logs in there with its own key, and keeps the host key itself.
    """

    host: str
    user: str = ""
    port: int = 0
    path: str = ""
    machine: str = ""


def endpoint_fault(endpoint: str) -> str:
    """The syntax error in `endpoint`, or an empty string. Does not connect."""
    scheme, _, rest = endpoint.partition("://")
    try:
        if scheme == "ssh":
            ssh_target(endpoint)
        elif scheme in ("tcp", "http", "https"):
            _check_address(urlsplit(endpoint))
        else:
            is_context = scheme == "context" and rest != ""
            is_socket = scheme == "unix" and rest.startswith("/") and len(rest) > 1
            if not (is_context or is_socket):
                return WANTED
    except ValueError as error:
        return str(error)
    return ""


def node_endpoint(template: str, address: str, hostname: str) -> str:
    """Fill in `{address}` and `{hostname}`. Raises ValueError if a needed value is invalid.

    Nodes report these values themselves, so only a plain IP address and a plain host name are accepted.
    """
    if "{hostname}" in template and not _HOSTNAME.fullmatch(hostname):
        raise ValueError(f"{hostname!r} is not a valid host name")
    if "{address}" in template:
        parsed = ip_address(address)
        if parsed.is_unspecified or "%" in address:
            raise ValueError(f"{address!r} is not the address of a host")
        template = template.replace("{address}", f"[{parsed}]" if parsed.version == 6 else str(parsed))
    return template.replace("{hostname}", hostname)


def is_address(text: str) -> bool:
    """Whether the text is an IP address."""
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


def is_host(text: str) -> bool:
    """Whether the text is a plain host name, or the IP address of one host."""
    if is_address(text):
        return not ip_address(text).is_unspecified and "%" not in text
    return _HOSTNAME.fullmatch(text) is not None


def node_template_fault(template: str) -> str:
    """The error in a template for `node_endpoint`, or an empty string."""
    sample = node_endpoint(template, "192.0.2.1", "node-1")
    if "{" in sample or "}" in sample:
        return "the only placeholders are {address} and {hostname}"
    if sample == template:
        return "must contain {address} or {hostname}, as in ssh://root@{address}"
    return endpoint_fault(sample)


def ssh_target(endpoint: str) -> SshTarget:
    """Parse `ssh://[user@]host[:port][/path][?sudo]`. Raises ValueError if it is invalid."""
    parts = urlsplit(endpoint)
    host = _as_written(parts)
    user = unquote(parts.username or "")
    if parts.password is not None:
        raise ValueError("passwords are not supported: use an SSH key")
    if not host or parts.port == 0:
        raise ValueError(WANTED)
    if host.startswith("-") or user.startswith("-"):
        raise ValueError("the host and the user must not start with a dash")
    machine = parts.query.removeprefix("machine=") if parts.query.startswith("machine=") else ""
    if (parts.query not in ("", "sudo") and not machine) or parts.fragment:
        raise ValueError("only ?sudo is allowed after the socket path")
    return SshTarget(host, user, parts.port or 0, unquote(parts.path.rstrip("/")), unquote(machine))


def ssh_endpoint(target: SshTarget, *, sudo: bool = False) -> str:
    """The endpoint of a host's engine. With `sudo`, a login other than root runs Docker's client under `sudo -n`."""
    user = f"{quote(target.user, safe='')}@" if target.user else ""
    host = f"[{target.host}]" if ":" in target.host else target.host
    port = f":{target.port}" if target.port else ""
    query = ""
    if target.machine:
        query = f"?machine={quote(target.machine, safe='/:')}"
    elif sudo and target.user != "root":
        query = "?sudo"
    return f"ssh://{user}{host}{port}{quote(target.path)}{query}"


def needs_sudo(endpoint: str) -> bool:
    """Whether an `ssh://` endpoint asks for sudo."""
    return urlsplit(endpoint).query == "sudo"


def _as_written(parts: SplitResult) -> str:
    """The host in its original case, which ssh matches against its configuration."""
    host = parts.hostname or ""
    named = parts.netloc.rpartition("@")[2]
    return host if named.startswith("[") else named[: len(host)]


def without_password(endpoint: str) -> str:
    """Mask the password in an endpoint, for display."""
    return _PASSWORD.sub(r"\1:…@", endpoint)


def shown_url(url: str) -> str:
    """Prepare a URL for display: mask its password, and drop its query, which may contain a signature."""
    return without_password(url.partition("?")[0])


def _check_address(parts: SplitResult) -> None:
    if not parts.hostname or parts.port == 0:
        raise ValueError(WANTED)
    if parts.path.strip("/") or parts.query or parts.fragment or parts.username is not None:
        raise ValueError("only a host and a port are allowed")


def loopback_address(text: str) -> tuple[str, int]:
    """Parse `127.0.0.1:2476`, `localhost:2476` or `[::1]:2476`. Port 0 selects a free port.

    Raises ValueError for any other address, because the listener has no authentication.
    """
    host, port = listen_address(text)
    host = "127.0.0.1" if host.lower() == "localhost" else host
    if not host:
        raise ValueError(f'must be HOST:PORT, such as 127.0.0.1:8080, not "{text}"')
    if not _is_loopback(host):
        raise ValueError(
            f"must be a loopback address, such as 127.0.0.1, not {host}: anyone who can connect can start containers"
        )
    return host, port


def listen_address(text: str) -> tuple[str, int]:
    """Parse `10.0.0.1:2476`, `[::]:2476` or `:2476` (all interfaces). Raises ValueError if it is invalid."""
    match = _LISTENING.fullmatch(text)
    if match is None or int(match[2]) > 65535:
        raise ValueError(f'must be HOST:PORT, such as 127.0.0.1:8080, not "{text}"')
    return match[1].strip("[]"), int(match[2])


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return False


def https_origins(text: str) -> tuple[str, ...]:
    """The origins in a comma-separated list of URLs, as browsers write them. Raises ValueError.

    A content security policy cannot name an IPv6 address.
    """
    origins = [url.strip().lower().removesuffix("/").removesuffix(":443") for url in text.split(",") if url.strip()]
    for origin in origins:
        match = re.fullmatch(r"https://[a-z0-9-]+(?:\.[a-z0-9-]+)*(?::([1-9][0-9]{0,4}))?", origin)
        if match is None or int(match[1] or 0) > 65535:
            raise ValueError("must be a list of https://HOST:PORT, where HOST is a name or an IPv4 address")
    return tuple(dict.fromkeys(origins))
