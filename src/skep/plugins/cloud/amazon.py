"""Amazon EC2. An account covers one region, and a location is one of its availability zones."""

import hashlib
from collections.abc import Iterator, Mapping
from typing import Any, ClassVar

from libcloud.compute.drivers.ec2 import NAMESPACE, EC2NodeDriver

from skep.model.errors import Fault
from skep.model.state import Life
from skep.plugins.cloud.provider import (
    DISK,
    MACHINE,
    MACHINE_TAG,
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

DEFAULT_REGION = "us-east-1"

_LIVES = {
    "pending": Life.PENDING,
    "running": Life.RUNNING,
    "stopping": Life.STOPPED,
    "stopped": Life.STOPPED,
    "shutting-down": Life.GONE,
    "terminated": Life.GONE,
}


class Amazon(Provider):
    """The provider for Amazon EC2.

    libcloud's tables of sizes and regions lag behind Amazon's, so neither is consulted.
    """

    name = "ec2"
    driver_class: ClassVar[Any] = EC2NodeDriver

    @property
    def _region(self) -> str:
        return self._arguments.get("region", DEFAULT_REGION)

    def open(self) -> Driver:
        arguments = {"signature_version": "4", **self._arguments}
        if self._region not in self.driver_class.list_regions():
            arguments = {"host": f"ec2.{self._region}.amazonaws.com", **arguments, "region": DEFAULT_REGION}
        driver = self.driver_class(**arguments)
        driver.region_name = self._region
        return driver

    def faults(self, order: Order) -> Iterator[Fault]:
        yield from super().faults(order)
        if order.location and not order.location.isdigit() and not order.location.startswith(self._region):
            yield Fault(
                f"must be a zone of the account's region, {self._region}; for another region, start a second plugin "
                "with its own SKEP_CLOUD_EC2_REGION",
                "Location",
            )
        for name in ("ex_mincount", "ex_maxcount"):
            if str(order.options.get(name, 1)) != "1":
                yield Fault("must be 1: set the group's size instead", f"Options.{name}")
        if order.authorized_key and "ex_keyname" in order.options:
            yield Fault("cannot be combined with Options.ex_keyname", "AuthorizedKey")

    def machines(self, driver: Driver) -> list[Resource]:
        pages = _pages(driver, "DescribeInstances", {})
        return [
            _machine(node) for page in pages for node in driver._to_nodes(page, "reservationSet/item/instancesSet/item")
        ]

    def detached(self, driver: Driver) -> list[Resource]:
        pages = _pages(driver, "DescribeVolumes", {"Filter.2.Name": "status", "Filter.2.Value.1": "available"})
        items = [item for page in pages for item in page.iterfind("volumeSet/item", {"": NAMESPACE})]
        return [Resource(disk.id, _tags(disk), disk, kind=DISK) for disk in map(driver._to_volume, items)]

    def create(self, driver: Driver, order: Order) -> Resource:
        images = driver.list_images(ex_image_ids=[order.image]) if order.image.startswith("ami-") else []
        options = order.options | {
            "ex_metadata": {**order.options.get("ex_metadata", {}), **order.tags},
            "ex_userdata": order.user_data("ex_userdata"),
            "ex_clienttoken": hashlib.sha256(order.name.encode()).hexdigest(),
            "ex_blockdevicemappings": _disks(images, order.options.get("ex_blockdevicemappings", [])),
        }
        if "ex_subnet" in options:
            options["ex_subnet"] = named(options["ex_subnet"])
        if order.location not in ("", self._region):
            options["location"] = self._choice("location", order.location, driver.list_locations)
        if order.authorized_key:
            with unless_it_exists("InvalidKeyPair.Duplicate"):
                driver.import_key_pair_from_string(order.key_name, order.authorized_key)
            options["ex_keyname"] = order.key_name
        with amended(driver, _tag_disks):
            return _machine(driver.create_node(order.name, named(order.size), named(order.image), **options))

    def remove(self, driver: Driver, resource: Resource) -> None:
        if resource.kind == MACHINE:
            driver.destroy_node(resource.handle)
        else:
            driver.destroy_volume(resource.handle)


def _pages(driver: Driver, action: str, filters: Mapping[str, str]) -> Iterator[Any]:
    """List the plugin's resources. The driver's own lists stop after the first page."""
    params = {"Action": action, "MaxResults": "500", "Filter.1.Name": "tag-key", "Filter.1.Value.1": MACHINE_TAG}
    params |= filters
    while True:
        page = driver.connection.request(driver.path, params=params).object
        yield page
        if not (token := page.findtext("nextToken", namespaces={"": NAMESPACE})):
            return
        params["NextToken"] = token


def _disks(images: list[Any], given: list[Options]) -> list[Options]:
    """Have all disks deleted with the machine, unless the spec says otherwise. Some images keep theirs by default."""
    of_images = [disk for image in images for disk in image.extra["block_device_mapping"]]
    kept = [disk for disk in of_images if disk.get("ebs", {}).get("delete") == "false"]
    disks: dict[str, Options] = {disk["device_name"]: {"DeviceName": disk["device_name"], "Ebs": {}} for disk in kept}
    disks |= {disk["DeviceName"]: disk for disk in given}
    return [
        mapping | {"Ebs": {"DeleteOnTermination": "true", **mapping["Ebs"]}} if "Ebs" in mapping else mapping
        for mapping in disks.values()
    ]


def _tag_disks(request: dict[str, Any]) -> None:
    """Amend a create request, so that the disks get the machine's tags."""
    params = request["params"]
    first = "TagSpecification.1."
    second = "TagSpecification.2."
    params |= {name.replace(first, second): value for name, value in params.items() if name.startswith(first)}
    params[f"{second}ResourceType"] = "volume"


def _tags(resource: Any) -> dict[str, str]:
    """Return a resource's tags, without the one in which Amazon stores the machine's name."""
    tags = resource.extra["tags"]
    return {name: value or "" for name, value in tags.items() if (name, value) != ("Name", tags.get(MACHINE_TAG))}


def _machine(node: Any) -> Resource:
    life = _LIVES.get(node.extra["status"], Life.UNKNOWN)
    detail = node.extra.get("reason") or ""
    return with_ips(Resource(node.id, _tags(node), node, life, seconds(node.created_at), detail), node)
