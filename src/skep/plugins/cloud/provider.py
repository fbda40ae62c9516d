"""The interface between the plugin and one cloud, and the parts that all clouds share."""

import base64
import hashlib
import inspect
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import datetime
from types import SimpleNamespace
from typing import Any, ClassVar

from skep.model.errors import Fault, RejectedError
from skep.model.state import Life

MACHINE_TAG = "skep.machine"
"""Holds the machine's name, on each machine, disk and interface that the plugin created. Others are never touched."""

ADDRESS_TYPE_TAG = "skep.address-type"
"""Holds the spec's AddressType, if it has one. A listing gets no spec."""

PUBLIC = "public"
PRIVATE = "private"
MACHINE = "machine"
DISK = "disk"
INTERFACE = "network interface"

CHOICES_SHOWN_MAX = 20

Driver = Any
"""A libcloud NodeDriver. Each cloud's has other methods and arguments."""

Options = dict[str, Any]
"""Arguments of a driver's `create_node`."""

_USER_DATA_HEADERS = ("#!", "#cloud-", "#include", "## template:", "Content-Type:", "<powershell>", "<script>")


@dataclass(frozen=True, slots=True)
class Order:
    """The machine to create. `tags` include MACHINE_TAG."""

    size: str
    image: str
    location: str
    authorized_key: str
    options: Options
    name: str
    tags: Mapping[str, str]
    init: str = field(repr=False)

    def user_data(self, option: str) -> str:
        """Join the option's text and Init. cloud-init ignores a script that does not begin with `#!`."""
        text = "\n".join(part for part in (self.options.get(option), self.init) if part)
        return f"#!/bin/sh\n{text}" if text and not text.startswith(_USER_DATA_HEADERS) else text

    @property
    def needs_public_ip(self) -> bool:
        """Whether the spec says that skep reaches the machine at its public address."""
        return self.tags.get(ADDRESS_TYPE_TAG) == PUBLIC

    @property
    def key_fingerprint(self) -> str:
        """The MD5 fingerprint of the authorized key, as OpenSSH prints it."""
        return hashlib.md5(base64.b64decode(self.authorized_key.split()[1]), usedforsecurity=False).digest().hex(":")

    @property
    def key_name(self) -> str:
        """The name under which a cloud stores the authorized key."""
        return f"skep-{self.key_fingerprint.replace(':', '')}"


@dataclass(frozen=True, slots=True)
class Resource:
    """A machine, disk or network interface. A machine that is being deleted is GONE.

    `handle` is whatever its provider needs to remove it. `detail` is the cloud's reason for a failure.
    """

    id: str
    tags: Mapping[str, str]
    handle: Any
    life: Life = Life.STOPPED
    created_s: float = 0.0
    detail: str = ""
    kind: str = MACHINE
    public_ips: Sequence[str] = ()
    private_ips: Sequence[str] = ()

    @property
    def address(self) -> str:
        """The address at which skep reaches the machine, or "". IPv4 comes first.

        Only a running machine has one: before and after, it may lack its public address or have lost it to another.
        """
        types = {PUBLIC: self.public_ips, PRIVATE: self.private_ips}
        ips = types.get(self.tags.get(ADDRESS_TYPE_TAG, ""), [*self.public_ips, *self.private_ips])
        if self.life is not Life.RUNNING:
            return ""
        return min(ips, key=lambda ip: ":" in ip, default="")

    @property
    def name(self) -> str:
        """The name of the machine, or "" if the plugin did not create the resource."""
        return self.tags.get(MACHINE_TAG, "")


class Provider(ABC):
    """The code for one cloud's API, with the credentials of one account in `arguments`.

    Methods that take a driver block, and run in several threads at once.
    """

    name: ClassVar[str]
    driver_class: ClassVar[Any]
    refused: ClassVar[Mapping[str, str]] = {}
    """Options of the driver that cannot work, each with the reason."""
    unprefixed: ClassVar[tuple[str, ...]] = ()
    """Options of the driver whose names do not begin with `ex_`."""

    def __init__(self, arguments: Mapping[str, str]) -> None:
        self._arguments = arguments
        self._choices: dict[str, Sequence[Any]] = {}

    def open(self) -> Driver:
        """Return a new driver."""
        return self.driver_class(**self._arguments)

    def faults(self, order: Order) -> Iterator[Fault]:
        """Find the properties with which no machine can be created and listed again. Makes no request."""
        parameters = inspect.signature(self.driver_class.create_node).parameters
        known = [name for name in parameters if name.startswith("ex_") or name in self.unprefixed]
        for name in order.options:
            if name in self.refused:
                yield Fault(self.refused[name], f"Options.{name}")
            elif name not in known:
                offered = ", ".join(n for n in known if n not in self.refused)
                yield Fault(f"is not an option of {self.name}; it has {offered}", f"Options.{name}")

    def doubts(self, order: Order) -> Iterator[Fault]:
        """Find the properties that deserve a warning."""
        return iter(())

    @abstractmethod
    def machines(self, driver: Driver) -> list[Resource]:
        """List every page of machines, in every location that `create` can reach."""

    @abstractmethod
    def create(self, driver: Driver, order: Order) -> Resource:
        """Create a machine with its tags, such that the cloud deletes its disks and interfaces with it."""

    @abstractmethod
    def remove(self, driver: Driver, resource: Resource) -> None:
        """Delete a machine or a detached resource."""

    def detached(self, driver: Driver) -> list[Resource]:
        """List the disks and interfaces that belong to no machine."""
        return []

    def _choice(self, kind: str, wanted: str, listed: Callable[[], Sequence[Any]], scope: str = "") -> Any:
        """Find a size or location by ID or name, in a cached list first. RejectedError lists the valid choices."""

        def find() -> Any:
            return next((c for c in self._choices.get(kind + scope, ()) if wanted in (str(c.id), c.name)), None)

        if find() is None:
            self._choices[kind + scope] = listed()
        if (found := find()) is not None:
            return found
        names = sorted(c.name if str(c.id).isdigit() else str(c.id) for c in self._choices[kind + scope])
        more = f" and {len(names) - CHOICES_SHOWN_MAX} more" if len(names) > CHOICES_SHOWN_MAX else ""
        raise RejectedError(f"{self.name} has no {kind} {wanted}; it has {', '.join(names[:CHOICES_SHOWN_MAX])}{more}")


def with_ips(machine: Resource, node: Any) -> Resource:
    """Add the addresses of libcloud's node."""
    return replace(machine, public_ips=node.public_ips, private_ips=node.private_ips)


def named(name: str) -> Any:
    """Stand in for one of libcloud's objects, where the driver reads only an ID or a name."""
    return SimpleNamespace(id=name, name=name)


def seconds(moment: datetime | str | None) -> float:
    """Convert a time to Unix seconds. An unknown time is 0."""
    if not moment:
        return 0.0
    return (datetime.fromisoformat(moment) if isinstance(moment, str) else moment).timestamp()


@contextmanager
def amended(driver: Driver, amend: Callable[[dict[str, Any]], None]) -> Iterator[None]:
    """Let `amend` edit the keyword arguments of each request, for fields that the driver has no argument for."""
    send = driver.connection.request

    def request(*arguments: Any, **keywords: Any) -> Any:
        amend(keywords)
        return send(*arguments, **keywords)

    driver.connection.request = request
    try:
        yield
    finally:
        driver.connection.request = send


@contextmanager
def unless_it_exists(words: str) -> Iterator[None]:
    """Ignore the error with which a cloud says that it already has an object."""
    try:
        yield
    except Exception as error:  # libcloud's drivers raise arbitrary exceptions
        if words not in str(error):
            raise
