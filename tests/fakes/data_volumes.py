"""The data volumes of a simulated engine."""

from collections.abc import Mapping, Sequence

from skep.model.docker.engine import DataVolume, Volume
from skep.model.errors import ConflictError, NotFoundError
from skep.model.json import list_at, value_at
from tests.fakes.engine_calls import Calls
from tests.fakes.host import Host


class FakeDataVolumes(Calls):
    """Implements ports.DataVolumes."""

    async def list(self) -> Sequence[DataVolume]:
        host = await self._reach()
        return [DataVolume(name, host.volumes[name].labels, _users(host, name)) for name in host.contents]

    async def create(self, name: str, labels: Mapping[str, str], content: bytes) -> None:
        def create(host: Host) -> None:
            if name in host.volumes:
                raise ConflictError(f"volume {name} already exists")
            host.volumes[name], host.contents[name] = Volume(name, dict(labels), self._kernel.clock.wall_s()), content

        await self._act("create volume", create)

    async def create_writable(self, name: str, labels: Mapping[str, str]) -> None:
        def create(host: Host) -> None:
            if name not in host.volumes:
                host.volumes[name] = Volume(name, dict(labels), self._kernel.clock.wall_s())
                host.writable[name] = host.volumes[name]

        await self._act("create volume", create)

    async def read(self, name: str) -> bytes:
        host = await self._reach()
        if name not in host.contents:
            raise NotFoundError(f"get {name}: no such volume")
        return host.contents[name]

    async def file(self, name: str, uid: int, gid: int, mode: int) -> str:
        await self.read(name)
        return f"/var/lib/docker/volumes/{name}/_data/private/{uid}-{gid}-{mode:o}"

    async def remove(self, name: str) -> None:
        def remove(host: Host) -> None:
            if _users(host, name):
                raise ConflictError(f"remove {name}: volume is in use")
            host.volumes.pop(name, None)
            host.contents.pop(name, None)

        await self._act("remove volume", remove)


def _users(host: Host, volume: str) -> tuple[str, ...]:
    mounts = {one.shown.name: list_at(one.body, "HostConfig", "Mounts") for one in host.containers.values()}
    return tuple(sorted(name for name in mounts if any(value_at(one, "Source") == volume for one in mounts[name])))
