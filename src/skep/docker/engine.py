"""Engine API calls."""

import asyncio
import time
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import suppress
from types import MappingProxyType
from typing import Any
from urllib.parse import quote

import msgspec
from msgspec import Struct, json

from skep.docker import decode, decode_swarm
from skep.docker.connection import (
    ACT_TIMEOUT_S,
    NO_ACCESS,
    READ_TIMEOUT_S,
    Lane,
    Query,
    Request,
    Wire,
    filters_query,
    json_values,
)
from skep.docker.decode import (
    ContainerAnswer,
    InfoAnswer,
    InspectAnswer,
    classic_body,
    create_kind,
    read_container,
    read_inspected,
    remove_kind,
)
from skep.docker.errors import engine_error, pull_kind, service_kind, start_kind
from skep.docker.registry_auth import Credentials
from skep.docker.routes import Access
from skep.http_client import MIB
from skep.model.engine import (
    Container,
    ContainerOrigin,
    EngineEvent,
    EngineInfo,
    Image,
    JoinTokens,
    Network,
    Node,
    Service,
    SwarmLabels,
    Task,
    Volume,
    platform,
)
from skep.model.errors import ConflictError, NotFoundError, RejectedError, SkepError, UnavailableError
from skep.model.json import Json, JsonObject
from skep.model.state import Role

# --- The image half of DockerEngine: listing, pulling, and moving them as tar streams.

MANIFESTS_MAX = 100


def split_reference(image: str) -> tuple[str, str]:
    """Name and tag (or digest) of a reference; `latest` where none is written, so that never all tags are meant.

    A colon before the last slash is a registry's port.
    """
    name, at, digest = image.partition("@")
    if at:
        return name, digest
    head, slash, last = image.rpartition("/")
    base, _, tag = last.partition(":")
    return head + slash + base, tag or "latest"


class ImageCalls:
    """Calls about images; streams may last as long as something moves, and are outside the limit of calls."""

    _made_for: Mapping[str, Sequence[str]] = MappingProxyType({})
    """The platforms of images whose digest was asked for last: their registry is not asked twice."""

    def __init__(self, wire: Wire) -> None:
        self._wire = wire

    async def image_ids(self) -> Mapping[str, str]:
        return decode.read_images(await self._wire.read("list images", "images/json", list[decode.ImageAnswer]))

    async def image(self, image: str) -> Image | None:
        try:
            answer = await self._wire.read(f"inspect image {image}", f"images/{quote(image)}/json", decode.ImageDetails)
        except NotFoundError:
            return None
        return decode.read_image(answer)

    async def resolve_digest(self, image: str) -> str | None:
        """With the tag kept, as docker's own client writes it: `name:tag@sha256:…`."""
        if "@" in image:
            return image
        try:
            answer = await self._manifest(image)
        except SkepError:
            return None  # whatever kept a registry from answering: the tag itself is used then
        name = f"{image}@{answer.descriptor.digest}"
        self._made_for = dict([*self._made_for.items(), (name, decode.read_platforms(answer))][-MANIFESTS_MAX:])
        return name

    async def platforms(self, image: str) -> Sequence[str]:
        """An image that came from a registry may be one of several under its name: only the registry knows them all."""
        if image in self._made_for:
            return self._made_for[image]
        with suppress(NotFoundError):
            what, path = f"inspect image {image}", f"images/{quote(image)}/json"
            held = await self._wire.read(what, path, decode.ImageDetails)
            if not decode.read_image(held).digests:
                return [one] if (one := platform(held.os, held.architecture)) else []
        try:
            return decode.read_platforms(await self._manifest(image))
        except SkepError:
            return []

    async def _manifest(self, image: str) -> decode.ManifestAnswer:
        what, auth = f"ask a registry for {image}", (await self._wire.credentials(image)).header
        return await self._wire.read(what, f"distribution/{image}/json", decode.ManifestAnswer, registry_auth=auth)

    async def fetch_image(self, image: str) -> None:
        found = await self._wire.credentials(image)
        try:
            await self._pull(image, found.header)
        except (RejectedError, UnavailableError) as error:
            if not found.complaint:
                raise
            raise type(error)(f"{error} ({found.complaint})") from error

    async def _pull(self, image: str, registry_auth: str) -> None:
        name, tag = split_reference(image)
        query = [("fromImage", name), ("tag", tag)]
        what = f"pull image {image}"
        await self._progress(Request(what, "POST", "images/create", query, None, registry_auth, pull_kind))

    async def import_image(self, image: str, tar: AsyncIterator[bytes], changes: Sequence[str]) -> str:
        name, tag = split_reference(image)
        query = [("fromSrc", "-"), ("repo", name), ("tag", tag), *(("changes", change) for change in changes)]
        id = await self._progress(Request(f"import image {image}", "POST", "images/create", query, tar))
        if not id:
            raise UnavailableError(f"could not import image {image} on {self._wire.endpoint}: no ID came back")
        return id

    async def pull_image(self, image: str, *, timeout_s: float) -> bool:
        try:
            async with asyncio.timeout(timeout_s):
                await self._pull(image, (await self._wire.credentials(image)).header)
        except TimeoutError:
            return False
        except (RejectedError, UnavailableError):
            # The engine passes on whatever its registry said; an engine that is itself away shows in this:
            await self._wire.raw("ping", "_ping")
            return False
        return True

    async def save_images(self, images: Sequence[str]) -> AsyncIterator[bytes]:
        what = f"save images {', '.join(images)}"
        query = [("names", image) for image in images]
        async with self._wire.stream(Request(what, "GET", "images/get", query)) as chunks:
            async for chunk in chunks:
                yield chunk

    async def load_images(self, tar: AsyncIterator[bytes]) -> None:
        """`quiet` off: an engine that unpacks gigabytes says that it is at work."""
        await self._progress(Request("load images", "POST", "images/load", [("quiet", "0")], tar))

    async def _progress(self, request: Request) -> str:
        """The last status of a progress stream, which answers 200 even when it fails later (semantics.md 5.3)."""
        status = ""
        async with self._wire.stream(request) as chunks:
            async for value in json_values(chunks):
                progress = msgspec.json.decode(value, type=decode.Progress)
                if progress.failure:
                    raise engine_error(0, progress.failure, request.what, self._wire.endpoint, request.meaning)
                status = progress.status or status
        return status


# --- The services of a Swarm, and their tasks: what a manager is sent, and what it tells of them.
#
# A manager of Docker 20.10 crashes, and so does each that takes its place, as soon as a service has no `Placement`
# while one of its tasks has. So a service has one from the beginning, if an empty one.

Filters = Mapping[str, Sequence[str]]

PLACEMENT = "Placement"


class _CreatedService(Struct):
    ID: str


class _Remembered(Struct, rename="pascal"):
    """A service with the spec that it had before its last update."""

    spec: dict[str, Any]
    previous_spec: dict[str, Any] | None = None


class ServiceCalls:
    """Calls that a manager answers; elsewhere they raise UnavailableError."""

    def __init__(self, wire: Wire) -> None:
        self._wire = wire

    async def services(self, filters: Filters | None = None) -> Sequence[Service]:
        answers = await self._wire.read(
            "list services", "services", list[decode_swarm.ServiceAnswer], filters_query(filters)
        )
        return [decode_swarm.read_service(answer) for answer in answers]

    async def create_service(self, spec: JsonObject) -> str:
        what, body = f"create service {spec.get('Name', '')}", placed(spec)
        auth = (await self._credentials(spec)).header
        created = await self._wire.create(
            what, "services/create", _CreatedService, body=body, registry_auth=auth, meaning=service_kind
        )
        return created.ID

    async def update_service(self, service: str, version: int, spec: JsonObject) -> None:
        """One that was made without a `Placement`, and is to have none, stays so: its tasks might restart."""
        live = await self._wire.read(
            f"read service {service}", f"services/{quote(service)}", decode_swarm.ServiceAnswer
        )
        is_placed = PLACEMENT in _template(live.spec)
        if not is_placed and _template(spec).get(PLACEMENT) and live.version.index == version:
            # If the Swarm undoes this update, it goes back to what the service was before it. No task restarts for a
            # `Placement` alone, and would for that and another login.
            await self._update(service, version, placed(live.spec), "")
            live = await self._wire.read(
                f"read service {service}", f"services/{quote(service)}", decode_swarm.ServiceAnswer
            )
            version, is_placed = live.version.index, True
        auth = (await self._credentials(spec)).header
        await self._update(service, version, placed(spec) if is_placed else spec, auth)

    async def _update(self, service: str, version: int, body: JsonObject, auth: str) -> None:
        what, path = f"update service {service}", f"services/{quote(service)}/update"
        query = [("version", str(version))]
        await self._wire.act(what, "POST", path, query, body=body, registry_auth=auth, meaning=service_kind)

    async def _credentials(self, spec: JsonObject) -> Credentials:
        """Those for its nodes to pull the image with; the Swarm keeps them with the service, as with docker's own
        `--with-registry-auth`."""
        container = _template(spec).get("ContainerSpec")
        image = container.get("Image", "") if isinstance(container, Mapping) else ""
        return await self._wire.credentials(str(image))

    async def remove_service(self, service: str) -> None:
        await self._wire.remove(f"remove service {service}", f"services/{quote(service)}")

    async def earlier_specs(self, service: str) -> Mapping[str, JsonObject]:
        what = f"read what service {service} was"
        answer = await self._wire.read(what, f"services/{quote(service)}", _Remembered)
        tasks = await self._wire.read(
            what, "tasks", list[decode_swarm.TaskAnswer], filters_query({"service": [service]})
        )
        # Tasks of one template may differ in their placement. The last one wins, so it must be one that found a node.
        tasks.sort(key=lambda task: (task.status.state == "running", bool(task.node_id), task.created_at))
        specs: list[dict[str, Any]] = [answer.spec | {"TaskTemplate": json.decode(task.spec)} for task in tasks]
        specs += [answer.previous_spec] if answer.previous_spec else []
        return {decode_swarm.read_service(decode_swarm.ServiceAnswer("", spec)).template: spec for spec in specs}

    async def tasks(self, filters: Filters) -> Sequence[Task]:
        answers = await self._wire.read("list tasks", "tasks", list[decode_swarm.TaskAnswer], filters_query(filters))
        return [decode_swarm.read_task(answer) for answer in answers]


def placed(spec: JsonObject) -> JsonObject:
    """The spec with a `Placement`, an empty one where it has none."""
    return {**spec, "TaskTemplate": {PLACEMENT: {}, **_template(spec)}}


def _template(spec: JsonObject) -> JsonObject:
    template = spec.get("TaskTemplate")
    return template if isinstance(template, Mapping) else {}


# --- The Swarm half of DockerEngine: tokens, labels, nodes, and what services refer to.

PREDEFINED_NETWORKS = ("bridge", "host")
"""Networks of each node that a Swarm has IDs of its own for."""


_ROTATE = {Role.WORKER: "rotateWorkerToken", Role.MANAGER: "rotateManagerToken"}


class _Named(Struct):
    Name: str = ""


class _Object(Struct):
    ID: str
    Spec: _Named


class _NetworkLine(Struct):
    Id: str
    Name: str


class SwarmCalls:
    """Calls that a manager answers; elsewhere they raise UnavailableError."""

    def __init__(self, wire: Wire) -> None:
        self._wire = wire

    async def join_tokens(self) -> JoinTokens:
        return decode_swarm.read_tokens(
            await self._wire.read("read the join tokens", "swarm", decode_swarm.SwarmAnswer)
        )

    async def rotate_join_tokens(self, roles: Collection[Role]) -> None:
        what = "rotate the join tokens"
        answer = await self._wire.read(what, "swarm", decode_swarm.SwarmSpecAnswer)
        parameters = [("version", str(answer.version.index)), *((_ROTATE[role], "true") for role in roles)]
        await self._wire.act(what, "POST", "swarm/update", parameters, body=answer.spec)

    async def recover_swarm(self) -> None:
        """An engine that is no manager is not asked: one in no Swarm would found another. It keeps its address, where
        nodes look for it."""
        what = "go on with the Swarm from one manager"
        swarm = (await self._wire.read(what, "info", InfoAnswer)).swarm
        if not swarm.control_available or not swarm.own_address:
            raise RejectedError(f"could not {what} on {self._wire.endpoint}: it is no manager")
        port = swarm.own_address.rpartition(":")[2]
        addresses = {"ListenAddr": f"0.0.0.0:{port}", "AdvertiseAddr": swarm.own_address}
        await self._wire.act(what, "POST", "swarm/init", body={**addresses, "ForceNewCluster": True})

    async def swarm_labels(self) -> SwarmLabels:
        return decode_swarm.read_swarm_labels(
            await self._wire.read("read the Swarm's labels", "swarm", decode_swarm.SwarmSpecAnswer)
        )

    async def update_swarm_labels(self, version: int, labels: Mapping[str, str]) -> None:
        """Reads the spec first and sends all of it back, fields that skep does not know included: what is left out
        would be reset."""
        what = "update the Swarm's labels"
        answer = await self._wire.read(what, "swarm", decode_swarm.SwarmSpecAnswer)
        if answer.version.index != version:
            raise ConflictError(
                f"could not {what}: it is at version {answer.version.index} now and was {version} when read"
            )
        body = answer.spec | {"Labels": dict(labels)}
        await self._wire.act(what, "POST", "swarm/update", [("version", str(version))], body=body)

    async def nodes(self, filters: Filters | None = None) -> Sequence[Node]:
        answers = await self._wire.read("list nodes", "nodes", list[decode_swarm.NodeAnswer], filters_query(filters))
        return [decode_swarm.read_node(answer) for answer in answers]

    async def update_node(
        self,
        node: str,
        version: int,
        *,
        availability: str | None = None,
        role: str | None = None,
        labels: Mapping[str, str] | None = None,
    ) -> None:
        """Reads the spec first, since what is left out would be erased (semantics.md N26)."""
        what = f"update node {node}"
        answer = await self._wire.read(what, f"nodes/{quote(node)}", decode_swarm.NodeSpecAnswer)
        if answer.version.index != version:
            raise ConflictError(
                f"could not {what}: it is at version {answer.version.index} now and was {version} when read"
            )
        changes: dict[str, Json] = {"Availability": availability, "Role": role, "Labels": labels}
        body = answer.spec | {name: value for name, value in changes.items() if value is not None}
        await self._wire.act(what, "POST", f"nodes/{answer.id}/update", [("version", str(version))], body=body)

    async def remove_node(self, node: str, *, force: bool) -> None:
        await self._wire.remove(f"remove node {node}", f"nodes/{quote(node)}", [("force", "1" if force else "0")])

    async def secret_ids(self) -> Mapping[str, str]:
        return {item.Spec.Name: item.ID for item in await self._wire.read("list secrets", "secrets", list[_Object])}

    async def config_ids(self) -> Mapping[str, str]:
        return {item.Spec.Name: item.ID for item in await self._wire.read("list configs", "configs", list[_Object])}

    async def network_ids(self) -> Mapping[str, str]:
        """Those that a service can be on. The listing of a node has its own networks too, under names that may be the
        same, and leaves out what the Swarm calls its predefined ones."""
        answers = await self._wire.read(
            "list networks", "networks", list[_NetworkLine], filters_query({"scope": ["swarm"]})
        )
        predefined = await asyncio.gather(*map(self._predefined_network, PREDEFINED_NETWORKS))
        return {network.Name: network.Id for network in (*predefined, *answers) if network is not None}

    async def _predefined_network(self, name: str) -> _NetworkLine | None:
        try:
            return await self._wire.read(f"read network {name}", f"networks/{name}", _NetworkLine, [("scope", "swarm")])
        except NotFoundError:
            return None


# --- Docker Engines: ports.Engine and ports.Engines over the Engine API.

WORK_TIMEOUT_S = 600.0
"""For work that goes on when nobody waits: a stop with a grace that is not known here, and a creation by a classic
Swarm manager, which pulls the image first. What became of it is looked at later."""
LOG_BYTES_MAX = 32 * MIB
"""Of some lines, each as long as a program likes."""
REMOVAL_POLL_S = 0.1
"""How often a removal that another client began is looked at."""
REMOVAL_POLLS_MAX = 600
"""A minute: killing a machine of many containers takes some seconds."""


class _Created(Struct):
    Id: str


class _ImageConfig(Struct):
    Config: dict[str, Any] | None = None


class DockerEngine(ServiceCalls, SwarmCalls, ImageCalls):
    """One Docker Engine; closed by its owner. Made by DockerEngines, or by hand for a single one."""

    def __init__(
        self, endpoint: str, parallel: int = 0, read_timeout_s: float = READ_TIMEOUT_S, access: Access = NO_ACCESS
    ) -> None:
        """`parallel` calls at once; 0 is two for each core. InvalidError for an endpoint that is not spoken."""
        self._wire = Wire(endpoint, parallel, read_timeout_s, access)

    @property
    def endpoint(self) -> str:
        return self._wire.endpoint

    async def close(self) -> None:
        await self._wire.close()

    async def info(self) -> EngineInfo:
        answer = await self._wire.read("read its state", "info", decode.InfoAnswer)
        return decode.read_info(answer, await self._wire.version())

    async def events(self, filters: Mapping[str, Sequence[str]]) -> AsyncIterator[EngineEvent]:
        """`since` closes the gap in which the engine has answered and not yet subscribed.

        A classic Swarm manager takes no filters (semantics.md 5.4): here they are applied.
        """
        what = "follow events"
        query = [("since", f"{time.time():.9f}"), *filters_query(filters)]
        async with self._wire.stream(Request(what, "GET", "events", query), silence_s=None) as chunks:
            yield EngineEvent("skep", "subscribed", "", {})
            async for value in json_values(chunks):
                event = decode.read_event(value)
                if not self._wire.classic or decode.is_wanted(event, filters):
                    yield event
        raise UnavailableError(f"could not {what} on {self.endpoint}: the stream ended")

    async def containers(self, labels: Mapping[str, str]) -> Sequence[Container]:
        query = [("all", "1"), *_label_filters(labels)]
        answers = await self._wire.read("list containers", "containers/json", list[ContainerAnswer], query)
        return [read_container(answer) for answer in answers]

    async def container(self, container: str) -> Container | None:
        """The engine also takes the beginning of an ID: what it finds by that is not what was asked for."""
        path = f"containers/{quote(container)}/json"
        try:
            found = read_inspected(await self._wire.read(f"inspect {container}", path, InspectAnswer))
        except NotFoundError:
            return None
        return found if container in (found.id, found.name) else None

    async def container_origin(self, container: str) -> ContainerOrigin | None:
        """The image's own settings count as they are now: an image of an ID never changes."""
        path = f"containers/{quote(container)}/json"
        try:
            made = await self._wire.read(f"inspect {container}", path, dict[str, Any])
            image = await self._wire.read(
                f"inspect the image of {container}", f"images/{made['Image']}/json", _ImageConfig
            )
        except NotFoundError:
            return None
        return ContainerOrigin(made, image.Config or {})

    async def rename_container(self, container: str, name: str) -> None:
        path = f"containers/{quote(container)}/rename"
        await self._wire.act(f"rename container {container}", "POST", path, [("name", name)])

    async def create_container(self, name: str, body: JsonObject) -> str:
        what, query = f"create container {name}", [("name", name)]
        if await self._wire.is_classic():
            return await self._create_somewhere(what, query, body)
        return (await self._wire.create(what, "containers/create", _Created, query, body=body)).Id

    async def _create_somewhere(self, what: str, query: Query, body: JsonObject) -> str:
        """A classic Swarm manager chooses the engine, and pulls what is missing there before it answers."""
        created = await self._wire.create(
            what,
            "containers/create",
            _Created,
            query,
            body=classic_body(body),
            timeout_s=WORK_TIMEOUT_S,
            registry_auth=(await self._wire.credentials(str(body["Image"]))).header,
            meaning=create_kind,
        )
        return created.Id

    async def start_container(self, container: str) -> None:
        path = f"containers/{quote(container)}/start"
        await self._wire.act(f"start container {container}", "POST", path, meaning=start_kind)

    async def stop_container(self, container: str, grace_s: int | None) -> None:
        """None for `grace_s` is the container's own."""
        what, path = f"stop container {container}", f"containers/{quote(container)}/stop"
        timeout_s = WORK_TIMEOUT_S if grace_s is None else grace_s + ACT_TIMEOUT_S
        query = [] if grace_s is None else [("t", str(grace_s))]
        with suppress(NotFoundError):
            await self._wire.act(what, "POST", path, query, timeout_s=timeout_s, lane=Lane.WAIT)

    async def remove_container(self, container: str) -> None:
        """A removal that is already under way is waited for (semantics.md W29)."""
        what = f"remove container {container}"
        for _ in range(REMOVAL_POLLS_MAX):
            if await self._removed(what, container):
                return
            await asyncio.sleep(REMOVAL_POLL_S)
        raise UnavailableError(f"could not {what} on {self.endpoint}: its removal does not end")

    async def _removed(self, what: str, container: str) -> bool:
        try:
            query = [("force", "1"), ("v", "1")]
            await self._wire.remove(what, f"containers/{quote(container)}", query, meaning=remove_kind)
        except ConflictError:
            return False
        return True

    async def container_logs(self, container: str, tail: int) -> str:
        what, path = f"read the log of {container}", f"containers/{quote(container)}/logs"
        query = [("stdout", "1"), ("stderr", "1"), ("tail", str(tail))]
        return decode.log_text(await self._wire.raw(what, path, query, LOG_BYTES_MAX))

    async def create_volume(self, name: str, labels: Mapping[str, str]) -> None:
        body: JsonObject = {"Name": name, "Labels": dict(labels)}
        await self._wire.act(f"create volume {name}", "POST", "volumes/create", body=body)

    async def volumes(self, labels: Mapping[str, str]) -> Sequence[Volume]:
        answer = await self._wire.read("list volumes", "volumes", decode.VolumesAnswer, _label_filters(labels))
        return [decode.read_volume(volume) for volume in answer.volumes or []]

    async def remove_volume(self, name: str) -> None:
        await self._wire.remove(f"remove volume {name}", f"volumes/{quote(name)}")

    async def networks(self) -> Sequence[Network]:
        """The list leaves out who is on a network: those of this engine alone are asked one by one."""
        answers = await self._wire.read("list networks", "networks", list[decode.NetworkAnswer])
        whole = await asyncio.gather(*(self._with_addresses(answer) for answer in answers))
        return [decode.read_network(answer) for answer in whole if answer is not None]

    async def _with_addresses(self, answer: decode.NetworkAnswer) -> decode.NetworkAnswer | None:
        """None for one that went away in the meantime."""
        if answer.scope != "local" or answer.driver in ("host", "null"):
            return answer
        try:
            return await self._wire.read(
                f"inspect network {answer.name}", f"networks/{answer.id}", decode.NetworkAnswer
            )
        except NotFoundError:
            return None

    async def create_network(self, body: JsonObject) -> str:
        what = f"create network {body.get('Name', '')}"
        return (await self._wire.create(what, "networks/create", _Created, body={"CheckDuplicate": True, **body})).Id

    async def remove_network(self, network: str) -> None:
        await self._wire.remove(f"remove network {network}", f"networks/{quote(network)}")


def _label_filters(labels: Mapping[str, str]) -> list[tuple[str, str]]:
    """An empty value matches any."""
    wanted = [f"{name}={value}" if value else name for name, value in labels.items()]
    return filters_query({"label": wanted} if wanted else {})


class DockerEngines:
    """Engines by endpoint, one connection pool each. Closed by its owner."""

    def __init__(self, parallel: int = 0, read_timeout_s: float = READ_TIMEOUT_S, access: Access = NO_ACCESS) -> None:
        """For each engine: calls at once (0 is two for each core), and how long a question may take; for all of
        them, what it takes to reach them."""
        self._parallel, self._read_timeout_s, self._access = parallel, read_timeout_s, access
        self._engines: dict[str, DockerEngine] = {}

    def engine(self, endpoint: str) -> DockerEngine:
        """InvalidError for a scheme that is not spoken."""
        if endpoint not in self._engines:
            self._engines[endpoint] = DockerEngine(endpoint, self._parallel, self._read_timeout_s, self._access)
        return self._engines[endpoint]

    async def close(self) -> None:
        engines, self._engines = self._engines, {}
        for engine in engines.values():
            await engine.close()
