"""Finds plugins in other processes, and gives them skep's plugin interfaces (infrakit-compat.md 2.1, 2.4, 2.6).

A plugin's errors keep their text. A missing plugin raises NotFoundError in validate and commit, and UnavailableError in
other calls, so that a group survives a restart of its plugins.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TypeVar
from urllib.parse import urlsplit

from skep.infrakit import rpc_messages
from skep.infrakit.codec import RpcError
from skep.infrakit.plugin_connections import Address
from skep.infrakit.rpc_client import DEADLINES, MethodTimeout, Peer, RpcClient, without_blocking
from skep.model.errors import Fault, InvalidError, NotFoundError, NotReadyError, RejectedError, UnavailableError
from skep.model.json import RawJson
from skep.model.leadership import ON_ONE_HOST
from skep.model.machine import CommittedGroup, GroupDescription, InstanceDescription, InstanceSpec, MemberHealth
from skep.model.phrases import PLUGIN_NOT_FOUND
from skep.model.spec import Allocation
from skep.model.state import Health
from skep.ports import Advance, DrainRequest, Fence, no_fence
from skep.specs.go_json import GoDecodeError, string
from skep.system.discovery import LISTEN, find_plugin
from skep.system.logs import log

T = TypeVar("T")

GONE = ("not found in swarm", "without an association tag")
"""Error suffixes of InfraKit's swarm flavor if there is no node to drain (infrakit-compat.md 4.1)."""

CHECKED_AT_ONCE = 256
"""Machines in one health check. A combo may have to ask another plugin about each within the call's timeout."""

LOGICAL_ID_TAG = "infrakit.logical_id"


class _Remote:
    """The client side of one interface of a plugin.

    `tag` is the parameter that selects a sub-type in later InfraKit versions.
    """

    interface = ""
    tag = b"Type"

    def __init__(self, peer: Peer) -> None:
        self._peer = peer

    async def _call_raw(self, method: str, params: RawJson) -> RawJson:
        """Calls a method. Raises NotFoundError for a missing plugin, and RpcError for the plugin's errors."""
        return await self._peer.call(self.interface, method, self._tagged(params))

    def _tagged(self, params: RawJson) -> RawJson:
        """Adds the sub-type to the parameters, but only if one is named, because v0.1.0 lacks the parameter."""
        if not self._peer.kind:
            return params
        comma = b"" if params == rpc_messages.NOTHING else b","
        return RawJson(b'%s%s"%s":%s}' % (params[:-1], comma, self.tag, string(self._peer.kind)))

    async def _call(self, method: str, params: RawJson) -> RawJson:
        """Calls a method. Raises UnavailableError for a missing plugin, and RejectedError for the plugin's errors."""
        try:
            return await self._call_raw(method, params)
        except NotFoundError as error:
            raise UnavailableError(str(error)) from error
        except RpcError as error:
            raise RejectedError(error.message) from error

    def _read(self, method: str, answer: RawJson, read: Callable[[RawJson], T]) -> T:
        """Decodes a result. Errors do not quote it, because it may contain a join token."""
        try:
            return read(answer)
        except GoDecodeError as error:
            called = f"{self.interface}.{method}"
            raise UnavailableError(
                f"plugin {self._peer.name} answered {called} with an invalid result: {error}"
            ) from error


class RemoteInstance(_Remote):
    """An instance plugin in another process. Implements ports.InstancePlugin, StaysOnHost and ReportsAddresses."""

    interface = "Instance"

    async def stays_on_host(self) -> bool:
        return self._peer.client.name in ON_ONE_HOST or rpc_messages.STAYS_ON_HOST in await self._peer.traits()

    async def reports_addresses(self) -> bool:
        return rpc_messages.REPORTS_ADDRESSES in await self._peer.traits()

    async def validate(self, properties: RawJson) -> None:
        try:
            await self._call_raw("Validate", rpc_messages.instance_validate_params(properties))
        except RpcError as error:
            raise InvalidError([Fault(error.message)]) from error

    async def provision(self, spec: InstanceSpec) -> str:
        """Creates a machine, and returns its ID.

        A missing ID fails only this call. Any machine that was created appears in the next listing (G3).
        """
        answer = await self._call("Provision", rpc_messages.provision_params(spec))
        instance = self._read("Provision", answer, rpc_messages.read_provisioned)
        if not instance:
            raise RejectedError(f"plugin {self._peer.name} answered Instance.Provision without an ID")
        return instance

    async def destroy(self, instance: str) -> None:
        """Destroys a machine, and succeeds if it is already gone.

        Each InfraKit plugin has its own error for a missing machine, so the listing decides whether it is gone.
        """
        try:
            await self._call("Destroy", rpc_messages.instance_destroy_params(instance))
        except RejectedError as error:
            if any(machine.id == instance for machine in await self.describe({})):
                raise
            log.warning("destroy reported an error, but the machine is gone", instance=instance, error=str(error))

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        """Lists the machines that have these tags. Any error counts as unreachable.

        The result is filtered again, because some plugins ignore the tags (5.2).
        """
        try:
            answer = await self._call("DescribeInstances", rpc_messages.describe_instances_params(tags))
        except RejectedError as error:
            raise UnavailableError(str(error)) from error

        def matching() -> list[InstanceDescription]:
            found = self._read("DescribeInstances", answer, rpc_messages.read_descriptions)
            return [_with_logical_id(machine) for machine in found if tags.items() <= machine.tags.items()]

        return await without_blocking(answer, matching)


def _with_logical_id(instance: InstanceDescription) -> InstanceDescription:
    """Fills in the logical ID from a tag, where InfraKit master stores it for plugins that have no field for it."""
    named = instance.logical_id or instance.tags.get(LOGICAL_ID_TAG) or None
    return instance if named == instance.logical_id else replace(instance, logical_id=named)


class RemoteFlavor(_Remote):
    """A flavor in another process. Implements ports.FlavorPlugin."""

    interface = "Flavor"
    _one_by_one = False

    async def validate(self, properties: RawJson, allocation: Allocation) -> None:
        try:
            await self._call_raw("Validate", rpc_messages.flavor_validate_params(properties, allocation))
        except RpcError as error:
            raise InvalidError([Fault(error.message)]) from error

    async def prepare(self, properties: RawJson, spec: InstanceSpec, allocation: Allocation) -> InstanceSpec:
        """Has the flavor complete a machine's spec.

        Errors count as "not ready", so that workers committed before their managers join later. Prepare creates
        nothing, and InfraKit's flavors have no separate error for an unreachable cluster.

        A flavor may change tags but not drop them: a machine without its group's tag would be recreated forever.
        """
        try:
            answer = await self._call("Prepare", rpc_messages.prepare_params(properties, spec, allocation))
        except RejectedError as error:
            raise NotReadyError(str(error)) from error
        prepared = self._read("Prepare", answer, rpc_messages.read_spec)
        if spec.tags.keys() <= prepared.tags.keys():
            return prepared
        return replace(prepared, tags={**spec.tags, **prepared.tags})

    async def healthy(self, properties: RawJson, instances: Sequence[InstanceDescription]) -> Sequence[MemberHealth]:
        """Asks for the health of each machine.

        A plugin error makes the health unknown. An unreachable plugin fails the whole check.
        skep's flavors answer for many machines in one call. Others answer for the first, and get a call for each.
        """
        answers: list[MemberHealth] = []
        self._one_by_one = False
        while len(instances) > len(answers) + 1 and not self._one_by_one:
            asked = instances[len(answers) : len(answers) + CHECKED_AT_ONCE]
            healths = await self._together(properties, asked)
            self._one_by_one = len(healths) < len(asked)
            answers += healths
        return [*answers, *await self._each(properties, instances[len(answers) :])]

    def checked_one_by_one(self) -> bool:
        """Whether the last health check needed a call for each machine. Implements ports.ChecksOneByOne."""
        return self._one_by_one

    async def _together(self, properties: RawJson, instances: Sequence[InstanceDescription]) -> Sequence[MemberHealth]:
        """Asks about many machines in one call.

        Returns the health of all machines, of the first, or of none if the plugin rejects the call.
        """
        try:
            answer = await self._call("Healthy", rpc_messages.healthy_params(properties, instances))
        except RejectedError:
            return ()
        healths = self._read("Healthy", answer, rpc_messages.read_healths)
        return healths if len(healths) == len(instances) else healths[:1]

    async def _each(self, properties: RawJson, instances: Sequence[InstanceDescription]) -> Sequence[MemberHealth]:
        """Asks about each machine in a call of its own, concurrently. The first failure cancels the others."""
        try:
            async with asyncio.TaskGroup() as group:
                asked = [group.create_task(self._health(properties, machine)) for machine in instances]
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None
        return [answer.result() for answer in asked]

    async def _health(self, properties: RawJson, instance: InstanceDescription) -> MemberHealth:
        try:
            answer = await self._call("Healthy", rpc_messages.member_params(properties, instance))
        except RejectedError as error:
            return MemberHealth(Health.UNKNOWN, detail=str(error))
        return MemberHealth(self._read("Healthy", answer, rpc_messages.read_health))

    async def drain(
        self, properties: RawJson, instance: InstanceDescription, request: DrainRequest, advance: Advance
    ) -> None:
        """Has the flavor drain a machine, unless its whole cluster ends.

        The protocol cannot carry `request`, so the plugin sets its own timeouts. A machine that is not in the
        cluster counts as drained, even if the plugin reports an error.
        """
        if request.cluster_ends:
            return
        try:
            await self._call("Drain", rpc_messages.member_params(properties, instance))
        except RejectedError as error:
            if not str(error).strip().endswith(GONE):
                raise


class RemoteGroup(_Remote):
    """A group plugin in another process. Implements ports.GroupPlugin. The protocol has no field for `who`."""

    interface = "Group"
    tag = b"Name"

    async def commit(self, group: CommittedGroup, *, pretend: bool, who: str = "") -> str:
        try:
            answer = await self._call_raw("CommitGroup", rpc_messages.commit_params(group, pretend=pretend))
        except RpcError as error:
            raise RejectedError(error.message) from error
        return self._read("CommitGroup", answer, rpc_messages.read_details)

    async def free(self, group: str, who: str = "") -> None:
        await self._call("FreeGroup", rpc_messages.id_object(group))

    async def describe(self, group: str) -> GroupDescription:
        answer = await self._call("DescribeGroup", rpc_messages.id_object(group))
        return await without_blocking(
            answer, lambda: self._read("DescribeGroup", answer, rpc_messages.read_group_description)
        )

    async def destroy(self, group: str, who: str = "") -> None:
        await self._call("DestroyGroup", rpc_messages.id_object(group))

    async def inspect(self) -> Sequence[CommittedGroup]:
        answer = await self._call("InspectGroups", rpc_messages.NOTHING)
        return await without_blocking(answer, lambda: self._read("InspectGroups", answer, rpc_messages.read_groups))

    async def size(self, group: str) -> int:
        answer = await self._call("Size", rpc_messages.id_object(group))
        return self._read("Size", answer, rpc_messages.read_size)

    async def set_size(self, group: str, size: int, who: str = "") -> None:
        await self._call("SetSize", rpc_messages.set_size_params(group, size))

    async def destroy_instances(self, group: str, instances: Sequence[str], who: str = "") -> None:
        await self._call("DestroyInstances", rpc_messages.destroy_instances_params(group, instances))


# --- Discovery

SCHEMES = {"tcp": "http", "http": "http", "https": "https"}
"""Maps the scheme in a `.listen` file to the scheme of requests."""


class PluginFolder:
    """Finds plugins by name in the plugin directory. Implements ports.Plugins, plus `group`.

    Plugins are looked up on each call, so they may restart at any time. NAME is a socket, or a file `NAME.listen`
    that contains `tcp://HOST:PORT`. `NAME/TYPE` selects a sub-type in later InfraKit versions.

    `hint` is appended to InfraKit's "Plugin not found" error.
    """

    def __init__(
        self, folder: Path, hint: str = "", deadlines: Mapping[str, MethodTimeout] = DEADLINES, fence: Fence = no_fence
    ) -> None:
        self._folder = folder
        self._hint = hint
        self._deadlines = deadlines
        self._fence = fence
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
        """The plugin's address, which may be stale; empty if it has none."""
        try:
            return self._address(name).shown
        except NotFoundError:
            return ""

    def _peer(self, name: str) -> Peer:
        if name not in self._peers:
            lookup, _, kind = name.partition("/")
            if lookup not in self._clients:
                self._clients[lookup] = RpcClient(lookup, lambda: self._address(lookup), self._deadlines, self._fence)
            self._peers[name] = Peer(self._clients[lookup], kind)
        return self._peers[name]

    def _address(self, name: str) -> Address:
        """Looks up a plugin's current address.

        Raises NotFoundError, with InfraKit's text, if there is no socket and no valid `.listen` file.
        """
        found = find_plugin(self._folder, name, self._warn)
        if found and found.is_local:
            return Address(found.address, found.address, mark=found.mark)
        if found:
            with suppress(ValueError):
                parts = urlsplit(found.address)
                if parts.hostname and parts.port:
                    return Address(found.address, url=f"{SCHEMES[parts.scheme]}://{parts.netloc}/", mark=found.mark)
            self._warn(str(self._folder / f"{name}{LISTEN}"))
        raise NotFoundError(PLUGIN_NOT_FOUND(name=name) + self._hint)

    def _warn(self, path: str) -> None:
        """Warn once per file, because plugins are looked up before every call."""
        if path not in self._warned:
            self._warned.add(path)
            reason = "expected tcp://HOST:PORT" if path.endswith(LISTEN) else "not a socket"
            log.warning("ignoring a file in the plugin directory", file=path, reason=reason)
