"""Instance plugin `cloud`: machines on Amazon, Google, Azure, DigitalOcean and OpenStack, through apache-libcloud.

Machines are identified by their tags alone, so there is no local state to lose.
"""

import asyncio
import hashlib
import math
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Any
from weakref import WeakValueDictionary

import msgspec
from msgspec import Meta

from skep.model.errors import Fault, InvalidError, RejectedError, UnavailableError
from skep.model.json import RawJson
from skep.model.machine import InstanceDescription, InstanceSpec
from skep.model.state import Life
from skep.plugins.cloud.account import Account
from skep.plugins.cloud.tags import Driver, Node, Request, merged
from skep.plugins.registry import REQUEST_TAG
from skep.ports import Clock
from skep.specs.schema import Properties
from skep.specs.validation import RawProperties, read

LOGICAL_ID_TAG, MACHINE_TAG = "LogicalID", "skep.machine"
"""MACHINE_TAG holds the name of each machine that this plugin created. Other machines are never touched."""

LAG_S = 600.0
"""How long a listing may lag behind a create or destroy. Clouds are eventually consistent."""
POLLS, POLL_S = 4, 5.0
"""Number and interval of checks for a machine whose create call got no response."""
LISTED_WITHIN_S = 120.0
"""Deadline for a location's first machine to be listed. This normally takes seconds."""
UNLISTED_S = 3600.0
"""How long a location is blocked after its first machine was never listed."""

_Text = Annotated[str, Meta(min_length=1)]


class CloudProperties(Properties):
    """Machine settings in the provider's names or IDs. `options` are arguments of libcloud's driver."""

    provider: _Text
    size: _Text
    image: _Text
    location: str = ""
    name_prefix: Annotated[str, Meta(pattern=r"^[a-z]([a-z0-9-]{0,38}[a-z0-9])?$")] = "skep"
    authorized_key: str = ""
    options: RawProperties = "{}"


@dataclass(frozen=True, slots=True)
class _Wanted:
    properties: CloudProperties
    options: Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class _Machine:
    """`tags` are the spec's tags. `name` is the value of MACHINE_TAG."""

    id: str
    name: str
    node: Node
    tags: Mapping[str, str]
    logical_id: str | None


@dataclass(frozen=True, slots=True)
class _RecentChange:
    """A recent create or destroy that listings may not show yet. `machine` is None after a destroy."""

    until_s: float
    machine: _Machine | None


_Location = tuple[str, str]
"""Provider and location."""


class CloudInstances:
    """Implements ports.InstancePlugin over one account for each provider."""

    def __init__(self, accounts: Mapping[str, Account], clock: Clock, *, lenient: bool = False) -> None:
        """`lenient` ignores unknown properties, as InfraKit does."""
        self._accounts, self._clock, self._lenient = accounts, clock, lenient
        self._recent: dict[str, _RecentChange] = {}
        self._name_locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """Locks that serialise create calls for the same machine name."""
        self._listable: set[_Location] = set()
        """Locations whose machines have appeared in a listing."""
        self._unlisted: dict[_Location, tuple[float, str]] = {}
        """Blocked locations, with expiry time and reason."""
        self._location_locks: dict[_Location, asyncio.Lock] = {}

    async def validate(self, properties: RawJson) -> None:
        self._wanted(properties)

    async def provision(self, spec: InstanceSpec) -> str:
        """Return once the cloud accepts the machine. A repeated request finds it by its tags, from any process."""
        wanted = self._wanted(spec.properties)
        account = self._accounts[wanted.properties.provider]
        name = _name(wanted.properties.name_prefix, spec.tags.get(REQUEST_TAG, ""))
        lock = self._name_locks.get(name) or self._name_locks.setdefault(name, asyncio.Lock())
        async with lock:
            return await self._find(account, name) or await self._create_verified(account, wanted, name, spec)

    async def _find(self, account: Account, name: str) -> str:
        """Return the lowest ID with this name, or "". The group removes any duplicate."""
        return min((machine.id for machine in await self._machines(account) if machine.name == name), default="")

    async def _create_verified(self, account: Account, wanted: _Wanted, name: str, spec: InstanceSpec) -> str:
        """Create a machine. In a new location, others wait until the first appears in a listing.

        A machine that is never listed would be recreated forever and never destroyed.
        """
        place = account.provider, wanted.properties.location
        async with self._location_locks.setdefault(place, asyncio.Lock()):
            if place not in self._listable:
                until_s, reason = self._unlisted.get(place, (0.0, ""))
                if self._clock.monotonic_s() < until_s:
                    raise RejectedError(reason)
                instance = await self._create(account, wanted, name, spec)
                await self._check_listed(account, instance, place)
                self._listable.add(place)
                return instance
        return await self._create(account, wanted, name, spec)

    async def _check_listed(self, account: Account, instance: str, place: _Location) -> None:
        """Destroy the machine and raise RejectedError if it never appears in a listing.

        If listing or destroying fails, the machine stays cached, so that it is not created twice.
        """
        change = self._recent.get(instance)
        if change is None or change.machine is None:  # a listing has shown it
            return
        self._recent[instance] = replace(change, until_s=math.inf)
        deadline_s = self._clock.monotonic_s() + LISTED_WITHIN_S
        while True:
            nodes = await account.nodes()
            if any(_id(account, node) == instance and MACHINE_TAG in account.dialect.tags(node) for node in nodes):
                self._shorten(instance)
                return
            if self._clock.monotonic_s() >= deadline_s:
                break
            await self._clock.sleep(POLL_S)
        made = change.machine.node
        await account.call(f"destroy machine {instance}", lambda driver: driver.destroy_node(made))
        self._recent.pop(instance, None)
        reason = (
            f"machine {instance} was created and then destroyed: {account.provider} does not list it with its tags. "
            f"Check that the credentials cover {place[1] or 'its location'}. No machine is "
            "created there for an hour, or until the plugin is restarted"
        )
        self._unlisted[place] = self._clock.monotonic_s() + UNLISTED_S, reason
        raise RejectedError(reason)

    def _shorten(self, instance: str) -> None:
        """A listing has shown the machine: after the usual lag, listings decide whether it exists."""
        if (change := self._recent.get(instance)) is not None:
            self._recent[instance] = replace(change, until_s=min(change.until_s, self._clock.monotonic_s() + LAG_S))

    async def _create(self, account: Account, wanted: _Wanted, name: str, spec: InstanceSpec) -> str:
        properties = wanted.properties
        tags = {**spec.tags, MACHINE_TAG: name}
        if spec.logical_id is not None:
            tags[LOGICAL_ID_TAG] = spec.logical_id
        request = Request(tags, spec.init, hashlib.sha256(name.encode()).hexdigest())
        options = merged(wanted.options, account.dialect.options(request), account.dialect.objects)
        size, place = await _looked_up(account, properties)
        arguments = options | _authorized(properties.authorized_key) | ({"location": place} if place else {})

        def create(driver: Driver) -> Node:
            return driver.create_node(name, size=size, image=_image(account, driver, properties.image), **arguments)

        try:
            node = await account.call(f"create machine {name}", create, spec.init)
        except UnavailableError:
            if found := await self._appeared(account, name):
                return found
            raise
        machine = _Machine(_id(account, node), name, node, dict(spec.tags), spec.logical_id)
        self._recent[machine.id] = _RecentChange(self._clock.monotonic_s() + LAG_S, machine)
        return machine.id

    async def _appeared(self, account: Account, name: str) -> str:
        """Poll for a machine whose create call got no response. Return its ID, or ""."""
        for _ in range(POLLS):
            await self._clock.sleep(POLL_S)
            if found := await self._find(account, name):
                return found
        return ""

    async def destroy(self, instance: str) -> None:
        """Ignore machines without this plugin's tag."""
        account = self._accounts.get(instance.partition(":")[0])
        if account is None:
            return
        found = next((machine for machine in await self._machines(account) if machine.id == instance), None)
        if found is not None:
            node = found.node
            await account.call(f"destroy machine {instance}", lambda driver: driver.destroy_node(node))
            self._recent[instance] = _RecentChange(self._clock.monotonic_s() + LAG_S, None)

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        """List all accounts. Fail if any is unreachable, because a partial list would cause duplicates."""
        listings = await asyncio.gather(*(self._machines(account) for account in self._accounts.values()))
        found = [machine for listing in listings for machine in listing]
        return [_description(machine) for machine in found if tags.items() <= machine.tags.items()]

    async def _machines(self, account: Account) -> list[_Machine]:
        """Return the listing, corrected by recent changes. Machines that the cloud terminated count as destroyed."""
        nodes = await account.nodes()
        listed = {m.id: m for node in nodes if (m := _machine(account, node)) is not None}
        ended = {_id(account, node) for node in nodes if _is_ending(node)}
        for id in listed.keys() | ended:
            self._shorten(id)
        now_s = self._clock.monotonic_s()
        self._recent = {
            id: replace(change, machine=None) if id in ended else change
            for id, change in self._recent.items()
            if change.until_s > now_s
        }
        for id, change in self._recent.items():
            if change.machine is None:
                listed.pop(id, None)
            elif id.startswith(f"{account.provider}:"):
                listed.setdefault(id, change.machine)
        return list(listed.values())

    def _wanted(self, properties: RawJson) -> _Wanted:
        """InvalidError lists every fault."""
        parsed = read(properties, CloudProperties, lenient=self._lenient)
        faults = []
        if parsed.provider not in self._accounts:
            known = ", ".join(sorted(self._accounts)) or "none"
            faults.append(Fault(f"no credentials for {parsed.provider}; configured providers: {known}", "Provider"))
        options, fault = _options(parsed.options)
        if faults := [*faults, *fault]:
            raise InvalidError(faults)
        return _Wanted(parsed, options)


def _options(text: str) -> tuple[Mapping[str, Any], Sequence[Fault]]:
    try:
        options = msgspec.json.decode(text, type=dict[str, Any])
    except msgspec.DecodeError:
        return {}, [Fault("must be an object", "Options")]
    strange = sorted(name for name in options if not name.startswith("ex_") and name != "networks")
    return options, [Fault("provider-specific options must begin with ex_", f"Options.{n}") for n in strange]


async def _looked_up(account: Account, properties: CloudProperties) -> tuple[Any, Any]:
    """Size and location as the driver takes them; None for no location."""
    if account.dialect.by_name:
        return properties.size, properties.location or None
    size = await account.choice("size", properties.size, lambda driver: driver.list_sizes())
    if not properties.location:
        return size, None
    return size, await account.choice("location", properties.location, lambda driver: driver.list_locations())


def _image(account: Account, driver: Driver, image: str) -> Any:
    """Refer to the image by ID, as listing images can take minutes. Azure needs the image's details."""
    if account.dialect.by_name:
        return image
    if account.provider == "azure_arm":
        return driver.get_image(image)  # type: ignore[attr-defined]
    from libcloud.compute.base import NodeImage  # noqa: PLC0415 (an extra)

    return NodeImage(id=image, name=image, driver=driver)  # type: ignore[arg-type]


def _authorized(key: str) -> dict[str, Any]:
    if not key:
        return {}
    from libcloud.compute.base import NodeAuthSSHKey  # noqa: PLC0415 (an extra)

    return {"auth": NodeAuthSSHKey(key)}


def _id(account: Account, node: Node) -> str:
    return f"{account.provider}:{node.id}"


_LEAVING = frozenset({"shutting-down", "deleting", "deleted"})
"""Provider states of a deleted machine. Google's TERMINATED means only stopped, with the disk kept."""
_LIVES = {
    "running": Life.RUNNING,
    "normal": Life.RUNNING,
    "stopped": Life.STOPPED,
    "stopping": Life.STOPPED,
    "suspended": Life.STOPPED,
    "paused": Life.STOPPED,
    "error": Life.DEAD,
    "unknown": Life.UNKNOWN,
}
"""libcloud's states. All others are transitional."""


def _machine(account: Account, node: Node) -> _Machine | None:
    """Return None for a foreign, terminating or terminated node."""
    tags = dict(account.dialect.tags(node))
    name = tags.pop(MACHINE_TAG, "")
    if not name or _is_ending(node):
        return None
    logical_id = tags.pop(LOGICAL_ID_TAG, None)
    if "Name" in tags and tags["Name"] == name:
        del tags["Name"]  # Amazon stores the machine's name in this tag
    return _Machine(_id(account, node), name, node, tags, logical_id)


def _is_ending(node: Node) -> bool:
    """Whether the node is terminating or terminated."""
    return _state(node) == "terminated" or str(node.extra.get("status", "")).lower() in _LEAVING


def _state(node: Node) -> str:
    return str(getattr(node.state, "value", node.state)).lower()


def _description(machine: _Machine) -> InstanceDescription:
    created = machine.node.created_at
    return InstanceDescription(
        machine.id,
        machine.logical_id,
        machine.tags,
        _LIVES.get(_state(machine.node), Life.PENDING),
        created.timestamp() if created is not None else 0.0,
    )


def _name(prefix: str, request: str) -> str:
    """Derive a stable name from the request, or a random name without one."""
    return f"{prefix}-{hashlib.sha256((request or uuid.uuid4().hex).encode()).hexdigest()[:16]}"
