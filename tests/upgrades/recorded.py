"""Engines as a release left them: they answer what was recorded, and take down whoever wants to change something."""

import asyncio
import hashlib
import io
import json
import tarfile
import uuid
from base64 import b64decode
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from aiohttp import web

from skep.controller.unsaved import search
from tests.e2e.machine import ask

RELEASES = Path(__file__).parents[1] / "data/releases"
RECORDED = sorted(file.parent.name for file in RELEASES.glob("*/told.json"))
"""The releases that scripts/record-release has recorded: all but 0.1.0."""
HOME = Path("/srv/skep")
"""The state directory while a release is recorded."""
CONTROLLER = "recorded"
CONTENTS = "contents"
"""The key, among an engine's responses, of its secrets by ID and of the files in its data volumes by VOLUME/PATH."""

_OUTDATED = "rpc error: code = Unknown desc = update out of sequence"
_READER = ".reader"

Object = Mapping[str, Any]


def folder_of(state: Path, engine: str) -> Path:
    """The folder with a recorded engine's socket. All engines but two are machines."""
    return state / {"host": "", "own": "own"}.get(engine, f"m/{engine}")


def told_by(release: str) -> Object:
    """The release's own account of its state."""
    return json.loads((RELEASES / release / "told.json").read_text())


def digest(document: bytes) -> str:
    return hashlib.sha256(document).hexdigest()[:8]


def observed(socket: Path) -> dict[str, Object]:
    """A server's groups, workloads and stacks by key. Empty until it has observed all of them."""
    status = ask(socket, "/v1/status")
    views = [*status["groups"], *status["workloads"], *status["stacks"]] if status else []
    return {view["key"]: view for view in views} if all(view["observedAgeSeconds"] >= 0 for view in views) else {}


@dataclass
class Recorded:
    """What one engine answers to each path. `acts` are the requests that would have changed something.

    Only the configs of a store in the Swarm can change, because a server must write its lease.
    """

    answers: dict[str, Any]
    acts: list[str] = field(default_factory=list)

    @asynccontextmanager
    async def serving(self, socket: Path) -> AsyncIterator[None]:
        runner = web.ServerRunner(web.Server(self._answer, handler_cancellation=True), shutdown_timeout=0.1)
        await runner.setup()
        try:
            await web.UnixSite(runner, socket).start()
            yield
        finally:
            await runner.cleanup()

    async def _answer(self, request: web.BaseRequest) -> web.StreamResponse:
        if request.path == "/version":
            return web.json_response({"ApiVersion": "1.41"})
        path = request.path.removeprefix("/").partition("/")[2]
        if (response := await self._read_content(request, path)) is not None:
            return response
        if request.method != "GET":
            return await self._change(request, path)
        if path == "events":
            await web.StreamResponse().prepare(request)
            await asyncio.Event().wait()
        if (found := self._find(path)) is None:
            return _error(404, "no such thing")
        return web.json_response(_filtered(found, json.loads(request.query.get("filters", "{}"))))

    def _find(self, path: str) -> Any:
        """A recorded response, or one object of a recorded list by its ID or name."""
        if path in self.answers:
            return self.answers[path]
        kind, _, name = path.removesuffix("/json").partition("/")
        listed = self.answers.get(kind) or self.answers.get(f"{kind}/json") or []
        for one in listed.get("Volumes", ()) if isinstance(listed, Mapping) else listed:
            if name in (id := one.get("ID", one.get("Id")), *_names(one)):
                return self.answers.get(f"{kind}/{id}/json", one)
        return None

    async def _read_content(self, request: web.BaseRequest, path: str) -> web.Response | None:
        """skep compares a secret by an update that must fail, and reads a volume through an unstarted container."""
        contents = self.answers.get(CONTENTS, {})
        match request.method, path.split("/"):
            case "POST", ["secrets", id, "update"] if request.query["version"] == "0":
                is_same = b64decode((await request.json())["Data"]).decode() == contents[id]
                return _error(500, _OUTDATED) if is_same else _error(400, "only updates to Labels are allowed")
            case "POST", ["containers", "create"] if request.query.get("name", "").endswith(_READER):
                return web.json_response({"Id": request.query["name"]})
            case "GET", ["containers", name, "archive"] if name.endswith(_READER):
                file = name.removesuffix(_READER) + request.query["path"].removeprefix("/volume")
                return (
                    web.Response(body=_tar(file, contents[file])) if file in contents else _error(404, "no such file")
                )
            case "DELETE", ["containers", name] if name.endswith(_READER):
                return web.Response(status=204)
        return _search_for_data(request, path)

    async def _change(self, request: web.BaseRequest, path: str) -> web.Response:
        if path.startswith("configs/"):
            spec = await request.json() if request.body_exists else {}
            config = self._find(path.removesuffix("/update"))
            if "skep.store" in (config["Spec"] if config else spec).get("Labels", ()):
                return self._change_store(config, spec, int(request.query.get("version", 0)))
        self.acts.append(f"{request.method} {path}")
        return _error(500, "nothing was to change")

    def _change_store(self, config: dict[str, Any] | None, spec: Object, version: int) -> web.Response:
        if config is None:
            self.answers["configs"].append(config := {"ID": uuid.uuid4().hex, "Version": {"Index": 1}, "Spec": spec})
        elif not spec:
            self.answers["configs"].remove(config)
        elif version == config["Version"]["Index"]:
            config |= {"Version": {"Index": version + 1}, "Spec": spec}
        else:
            return _error(500, _OUTDATED)
        return web.json_response({"ID": config["ID"]})


def _search_for_data(request: web.BaseRequest, path: str) -> web.Response | None:
    """The search for data outside volumes changes nothing. Its job cannot run here, so it asks for the changes."""
    match request.method, path.split("/"):
        case "POST", ["containers", "create"] if request.query.get("name") == search.CONTAINER:
            return _error(404, "no such image")
        case "GET", ["containers", _, "changes"]:
            return web.json_response([])
    return None


def _error(status: int, message: str) -> web.Response:
    return web.json_response({"message": message}, status=status)


def _tar(path: str, text: str) -> bytes:
    entry, data = tarfile.TarInfo(Path(path).name), io.BytesIO()
    entry.size = len(text.encode())
    with tarfile.open(fileobj=data, mode="w") as archive:
        archive.addfile(entry, io.BytesIO(text.encode()))
    return data.getvalue()


def _names(one: Object) -> list[str]:
    names = [one.get("Spec", one).get("Name") or "", *(one.get("Names") or ()), *(one.get("RepoTags") or ())]
    return [name.removeprefix("/") for name in names]


def _filtered(answer: Any, filters: Mapping[str, Sequence[str]]) -> Any:
    if isinstance(answer, Mapping) and "Volumes" in answer:
        return {**answer, "Volumes": _filtered(answer["Volumes"], filters)}
    if not isinstance(answer, list):
        return answer
    return [one for one in answer if _has(one, filters)]


def _has(one: Object, filters: Mapping[str, Sequence[str]]) -> bool:
    labels = one.get("Spec", {}).get("Labels") or one.get("Labels") or {}
    for wanted in filters.get("label", ()):
        name, equals, value = wanted.partition("=")
        if name not in labels or (equals and labels[name] != value):
            return False
    fields = {"service": "ServiceID", "node": "NodeID", "desired-state": "DesiredState", "scope": "Scope"}
    if any(name in filters and one.get(key) not in filters[name] for name, key in fields.items()):
        return False
    return "name" not in filters or any(part in name for part in filters["name"] for name in _names(one))
