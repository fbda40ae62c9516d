"""Instance plugin `cloud`: machines on Amazon, Google, Azure, DigitalOcean and OpenStack, through apache-libcloud.

Machines are identified by their tags alone, so there is no local state to lose.
"""

import asyncio
import base64
import hashlib
import math
import uuid
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Annotated, Any, Literal, NoReturn
from weakref import WeakValueDictionary

import msgspec
from msgspec import Meta

from skep.model.errors import Fault, InvalidError, NotReadyError, RejectedError, SkepError, UnavailableError
from skep.model.json import RawJson
from skep.model.machine import ADDRESS_TAG, InstanceDescription, InstanceSpec
from skep.model.state import Life
from skep.plugins.cloud.account import PROVIDERS, Account
from skep.plugins.cloud.provider import ADDRESS_TYPE_TAG, MACHINE, MACHINE_TAG, Order, Resource
from skep.plugins.registry import REQUEST_TAG
from skep.ports import Clock
from skep.specs.schema import Properties
from skep.specs.validation import RawProperties, read
from skep.system.logs import log

LOGICAL_ID_TAG = "LogicalID"

# A listing for `skep.detached=true` returns the disks and interfaces without a machine, each with its kind.
DETACHED_TAG = "skep.detached"
KIND_TAG = "skep.kind"

LAG_S = 600.0
"""How long a listing may lag behind a create or destroy. Clouds are eventually consistent."""
POLL_S = 5.0
UNANSWERED_S = 20.0
"""How long to look for a machine whose create call got no response."""
LISTED_WITHIN_S = 120.0
"""Deadline for a new machine to be listed, which normally takes seconds. Its start is awaited for as long."""
UNLISTED_S = 3600.0
"""How long a location is blocked after its first machine was never listed."""
RESERVED_S = 240.0
"""How long to retry the removal of a resource that the cloud still reserves for a failed machine."""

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
    address_type: Literal["public", "private"] | None = None


_OPTION_TYPES: Mapping[str, Any] = {
    "ex_blockdevicemappings": list[dict[str, Any]],
    "ex_create_attr": dict[str, Any],
    "ex_customdata": str,
    "ex_labels": dict[str, str],
    "ex_user_data": str,
    "ex_userdata": str,
    "networks": list[str],
}
"""Options that providers extend."""


@dataclass(frozen=True, slots=True)
class _RecentChange:
    """A recent create or destroy that listings may not show yet. `machine` is None after a destroy."""

    until_s: float
    machine: Resource | None


class CloudInstances:
    """Passes each call to the account of the right provider. Implements ports.InstancePlugin.

    `lenient` ignores unknown properties, as InfraKit does.
    """

    def __init__(self, accounts: Mapping[str, Account], clock: Clock, *, lenient: bool = False) -> None:
        self._clouds = {name: _Cloud(account, clock) for name, account in accounts.items()}
        self._lenient = lenient

    async def reports_addresses(self) -> bool:
        return True

    async def validate(self, properties: RawJson) -> None:
        """Raise InvalidError for unusable properties, and log a warning for doubtful or unknown ones.

        Those are only logged, because scaling and a manager's restart validate stored specs too.
        """
        cloud, order = self._make_order(InstanceSpec(properties))
        for doubt in cloud.account.provider.doubts(order):
            log.warning(str(doubt), provider=cloud.account.name)
        try:
            read(properties, CloudProperties)
        except InvalidError as error:
            log.warning("ignoring properties", error=str(error))

    async def provision(self, spec: InstanceSpec) -> str:
        """Create a machine, and return once the cloud lists and has started it.

        A repeated request finds the machine by its tags.
        """
        cloud, order = self._make_order(spec)
        return cloud.id_of(await cloud.provision(order))

    async def destroy(self, instance: str) -> None:
        """Destroy a machine or a detached resource. Resources without this plugin's tag are ignored."""
        if (cloud := self._clouds.get(instance.partition(":")[0])) is not None:
            await cloud.destroy(instance)

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        """List all accounts. Fail if any is unreachable, because a partial list would cause duplicates."""
        clouds = self._clouds.values()
        if DETACHED_TAG in tags:
            listings = await asyncio.gather(*(cloud.detached() for cloud in clouds))
        else:
            listings = await asyncio.gather(*(cloud.machines() for cloud in clouds))
        found = [
            _description(cloud.id_of(resource), resource)
            for cloud, listing in zip(clouds, listings, strict=True)
            for resource in listing
        ]
        return [description for description in found if tags.items() <= description.tags.items()]

    def _make_order(self, spec: InstanceSpec) -> "tuple[_Cloud, Order]":
        """Turn a spec into an order, and find the cloud that takes it. InvalidError lists every fault."""
        given = read(spec.properties, CloudProperties, lenient=self._lenient)
        options, faults = _options(given.options)
        if given.authorized_key and not _is_public_key(given.authorized_key):
            faults.append(Fault("must be an SSH public key, such as ssh-ed25519 AAAA…", "AuthorizedKey"))
        if given.provider not in PROVIDERS:
            text = f"unknown provider {given.provider}; supported providers: {', '.join(PROVIDERS)}"
            raise InvalidError([Fault(text, "Provider"), *faults])
        if (cloud := self._clouds.get(given.provider)) is None:
            known = ", ".join(sorted(self._clouds)) or "none"
            text = f"no credentials for {given.provider}; configured providers: {known}"
            raise InvalidError([Fault(text, "Provider"), *faults])
        if not cloud.account.is_usable:
            faults.append(Fault(cloud.account.advice, "Provider"))
        name = _name(given.name_prefix, spec.tags.get(REQUEST_TAG, ""))
        own = {MACHINE_TAG: name, LOGICAL_ID_TAG: spec.logical_id, ADDRESS_TYPE_TAG: given.address_type}
        tags = {**spec.tags, **{tag: value for tag, value in own.items() if value is not None}}
        order = Order(
            given.size, given.image, given.location, given.authorized_key.strip(), options, name, tags, spec.init
        )
        if faults := [*faults, *cloud.account.provider.faults(order)]:
            raise InvalidError(faults)
        return cloud, order


class _Cloud:
    """The machines of one account. IDs are compared in lower case, because Azure varies their spelling."""

    def __init__(self, account: Account, clock: Clock) -> None:
        self.account = account
        self._clock = clock
        self._recent: dict[str, _RecentChange] = {}
        self._name_locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """Locks that serialise create calls for the same machine name."""
        self._listable: set[str] = set()
        """Locations whose machines have appeared in a listing."""
        self._unlisted: dict[str, tuple[float, str]] = {}
        """Blocked locations, with expiry time and reason."""
        self._location_locks: dict[str, asyncio.Lock] = {}

    def id_of(self, resource: Resource) -> str:
        return f"{self.account.name}:{'' if resource.kind == MACHINE else 'detached:'}{resource.id}"

    # --- Listing

    async def machines(self) -> list[Resource]:
        """Return the listing, corrected by recent changes."""
        listed = await self._listed()
        now_s = self._clock.monotonic_s()
        self._recent = {key: change for key, change in self._recent.items() if change.until_s > now_s}
        for key, change in self._recent.items():
            if change.machine is None:
                listed.pop(key, None)
            else:
                listed.setdefault(key, change.machine)
        return [machine for machine in listed.values() if machine.life is not Life.GONE]

    async def _listed(self) -> dict[str, Resource]:
        """Return the plugin's machines as the cloud lists them. After the usual lag, listings alone decide on them."""
        listed = {machine.id.lower(): machine for machine in await self.account.machines() if machine.name}
        for key in listed.keys() & self._recent.keys():
            change = self._recent[key]
            machine = None if listed[key].life is Life.GONE else change.machine
            self._recent[key] = _RecentChange(min(change.until_s, self._clock.monotonic_s() + LAG_S), machine)
        return listed

    async def detached(self) -> list[Resource]:
        """List the disks and interfaces without a machine, except those of machines that are being created."""
        parts = await self.account.detached()
        busy = {name for name, lock in self._name_locks.items() if lock.locked()}
        return [part for part in parts if part.name not in busy]

    async def _find(self, name: str, within_s: float = 0.0) -> Resource | None:
        """Return the machine with this name and the lowest ID. The group removes any duplicate."""
        deadline_s = self._clock.monotonic_s() + within_s
        while True:
            found = min((m for m in await self.machines() if m.name == name), key=lambda m: m.id, default=None)
            if found is not None or not await self._wait_for_poll(deadline_s):
                return found

    async def _wait_for_poll(self, deadline_s: float) -> bool:
        """Wait for the next poll and return True, or return False if the deadline has passed.

        All polls fall together, and so share a listing.
        """
        now_s = self._clock.monotonic_s()
        if now_s >= deadline_s:
            return False
        await self._clock.sleep(POLL_S - now_s % POLL_S)
        return True

    # --- Creating

    async def provision(self, order: Order) -> Resource:
        lock = self._name_locks.get(order.name) or self._name_locks.setdefault(order.name, asyncio.Lock())
        async with lock:
            machine = await self._find(order.name)
            if machine is None:
                machine = await self._create_listed(order)
            return await self._await_started(machine)

    async def _create_listed(self, order: Order) -> Resource:
        """Create a machine, and wait until it is listed.

        In a new location, other machines wait until the first appears in a listing.
        """
        async with self._location_locks.setdefault(order.location, asyncio.Lock()):
            if order.location not in self._listable:
                until_s, reason = self._unlisted.get(order.location, (0.0, ""))
                if self._clock.monotonic_s() < until_s:
                    raise RejectedError(reason)
                return await self._await_listed(await self._create(order), order.location)
        return await self._await_listed(await self._create(order), order.location)

    async def _create(self, order: Order) -> Resource:
        """Ask the cloud for a machine, and clean up if that fails.

        A driver's call has several requests, so it can fail after it has created the machine or a part of it.
        """
        account = self.account
        try:
            made = await account.call(
                f"create machine {order.name}", lambda driver: account.provider.create(driver, order), order.init
            )
        except UnavailableError as error:
            found = await self._find(order.name, UNANSWERED_S)
            if found is None:
                await self._fail(order.name, None, error)
            return found
        except RejectedError as error:
            await self._fail(order.name, await self._find(order.name), error)
        return replace(made, tags=order.tags)

    async def _await_listed(self, made: Resource, location: str) -> Resource:
        """Wait until the cloud lists a new machine with its tags.

        A machine that is never listed is destroyed: it would be recreated forever and never destroyed.
        If listing or destroying fails, the machine stays cached, so that it is not created twice.
        """
        is_first = location not in self._listable
        now_s = self._clock.monotonic_s()
        self._recent[made.id.lower()] = _RecentChange(math.inf if is_first else now_s + LAG_S, made)
        while (listed := (await self._listed()).get(made.id.lower())) is None:
            if await self._wait_for_poll(now_s + LISTED_WITHIN_S):
                continue
            reason = f"machine {self.id_of(made)} was created, but {self.account.name} does not list it with its tags"
            if is_first:
                reason += (
                    f". Check that the credentials cover {location or 'its location'}. No machine is created there "
                    "for an hour, or until the plugin is restarted"
                )
                self._unlisted[location] = self._clock.monotonic_s() + UNLISTED_S, reason
            await self._fail(made.name, made, RejectedError(reason))
        self._listable.add(location)
        return listed

    async def _await_started(self, machine: Resource) -> Resource:
        """Wait until the machine is no longer pending, for at most LISTED_WITHIN_S.

        A machine that the cloud accepted and then failed is destroyed. InfraKit's protocol would report it as running.
        """
        deadline_s = self._clock.monotonic_s() + LISTED_WITHIN_S
        listed: Resource | None = machine
        while (listed is None or listed.life is Life.PENDING) and await self._wait_for_poll(deadline_s):
            listed = (await self._listed()).get(machine.id.lower())
        if listed is None or listed.life in (Life.DEAD, Life.GONE):
            why = f": {listed.detail}" if listed and listed.detail else ""
            error = RejectedError(f"{self.account.name} could not start machine {machine.name}{why}")
            await self._fail(machine.name, listed or machine, error)
        return listed

    async def _fail(self, name: str, machine: Resource | None, error: SkepError) -> NoReturn:
        """Remove everything that a failed creation made, and raise its error."""
        try:
            if machine is not None:
                await self._remove(machine)
            for part in await self.account.detached():
                if part.name == name:
                    await self._remove(part)
        except SkepError as failure:
            raise type(error)(
                f"{error}. Check `skep plugin leftovers`, because the clean-up failed: {failure}"
            ) from None
        raise error

    # --- Destroying

    async def destroy(self, instance: str) -> None:
        is_detached = instance.startswith(f"{self.account.name}:detached:")
        resources = await self.detached() if is_detached else await self.machines()
        for resource in resources:
            if self.id_of(resource).lower() == instance.lower():
                await self._remove(resource)

    async def _remove(self, resource: Resource) -> None:
        """Delete a resource, and retry while the cloud still reserves it."""
        deadline_s = self._clock.monotonic_s() + RESERVED_S
        while True:
            try:
                await self.account.remove(resource)
                break
            except NotReadyError as error:
                if not await self._wait_for_poll(deadline_s):
                    raise RejectedError(f"could not destroy {resource.kind} {resource.id}: {error}") from None
        if resource.kind == MACHINE:
            self._recent[resource.id.lower()] = _RecentChange(self._clock.monotonic_s() + LAG_S, None)


def _options(text: str) -> tuple[dict[str, Any], list[Fault]]:
    """Return the options that have the right type, and faults for the others."""
    try:
        options = msgspec.json.decode(text, type=dict[str, Any])
    except msgspec.DecodeError:
        return {}, [Fault("must be an object", "Options")]
    faults = []
    for name in sorted(options.keys() & _OPTION_TYPES.keys()):
        try:
            msgspec.convert(options[name], _OPTION_TYPES[name])
        except msgspec.ValidationError as error:
            faults.append(Fault(f"has the wrong type: {error}", f"Options.{name}"))
            del options[name]
    return options, faults


def _is_public_key(text: str) -> bool:
    with suppress(ValueError):
        kind, code, *_ = text.split()
        return kind.encode() in base64.b64decode(code, validate=True)
    return False


def _description(id: str, resource: Resource) -> InstanceDescription:
    own = (MACHINE_TAG, LOGICAL_ID_TAG, ADDRESS_TYPE_TAG)
    tags = {name: value for name, value in resource.tags.items() if name not in own}
    if resource.address:
        tags[ADDRESS_TAG] = resource.address
    if resource.kind != MACHINE:
        tags |= {DETACHED_TAG: "true", KIND_TAG: resource.kind}
    return InstanceDescription(id, resource.tags.get(LOGICAL_ID_TAG), tags, resource.life, resource.created_s)


def _name(prefix: str, request: str) -> str:
    """Derive a stable name from the request, or a random name without one."""
    return f"{prefix}-{hashlib.sha256((request or uuid.uuid4().hex).encode()).hexdigest()[:16]}"
