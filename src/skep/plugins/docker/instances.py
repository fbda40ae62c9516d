"""Instance plugin `docker`: creates machines as containers that run a Docker Engine, and finds them by label."""

import asyncio
import shutil
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from ipaddress import IPv4Network
from pathlib import Path

from skep.model.docker.engine import Container
from skep.model.docker.images import alias, is_id, normal
from skep.model.errors import ConflictError, InvalidError, NotFoundError, RejectedError, UnavailableError
from skep.model.json import RawJson
from skep.model.machine import InstanceDescription, InstanceSpec
from skep.model.state import Life
from skep.plugins.docker.containers import POLL_S, Containers, EngineEndpoints
from skep.plugins.docker.machine import (
    CONTROLLER_LABEL,
    HOME_TAG,
    RECORD_LABEL,
    Folder,
    Machine,
    Wanted,
    WantedNetwork,
    hostname_of,
    machine_of,
    name_of,
    wanted,
)
from skep.plugins.docker.networks import ROUTES_FILE, Networks, Route, as_address, check_address, clash, read_routes
from skep.plugins.registry import GROUP_TAG, REQUEST_TAG
from skep.ports import Clock, Engine, Engines

# --- Copying images from the host to machines

DONOR_S = 10.0
"""How long a machine may take to say whether it has a build, an image that is named by its ID."""


def outdated(wanted: Sequence[str], host: Mapping[str, str], machine: Mapping[str, str]) -> list[str]:
    """Return the host's images that are missing or different on the machine."""
    names = {image: normal(image) for image in wanted}
    return [image for image, name in names.items() if name in host and machine.get(name) != host[name]]


def _absent(images: Sequence[str], host: Mapping[str, str]) -> list[str]:
    return [image for image in images if normal(image) not in host]


async def _image_ids(engine: Engine, images: Sequence[str]) -> Mapping[str, str]:
    """Return the engine's image IDs by tag. IDs among `images` map to themselves, if the engine has them."""
    builds = {image: image for image in images if is_id(image) and await engine.image(image)}
    return {**await engine.image_ids(), **builds}


# --- Plugin

INIT_WAIT_S = 60.0
"""How long provision waits for Init, so that it returns a working machine. A join takes under 1 s."""
ADDRESS_ATTEMPTS = 5
"""How many addresses to try. Another container can take an address between the check and the start."""
RECONNECT_S = 1.0
LISTED_S = 0.3
"""Delay before forwarding an event. Docker Engine 20.10 reports an exit a few milliseconds before its list shows it.

Without the delay, the exit would be missed until the next resync.
"""
EVENTS: Mapping[str, Sequence[str]] = {
    "type": ["container"],
    "event": ["start", "die", "destroy", "pause", "unpause"],
}
LISTED_LATE = frozenset({"die", "pause", "unpause"})
LOST_POLL_S = 1.0
"""How often to check that a machine still exists while its Init runs."""


def host_routes() -> Sequence[Route]:
    """Read this host's current routes."""
    return read_routes(Path(ROUTES_FILE).read_text())


class DockerInstances:
    """Creates machines as containers on the host's engine, and copies images into them.

    Implements InstancePlugin, Bootable, Startable, Reachable, HoldsImages, Watchable, ChecksLogicalIds, HoldsAddresses
    and ChecksGroupConflicts of ports.py.

    `engine` is the host's engine. `node_image` returns the default machine image, building it if needed.
    Machine folders are in `state_dir`/m. Subnets must not overlap the host's `routes`. `lenient` ignores unknown
    properties, as InfraKit does. `cgroup_version` saves a GET /info, which Engine 20.10 blocks for 10 s while its
    look-up of a registry gets no answer.
    """

    def __init__(
        self,
        engine: Engine,
        engines: Engines,
        controller: str,
        state_dir: Path,
        node_image: Callable[[], Awaitable[str]],
        clock: Clock,
        routes: Callable[[], Sequence[Route]] = host_routes,
        *,
        lenient: bool = False,
        cgroup_version: str = "",
    ) -> None:
        self._lenient = lenient
        self._engine = engine
        self._controller = controller
        self._state_dir = state_dir
        self._node_image = node_image
        self._clock = clock
        self._networks = Networks(engine, controller, routes)
        self._endpoints = EngineEndpoints(engine, engines, state_dir, clock)
        self._containers = Containers(engine, engines, controller, state_dir, clock, self._endpoints, cgroup_version)
        self._booting: set[str] = set()
        self._loaded: dict[tuple[str, str], tuple[str, str]] = {}
        """For each machine and image, the IDs on the host and on the machine after the last copy."""
        self._aliases: set[str] = set()
        self._scripts: dict[str, str] = {}
        """Init scripts of machines that have not run theirs yet, to keep their secrets out of errors."""

    async def stays_on_host(self) -> bool:
        return True

    async def validate(self, properties: RawJson) -> None:
        if faults := await self._networks.faults(self._wanted(properties).network):
            raise InvalidError(faults)

    async def check_ids(self, properties: RawJson, logical_ids: Sequence[str]) -> None:
        if faults := await self._networks.misplaced(self._wanted(properties).network, logical_ids):
            raise InvalidError(faults)

    async def addresses(self, properties: RawJson) -> Mapping[str, str]:
        network = self._wanted(properties).network.name
        machines = (await self._machines()).values()
        return {m.address: m.tags[GROUP_TAG] for m in machines if m.network == network and GROUP_TAG in m.tags}

    def clash(self, properties: RawJson, other: RawJson) -> str:
        return clash(self._wanted(properties).network, self._wanted(other).network)

    def _wanted(self, properties: RawJson) -> Wanted:
        return wanted(properties, default_network=f"skep-{self._controller}", lenient=self._lenient)

    async def boot(self, spec: InstanceSpec) -> str:
        name = name_of(self._controller, spec.tags.get(REQUEST_TAG) or uuid.uuid4().hex)
        self._booting.add(name)
        try:
            if machine := (await self._machines()).get(name):
                await self._revive(machine)
            else:
                await self._create(name, spec)
        finally:
            self._booting.discard(name)
        return name

    async def _revive(self, machine: Machine) -> None:
        """Recreate the missing parts of a recorded machine, and start it."""
        async with self._networks.lock:
            await self._networks.ensure(WantedNetwork(machine.network, IPv4Network(machine.subnet)))
        await self._containers.run(machine)
        if machine.name not in await self._machines():
            # The engine created an empty volume instead, without the labels that identify the machine.
            await self._remove(machine)
            raise NotFoundError(f"the disk of machine {machine.name} was removed while it was being started")

    async def _create(self, name: str, spec: InstanceSpec) -> None:
        """Create a machine. If its address is taken, try the next, unless the logical ID fixes the address."""
        tried: set[str] = set()
        while True:
            machine = await self._record(name, spec, tried)
            try:
                await self._containers.run(machine)
            except (ConflictError, RejectedError, NotFoundError) as error:
                await self._remove(machine)
                tried.add(machine.address)
                is_final = machine.address == spec.logical_id or len(tried) == ADDRESS_ATTEMPTS
                if is_final or not isinstance(error, ConflictError):
                    raise
            else:
                return

    async def _record(self, name: str, spec: InstanceSpec, tried: set[str]) -> Machine:
        """Record the machine in the labels of a new volume, before its container and folder exist."""
        await self._clear_folders()
        wanted = self._wanted(spec.properties)
        image = wanted.image or await self._node_image()
        own = as_address(spec.logical_id)
        async with self._networks.lock:
            subnet = await self._networks.ensure(wanted.network)
            if own is not None:
                check_address(own, subnet)
            address = str(own or await self._networks.address(wanted.network.name, subnet, name, tried))
            machine = Machine(
                name=name,
                hostname=hostname_of(spec, name, logical_is_address=own is not None),
                image=image,
                network=wanted.network.name,
                subnet=str(subnet),
                address=address,
                memory=wanted.memory,
                cpus=wanted.cpus,
                logical_id=spec.logical_id,
                tags={**spec.tags, HOME_TAG: str(self._state_dir)},
            )
            await self._engine.create_volume(name, machine.labels(self._controller))
        return machine

    async def _clear_folders(self) -> None:
        """Remove the folders of machines whose volumes were removed outside skep.

        Folders are listed first. A machine is recorded before it gets a folder, so new machines are safe.
        """
        folders = Folder.all(self._state_dir)
        kept = {self._folder(name) for name in await self._machines()}
        for folder in folders - kept:
            folder.remove()

    async def other_state_dirs(self) -> tuple[str, ...]:
        """Return the other state directories that own machines under this controller name."""
        homes = {machine.tags.get(HOME_TAG, "") for machine in (await self._machines()).values()}
        return tuple(sorted(homes - {"", str(self._state_dir)}))

    async def _machines(self) -> dict[str, Machine]:
        """Return all recorded machines by name."""
        volumes = await self._engine.volumes({CONTROLLER_LABEL: self._controller, RECORD_LABEL: ""})
        records = [machine_of(volume.labels) for volume in volumes]
        return {machine.name: machine for machine in records if machine}

    async def provision(self, spec: InstanceSpec) -> str:
        name = await self.boot(spec)
        folder = self._folder(name)
        if dict(spec.tags) != (await self._machines())[name].tags:
            folder.write_tags(spec.tags)
        if not folder.is_done:
            self._scripts[name] = spec.init
            folder.write_init(spec.init)
            await self._await_init(name, folder)
        return name

    async def _await_init(self, name: str, folder: Folder) -> None:
        """Wait up to INIT_WAIT_S for Init. Raise RejectedError if it fails; the next provision reruns it."""
        deadline_s = self._clock.monotonic_s() + INIT_WAIT_S
        check_at_s = self._clock.monotonic_s() + LOST_POLL_S
        while self._clock.monotonic_s() < deadline_s:
            if self._clock.monotonic_s() >= check_at_s:
                if name not in await self._machines():
                    raise UnavailableError(f"machine {name} and its disk were removed while Init was running")
                check_at_s = self._clock.monotonic_s() + LOST_POLL_S
            if folder.is_done:
                folder.forget_init()
                self._scripts.pop(name, None)
                return
            if failure := folder.failure(self._scripts.get(name)):
                raise RejectedError(f"machine {name}: {failure}")
            await self._clock.sleep(POLL_S)

    async def start(self, instance: str) -> None:
        """Start a machine. A removed container is recreated from the record on the volume."""
        machine = (await self._machines()).get(instance)
        if machine is None:
            raise NotFoundError(f"could not start machine {instance}: neither the machine nor its disk exists")
        await self._revive(machine)

    async def destroy(self, instance: str) -> None:
        if machine := (await self._machines()).get(instance):
            await self._remove(machine)

    async def _remove(self, machine: Machine) -> None:
        """Remove the machine, its network if now unused, and its volume.

        The volume holds the record and goes last, so that an interrupted removal can be resumed.
        """
        self._scripts.pop(machine.name, None)
        if await self._containers.find(machine.name):
            await self._engine.remove_container(machine.name)
        self._folder(machine.name).remove()
        async with self._networks.lock:
            await self._networks.remove_unused(machine.network, but_for=machine.name)
            await self._engine.remove_volume(machine.name)

    async def remove_everything(self) -> tuple[str, ...]:
        """Remove all machine folders and everything with this controller's label, including workloads on this engine.

        Return `container NAME`, `volume NAME` or `network NAME` for each removal.
        """
        ours = {CONTROLLER_LABEL: self._controller}
        containers = await self._engine.containers(ours)
        volumes = await self._engine.volumes(ours)
        await asyncio.gather(*(self._engine.remove_container(container.id) for container in containers))
        await asyncio.gather(*(self._engine.remove_volume(volume.name) for volume in volumes))
        networks = await self._networks.remove_all()
        await asyncio.to_thread(shutil.rmtree, self._state_dir / "m", ignore_errors=True)
        return (
            *(f"container {container.name}" for container in containers),
            *(f"volume {volume.name}" for volume in volumes),
            *(f"network {network}" for network in networks),
        )

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        machines = await self._machines()
        containers = await self._containers.all()
        await self._endpoints.look(containers, self._booting)
        described = [self._description(machine, containers.get(name)) for name, machine in machines.items()]
        return [item for item in described if tags.items() <= item.tags.items()]

    def _description(self, machine: Machine, container: Container | None) -> InstanceDescription:
        folder = self._folder(machine.name)
        state = container.state if container else ""
        # Without the folder, the result of Init is unknown. Assume success and let the flavor judge the health.
        done = folder.is_done or self._endpoints.is_detached(machine.name, container)
        life = life_of(state, booting=machine.name in self._booting, done=done)
        tags = machine.tags | dict(folder.tags())
        if life is Life.PENDING and state != "paused":
            detail = folder.failure(self._scripts.get(machine.name))
        else:
            detail = _stopped_detail(container)
        return InstanceDescription(
            id=machine.name,
            logical_id=machine.logical_id,
            tags={name: value for name, value in tags.items() if name != HOME_TAG},
            life=life,
            created_s=container.created_s if container else 0.0,
            detail=detail,
        )

    def _folder(self, name: str) -> Folder:
        return Folder.of(self._state_dir, name)

    async def endpoint(self, instance: str) -> str | None:
        return self._endpoints.url(instance) if self._folder(instance).path.is_dir() else None

    async def outdated_images(self, instance: str, images: Sequence[str]) -> Sequence[str]:
        host = await _image_ids(self._engine, images)
        held = await _image_ids(self._endpoints.inner(instance), images)
        stale = [*self._stale(instance, images, host, held), *await self._donors(images, {**host, **held})]
        return [
            image for image in images if image in stale or (normal(image) in host and self._lacks_alias(image, held))
        ]

    async def _donors(self, images: Sequence[str], known: Mapping[str, str]) -> dict[str, Engine]:
        """Find a machine to copy from, for each image ID that is not `known`. Returns their engines by ID.

        The host may lack such an ID, because another image store uses other IDs.
        """
        builds = [image for image in images if is_id(image) and image not in known]
        containers = await self._containers.all() if builds else {}
        donors: dict[str, Engine] = {}

        async def ask(engine: Engine) -> None:
            with suppress(UnavailableError, TimeoutError):  # if no machine has the build, its replicas report that
                async with asyncio.timeout(DONOR_S):
                    donors.update({build: engine for build in builds if await engine.image(build)})

        running = [name for name, container in containers.items() if container.state == "running"]
        await asyncio.gather(*(ask(self._endpoints.inner(name)) for name in running))
        return donors

    def _lacks_alias(self, image: str, held: Mapping[str, str]) -> bool:
        """Whether a machine with the images `held` still needs this image's alias, a name that no registry is asked
        for.

        Once any machine has an image's alias, all need it. Until then, those of skep 0.1.0 are left alone.
        """
        name = alias(image)
        if name in held:
            self._aliases.add(name)
        return name in self._aliases and held.get(name) != held.get(normal(image))

    def _stale(
        self, instance: str, images: Sequence[str], host: Mapping[str, str], held: Mapping[str, str]
    ) -> list[str]:
        """Return the images that differ from the host's, unless their IDs are those that the last copy left."""
        different = outdated(images, host, held)
        return [image for image in different if self._loaded.get((instance, image)) != _ids(image, host, held)]

    async def absent_images(self, images: Sequence[str]) -> Sequence[str]:
        return _absent(images, await _image_ids(self._engine, images))

    async def load_images(self, instance: str, images: Sequence[str]) -> None:
        host = await _image_ids(self._engine, images)
        donors = await self._donors(images, host)
        if absent := _absent([image for image in images if image not in donors], host):
            raise RejectedError(f"this host's engine has no image {', '.join(absent)}: pull or build it there first")
        inner = self._endpoints.inner(instance)
        for build, donor in donors.items():
            await inner.load_images(donor.save_images([build]))
        if stale := self._stale(instance, images, host, await _image_ids(inner, images)):
            await inner.load_images(self._engine.save_images([normal(image) for image in stale]))
        for image in filter(alias, images):
            await inner.tag_image(normal(image), alias(image))
            self._aliases.add(alias(image))
        held = await _image_ids(inner, images)
        # Different image stores give one image different IDs. Remember the pair as equal.
        self._loaded.update({(instance, image): _ids(image, host, held) for image in images})

    async def changes(self) -> AsyncIterator[str]:
        filters = {**EVENTS, "label": [f"{CONTROLLER_LABEL}={self._controller}", RECORD_LABEL]}
        while True:
            try:
                async for event in self._engine.events(filters):
                    if event.action in LISTED_LATE:
                        await self._clock.sleep(LISTED_S)
                    yield event.attributes.get(GROUP_TAG, "")
            except UnavailableError:
                await self._clock.sleep(RECONNECT_S)


def life_of(state: str, *, booting: bool, done: bool) -> Life:
    """Map a container's state (empty if it is missing) and the boot progress to a machine's life."""
    if state == "running":
        return Life.RUNNING if done else Life.PENDING
    if booting or state in ("paused", "restarting", "removing"):
        return Life.PENDING
    return Life.STOPPED


def _stopped_detail(container: Container | None) -> str:
    if container is None:
        return "its container was removed; its disk still exists"
    if container.state == "paused":
        return f"its container is paused: docker unpause {container.name}"
    return "" if container.state == "running" else container.status


def _ids(image: str, host: Mapping[str, str], held: Mapping[str, str]) -> tuple[str, str]:
    return host.get(normal(image), ""), held.get(normal(image), "")
