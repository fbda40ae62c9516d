"""Serves skep's plugins over InfraKit's JSON-RPC protocol (infrakit-compat.md 2).

Every call gets a response, even after an unexpected exception. Bodies are never logged, because they contain join
tokens (G21).
"""

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from starlette.responses import PlainTextResponse, Response

from skep.infrakit import rpc_messages
from skep.infrakit.codec import INVALID_REQUEST, SERVER_ERROR, Refusal, Request, decode_request, error, result
from skep.infrakit.plugin_server import Application
from skep.infrakit.ports import GroupPlugin
from skep.infrakit.rpc_info import api_info
from skep.infrakit.rpc_messages import Interface, hello_result, implements_result, read_nothing, types_result
from skep.model.errors import BugError, Fault, InvalidError, SkepError
from skep.model.json import NULL, RawJson
from skep.model.machine import CommittedGroup, InstanceDescription, InstanceSpec
from skep.model.spec import Allocation
from skep.model.state import Health, Phase
from skep.ports import DrainRequest, FlavorPlugin, InstancePlugin, KeepsSpecs, ReportsAddresses, StaysOnHost, can
from skep.specs.go_json import GoDecodeError, GoTypeError, items, kind_of, quoted, written
from skep.system.logs import log

COMMAS_MAX = 200_000
"""Limits the number of JSON values: parsing four million in 16 MiB took 1.4 GiB and blocked the server for 20 s. A spec
has a few hundred. Commas in strings count too."""


T = TypeVar("T")

STOPPING = "the plugin is stopping: the call may or may not have taken effect"

VERSION = "0.1.0"
"""The interface version that InfraKit v0.1.0 requires."""


@dataclass(frozen=True, slots=True)
class Method(Generic[T]):
    """One method. `read` decodes its parameters; `answer` handles them, given the caller's name."""

    read: Callable[[RawJson], T]
    answer: Callable[[T, str], Awaitable[RawJson]]


AnyMethod = Method[Any]


@dataclass(frozen=True, slots=True)
class Service:
    """An interface, its methods by unqualified name, and the versions that it advertises (2.6).

    `implements` is for InfraKit v0.3.0 to v0.5, and `hello` for master.
    """

    name: str
    implements: tuple[str, ...]
    hello: str
    methods: Mapping[str, AnyMethod]
    traits: tuple[str, ...] = ()


def rpc_app(*services: Service) -> Application:
    """An application that serves these interfaces at any path."""
    return _App(services)


def _handshakes(services: tuple[Service, ...]) -> tuple[Service, Service]:
    """The two services that tell clients which interfaces exist. v0.1.0 asks `Plugin`, all later ones `Handshake`."""
    first = [Interface(service.name, VERSION) for service in services]
    later = [Interface(service.name, version) for service in services for version in service.implements]
    hello = [Interface(service.name, service.hello) for service in services]
    methods = {
        "Implements": _constant(implements_result(later)),
        "Hello": _constant(hello_result(hello)),
        "Types": _constant(types_result(later)),
    }
    implements = implements_result(first, [trait for service in services for trait in service.traits])
    plugin = Service("Plugin", (), "", {"Implements": _constant(implements)})
    return plugin, Service("Handshake", (), "", methods)


def _constant(value: RawJson) -> Method[None]:
    """A method that always returns `value`."""

    async def answer(params: None, who: str) -> RawJson:
        return value

    return Method(read_nothing, answer)


class _App:
    """Decodes JSON-RPC requests, and dispatches them to the services' methods."""

    def __init__(self, services: tuple[Service, ...]) -> None:
        self._services = {service.name: service.methods for service in (*services, *_handshakes(services))}
        self._interfaces = {Interface(service.name, service.hello): service.methods for service in services}

    def check(self, method: str, path: str, content_type: str) -> Response | None:
        """Answers the requests that are no JSON-RPC calls, and returns None for a call.

        GET serves the documents of InfraKit master. A wrong method or content type gets gorilla/rpc's response.
        """
        if method == "GET" and path == "/info/api.json":
            return _json(api_info(self._interfaces))
        if method == "GET" and path == "/info/functions.json":  # for Go templates
            return _json(rpc_messages.NOTHING)
        if method != "POST":
            return PlainTextResponse(f"rpc: POST method required, received {method}", 405)
        kind = content_type.partition(";")[0].strip()
        if kind.lower() not in ("", "application/json"):
            return PlainTextResponse(f"rpc: unrecognized Content-Type: {kind}", 415)
        return None

    def refusal(self, status: int, words: str) -> Response:
        return _json(error(b"null", SERVER_ERROR, words), status)

    async def answer(self, body: bytes, who: str) -> Response:
        if body.count(b",") > COMMAS_MAX:
            return self.refusal(413, f"the request has more than {COMMAS_MAX} values")
        request = decode_request(body)
        if isinstance(request, Refusal):
            return _json(request.body)
        return _json(await self._call(request, who))

    async def _call(self, request: Request, who: str) -> bytes:
        """Runs a call, and returns the body to send; empty for a call that wants no answer."""
        answer = await self._outcome(request, request.id or b"null", who)
        return b"" if request.id is None else answer

    async def _outcome(self, request: Request, id: bytes, who: str) -> bytes:
        """Runs the method, and encodes its result or any exception as a response."""
        name = request.service_method
        try:
            method = self._find_method(name)
            return result(id, await method.answer(_read(method, request.params), who))
        except _RefusedError as fault:
            return error(id, fault.code, str(fault), fault.data)
        except SkepError as fault:
            log.debug("a call failed", method=name, error=type(fault).__name__)
            return error(id, SERVER_ERROR, _one_line(fault))
        except asyncio.CancelledError:  # only shutdown cancels a call
            return error(id, SERVER_ERROR, STOPPING)
        except Exception as fault:  # the traceback is logged, never sent
            return error(id, SERVER_ERROR, _incident(fault, name))

    def _find_method(self, name: str) -> AnyMethod:
        """Looks up a method. Raises _RefusedError with gorilla/rpc's text."""
        service, _, method = name.partition(".")
        if name.count(".") != 1:
            raise _RefusedError(SERVER_ERROR, f"rpc: service/method request ill-formed: {quoted(name)}")
        if service not in self._services:
            raise _RefusedError(SERVER_ERROR, f"rpc: can't find service {quoted(name)}")
        if method not in self._services[service]:
            raise _RefusedError(SERVER_ERROR, f"rpc: can't find method {quoted(name)}")
        return self._services[service][method]


class _RefusedError(Exception):
    """A call that cannot be dispatched, with the code and data of its JSON-RPC error."""

    def __init__(self, code: int, words: str, data: RawJson = NULL) -> None:
        self.code = code
        self.data = data
        super().__init__(words)


def _read(method: Method[T], params: RawJson) -> T:
    """Decodes parameters. Raises _RefusedError with Go's text."""
    try:
        return _read_either(method, params)
    except GoDecodeError as fault:
        raise _RefusedError(INVALID_REQUEST, str(fault), written(params)) from fault


def _read_either(method: Method[T], params: RawJson) -> T:
    """Decodes parameters from an object, or from an array that starts with one.

    Like Go, it reports the error of the array attempt.
    """
    if kind_of(params) == "array":
        elements = items(params, "", "[1]interface {}")
        return method.read(elements[0] if elements else NULL)
    try:
        return method.read(params)
    except GoTypeError as fault:
        raise GoTypeError(params, "", "[1]interface {}") from fault


def _json(body: bytes, status: int = 200) -> Response:
    return Response(body, status, {"content-type": "application/json"})


def _one_line(fault: SkepError) -> str:
    """The error on one line, because InfraKit's clients embed it in a line."""
    return "; ".join(map(str, fault.faults)) if isinstance(fault, InvalidError) else str(fault)


def _incident(fault: Exception, method: str) -> str:
    """Logs an unexpected exception under a random ID, and returns a message that names only the ID."""
    incident = secrets.token_hex(4)
    log.error("a call failed", incident=incident, method=method, exc_info=fault)
    return f"internal error (incident {incident}): a bug in skep; search the plugin's log for this ID"


# --- The methods of each interface


def instance_methods(plugin: InstancePlugin) -> Service:
    """Exposes an instance plugin as InfraKit's interface `Instance`."""

    async def validate(properties: RawJson, who: str) -> RawJson:
        if properties == NULL:
            raise InvalidError([Fault("Request Properties must be set")])
        await plugin.validate(properties)
        return rpc_messages.OK

    async def provision(spec: InstanceSpec, who: str) -> RawJson:
        instance = await plugin.provision(spec)
        if not instance:  # InfraKit's group plugin would crash (G3)
            raise BugError("the plugin created a machine but returned no ID")
        return rpc_messages.id_object(instance)

    async def destroy(instance: str, who: str) -> RawJson:
        await plugin.destroy(instance)
        return rpc_messages.OK

    async def describe(asked: tuple[Mapping[str, str], bool], who: str) -> RawJson:
        tags, with_properties = asked
        machines = await plugin.describe(tags)
        if not with_properties:
            return rpc_messages.descriptions_result(machines)
        specs = [await plugin.spec_of(machine.id) if can(plugin, KeepsSpecs) else None for machine in machines]
        return rpc_messages.detailed_result(machines, specs)

    methods: Mapping[str, AnyMethod] = {
        "Validate": Method(rpc_messages.read_properties, validate),
        "Provision": Method(rpc_messages.read_provision, provision),
        "Destroy": Method(rpc_messages.read_instance_destroy, destroy),
        "DescribeInstances": Method(rpc_messages.read_listing, describe),
    }
    traits = {
        rpc_messages.STAYS_ON_HOST: can(plugin, StaysOnHost),
        rpc_messages.REPORTS_ADDRESSES: can(plugin, ReportsAddresses),
    }
    claimed = tuple(trait for trait, has_it in traits.items() if has_it)
    return Service("Instance", ("0.1.0", "0.3.0", "0.5.0"), "0.6.1", methods, claimed)


def flavor_methods(plugin: FlavorPlugin) -> Service:
    """Exposes a flavor as InfraKit's interface `Flavor`."""

    async def validate(asked: tuple[RawJson, Allocation], who: str) -> RawJson:
        await plugin.validate(*asked)
        return rpc_messages.OK

    async def prepare(asked: tuple[RawJson, InstanceSpec, Allocation], who: str) -> RawJson:
        return rpc_messages.spec_result(await plugin.prepare(*asked))

    async def healthy(asked: tuple[RawJson, tuple[InstanceDescription, ...]], who: str) -> RawJson:
        properties, instances = asked
        try:
            return rpc_messages.healths_result(
                [member.health for member in await plugin.healthy(properties, instances)]
            )
        except SkepError as fault:
            if len(instances) == 1:
                raise
            return rpc_messages.healths_result([Health.UNKNOWN] * len(instances), _one_line(fault))

    async def drain(asked: tuple[RawJson, InstanceDescription], who: str) -> RawJson:
        properties, instance = asked
        await plugin.drain(properties, instance, DrainRequest(), _advance)
        return rpc_messages.OK

    methods: Mapping[str, AnyMethod] = {
        "Validate": Method(rpc_messages.read_flavor_validate, validate),
        "Prepare": Method(rpc_messages.read_prepare, prepare),
        "Healthy": Method(rpc_messages.read_healthy, healthy),
        "Drain": Method(rpc_messages.read_member, drain),
    }
    return Service("Flavor", ("0.1.0",), "0.1.1", methods)


async def _advance(phase: Phase) -> None:
    """Discards a drain's progress. It is not recorded for a remote caller, so a repeated drain starts over."""


def group_methods(plugin: GroupPlugin) -> Service:
    """Exposes a group plugin as InfraKit's interface `Group`."""

    async def commit(asked: tuple[CommittedGroup, bool], who: str) -> RawJson:
        group, pretend = asked
        return rpc_messages.details_result(await plugin.commit(group, pretend=pretend, who=who))

    async def free(group: str, who: str) -> RawJson:
        await plugin.free(group, who)
        return rpc_messages.OK

    async def describe(group: str, who: str) -> RawJson:
        return rpc_messages.group_description_result(await plugin.describe(group))

    async def destroy(group: str, who: str) -> RawJson:
        await plugin.destroy(group, who)
        return rpc_messages.OK

    async def inspect(asked: None, who: str) -> RawJson:
        return rpc_messages.groups_result(await plugin.inspect())

    async def size(group: str, who: str) -> RawJson:
        return rpc_messages.size_result(await plugin.size(group))

    async def set_size(asked: tuple[str, int], who: str) -> RawJson:
        await plugin.set_size(*asked, who)
        return rpc_messages.OK

    async def destroy_instances(asked: tuple[str, tuple[str, ...]], who: str) -> RawJson:
        await plugin.destroy_instances(*asked, who)
        return rpc_messages.OK

    methods: Mapping[str, AnyMethod] = {
        "CommitGroup": Method(rpc_messages.read_commit, commit),
        "FreeGroup": Method(rpc_messages.read_id, free),
        "DescribeGroup": Method(rpc_messages.read_id, describe),
        "DestroyGroup": Method(rpc_messages.read_id, destroy),
        "InspectGroups": Method(rpc_messages.read_nothing, inspect),
        "Size": Method(rpc_messages.read_id, size),
        "SetSize": Method(rpc_messages.read_set_size, set_size),
        "DestroyInstances": Method(rpc_messages.read_destroy_instances, destroy_instances),
    }
    return Service("Group", ("0.1.0",), "0.1.1", methods)
