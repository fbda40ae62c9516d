"""Parses the output of the scripts that examine a host.

The scripts print one `NAME=VALUE` line for each fact. A parameter `root` has the facts that they found as root.
"""

import base64
import json
import re
import tomllib
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Any

import msgspec
from cryptography import x509

from skep.installation.hosts.firewall import host_firewall, swarm_traffic
from skep.installation.hosts.listeners import read_listeners
from skep.installation.hosts.log_keeper import log_keeper
from skep.installation.hosts.server_access import authorized_in, bare_key
from skep.installation.hosts.shutdown_hook import has_shutdown_hook
from skep.installation.package_index import hide_logins
from skep.model.doctor.encryption import ENCRYPTED_OPTION
from skep.model.errors import shortened
from skep.model.hosts.host_networks import own_addresses
from skep.model.hosts.host_obstacles import HostObstacles, HostPort
from skep.model.installation.installation import (
    Database,
    ForeignSkep,
    HostState,
    Login,
    Membership,
    Setup,
    Stamp,
    StoreKind,
    SwarmState,
)
from skep.model.leadership import LeaderView
from skep.system.server_socket import SOCKET_NAME, SYSTEM_STATE_DIR

Facts = Mapping[str, str]
"""The values of a script's output, by name. A fact that the host has not reported is empty."""

_UNIT_FILE = "/etc/systemd/system/skep.service"


def plain_facts(output: str) -> Facts:
    """Read lines of NAME=TEXT."""
    return defaultdict(str, (line.partition("=")[::2] for line in output.splitlines()))


def encoded_facts(output: str) -> Facts:
    """Read lines of NAME=BASE64."""
    lines = plain_facts(output).items()
    return defaultdict(str, {name: base64.b64decode(text).decode(errors="replace").strip() for name, text in lines})


def host_state(address: str, user: Facts, root: Facts) -> HostState:
    """Combine the facts of the login and of root. Raises ValueError if they are damaged."""
    host_keys = tuple(sorted({bare_key(line) for line in root["host_keys"].splitlines()}))
    swarm = swarm_state(root)
    offered_python, _, apt_log = root["offered_python"].partition("apt:")
    return HostState(
        login=_login(address, user, host_keys),
        hostname=user["hostname"],
        machine_id=user["machine"],
        system=user["system"],
        addresses=own_addresses(user["addresses"].split()),
        architecture=_architecture(root),
        glibc=_version(root["glibc"]),
        python=_version(root["python"] or offered_python),
        apt_error=_apt_error(apt_log),
        has_python=bool(root["python"]),
        has_systemd=bool(root["systemd"]),
        has_docker=bool(root["engine"]),
        has_git=bool(root["git"]),
        has_source=bool(root["source"]),
        swarm=swarm,
        stamp=_stamp(root["stamp"]),
        builds=frozenset(PurePosixPath(line).parent.name.rpartition("-")[0] for line in root["builds"].splitlines()),
        setup=_setup(root["setup"]),
        last_up=_setup(root["last_up"]),
        is_running=bool(root["running"]) and root["enabled"] == "enabled",
        view=leader_view(root["view"]),
        database=Database(root["database"]),
        is_moving=bool(root["moving"]),
        foreign=foreign_skep(root, swarm),
        key=bare_key(root["key"]),
        logins=_logins(root["logins"]),
        authorized=authorized_in(root["authorized"]),
        firewall=host_firewall(root),
        traffic=swarm_traffic(root),
        log_keeper=log_keeper(root),
        has_shutdown_hook=has_shutdown_hook(root),
    )


def brief_state(address: str, user: Facts, root: Facts) -> HostState:
    """Like `host_state`, for the output of `EXAMINE_BRIEFLY`."""
    swarm = swarm_state(root)
    if _swarm_info(root).get("Nodes"):  # only a manager with a quorum counts the nodes
        swarm = replace(swarm, has_quorum=True, error="")
    return HostState(
        login=_login(address, user, ()),
        architecture=_architecture(root),
        has_docker=bool(root["engine"]),
        swarm=swarm,
        stamp=_stamp(root["stamp"]),
        setup=_setup(root["setup"]),
    )


def _login(address: str, user: Facts, host_keys: tuple[str, ...]) -> Login:
    return Login(address, user["user"], int(user["connection"].rpartition(" ")[2] or 22), host_keys)


def _architecture(root: Facts) -> str:
    # The 32-bit Raspberry Pi OS boots a 64-bit kernel.
    return root["architecture"] + (" with a 32-bit system" if root["bits"] == "32" else "")


def _apt_error(log: str) -> str:
    """The last error of `apt-get update`. Its closing line, which says only that something failed, is skipped."""
    lines = [line for line in log.strip().splitlines() if "Some index files failed" not in line]
    return shortened(hide_logins(lines[-1].strip())) if lines else ""


def host_obstacles(root: Facts) -> HostObstacles:
    """Read the output of `OBSTACLES`."""
    settings = {*root["settings"].split(), *root["running_settings"].split()}
    offered = re.match(r"Candidate: (?:\d+:)?([\d.]+)", root["offered_engine"])
    return HostObstacles(
        settings=tuple(sorted(settings)),
        listeners=read_listeners(root["sockets"], root["cgroups"], root["containers"]),
        ipv4_rules=root["ipv4_rules"],
        ipv6_rules=root["ipv6_rules"],
        other_firewall=root["other_firewall"],
        offered_engine=offered[1] if offered else "",
    )


def _version(text: str) -> tuple[int, int] | None:
    """The first MAJOR.MINOR in a text, or None."""
    found = re.search(r"(\d+)\.(\d+)", text)
    return (int(found[1]), int(found[2])) if found else None


def _stamp(text: str) -> Stamp | None:
    try:
        return msgspec.json.decode(text, type=Stamp) if text else None
    except msgspec.DecodeError as error:
        raise ValueError(f"/opt/skep/stamp.json is damaged ({error}). If this folder is current, remove it") from error


def _logins(text: str) -> frozenset[Login]:
    with suppress(msgspec.DecodeError):
        return msgspec.json.decode(text, type=frozenset[Login])
    return frozenset()


def _setup(text: str) -> Setup | None:
    if not text:
        return None
    build, settings, store = text.split(",")
    return Setup(build, settings, StoreKind(store))


def leader_view(text: str) -> LeaderView | None:
    """Read the response of GET /v1/leader. None for any other text."""
    names = {"storeAgeSeconds": "store_age_s", "storeError": "store_error", "leaderError": "leader_error"}
    with suppress(msgspec.DecodeError):
        fields = msgspec.json.decode(text, type=dict[str, object])
        return msgspec.convert({names.get(name, name): value for name, value in fields.items()}, LeaderView)
    return None


# --- The Swarm


def swarm_state(root: Facts) -> SwarmState:
    """The host's view of its Swarm, from `docker info` and the node's certificate.

    A host counts as outside all Swarms only if its Engine says so, or if it has no trace of Docker.
    """
    if not root["engine"] and not root["certificate"]:
        return SwarmState()
    lines = root["engine"].splitlines()
    info = _swarm_info(root)
    node_state = info.get("LocalNodeState")
    if node_state == "inactive":
        return SwarmState()
    swarm = SwarmState(
        Membership.UNKNOWN,
        id=(info.get("Cluster") or {}).get("ID") or _swarm_id(root["certificate"]),
        node_id=info.get("NodeID", ""),
        address=info.get("NodeAddr", ""),
        has_autolock=bool(root["autolock"]),
        managers=tuple(
            sorted(peer["Addr"].rpartition(":")[0].strip("[]") for peer in info.get("RemoteManagers") or ())
        ),
    )
    if info.get("ControlAvailable"):
        return _with_stores(replace(swarm, membership=Membership.MANAGER), root["stores"])
    if node_state == "active":
        return replace(swarm, membership=Membership.WORKER)
    if node_state:
        return replace(swarm, error=info.get("Error") or f"its Swarm node is {node_state}")
    output = " ".join(line for line in lines if not line.startswith("{")).strip() or "Docker does not respond"
    return replace(swarm, error=shortened(output, 300) if lines else "it has a Swarm's data, but no Docker")


def _swarm_info(root: Facts) -> dict[str, Any]:
    return next((json.loads(line) for line in root["engine"].splitlines() if line.startswith("{")), {})


def _with_stores(swarm: SwarmState, listing: str) -> SwarmState:
    """Add a manager's listing of skep's stores, controllers, ports and networks. Its last line is an exit code."""
    output, _, exit_code = listing.rpartition("\n")
    if exit_code != "0":
        return replace(swarm, error=shortened(output, 300) or "the Swarm does not respond")
    endpoints = map(json.loads, _names_in("endpoint", output))
    ports = (port for endpoint in endpoints for port in (endpoint or {}).get("Ports") or ())
    return replace(
        swarm,
        has_quorum=True,
        stores=_names_in("store", output),
        controllers=_names_in("controller", output),
        published=frozenset(HostPort(port.get("PublishedPort", 0), port.get("Protocol", "tcp")) for port in ports),
        plain_networks=_plain_networks(output),
    )


def _plain_networks(listing: str) -> tuple[str, ...]:
    """The names of the listing's overlays that a service has joined, and that are not encrypted."""
    joined = _names_in("joined", listing)
    overlays = (line.split(" ", 2) for line in _names_in("overlay", listing))
    used = ((name, json.loads(options) or {}) for id, name, options in overlays if id in joined)
    return tuple(sorted(name for name, options in used if ENCRYPTED_OPTION not in options))


def _names_in(kind: str, listing: str) -> tuple[str, ...]:
    """The sorted names in the lines `KIND NAME` of a listing."""
    return tuple(sorted(set(re.findall(rf"^{kind} (.+)", listing, re.MULTILINE))))


def _swarm_id(certificate: str) -> str:
    """The Swarm's ID, which is the organization in a node's certificate. Empty if that cannot be read."""
    with suppress(ValueError, IndexError):
        subject = x509.load_pem_x509_certificate(certificate.encode()).subject
        return str(subject.get_attributes_for_oid(x509.NameOID.ORGANIZATION_NAME)[0].value)
    return ""


# --- Another skep


def foreign_skep(root: Facts, swarm: SwarmState) -> ForeignSkep | None:
    """Describe a skep on the host that `skep install` has not set up, or return None.

    The result lacks `store_key_sha256`.
    """
    if others := root["other_servers"].splitlines():
        return ForeignSkep(f"a skep server ({', '.join(others)})", "it is not root's unit skep.service")
    if root["taken"]:
        return ForeignSkep("a /opt/skep/current of its own", "`skep install` needs that name")
    if root["unit"]:
        return _foreign_unit(root, swarm)
    if root["setup"] or root["database"] in (Database.ABSENT, Database.CLOSED):
        return None
    what = f"the state in {SYSTEM_STATE_DIR}"
    if root["database"] == Database.UNREADABLE:
        return ForeignSkep(what, "its skep.db cannot be read")
    return ForeignSkep(what, controller=str(tomllib.loads(root["controller"]).get("controller", "skep")))


def unit_settings(root: Facts) -> dict[str, tuple[str, str]]:
    """The value and source of each setting of a foreign unit. Empty if its program does not tell."""
    with suppress(ValueError, KeyError, TypeError):
        return {row["name"]: (row["value"], row["from"]) for row in json.loads(root["unit_settings"])["settings"]}
    return {}


def _foreign_unit(root: Facts, swarm: SwarmState) -> ForeignSkep:
    """Describe a skep.service that `skep install` did not write, with the first obstacle to adopting it."""
    unit = plain_facts(root["unit"])
    settings = unit_settings(root)
    if unit["User"] not in ("", "root", "0"):
        return ForeignSkep("the unit skep.service", f"it runs as {unit['User']}")
    values = defaultdict(str, {name: value for name, (value, _) in settings.items()})
    store = values["store"]
    is_shared = values["store"].startswith("swarm://")
    obstacles = (
        (unit["MainPID"] == "0", "it does not run: start it, or remove the unit"),
        (unit["FragmentPath"] != _UNIT_FILE, f"its file is not {_UNIT_FILE}"),
        (not settings, "`skep config check` fails with its settings"),
        (values["state_dir"] != SYSTEM_STATE_DIR, f"its state directory is {values['state_dir']}"),
        (values["socket"] != f"{SYSTEM_STATE_DIR}/{SOCKET_NAME}", f"its socket is {values['socket']}"),
        (not is_shared and store not in ("", f"{SYSTEM_STATE_DIR}/skep.db"), f"its store is {store}"),
        (is_shared and values["controller"] not in (swarm.stores or ()), f"this host's Swarm does not show {store}"),
    )
    return ForeignSkep(
        "root's unit skep.service",
        obstacle=next((why for applies, why in obstacles if applies), ""),
        controller=values["controller"],
        store=StoreKind.SWARM if is_shared else StoreKind.SQLITE,
        settings=tuple(name for name, (_, source) in settings.items() if source != "default"),
    )
