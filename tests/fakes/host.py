"""One simulated engine: what it runs and holds. Its disk outlives a stop, what runs does not."""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from skep.model.disks.cleaning import HeldImage
from skep.model.docker.engine import Container, EngineEvent, Network, Volume
from skep.model.json import JsonObject
from tests.fakes.kernel import Kernel

if TYPE_CHECKING:
    from tests.fakes.swarm import SimSwarm


HEALTH_S = 1.0
"""Until the first check of a container's health has succeeded."""

Ports = tuple[tuple[int, int, str], ...]


@dataclass
class FakeContainer:
    shown: Container
    body: JsonObject
    stop_code: int = 143
    out_of_memory: bool = False
    connected: dict[str, JsonObject] = field(default_factory=dict)

    def run(self, ports: Ports = ()) -> None:
        health = "starting" if self.checked else ""
        self.shown = replace(self.shown, state="running", status="Up", health=health, exit_code=None, ports=ports)

    def end(self, exit_code: int) -> None:
        status = f"Exited ({exit_code})"
        self.shown = replace(self.shown, state="exited", status=status, health="", exit_code=exit_code, ports=())

    def turn(self, state: str) -> None:
        """Whatever it was before, as somebody else's act would leave it."""
        if state == "running":
            self.run()
        elif state == "exited":
            self.end(143)
        else:
            self.shown = replace(self.shown, state=state, status=state, health="", ports=())

    @property
    def checked(self) -> bool:
        """Whether its own body asks for a health check."""
        check = self.body.get("Healthcheck")
        test = check.get("Test") if isinstance(check, Mapping) else None
        return isinstance(test, list) and bool(test) and test[0] != "NONE"


@dataclass
class Host:
    """An engine on a machine, or one that stands alone.

    labels: the engine labels that are in effect; written_labels: those in its file, in effect after a reload.
    cut_until_s: nobody but the Swarm reaches it until then. sick: it runs and answers nobody.
    made_for: the platforms of images, where somebody knows them. image_volumes: the paths of their `VOLUME`s.
    builds: the digests, ages and sizes of images, by ID. An untagged image is in `images` under its ID.
    """

    name: str
    address: str
    kernel: Kernel
    running: bool = False
    sick: bool = False
    cut_until_s: float = 0.0
    labels: dict[str, str] = field(default_factory=dict)
    written_labels: dict[str, str] = field(default_factory=dict)
    images: dict[str, str] = field(default_factory=dict)
    builds: dict[str, HeldImage] = field(default_factory=dict)
    lost_layers: set[str] = field(default_factory=set, kw_only=True)
    """It has these layers unpacked but without their blobs, as can happen in the containerd store."""
    confirms_layers: bool = field(default=True, kw_only=True)
    has_python: bool = field(default=True, kw_only=True)
    build_cache_bytes: int = 0
    volume_bytes: dict[str, int] = field(default_factory=dict)
    data_path: str = ""
    image_volumes: dict[str, tuple[str, ...]] = field(default_factory=dict)
    made_for: dict[str, tuple[str, ...]] = field(default_factory=dict)
    containers: dict[str, FakeContainer] = field(default_factory=dict)
    volumes: dict[str, Volume] = field(default_factory=dict)
    writable: dict[str, Volume] = field(default_factory=dict)
    """The volumes that were created with mode 0777."""
    contents: dict[str, bytes] = field(default_factory=dict)
    started_s: float = 0.0
    exits_cleanly: bool = field(default=False, kw_only=True)
    """Its tasks exit with code 0 when it halts, as many do on SIGTERM."""
    networks: dict[str, Network] = field(default_factory=dict)
    swarm: "SimSwarm | None" = None
    node_id: str = ""
    swarm_state: str = "inactive"
    has_lost_overlays: bool = False
    listeners: list[asyncio.Queue[EngineEvent | None]] = field(default_factory=list)

    @property
    def alive(self) -> bool:
        """Whether the rest of the Swarm hears of it."""
        return self.running and not self.sick

    def answers(self) -> bool:
        """Whether a client gets an answer."""
        return self.alive and self.kernel.now_s() >= self.cut_until_s

    def held_images(self) -> list[HeldImage]:
        return [
            replace(
                self.builds.get(id, HeldImage(id)),
                tags=tuple(sorted(name for name, its in self.images.items() if its == id != name)),
            )
            for id in dict.fromkeys(self.images.values())
        ]

    def emit(self, type: str, action: str, id: str, **attributes: str) -> None:
        for listener in self.listeners:
            listener.put_nowait(EngineEvent(type, action, id, attributes))

    def started(self, container: FakeContainer) -> None:
        """A container has been started: checks of its health succeed."""
        if container.checked:
            self.kernel.later(HEALTH_S, self._well, container)

    def _well(self, container: FakeContainer) -> None:
        if container.shown.state == "running":
            container.shown = replace(container.shown, health="healthy")

    def boot(self, *, first: bool = False) -> None:
        """The `first` boot may come before the event loop, and with it the clock, has started."""
        if self.running:
            return
        self.running, self.started_s = True, 0.0 if first else self.kernel.clock.wall_s()
        self.sick = False
        self.labels = dict(self.written_labels)
        self._contact(restarted=True)

    def halt(self) -> None:
        """Everything that runs ends; streams break."""
        if not self.running:
            return
        self.running = False
        for container in self.containers.values():
            if container.shown.state == "running":
                container.end(137)
        for listener in self.listeners:
            listener.put_nowait(None)
        self._contact()

    def leave(self) -> None:
        """`docker swarm leave --force`: its node stays behind, and is down from now on."""
        node = self.swarm.nodes.get(self.node_id) if self.swarm else None
        if self.swarm and node:
            node.host = replace(self, running=False, listeners=[])
            self.swarm.contact(node.id, restarted=False)
        self.swarm, self.node_id, self.swarm_state = None, "", "inactive"

    def sicken(self, sick: bool) -> None:
        """A sick engine runs its containers on and answers neither clients nor the Swarm."""
        self.sick = sick
        self._contact()

    def _contact(self, *, restarted: bool = False) -> None:
        if self.swarm is not None:
            self.swarm.contact(self.node_id, restarted=restarted)
