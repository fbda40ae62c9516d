"""Plugins found by socket, as the core calls its own."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TypeVar
from urllib.parse import urlsplit

import structlog

from skep.discovery import LISTEN, find_plugin
from skep.infrakit import calls
from skep.infrakit.codec import RpcError
from skep.infrakit.rpc_client import DEADLINES, Address, Deadline, Peer, RpcClient
from skep.model.errors import Fault, InvalidError, NotFoundError, NotReadyError, RejectedError, UnavailableError
from skep.model.json import RawJson
from skep.model.machine import CommittedGroup, GroupDescription, InstanceDescription, InstanceSpec, MemberHealth
from skep.model.spec import Allocation
from skep.model.state import Health
from skep.ports import Advance, DrainRequest
from skep.specs.go_json import GoDecodeError, string

# --- Plugins of other processes, as the core calls its own (infrakit-compat.md 2.4).
#
# What a plugin refuses is raised in its own words. Where there is none of that name and kind, the calls that a user
# waits for say NotFoundError and all others UnavailableError, so that a group outlives a restart of its plugins.

log = structlog.get_logger()

T = TypeVar("T")

GONE = ("not found in swarm", "without an association tag")
"""How InfraKit's swarm flavor ends its errors where there is no node to drain (infrakit-compat.md 4.1)."""


LOGICAL_ID_TAG = "infrakit.logical_id"


class _Remote:
    """One interface of a plugin. `tag` is the parameter in which later generations name one of several objects."""

    interface = ""
    tag = b"Type"

    def __init__(self, peer: Peer) -> None:
        self._peer = peer

    async def _asked(self, method: str, params: RawJson) -> RawJson:
        """The result, for a user who waits for it: NotFoundError where there is no such plugin."""
        return await self._peer.call(self.interface, method, self._tagged(params))

    def _tagged(self, params: RawJson) -> RawJson:
        """v0.1.0 knows no such parameter: it is sent where an object is named, and only there."""
        if not self._peer.kind:
            return params
        comma = b"" if params == calls.NOTHING else b","
        return RawJson(b'%s%s"%s":%s}' % (params[:-1], comma, self.tag, string(self._peer.kind)))

    async def _called(self, method: str, params: RawJson) -> RawJson:
        """The result; RejectedError in the plugin's words."""
        try:
            return await self._asked(method, params)
        except NotFoundError as error:
            raise UnavailableError(str(error)) from error
        except RpcError as error:
            raise RejectedError(error.message) from error

    def _read(self, method: str, answer: RawJson, read: Callable[[RawJson], T]) -> T:
        """What a result says. What came instead is not shown, for a join token may be in it."""
        try:
            return read(answer)
        except GoDecodeError as error:
            called = f"{self.interface}.{method}"
            raise UnavailableError(
                f"plugin {self._peer.name} answered {called} with something else: {error}"
            ) from error


class RemoteInstance(_Remote):
    """Implements ports.InstancePlugin."""

    interface = "Instance"

    async def validate(self, properties: RawJson) -> None:
        try:
            await self._asked("Validate", calls.instance_validate_params(properties))
        except RpcError as error:
            raise InvalidError([Fault(error.message)]) from error

    async def provision(self, spec: InstanceSpec) -> str:
        """A plugin that gives no ID fails this one call (G3); what it made shows in its listing."""
        answer = await self._called("Provision", calls.provision_params(spec))
        instance = self._read("Provision", answer, calls.read_provisioned)
        if not instance:
            raise RejectedError(f"plugin {self._peer.name} answered Instance.Provision without an ID")
        return instance

    async def destroy(self, instance: str) -> None:
        """InfraKit's plugins take one that is not there for an error, in words of their own: its listing tells."""
        try:
            await self._called("Destroy", calls.instance_destroy_params(instance))
        except RejectedError as error:
            if any(one.id == instance for one in await self.describe({})):
                raise
            log.warning("a machine is gone, with an error", instance=instance, error=str(error))

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        """A plugin that can't tell is silent, whether it says so or not. Some list more than was asked for (5.2)."""
        try:
            answer = await self._called("DescribeInstances", calls.describe_instances_params(tags))
        except RejectedError as error:
            raise UnavailableError(str(error)) from error
        found = self._read("DescribeInstances", answer, calls.read_descriptions)
        return [_named(one) for one in found if tags.items() <= one.tags.items()]


def _named(instance: InstanceDescription) -> InstanceDescription:
    """InfraKit's master keeps logical IDs as tags for plugins that have no place for them."""
    named = instance.logical_id or instance.tags.get(LOGICAL_ID_TAG) or None
    return instance if named == instance.logical_id else replace(instance, logical_id=named)


class RemoteFlavor(_Remote):
    """Implements ports.FlavorPlugin."""

    interface = "Flavor"

    async def validate(self, properties: RawJson, allocation: Allocation) -> None:
        try:
            await self._asked("Validate", calls.flavor_validate_params(properties, allocation))
        except RpcError as error:
            raise InvalidError([Fault(error.message)]) from error

    async def prepare(self, properties: RawJson, spec: InstanceSpec, allocation: Allocation) -> InstanceSpec:
        """An error means not yet: preparing makes nothing, and InfraKit's flavors have no other word for a cluster that
        does not answer. So workers that were committed before their managers join once there are some.

        A flavor may change tags and not drop them: a machine without its group's would be made again and again.
        """
        try:
            answer = await self._called("Prepare", calls.prepare_params(properties, spec, allocation))
        except RejectedError as error:
            raise NotReadyError(str(error)) from error
        prepared = self._read("Prepare", answer, calls.read_spec)
        return replace(prepared, tags={**spec.tags, **prepared.tags})

    async def healthy(self, properties: RawJson, instances: Sequence[InstanceDescription]) -> Sequence[MemberHealth]:
        """One question for each, all at once: an error is no answer about that one. The first that gets no answer ends
        the questions about all."""
        try:
            async with asyncio.TaskGroup() as group:
                asked = [group.create_task(self._health(properties, one)) for one in instances]
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None
        return [answer.result() for answer in asked]

    async def _health(self, properties: RawJson, instance: InstanceDescription) -> MemberHealth:
        try:
            answer = await self._called("Healthy", calls.member_params(properties, instance))
        except RejectedError as error:
            return MemberHealth(Health.UNKNOWN, detail=str(error))
        return MemberHealth(self._read("Healthy", answer, calls.read_health))

    async def drain(
        self, properties: RawJson, instance: InstanceDescription, request: DrainRequest, advance: Advance
    ) -> None:
        """How patient to be is the plugin's own affair: nothing of `request` can be told to it. One that is not in the
        cluster is success, also where the plugin takes that for an error."""
        if request.cluster_ends:
            return
        try:
            await self._called("Drain", calls.member_params(properties, instance))
        except RejectedError as error:
            if not str(error).strip().endswith(GONE):
                raise


class RemoteGroup(_Remote):
    """Implements ports.GroupPlugin. Who asks is not told: the protocol has no place for it."""

    interface = "Group"
    tag = b"Name"

    async def commit(self, group: CommittedGroup, *, pretend: bool, who: str = "") -> str:
        try:
            answer = await self._asked("CommitGroup", calls.commit_params(group, pretend=pretend))
        except RpcError as error:
            raise RejectedError(error.message) from error
        return self._read("CommitGroup", answer, calls.read_details)

    async def free(self, group: str, who: str = "") -> None:
        await self._called("FreeGroup", calls.id_object(group))

    async def describe(self, group: str) -> GroupDescription:
        answer = await self._called("DescribeGroup", calls.id_object(group))
        return self._read("DescribeGroup", answer, calls.read_group_description)

    async def destroy(self, group: str, who: str = "") -> None:
        await self._called("DestroyGroup", calls.id_object(group))

    async def inspect(self) -> Sequence[CommittedGroup]:
        answer = await self._called("InspectGroups", calls.NOTHING)
        return self._read("InspectGroups", answer, calls.read_groups)


# --- Plugins by the name of their socket in a folder, as InfraKit finds them (infrakit-compat.md 2.1, 2.6).

SCHEMES = {"tcp": "http", "http": "http", "https": "https"}
"""What a `.listen` file may say, and what is spoken there."""


class PluginFolder:
    """Implements ports.Plugins, and `group` beside. Nothing is read before a plugin is called.

    A name is that of a socket, or of a file `NAME.listen` with `tcp://HOST:PORT` in it; `NAME/TYPE` is one of several
    objects that a plugin of a later generation has. A plugin may come, go and come back at any time.
    """

    def __init__(self, folder: Path, hint: str = "", deadlines: Mapping[str, Deadline] = DEADLINES) -> None:
        """`hint` follows InfraKit's words for a plugin that is not there."""
        self._folder, self._hint, self._deadlines = folder, hint, deadlines
        self._clients: dict[str, RpcClient] = {}
        self._peers: dict[str, Peer] = {}
        self._warned: set[str] = set()

    async def close(self) -> None:
        """Close all connections."""
        for client in self._clients.values():
            await client.close()

    def instance(self, name: str) -> RemoteInstance:
        return RemoteInstance(self._peer(name))

    def flavor(self, name: str) -> RemoteFlavor:
        return RemoteFlavor(self._peer(name))

    def group(self, name: str) -> RemoteGroup:
        return RemoteGroup(self._peer(name))

    def socket_of(self, name: str) -> str:
        """Where a plugin of this name is, or was; empty where there is none."""
        try:
            return self._address(name).shown
        except NotFoundError:
            return ""

    def _peer(self, name: str) -> Peer:
        if name not in self._peers:
            lookup, _, kind = name.partition("/")
            if lookup not in self._clients:
                self._clients[lookup] = RpcClient(lookup, lambda: self._address(lookup), self._deadlines)
            self._peers[name] = Peer(self._clients[lookup], kind)
        return self._peers[name]

    def _address(self, name: str) -> Address:
        """Raises NotFoundError, with InfraKit's text, if there is no socket and no valid `.listen` file."""
        found = find_plugin(str(self._folder), name, self._warn)
        if found and found.is_local:
            return Address(found.address, found.address, mark=found.mark)
        if found:
            with suppress(ValueError):
                parts = urlsplit(found.address)
                if parts.hostname and parts.port:
                    return Address(found.address, url=f"{SCHEMES[parts.scheme]}://{parts.netloc}/", mark=found.mark)
            self._warn(str(self._folder / f"{name}{LISTEN}"))
        raise NotFoundError(f"Plugin not found: {name}{self._hint}")

    def _warn(self, path: str) -> None:
        """Warn once per file, because plugins are looked up before every call."""
        if path not in self._warned:
            self._warned.add(path)
            reason = "expected tcp://HOST:PORT" if path.endswith(LISTEN) else "not a socket"
            log.warning("ignoring a file in the plugin folder", file=path, reason=reason)
