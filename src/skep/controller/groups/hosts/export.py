"""Describes a running Swarm as groups of hosts, in a file that `skep apply --adopt` takes over."""

import json
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress

from skep.model.docker.engine import Node
from skep.model.state import Role
from skep.model.swarm.nodes import address_of
from skep.specs.endpoints import SshTarget, node_endpoint, ssh_target

_PLAIN = re.compile(r"[A-Za-z][\w.@-]*[\w]|\d+(\.\d+){3}", re.ASCII)
_KEYWORDS = frozenset({"true", "false", "null", "yes", "no", "on", "off"})


def export(
    cluster: str,
    nodes: Sequence[Node],
    groups: Mapping[str, str],
    existing: Mapping[Role, str],
    endpoints: Mapping[str, str],
    template: str,
) -> str:
    """Return the YAML text. `groups` and `endpoints` are by node ID, and `template` is `node_endpoint` or empty.

    A role that has an `existing` group gets no document: applying one would remove that group's other hosts.
    """
    logins = {node.id: login for node in nodes if (login := _login(node, endpoints.get(node.id, ""), template))}
    user = next((name for name, _ in Counter(login.user for login in logins.values()).most_common(1)), "root")
    lines = [
        f"# The nodes of cluster {cluster}. Check User and Hosts, then take the Swarm over without a restart:",
        "#   skep apply -f FILE --adopt",
        "# Labels that the nodes have now stay as they are.",
    ]
    for role in Role:
        own = sorted((node for node in nodes if node.role == role), key=lambda node: (node.hostname, node.id))
        lines += [f"# Left out: {_shown(node)}, {why}." for node in own if (why := _why_left_out(node, groups))]
        usable = [node for node in own if not _why_left_out(node, groups)]
        if role in existing:
            lines += [f"# To adopt {_shown(n)}, add {_text(address_of(n))} to group {existing[role]}." for n in usable]
        elif usable:
            lines += ["---", *_group(cluster, role, usable, logins, user)]
    return "\n".join(lines) + "\n"


def _login(node: Node, endpoint: str, template: str) -> SshTarget | None:
    with suppress(ValueError):
        endpoint = (
            endpoint if endpoint.startswith("ssh://") else node_endpoint(template, address_of(node), node.hostname)
        )
        return ssh_target(endpoint) if endpoint.startswith("ssh://") else None
    return None


def _why_left_out(node: Node, groups: Mapping[str, str]) -> str:
    if groups.get(node.id):
        return f"which group {groups[node.id]} manages already"
    if node.state != "ready":
        return f"which is {node.state}"
    return "whose address the Swarm does not know" if address_of(node) in ("", "0.0.0.0", "127.0.0.1") else ""


def _group(
    cluster: str, role: Role, nodes: Sequence[Node], logins: Mapping[str, SshTarget], user: str
) -> Iterator[str]:
    """The YAML lines of one group."""
    yield from (f"ID: {_text(f'{cluster}-{role}s')}", "Properties:", "  Allocation:", "    LogicalIDs:")
    yield from (f"      - {_text(address_of(node))}  # {_shown(node)}" for node in nodes)
    yield from ("  Instance:", "    Plugin: instance-ssh", "    Properties:")
    if user:
        yield f"      User: {_text(user)}  # root, or sudo without a password"
    yield "      Install: distribution  # for hosts that you add later"
    names = {address_of(node): _ssh_name(logins[node.id], user) for node in nodes if node.id in logins}
    if others := [f"        {_text(address)}: {_text(name)}" for address, name in names.items() if name != address]:
        yield from ("      Hosts:", *others)
    yield from ("  Flavor:", "    Plugin: flavor-swarm", f"    Properties: {{Type: {role}, Cluster: {_text(cluster)}}}")


def _ssh_name(login: SshTarget, user: str) -> str:
    host = f"[{login.host}]" if ":" in login.host else login.host
    other_user = f"{login.user}@" if login.user not in ("", user) else ""
    port = f":{login.port}" if login.port else ""
    return other_user + host + port


def _shown(node: Node) -> str:
    return _text(node.name)


def _text(text: str) -> str:
    """The text as a YAML scalar on one line. Nodes choose their own names."""
    return text if _PLAIN.fullmatch(text) and text.lower() not in _KEYWORDS else json.dumps(text)
