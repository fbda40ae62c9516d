"""Google Compute Engine. An account covers all zones of one project. Tags are packed into labels."""

from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any, ClassVar

from libcloud.common.google import ResourceExistsError, ResourceNotFoundError
from libcloud.compute.drivers.gce import GCENodeDriver

from skep.model.errors import Fault, RejectedError
from skep.model.state import Life
from skep.plugins.cloud.provider import DISK, Driver, Options, Order, Provider, Resource, amended, named, seconds
from skep.plugins.cloud.tags import labelled, unpacked

API = "https://www.googleapis.com/compute/v1/"
USER = "skep"
"""The login for AuthorizedKey."""

_LIVES = {
    "RUNNING": Life.RUNNING,
    "STOPPING": Life.STOPPED,
    "SUSPENDING": Life.STOPPED,
    "SUSPENDED": Life.STOPPED,
    "TERMINATED": Life.STOPPED,
}
"""Lives by Google's status. TERMINATED means stopped or preempted, with the disk kept. All others are transitional."""


class Google(Provider):
    """The provider for Google Compute Engine.

    Lists are read from the driver's connection, because `list_nodes` drops a machine whose disk it cannot find.
    """

    name = "gce"
    driver_class = GCENodeDriver
    refused: ClassVar[Mapping[str, str]] = {
        "ex_image_family": "set Image to projects/PROJECT/global/images/family/FAMILY instead"
    }
    unprefixed = ("external_ip",)

    def faults(self, order: Order) -> Iterator[Fault]:
        yield from super().faults(order)
        if not order.location and not self._arguments.get("datacenter"):
            yield Fault("is required, unless SKEP_CLOUD_GCE_DATACENTER names a zone", "Location")
        external_ip = order.options.get("external_ip", "ephemeral")
        if external_ip not in ("ephemeral", False, None):
            yield Fault("must be ephemeral or false: a group cannot share a static address", "Options.external_ip")
        elif order.needs_public_ip and not external_ip:
            yield Fault("cannot be public, because Options.external_ip turns that address off", "AddressType")

    def machines(self, driver: Driver) -> list[Resource]:
        return [_machine(item) for item in _everywhere(driver, "instances")]

    def detached(self, driver: Driver) -> list[Resource]:
        disks = [disk for disk in _everywhere(driver, "disks") if not disk.get("users")]
        return [Resource(d["id"], unpacked(d.get("labels") or {}), d["selfLink"], kind=DISK) for d in disks]

    def create(self, driver: Driver, order: Order) -> Resource:
        zone = self._choice("location", order.location or self._arguments["datacenter"], driver.ex_list_zones)
        labels = {**order.options.get("ex_labels", {}), **labelled(order.tags)}
        options = order.options | {"ex_labels": labels, "ex_metadata": _metadata(order)}
        image = _image(driver, order.image)
        try:
            with amended(driver, partial(_own_disks, labels)):
                return _machine(driver.create_node(order.name, order.size, image, zone, **options).extra)
        except ResourceExistsError:  # names are unique, and a listing may have lacked an earlier attempt's machine
            found = _machine(driver.ex_get_node(order.name, zone).extra)
            if found.name != order.name:
                raise
            return found

    def remove(self, driver: Driver, resource: Resource) -> None:
        driver.connection.async_request(resource.handle, method="DELETE")


def _everywhere(driver: Driver, kind: str) -> list[Any]:
    """List the resources of a kind in all zones."""
    zones = driver.connection.request_aggregated_items(kind)["items"]
    return [item for zone in zones.values() for item in zone[kind]]


def _image(driver: Driver, image: str) -> Any:
    """Return the image with this path or name.

    A path needs no search. The driver finds a plain name only in the project and in a table of old images.
    """
    if image.startswith(("projects/", "https://")):
        found = named(image)
        found.extra = {"selfLink": API + image if image.startswith("projects/") else image}
        return found
    try:
        return driver.ex_get_image(image)
    except ResourceNotFoundError:
        raise RejectedError(
            f"gce has no image {image} in the project; name a public image by its path, such as "
            "projects/debian-cloud/global/images/family/debian-12"
        ) from None


def _metadata(order: Order) -> Options:
    """Append Init and the key to the user's entries, which are a map or Google's list of items."""
    given = order.options.get("ex_metadata", {})
    items = given.get("items") if isinstance(given, dict) else given
    entries = dict(given) if items is None else {}
    for item in items or ():
        entries |= {item["key"]: item["value"]} if "key" in item else item
    ssh_key = f"{USER}:{order.authorized_key}" if order.authorized_key else ""
    for key, text in (("startup-script", order.init), ("ssh-keys", ssh_key)):
        if text:
            entries[key] = f"{entries[key]}\n{text}" if key in entries else text
    return {"items": [{"key": key, "value": value} for key, value in entries.items()]}


def _own_disks(labels: Mapping[str, str], request: dict[str, Any]) -> None:
    """Label the new disks, and have them deleted with the machine unless the spec says otherwise."""
    for disk in (request.get("data") or {}).get("disks", ()):
        new = disk.get("initializeParams")
        if new is not None and disk.get("type") != "SCRATCH":
            new["labels"] = {**new.get("labels", {}), **labels}
            disk.setdefault("autoDelete", True)


def _machine(item: Mapping[str, Any]) -> Resource:
    tags = unpacked(item.get("labels") or {})
    life = _LIVES.get(item["status"], Life.PENDING)
    interfaces = item.get("networkInterfaces", ())
    public = [
        access["natIP"]
        for interface in interfaces
        for access in interface.get("accessConfigs", ())
        if "natIP" in access
    ]
    private = [interface["networkIP"] for interface in interfaces if "networkIP" in interface]
    created_s = seconds(item.get("creationTimestamp"))
    return Resource(item["id"], tags, item["selfLink"], life, created_s, public_ips=public, private_ips=private)
