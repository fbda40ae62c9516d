"""Reads the hosts of an installation from its machines.yaml, without a server."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Literal, TypeVar

from skep.model.errors import Fault, InvalidError
from skep.model.hosts.hosts import Install
from skep.model.spec import GroupSpec, Kind, PluginRef
from skep.model.state import Role
from skep.specs import parse, validation
from skep.specs.endpoints import SshTarget
from skep.specs.group import host_group_faults
from skep.specs.parse import ParsedSpec, SourceFile
from skep.specs.schema import Properties
from skep.specs.ssh_hosts import SshProperties, address_fault

HOSTS_PLUGIN = "instance-ssh"
SWARM_FLAVOR = "flavor-swarm"
_FLAVOR = "Properties.Flavor"

P = TypeVar("P", bound=Properties)


@dataclass(frozen=True, slots=True)
class FolderHost:
    """A host in machines.yaml. The Swarm uses its `address`, and this computer logs in at `target`."""

    address: str
    role: Role
    group: str
    install: Install
    target: SshTarget


class _Membership(Properties):
    """The Swarm flavor's properties that give a host its role and cluster."""

    type: Literal["manager", "worker"]
    cluster: str = ""


def read_hosts(file: SourceFile, name: str) -> tuple[FolderHost, ...]:
    """The hosts of the installation `name`, managers first. InvalidError lists all faults.

    Groups of other plugins have no hosts.
    """
    groups, unread = parse.read([file], Kind.GROUP)
    faults = list(unread)
    hosts: list[FolderHost] = []
    for parsed in groups:
        if isinstance(parsed.spec, GroupSpec) and parsed.spec.instance.plugin == HOSTS_PLUGIN:
            found = [*host_group_faults(parsed.spec), *_address_faults(parsed.spec, hosts)]
            hosts += _hosts(parsed.spec, name, found)
            found += _flavor_faults(parsed.spec.flavor)
            faults += [_located(fault, parsed) for fault in dict.fromkeys(found)]
    if not faults and not any(host.role is Role.MANAGER for host in hosts):
        faults.append(Fault(f"needs the group {name}, with {HOSTS_PLUGIN} and at least one manager", file=file.name))
    if faults:
        raise InvalidError(sorted(faults, key=lambda fault: fault.line))
    return tuple(sorted(hosts, key=lambda host: host.role is not Role.MANAGER))


def created_groups(file: SourceFile) -> tuple[str, ...]:
    """The groups whose machines skep creates, so that the folder lacks their addresses."""
    specs = (parsed.spec for parsed in parse.read([file], Kind.GROUP)[0])
    return tuple(spec.id for spec in specs if isinstance(spec, GroupSpec) and spec.instance.plugin != HOSTS_PLUGIN)


def unused_logins(file: SourceFile) -> Iterator[Fault]:
    """A warning for each entry of `Hosts` whose address its group does not list."""
    for parsed in parse.read([file], Kind.GROUP)[0]:
        if isinstance(parsed.spec, GroupSpec) and parsed.spec.instance.plugin == HOSTS_PLUGIN:
            logins = _properties(parsed.spec.instance, SshProperties, "", [])
            for address in logins.hosts if logins else ():
                if address not in parsed.spec.allocation.logical_ids:
                    why = "add it to LogicalIDs, or remove this ignored line: the group does not list this address"
                    yield _located(Fault(why, f"Properties.Instance.Properties.Hosts.{address}"), parsed)


def _hosts(group: GroupSpec, name: str, faults: list[Fault]) -> list[FolderHost]:
    """The hosts of one group of the installation `name`. Appends the group's faults to `faults`."""
    logins = _properties(group.instance, SshProperties, "Properties.Instance", faults)
    if group.flavor.plugin != SWARM_FLAVOR:
        faults.append(Fault(f"{HOSTS_PLUGIN} works only with {SWARM_FLAVOR}", f"{_FLAVOR}.Plugin"))
        return []
    membership = _properties(group.flavor, _Membership, _FLAVOR, faults, lenient=True)
    if membership is None:
        return []
    role = Role(membership.type)
    if role is Role.MANAGER and group.id != name:
        faults.append(Fault(f"the managers are one group, with the installation's name: {name}", "ID"))
    if membership.cluster not in ("", name):
        faults.append(Fault(f"must be the installation's name: {name}", f"{_FLAVOR}.Properties.Cluster"))
    return [
        FolderHost(address, role, group.id, Install(logins.install), logins.target(address))
        for address in group.allocation.logical_ids
        if logins is not None and not address_fault(address)
    ]


def _address_faults(group: GroupSpec, earlier: Sequence[FolderHost]) -> Iterator[Fault]:
    """The faults of a group's ID and addresses. `earlier` are the hosts of the groups before it."""
    for other in {host.group for host in earlier if host.group.casefold() == group.id.casefold()} - {group.id}:
        yield Fault(f"differs only in case from the group {other}. Choose another ID", "ID")
    taken = {host.address: f"{host.address} is in the group {host.group} too" for host in earlier}
    for index, address in enumerate(group.allocation.logical_ids):
        if why := address_fault(address) or taken.get(address):
            yield Fault(why, f"Properties.Allocation.LogicalIDs[{index}]")


def _flavor_faults(flavor: PluginRef) -> list[Fault]:
    from skep.plugins.flavors.swarm_script import SwarmProperties  # noqa: PLC0415 - ordinary commands load no plugin

    faults: list[Fault] = []
    if flavor.plugin == SWARM_FLAVOR and (swarm := _properties(flavor, SwarmProperties, _FLAVOR, faults)):
        faults += [Fault("does not apply to hosts", f"{_FLAVOR}.Properties.{field}") for field in swarm.init_fields]
    return faults


def _properties(plugin: PluginRef, model: type[P], path: str, faults: list[Fault], lenient: bool = False) -> P | None:
    """Parse a plugin's properties, or append their faults to `faults` and return None."""
    try:
        return validation.read(plugin.properties, model, lenient=lenient)
    except InvalidError as error:
        faults += [Fault(fault.message, f"{path}.Properties.{fault.path}".rstrip(".")) for fault in error.faults]
        return None


def _located(fault: Fault, parsed: ParsedSpec) -> Fault:
    """The fault with its file and line."""
    return Fault(fault.message, fault.path, parsed.file, parsed.line_of(fault.path))
