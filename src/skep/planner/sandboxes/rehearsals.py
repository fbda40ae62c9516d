"""Closes the stacks of a rehearsal, which is a rebuild on spare hosts beside the real site.

As in a sandbox, the services have only internal networks, and no port. Unlike there, each network keeps its name and
members, and each service its replicas and labels. A rehearsal must show that the stacks work together as written.

The install closes the stacks, so that it plans and restores what it sends. The server refuses any that is open.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from skep.model.domains.domains import PROXY_NETWORK
from skep.model.errors import Fault
from skep.model.json import Json, JsonObject, list_at, object_at, value_at, without
from skep.model.spec import StackSpec
from skep.model.stack import StackService
from skep.model.stacks.closing import new_overlay
from skep.model.stacks.open_ports import PROXY_PORTS, open_ports
from skep.model.stacks.stack_objects import ClusterObject, ObjectRef
from skep.model.volumes.volumes import is_on_disk
from skep.planner.domains.proxy_abilities import reads_swarm
from skep.planner.stacks.objects import external, references

_HOST_NETWORKS = ("host", "bridge", "default")
_LOCAL_LOGS = (None, "", "json-file", "local", "journald", "none")
"""The log drivers that send nothing. Any other would use the host's network."""
_NO_RESOLVER = "127.0.0.1"
"""The proxy's name server. Docker still resolves services, but the proxy finds no authority and no DNS provider."""


def rehearsed(stack: StackSpec) -> StackSpec:
    """The stack without a way out. A closed stack stays equal."""
    inner = f"{stack.name}_rehearsal"
    outer = f"{stack.name}_rehearsal-ports"
    services = tuple(_closed_service(service, inner, outer) for service in stack.contents.services)
    used = {name for service in services for kind, name in references(service.body) if kind == "network"}
    names = {str(body["Name"]) for body in stack.contents.networks} | (used & {inner, outer})
    overlays = {body["Name"]: body for body in stack.contents.networks if body.get("Driver") == "overlay"}
    new = new_overlay(stack.contents, stack.name)  # also replaces a macvlan, which is on its host's link
    networks = tuple({**overlays.get(name, new), "Name": name, "Internal": name != outer} for name in sorted(names))
    return replace(stack, contents=replace(stack.contents, services=services, networks=networks))


def open_stack_faults(stack: StackSpec, objects: Mapping[ObjectRef, ClusterObject]) -> Iterator[Fault]:
    """Refuse a stack that would have a way out of a rehearsal. `objects` are those of the Swarm."""
    if rehearsed(stack) != stack:
        yield Fault("this site is a rehearsal, and the stack would reach the outside. Deploy it on the real site")
    for kind, name in sorted(external(stack.contents) & objects.keys()):
        if kind == "network" and name != "none" and not objects[kind, name].spec.get("Internal"):
            yield Fault(f"network {name} leads out of this rehearsal. Create it with --internal", "networks")


def remote_volumes(service: StackService) -> set[str]:
    """The service's volumes whose data is on no node. The real site uses the same data."""
    mounts = map(object_at, list_at(service.body, "TaskTemplate", "ContainerSpec", "Mounts"))
    return {str(mount.get("Source")) for mount in mounts if _is_remote(mount)}


def keeps_ports(service: StackService) -> bool:
    """Whether the service is the site's proxy. An application that publishes the web's ports itself is not."""
    body = service.body
    can_route = ("network", PROXY_NETWORK) in references(body) and not service.options.domains
    return any(port.number in PROXY_PORTS for port in open_ports(body)) and (reads_swarm(body) or can_route)


def _closed_service(service: StackService, inner: str, outer: str) -> StackService:
    """The service, with `inner` in place of its host's networks. Ports need a gateway, so the proxy joins `outer`."""
    body = {**service.body}
    task = {**object_at(body, "TaskTemplate")}
    container = {**object_at(task, "ContainerSpec")}
    attachments = {str(value_at(one, "Target")): one for one in list_at(task, "Networks")}
    kept = {name: one for name, one in attachments.items() if name not in (*_HOST_NETWORKS, outer)}
    kept = kept or {inner: {"Target": inner, "Aliases": [service.name]}}
    if keeps_ports(service):
        kept[outer] = {"Target": outer}
        container.pop("Hosts", None)
        container["DNSConfig"] = {**object_at(container, "DNSConfig"), "Nameservers": [_NO_RESOLVER]}
    elif list_at(body, "EndpointSpec", "Ports"):
        body["EndpointSpec"] = without(object_at(body, "EndpointSpec"), "Ports")
    if value_at(task, "LogDriver", "Name") not in _LOCAL_LOGS:
        del task["LogDriver"]
    options = service.options
    if remote := remote_volumes(service):
        container["Mounts"] = [_on_node(object_at(mount)) for mount in list_at(container, "Mounts")]
        options = replace(options, disposable=tuple(sorted({*options.disposable, *remote})))
    body["TaskTemplate"] = {**task, "ContainerSpec": container, "Networks": [kept[name] for name in sorted(kept)]}
    return replace(service, body=body, options=options)


def _is_remote(mount: JsonObject) -> bool:
    driver = object_at(mount, "VolumeOptions", "DriverConfig")
    options = {name: str(value) for name, value in object_at(driver, "Options").items()}
    return options.get("type") != "tmpfs" and not is_on_disk(str(driver.get("Name") or ""), options.items())


def _on_node(mount: JsonObject) -> Json:
    """The mount, with a plain volume in place of a remote one. That is empty, so it has no subpath."""
    if not _is_remote(mount):
        return mount
    return {**mount, "VolumeOptions": without(object_at(mount, "VolumeOptions"), "DriverConfig", "Subpath")}
