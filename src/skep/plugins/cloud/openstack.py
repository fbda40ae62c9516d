"""OpenStack. An account covers one project in one region, and a location is one of its availability zones."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any, ClassVar

from libcloud.compute.drivers.openstack import OpenStack_2_NodeDriver

from skep.model.errors import Fault
from skep.model.state import Life
from skep.plugins.cloud.provider import Driver, Options, Order, Provider, Resource, named, seconds, unless_it_exists

DEFAULT_REGION = "RegionOne"

_LIVES = {
    "building": Life.PENDING,
    "stopped": Life.STOPPED,
    "paused": Life.STOPPED,
    "suspended": Life.STOPPED,
    "shelved": Life.STOPPED,
    "shelved_offloaded": Life.STOPPED,
    "error": Life.DEAD,
    "deleted": Life.GONE,
    "soft-delete": Life.GONE,
}
"""Lives by `vm_state`. A server in any other state runs."""


class OpenStack(Provider):
    """The provider for OpenStack.

    A server's volumes cannot be tagged when it is created, so they must be deleted with it.
    """

    name = "openstack"
    driver_class: ClassVar[Any] = OpenStack_2_NodeDriver
    unprefixed = ("networks",)

    def open(self) -> Driver:
        return self.driver_class(**{"api_version": "2.2", **self._arguments})

    def faults(self, order: Order) -> Iterator[Fault]:
        yield from super().faults(order)
        if order.authorized_key and "ex_keyname" in order.options:
            yield Fault("cannot be combined with Options.ex_keyname", "AuthorizedKey")

    def doubts(self, order: Order) -> Iterator[Fault]:
        if any(_is_new(disk) and not disk["delete_on_termination"] for disk in _disks(order)):
            yield Fault(
                "a new volume without delete_on_termination outlives its machine, and skep cannot find it again",
                "Options.ex_blockdevicemappings",
            )

    def machines(self, driver: Driver) -> list[Resource]:
        return [_machine(node) for node in driver.list_nodes()]

    def create(self, driver: Driver, order: Order) -> Resource:
        size = self._choice("size", order.size, lambda: _sizes(driver))
        options = order.options | {
            "ex_metadata": {**order.options.get("ex_metadata", {}), **order.tags},
            "ex_userdata": order.user_data("ex_userdata"),
            "ex_blockdevicemappings": _disks(order),
        }
        options |= {
            name: [named(value) for value in options.get(name, ())] for name in ("networks", "ex_security_groups")
        }
        if order.location not in ("", self._arguments.get("ex_force_service_region", DEFAULT_REGION)):
            options["ex_availability_zone"] = order.location
        if order.authorized_key:
            with unless_it_exists("already exists"):
                driver.import_key_pair_from_string(order.key_name, order.authorized_key)
            options["ex_keyname"] = order.key_name
        return _machine(driver.create_node(order.name, size, named(order.image), **options))

    def remove(self, driver: Driver, resource: Resource) -> None:
        driver.destroy_node(resource.handle)


def _sizes(driver: Driver) -> Any:
    """List all sizes. The driver's own list stops after the first page."""
    return driver._to_sizes(driver._paginated_request("/flavors/detail", "flavors", driver.connection))


def _is_new(disk: Options) -> bool:
    return disk.get("source_type") != "volume"


def _disks(order: Order) -> list[Options]:
    """Return the spec's disks, with new ones set to be deleted with the server. OpenStack keeps volumes by default."""
    return [
        {"delete_on_termination": _is_new(disk), **disk} for disk in order.options.get("ex_blockdevicemappings", ())
    ]


def _machine(node: Any) -> Resource:
    extra = node.extra
    life = Life.GONE if extra["task_state"] == "deleting" else _LIVES.get(extra["vm_state"], Life.RUNNING)
    detail = (extra["fault"] or {}).get("message", "")
    machine = Resource(node.id, extra["metadata"], node, life, seconds(node.created_at), detail)
    # The driver judges by the address alone, but a private cloud has floating addresses in private ranges.
    listed = [entry for network in extra["addresses"].values() for entry in network]
    floating = [entry["addr"] for entry in listed if entry.get("OS-EXT-IPS:type") == "floating"]
    private = [ip for ip in node.private_ips if ip not in floating]
    return replace(machine, public_ips=[*floating, *node.public_ips], private_ips=private)
