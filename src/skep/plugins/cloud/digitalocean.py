"""DigitalOcean. An account covers all regions. Tags are single words, so they are packed into `name:value`."""

import json
from collections.abc import Iterator
from functools import partial
from itertools import count
from typing import Any

from libcloud.compute.drivers.digitalocean import DigitalOcean_v2_NodeDriver, DigitalOceanNodeDriver

from skep.model.errors import Fault, UnavailableError
from skep.model.state import Life
from skep.plugins.cloud.provider import (
    Driver,
    Options,
    Order,
    Provider,
    Resource,
    amended,
    named,
    seconds,
    unless_it_exists,
    with_ips,
)
from skep.plugins.cloud.tags import labelled, unpacked

LISTINGS_MAX = 3

_LIVES = {"pending": Life.PENDING, "running": Life.RUNNING, "stopped": Life.STOPPED, "terminated": Life.GONE}
_OWN_ATTRIBUTES = ("name", "names", "size", "image", "region", "user_data")
"""Attributes of a new droplet that follow from the other properties."""


class DigitalOcean(Provider):
    """The provider for DigitalOcean. A droplet's disk and addresses are part of it, so nothing can be left detached."""

    name = "digitalocean"
    driver_class = DigitalOcean_v2_NodeDriver

    def open(self) -> Driver:
        factory: Any = DigitalOceanNodeDriver  # the class of version 2 cannot be called directly
        return factory(**self._arguments)

    def faults(self, order: Order) -> Iterator[Fault]:
        yield from super().faults(order)
        if not order.location:
            yield Fault("is required on DigitalOcean: a region such as fra1", "Location")
        if order.size.startswith("gpu-"):
            yield Fault("GPU droplets are not supported, because DigitalOcean's list of droplets omits them", "Size")

    def doubts(self, order: Order) -> Iterator[Fault]:
        for name in _OWN_ATTRIBUTES:
            if name in order.options.get("ex_create_attr", {}):
                yield Fault("is ignored, because the plugin sets it", f"Options.ex_create_attr.{name}")

    def machines(self, driver: Driver) -> list[Resource]:
        """List all droplets, and start over if the total falls meanwhile.

        Pages are numbered, so a deletion between two pages hides another droplet.
        """
        for _ in range(LISTINGS_MAX):
            pages = list(_pages(driver))
            totals = [page["meta"]["total"] for page in pages]
            if totals == sorted(totals):
                return [_machine(driver._to_node(item)) for page in pages for item in page["droplets"]]
        raise UnavailableError("could not list the machines on digitalocean: some were deleted during each attempt")

    def create(self, driver: Driver, order: Order) -> Resource:
        size = self._choice("size", order.size, driver.list_sizes)
        location = self._choice("location", order.location, driver.list_locations)
        given = dict(order.options.get("ex_create_attr", {}))
        given["tags"] = [*given.get("tags", ()), *(f"{name}:{value}" for name, value in labelled(order.tags).items())]
        if order.authorized_key:
            with unless_it_exists("already in use"):
                driver.create_key_pair(order.key_name, order.authorized_key)
            given["ssh_keys"] = [*given.get("ssh_keys", ()), order.key_fingerprint]
        options = order.options | {"ex_create_attr": given, "ex_user_data": order.user_data("ex_user_data")}
        with amended(driver, partial(_add_attributes, given)):
            return _machine(driver.create_node(order.name, size, named(order.image), location, **options))

    def remove(self, driver: Driver, resource: Resource) -> None:
        driver.destroy_node(resource.handle)


def _add_attributes(given: Options, request: dict[str, Any]) -> None:
    """Put the user's attributes into a create request. The driver keeps only five, and drops `vpc_uuid`."""
    more = {name: value for name, value in given.items() if name not in _OWN_ATTRIBUTES}
    request["data"] = json.dumps(json.loads(request["data"]) | more)


def _pages(driver: Driver) -> Iterator[Any]:
    for number in count(1):
        page = driver.connection.request("/v2/droplets", params={"page": number}).object
        yield page
        if "next" not in page.get("links", {}).get("pages", {}):
            return


def _machine(node: Any) -> Resource:
    pairs = (str(tag).partition(":") for tag in node.extra.get("tags") or ())
    tags = unpacked({name: value for name, _, value in pairs})
    life = _LIVES.get(str(node.state), Life.UNKNOWN)
    return with_ips(Resource(str(node.id), tags, node, life, seconds(node.created_at)), node)
