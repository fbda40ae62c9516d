"""Parses the location of a store."""

import os
import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from skep.model.docker.engine import StaticCluster
from skep.model.installation.installed import Installed
from skep.specs.endpoints import listen_address

ETCD_PORT = 2379
ETCD_PREFIX = "skep"

_PREFIX = re.compile(r"[\w.-]+(/[\w.-]+)*", re.ASCII)
_FORMS = "must be a file, etcd://HOST:PORT[,HOST:PORT…][/PREFIX] or swarm://CLUSTER"


@dataclass(frozen=True, slots=True)
class StoreLocation:
    """The place of a store: a SQLite file, an etcd cluster or a Swarm.

    `name` is the file's path, the prefix in etcd, or the Swarm's cluster. `endpoints` are etcd's, as HOST:PORT.
    """

    kind: Literal["sqlite", "etcd", "swarm"]
    name: str
    endpoints: tuple[str, ...] = ()

    def __str__(self) -> str:
        if self.kind == "etcd":
            return f"etcd://{','.join(self.endpoints)}/{self.name}"
        return f"swarm://{self.name}" if self.kind == "swarm" else self.name


def swarm_fault(location: StoreLocation, clusters: Iterable[StaticCluster], installed: Installed | None) -> str:
    """The error for a store in a cluster that the settings do not name, or an empty string."""
    if location.kind != "swarm" or any(cluster.name == location.name for cluster in clusters):
        return ""
    if installed:
        return "" if location.name == installed.name else f"this installation's cluster is called {installed.name}"
    return f"there is no cluster {location.name}: add --cluster {location.name}=unix:///var/run/docker.sock"


def store_location(text: str, folder: Path = Path()) -> StoreLocation:
    """Parse the setting `store`. A relative path starts at `folder`.

    Raises ValueError, whose message never repeats a password.
    """
    scheme, is_url, rest = text.partition("://")
    if not is_url:
        return StoreLocation("sqlite", str(_file(text, folder)))
    if "@" in rest:
        raise ValueError("must not contain a user or password: for etcd, use client certificates with store_tls")
    if scheme == "swarm" and rest:
        return StoreLocation("swarm", rest)
    if scheme != "etcd":
        raise ValueError(_FORMS)
    hosts, _, prefix = rest.replace(",etcd://", ",").partition("/")
    prefix = prefix.rstrip("/") or ETCD_PREFIX
    if not _PREFIX.fullmatch(prefix):
        raise ValueError(f'the prefix "{prefix}" may contain only letters, digits, "-", "_", "." and "/"')
    return StoreLocation("etcd", prefix, tuple(with_port(host, ETCD_PORT) for host in hosts.split(",")))


def _file(text: str, folder: Path) -> Path:
    """The absolute path of a SQLite store. A directory stands for its skep.db. Raises ValueError for a mistyped URL."""
    if re.match(r"(etcd|swarm)(:|//)", text):
        raise ValueError(_FORMS)
    if re.match(r"[^/@]+:\d+([,/]|$)", text):
        raise ValueError(f"{_FORMS}; did you mean etcd://{text}?")
    try:
        path = (folder / Path(text).expanduser()).absolute()
    except RuntimeError as error:
        raise ValueError(f"there is no home directory {Path(text).parts[0]}") from error
    return path / "skep.db" if text.endswith("/") or os.path.isdir(path) else path  # noqa: PTH112 - never raises


def with_port(address: str, default: int) -> str:
    """Return HOST or HOST:PORT as HOST:PORT, with the `default` port if it has none. Raises ValueError if it is
    invalid.
    """
    full = address if re.search(r":\d+$", address) else f"{address}:{default}"
    try:
        host, port = listen_address(full)
        if host.encode("idna") and port:  # a look-up raises UnicodeError for an empty or overlong label
            return full
    except ValueError:
        pass
    raise ValueError(f'"{address}" must be HOST or HOST:PORT, such as 10.0.0.1:{default}')
