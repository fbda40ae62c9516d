"""Passes the anonymous volumes of a stack's service on a plain Engine from each container to its replacement.

Here a *set* is the anonymous volumes of one replica, and has a number.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from skep.model.docker.engine import Container
from skep.model.errors import NotFoundError, NotReadyError
from skep.model.json import JsonObject, value_at
from skep.model.stack import NAMESPACE_LABEL
from skep.model.state import Life
from skep.planner.render import anonymous_volumes
from skep.planner.render.anonymous_volumes import OWNER_LABEL, KeptVolume, read_kept, set_of
from skep.planner.render.container_spec import SLOT_LABEL, life_of
from skep.planner.render.service_spec import CONTROLLER_LABEL, WORKLOAD_LABEL
from skep.ports import Engine


class KeptVolumes:
    """The anonymous volumes of one workload. No two containers that may run ever get the same ones."""

    def __init__(self, workload: str) -> None:
        self._workload = workload
        self._lock = asyncio.Lock()
        self._released = 0
        """The set of the running container that was removed last. After a scale-down, lower sets may be older."""

    @asynccontextmanager
    async def mounted(self, engine: Engine, body: JsonObject, size: int) -> AsyncIterator[JsonObject]:
        """Add a free set to the body, for a block that creates the container. `size` is the wanted count.

        Raises NotFoundError if the image is missing, and NotReadyError until a predecessor has stopped.
        """
        if (image := await engine.image(str(body["Image"]))) is None:
            raise NotFoundError(f"{engine.endpoint} does not have image {body['Image']}")
        if not (targets := anonymous_volumes.targets(body, image.volumes)):
            yield body
            return
        async with self._lock:
            containers = await engine.containers({WORKLOAD_LABEL: self._workload})
            kept = await self._record(engine, containers)
            number = self._choose(body, containers, kept, size)
            names = {one.target: one.name for one in kept if one.number == number and one.target in targets}
            for target in (one for one in targets if one not in names):
                volume = anonymous_volumes.new_volume(self._workload, number, target)
                await _create(engine, volume, str(value_at(body, "Labels", NAMESPACE_LABEL)))
                names[target] = volume.name
            yield anonymous_volumes.with_volumes(body, names)

    def _choose(self, body: JsonObject, containers: Sequence[Container], kept: Sequence[KeptVolume], size: int) -> int:
        """Return the number of a free set, preferably that of the replica's last container."""

        def shares(container: Container, label: str) -> bool:
            return container.labels.get(label) == value_at(body, "Labels", label)

        holders = [one for one in containers if life_of(one) is not Life.DEAD and set_of(one, kept)]
        if sum(shares(one, CONTROLLER_LABEL) for one in holders) >= max(1, size):
            raise NotReadyError(f"waiting for {holders[0].name} to stop and release its anonymous volumes")
        newest_first = sorted(containers, key=lambda one: -one.created_s)
        preferred = [*(set_of(one, kept) for one in newest_first if shares(one, SLOT_LABEL)), self._released]
        return anonymous_volumes.choose_set(kept, {set_of(one, kept) for one in holders}, preferred)

    async def release(self, engine: Engine, container: Container) -> None:
        """Make sure that the volumes of a container are found again after its removal."""
        if anonymous_volumes.are_used([container]):
            async with self._lock:
                kept = await self._record(engine, await engine.containers({WORKLOAD_LABEL: self._workload}))
                if life_of(container) is not Life.DEAD:
                    self._released = set_of(container, kept)

    async def _record(self, engine: Engine, containers: Sequence[Container]) -> list[KeptVolume]:
        """Return all sets, after linking the volumes that Docker named. Those of the newest containers come first."""
        kept = read_kept(await engine.volumes({OWNER_LABEL: self._workload}))
        slots = {one.labels.get(SLOT_LABEL) for one in containers if set_of(one, kept)}
        for container in sorted(containers, key=lambda one: (life_of(one) is Life.DEAD, -one.created_s)):
            slot = container.labels.get(SLOT_LABEL)
            if slot in slots and life_of(container) is Life.DEAD and not set_of(container, kept):
                continue  # its replacement has other volumes
            slots.add(slot)
            for volume in anonymous_volumes.unknown_volumes(self._workload, container, kept):
                await _create(engine, volume, container.labels.get(NAMESPACE_LABEL, ""))
                kept.append(volume)
        return kept


async def _create(engine: Engine, volume: KeptVolume, stack: str) -> None:
    await engine.create_volume(volume.record, {**volume.labels, NAMESPACE_LABEL: stack})


async def describe_kept(engine: Engine, stack: str) -> list[str]:
    """A line for each anonymous volume of a stack: its name, its service and its path."""
    kept = read_kept(await engine.volumes({NAMESPACE_LABEL: stack, OWNER_LABEL: ""}))
    for container in await engine.containers({NAMESPACE_LABEL: stack, WORKLOAD_LABEL: ""}):
        kept += anonymous_volumes.unknown_volumes(container.labels[WORKLOAD_LABEL], container, kept)
    return [f"keeps anonymous volume {one.name} ({one.target} of {one.workload})" for one in kept]
