"""Engine API calls for the objects that services refer to: networks, configs and secrets."""

from base64 import b64encode
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import quote

from msgspec import Struct

from skep.docker.connection import Connection
from skep.docker.decode import in_use_kind
from skep.model.errors import ConflictError, RejectedError
from skep.model.json import JsonObject
from skep.model.stacks.stack_objects import ClusterObject, DataKind, ObjectKind

_OTHER_CONTENT = "only updates to Labels are allowed"


class _Data(Struct):
    ID: str
    Version: dict[str, int] = {}
    Spec: dict[str, Any] = {}

    def as_object(self, kind: DataKind) -> ClusterObject:
        labels = self.Spec.get("Labels") or {}
        return ClusterObject(kind, self.Spec["Name"], self.ID, labels, self.Spec, self.Version["Index"])


class ObjectCalls:
    """Calls for networks, configs and secrets.

    Those for configs and secrets raise UnavailableError unless the engine is a manager.
    """

    def __init__(self, connection: Connection) -> None:
        self._http = connection

    async def cluster_objects(self, kind: ObjectKind) -> Sequence[ClusterObject]:
        if kind == "network":
            networks = await self._http.read("list networks", "networks", list[dict[str, Any]])
            return [ClusterObject(kind, item["Name"], item["Id"], item.get("Labels") or {}, item) for item in networks]
        return [item.as_object(kind) for item in await self._http.read(f"list {kind}s", f"{kind}s", list[_Data])]

    async def config(self, config: str) -> ClusterObject:
        return (await self._http.read(f"read config {config}", f"configs/{quote(config)}", _Data)).as_object("config")

    async def create_data(self, kind: DataKind, body: JsonObject, content: bytes | None) -> str:
        spec = {**body, "Data": b64encode(content).decode()} if content else body
        return (await self._http.create(f"create {kind} {body['Name']}", f"{kind}s/create", _Data, body=spec)).ID

    async def has_content(self, data: ClusterObject, content: bytes) -> bool:
        """Whether a config or secret has this content.

        A Swarm never returns a secret's value, but it rejects an update that would change the value. It checks the
        value before the version. An update of version 0 therefore always fails, and its error tells whether the value
        is the same.
        """
        encoded = b64encode(content).decode()
        if data.kind == "config":
            return data.spec.get("Data") == encoded
        if not content:  # an update without a value would keep any value
            return bool(data.spec.get("Driver"))
        try:
            await self._update_data("compare", data, 0, {"Data": encoded})
        except ConflictError:
            return True
        except RejectedError as error:
            if _OTHER_CONTENT not in str(error):
                raise
            return False
        return True

    async def set_data_labels(self, data: ClusterObject, labels: Mapping[str, str]) -> None:
        await self._update_data("update", data, data.version, {"Labels": dict(labels)})

    async def _update_data(self, verb: str, data: ClusterObject, version: int, changes: JsonObject) -> None:
        what = f"{verb} {data.kind} {data.name}"
        path = f"{data.kind}s/{data.id}/update"
        await self._http.act(what, "POST", path, [("version", str(version))], body={**data.spec, **changes})

    async def remove_data(self, data: ClusterObject) -> None:
        await self._http.remove(f"remove {data.kind} {data.name}", f"{data.kind}s/{data.id}", classifier=in_use_kind)
