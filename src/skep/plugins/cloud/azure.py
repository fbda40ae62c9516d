"""Microsoft Azure. An account covers all regions of one subscription."""

import base64
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any, ClassVar
from urllib.parse import parse_qsl, urlsplit

from libcloud.common.exceptions import BaseHTTPError
from libcloud.compute.base import NodeAuthSSHKey
from libcloud.compute.drivers import azure_arm

from skep.model.errors import Fault, NotReadyError
from skep.model.state import Life
from skep.plugins.cloud.provider import (
    DISK,
    INTERFACE,
    MACHINE,
    Driver,
    Order,
    Provider,
    Resource,
    amended,
    seconds,
)

_TYPES = {
    MACHINE: ("Microsoft.Compute/virtualMachines", azure_arm.VM_API_VERSION),
    DISK: ("Microsoft.Compute/disks", azure_arm.DISK_API_VERSION),
    INTERFACE: ("Microsoft.Network/networkInterfaces", azure_arm.NIC_API_VERSION),
}
"""Each kind's resource type and API version."""

_LIVES = {"Creating": Life.PENDING, "Failed": Life.DEAD, "Deleting": Life.GONE}
_STOPPED = frozenset(f"PowerState/{state}" for state in ("stopping", "stopped", "deallocating", "deallocated"))


class Azure(Provider):
    """The provider for Microsoft Azure.

    Lists are read from the driver's connection, because `list_nodes` makes requests for each single machine.
    """

    name = "azure_arm"
    driver_class = azure_arm.AzureNodeDriver
    refused: ClassVar[Mapping[str, str]] = {"ex_nic": "each machine gets its own interface: set ex_network instead"}

    def faults(self, order: Order) -> Iterator[Fault]:
        yield from super().faults(order)
        if not order.location and not self._arguments.get("region"):
            yield Fault("is required, unless SKEP_CLOUD_AZURE_ARM_REGION is set", "Location")
        if not order.authorized_key:
            yield Fault("is required on Azure", "AuthorizedKey")
        for name in ("ex_resource_group", "ex_network"):
            if not order.options.get(name):
                yield Fault("is required on Azure", f"Options.{name}")
        if order.image.count(":") != 3:
            yield Fault("must be a URN, such as Debian:debian-12:12-gen2:latest", "Image")
        if order.needs_public_ip:
            yield Fault("cannot be public, because machines on Azure get only a private address", "AddressType")

    def doubts(self, order: Order) -> Iterator[Fault]:
        if not order.options.get("ex_use_managed_disks", "ex_storage_account" not in order.options):
            yield Fault("counts as true, because Azure deletes only managed disks", "Options.ex_use_managed_disks")

    def machines(self, driver: Driver) -> list[Resource]:
        items = list(_items(driver, MACHINE))
        stopped = {item["id"].lower() for item in _items(driver, MACHINE, statusOnly="true") if _is_stopped(item)}
        ips = {item["id"].lower(): _private_ips(item) for item in _items(driver, INTERFACE)}
        return [_machine(item, ips, is_stopped=item["id"].lower() in stopped) for item in items]

    def detached(self, driver: Driver) -> list[Resource]:
        return [
            Resource(item["id"], item.get("tags") or {}, item, kind=kind)
            for kind in (DISK, INTERFACE)
            for item in _items(driver, kind)
            if not item.get("managedBy") and not item["properties"].get("virtualMachine")
        ]

    def create(self, driver: Driver, order: Order) -> Resource:
        location = self._choice("location", order.location or self._arguments["region"], driver.list_locations)
        size = self._choice("size", order.size, partial(driver.list_sizes, location), location.id)
        tags = {**order.options.get("ex_tags", {}), **order.tags}
        options = order.options | {"ex_tags": tags, "ex_customdata": "", "ex_use_managed_disks": True}
        image = driver.get_image(order.image, location)
        key = NodeAuthSSHKey(order.authorized_key)
        with amended(driver, partial(_complete, tags, order.user_data("ex_customdata"))):
            return _machine(driver.create_node(order.name, size, image, key, location=location, **options).extra, {})

    def remove(self, driver: Driver, resource: Resource) -> None:
        if resource.kind == MACHINE and any(part.get("deleteOption") != "Delete" for part in _parts(resource.handle)):
            # skep 0.1.0 created this machine. The driver waits until it is gone, and then deletes its parts.
            driver.destroy_node(driver._to_node(resource.handle, fetch_nic=False, fetch_power_state=False))
            return
        try:
            driver.connection.request(resource.id, params={"api-version": _TYPES[resource.kind][1]}, method="DELETE")
        except BaseHTTPError as error:
            if "NicReservedForAnotherVm" in str(error):
                raise NotReadyError("Azure reserves the interface of a failed machine for 180 s") from None
            if error.code != 204:  # it was already gone
                raise


def _items(driver: Driver, kind: str, **params: str) -> Iterator[Any]:
    """List all pages of a kind in the subscription."""
    type, version = _TYPES[kind]
    params["api-version"] = version
    path = f"/subscriptions/{driver.subscription_id}/providers/{type}"
    while path:
        page = driver.connection.request(path, params=params).object
        yield from page["value"]
        link = urlsplit(page.get("nextLink") or "")
        path = link.path
        params = params | dict(parse_qsl(link.query))


def _complete(tags: Mapping[str, str], user_data: str, request: dict[str, Any]) -> None:
    """Tag the interface, and tie it and the disk to the machine. The driver cannot encode user data."""
    if request.get("method") != "PUT":
        return
    body = request["data"]
    body["tags"] = tags
    if (profile := body["properties"].get("osProfile")) is not None:
        if user_data:
            profile["customData"] = base64.b64encode(user_data.encode()).decode()
        for part in _parts(body):
            part["deleteOption"] = "Delete"


def _parts(machine: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """The settings of the disk and the interface that a machine is created with."""
    properties = machine["properties"]
    interface = properties["networkProfile"]["networkInterfaces"][0]
    return properties["storageProfile"]["osDisk"], interface.setdefault("properties", {})


def _is_stopped(item: Mapping[str, Any]) -> bool:
    statuses = item["properties"].get("instanceView", {}).get("statuses", ())
    return any(status["code"] in _STOPPED for status in statuses)


def _private_ips(interface: Mapping[str, Any]) -> list[str]:
    settings = (config["properties"] for config in interface["properties"].get("ipConfigurations", ()))
    return [config["privateIPAddress"] for config in settings if "privateIPAddress" in config]


def _machine(item: Mapping[str, Any], ips: Mapping[str, list[str]], *, is_stopped: bool = False) -> Resource:
    """Convert Azure's JSON of a machine. `ips` are the addresses of each interface, by its ID in lower case."""
    properties = item["properties"]
    life = _LIVES.get(properties["provisioningState"], Life.STOPPED if is_stopped else Life.RUNNING)
    interfaces = properties.get("networkProfile", {}).get("networkInterfaces", ())
    private = [ip for interface in interfaces for ip in ips.get(interface["id"].lower(), ())]
    created_s = seconds(properties.get("timeCreated"))
    return Resource(item["id"], item.get("tags") or {}, item, life, created_s, private_ips=private)
