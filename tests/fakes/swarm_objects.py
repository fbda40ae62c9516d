"""The networks, configs and secrets of a simulated Swarm."""

import json
import re
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from skep.model.errors import ConflictError, NotFoundError, RejectedError
from skep.model.json import JsonObject, list_at, object_at
from skep.model.stacks.stack_objects import ClusterObject, ObjectKind, ObjectRef

if TYPE_CHECKING:
    from tests.fakes.swarm import SimSwarm

DATA_BYTES_LIMIT = 500 * 1024
"""Docker 20.10's. Later engines allow twice as much in a config."""


class SimObjects:
    """`contents` holds the content of each config and secret by ID."""

    def __init__(self, swarm: "SimSwarm") -> None:
        self._swarm = swarm
        self.all: dict[ObjectRef, ClusterObject] = {}
        self.contents: dict[str, bytes] = {}

    def listed(self, kind: ObjectKind) -> list[ClusterObject]:
        return [one for one in self.all.values() if one.kind == kind]

    def ids(self, kind: ObjectKind) -> dict[str, str]:
        return {one.name: one.id for one in self.listed(kind)}

    def config(self, name_or_id: str) -> ClusterObject:
        for one in self.listed("config"):
            if name_or_id in (one.name, one.id):
                return one
        raise NotFoundError(f"config {name_or_id} not found")

    def create(self, kind: ObjectKind, body: JsonObject, content: bytes | None = None) -> str:
        name, id, spec = str(body["Name"]), self._swarm.kernel.identity(), dict(body)
        if (kind, name) in self.all:
            raise ConflictError(f"rpc error: code = AlreadyExists desc = {kind} {name} already exists")
        if not re.fullmatch(r"[a-zA-Z0-9]([\w.-]{0,62}[a-zA-Z0-9])?", name):
            raise RejectedError("rpc error: code = InvalidArgument desc = invalid name")
        if kind == "network":
            spec = self._allocated(spec) | {"Scope": "swarm"}
            for node in self._swarm.raft():
                node.host.emit("network", "create", id, name=name)
        elif not content and not body.get("Driver"):
            raise RejectedError(f"rpc error: code = InvalidArgument desc = {kind} data must be larger than 0")
        elif len(content or b"") >= DATA_BYTES_LIMIT:
            raise RejectedError(f"rpc error: code = InvalidArgument desc = {kind} data must be less than 512000 bytes")
        elif kind == "config":
            spec["Data"] = b64encode(content or b"").decode()
        labels = {label: str(value) for label, value in object_at(body, "Labels").items()}
        self.all[kind, name], self.contents[id] = ClusterObject(kind, name, id, labels, spec, 10), content or b""
        return id

    def _allocated(self, body: JsonObject) -> JsonObject:
        """A network whose subnet is taken stays as each real one is listed for a moment after its creation."""
        ipam, taken = object_at(body, "IPAM"), [list_at(one.spec, "IPAM", "Config") for one in self.listed("network")]
        if any(pool in pools for pool in list_at(ipam, "Config") for pools in taken):
            return {**body, "Driver": "", "Options": None, "IPAM": {"Driver": "", "Config": None}}
        return {**body, "IPAM": {**ipam, "Driver": ipam.get("Driver") or "default"}}

    def set_labels(self, data: ClusterObject, labels: Mapping[str, str]) -> None:
        if data.id not in self.contents:
            raise NotFoundError(f"{data.kind} {data.id} not found")
        if self.all[data.ref].version != data.version:
            raise ConflictError("rpc error: code = Unknown desc = update out of sequence")
        spec = {**data.spec, "Labels": dict(labels)}
        self.all[data.ref] = replace(data, labels=dict(labels), spec=spec, version=data.version + 1)

    def remove(self, kind: ObjectKind, name_or_id: str) -> None:
        """As in SwarmKit, a service's previous spec does not protect an object."""
        for found in [one for one in self.listed(kind) if name_or_id in (one.name, one.id)]:
            for service in self._swarm.services.listed():
                spec = json.dumps(service.spec)
                if f'"{found.id}"' in spec or (kind == "network" and f'"Target": "{found.name}"' in spec):
                    raise ConflictError(f"{kind} {found.name} is in use by service {service.name}")
            del self.all[found.ref], self.contents[found.id]
