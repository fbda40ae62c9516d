"""Markers in all hidden fields reach no viewer, plan, event, alert or log, though every error repeats its request."""

import asyncio
import base64
import json
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache, partial
from typing import Any

import msgspec
import pytest
from starlette.types import ASGIApp, Message

from skep.api.access import VIEWER_ROUTES
from skep.api.app import create_api
from skep.controller.control_plane import ControlPlane
from skep.docker.decode import TaskAnswer, read_task
from skep.model.alerts import Receiver, ReceiverKind, Topic
from skep.model.docker.engine import Task
from skep.model.errors import (
    NotFoundError,
    NotReadyError,
    RefusedError,
    RejectedError,
    SkepError,
    SpecRefusedError,
    UnavailableError,
)
from skep.model.logs.logs import LogLine
from skep.model.machine import MemberHealth
from skep.model.runs.runs import RunRequest
from skep.model.spec import Key, Kind, StackSpec
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from skep.model.state import Health
from skep.model.views.views import Caller
from skep.specs.compose.host import Host
from skep.specs.compose.reader import read_stack
from skep.specs.parse import SourceFile
from tests.fakes.restic import REPOSITORY
from tests.log_lines import capture_logs
from tests.sim.container_run import farm
from tests.sim.controller import Simulation, managers, simulation
from tests.sim.faults import Gate, GatedEngines
from tests.sim.loop import InlineThreads, run
from tests.sim.stack_files import request
from tests.sim.world import World

MARK = "Zq7X"
"""Begins and ends every hidden value."""

ROUTES = [route for route in VIEWER_ROUTES if route not in ("GET /v1/openapi.json", "GET /v1/source")]
"""That document knows no spec, and takes a second to build. These servers have no source."""
QUERIES = {"/v1/charts": b"kind=service&id=web"}


def marker(name: str, revision: int) -> str:
    return f'{MARK}"{name}\\ <é>{revision}{MARK}'


def plain_marker(name: str, revision: int) -> str:
    return f"{MARK}{name}{revision}"


def workload(n: int) -> list[SourceFile]:
    password = plain_marker("db", n)
    labels = {"api.token": marker("label", n), "backup": f"dump -p{password}"}
    spec = {
        "Name": "web",
        "Image": "web:1",
        "Count": 2,
        "Env": {"DB": password, "GREETING": marker("env", n) + "{{"},
        "Command": ["app", f"--password={marker('command', n)}"],
        "Args": [marker("argument", n)],
        "HealthCheck": {"Test": f"ping -p{password}"},
        "Labels": labels,
        "Logging": {"Driver": "syslog", "Options": {"syslog-address": f"tcp://ann:{marker('log', n)}@logs"}},
        "Mounts": [
            {"Type": "volume", "Source": "data", "Target": "/v", "Options": {"o": marker("o", n)}, "Labels": labels}
        ],
        "Updating": {"FailureAction": "rollback", "ProgressDeadline": "30s"},
    }
    return [SourceFile("web.json", json.dumps(spec))]


def stack(n: int, *, has_dump: bool = False) -> list[SourceFile]:
    password = plain_marker("db", n)
    labels = {"api.token": marker("label", n), "backup": f"dump -p{password}"}
    web = {
        "image": "web:1",
        "environment": {"DB": password, "GREETING": marker("env", n)},
        "entrypoint": [f"app --password={marker('command', n)}"],
        "healthcheck": {"test": f"ping -p{password}"},
        "labels": labels,
        "deploy": {"labels": labels},
        "logging": {"driver": "syslog", "options": {"syslog-address": marker("log", n)}},
        "volumes": [f"v{n}:/v"],
        "networks": {"back": {"driver_opts": {"key": marker("attachment", n)}}, f"new{n}": None},
        "secrets": ["key"],
    }
    options = {"driver_opts": {"key": marker("options", n)}, "labels": {"api.token": marker("object", n)}}
    file: dict[str, Any] = {
        "services": {"web": web, "probe": {"image": "web:1", "healthcheck": {"test": f"ping -p{password}"}}},
        "volumes": {f"v{n}": options},
        "networks": {"back": options, f"new{n}": options},
        "secrets": {"key": {"file": "key", "labels": {"note": marker("secret-label", n)}}},
    }
    if has_dump:
        commands = {name: f"{name} {marker(name, n)}" for name in ("dump", "load", "verify")}
        file["services"]["probe"] |= {"volumes": ["rows:/rows"], "x-skep": {"dump_of": "rows", **commands}}
        file["volumes"]["rows"], file["x-skep"] = None, {"backup": {"to": REPOSITORY.name}}
    files = {"/stack.yml": json.dumps(file).encode(), "/key": marker("content", n).encode(), "/.env": b""}
    contents = read_stack(["stack.yml"], "shop", Host(files.__getitem__, {}, "/")).contents
    return request(StackSpec("shop", contents, rollback_on_failure=True))


def group(n: int) -> list[SourceFile]:
    """An admin's plan shows the properties of plugins unless their names look secret."""
    properties = {
        "Allocation": {"Size": 2},
        "Instance": {
            "Plugin": "instance-sim",
            "Properties": {
                "Size": marker("size", 0),
                "Note": {"Token": marker("token", n), "Pin": [plain_marker("", 0)]},
            },
        },
        "Flavor": {"Plugin": "flavor-vanilla", "Properties": {"Init": [f"echo '{marker('init', n)}'"]}},
    }
    return [SourceFile("pool.json", json.dumps({"ID": "pool", "Properties": properties}))]


# --- A world that repeats requests


@dataclass
class Echo:
    """Makes the methods named in `failing` raise `error`. The name `running` fails what has already been created."""

    error: type[Exception]
    failing: Sequence[str] = ()
    count: int = 0
    sent: dict[str, object] = field(default_factory=dict)

    def text(self, *request: object) -> str:
        self.count += 1
        body = json.dumps(
            request, default=lambda one: base64.b64encode(one).decode() if type(one) is bytes else repr(one)
        )
        return f"invalid request {body}, read as {request!r}"

    def wrap(self, port: Any, *names: str) -> None:
        for name in names:
            setattr(port, name, self._wrapped(name, getattr(port, name)))

    def _wrapped(self, name: str, call: Callable[..., Awaitable[Any]]) -> Callable[..., Awaitable[Any]]:
        async def echoing(*arguments: Any) -> Any:
            known = [self.sent.get(one, one) if isinstance(one, str) else one for one in arguments]
            known = [getattr(one, "properties", one) for one in known]
            known = [one.decode() if isinstance(one, bytes) and name != "create_data" else one for one in known]
            if name in self.failing:
                raise self.error(self.text(*known, *(getattr(one, "init", "") for one in arguments)))
            answer = await call(*arguments)
            if isinstance(answer, str):
                self.sent[answer] = known
            if "running" in self.failing and name == "tasks":
                return [self._failed(task) for task in answer]
            if "running" in self.failing and name == "healthy":
                return [MemberHealth(Health.UNHEALTHY, detail=self.text(*known)) for _ in answer]
            if "running" in self.failing and name == "describe":
                return [replace(one, detail=self.text(self.sent.get(one.id))) for one in answer]
            return answer

        return echoing

    def _failed(self, task: Task) -> Task:
        """The error arrives as from a real manager, beside the task's own spec."""
        template = json.loads(task.template)
        answer = {"ID": task.id, "Spec": template, "Status": {"Err": self.text(template)}}
        error = read_task(msgspec.json.decode(json.dumps(answer), type=TaskAnswer)).error
        return replace(task, state="failed", error=error)

    async def _logs(self, container: str, *options: object, **named: object) -> AsyncIterator[list[LogLine]]:
        if "logs" in self.failing:
            raise self.error(self.text(self.sent[container]))
        yield []

    def engines(self, world: World, gate: Gate) -> GatedEngines:
        echo, with_logs = self, cache(lambda kind: type("WithLogs", (kind,), {"logs": self._logs}))

        class Engines(GatedEngines):
            def engine(self, endpoint: str) -> Any:
                engine = super().engine(endpoint)
                echo.wrap(engine, "create_service", "update_service", "tasks", "create_network", "create_data")
                echo.wrap(engine, "set_data_labels", "create_container", "start_container", "stop_container")
                engine.__class__ = with_logs(type(engine))
                return engine

        return Engines(world, gate)


# --- Everything that must be free of markers


async def as_viewer(app: ASGIApp, path: str) -> tuple[int, str]:
    """The status and body. A stream is read for two seconds."""
    sent: list[Message] = []
    inbox: asyncio.Queue[Message] = asyncio.Queue()
    inbox.put_nowait({"type": "http.request"})

    async def send(message: Message) -> None:
        sent.append(message)

    state = {"peer": "eve", "may_change": False, "stop": asyncio.Event()}
    query = QUERIES.get(path, b"")
    scope = {"type": "http", "method": "GET", "path": path, "query_string": query, "headers": [], "state": state}
    answering = asyncio.ensure_future(app(scope, inbox.get, send))
    await asyncio.wait([answering], timeout=2)
    inbox.put_nowait({"type": "http.disconnect"})
    await answering
    return sent[0]["status"], b"".join(message.get("body", b"") for message in sent).decode()


class Witness:
    """Collects each text by its source. `answered` are the routes that have returned data."""

    def __init__(self, sim: Simulation, core: ControlPlane) -> None:
        self._sim, self._core, self._app = sim, core, create_api(core)
        self.texts: list[tuple[str, str]] = []
        self.answered: set[str] = set()

    async def ask(self, command: Awaitable[object]) -> None:
        try:
            self.texts.append(("plan or result", repr(await command)))
        except (SkepError, ValueError) as error:
            self.texts.append(("error", str(error)))

    async def _start_runs(self) -> list[str]:
        """Run the workload's own command, and one that is a secret. Returns the names of all its runs."""
        for command in ((), (plain_marker("program", 0), marker("word", 0))):
            with suppress(NotFoundError, RefusedError):
                await self._core.runs.start(RunRequest("web", "ann", command=command, share_volumes=True))
        return [one.name for one in (await self._core.runs.history("web")).runs]

    async def _start_backup(self) -> str:
        """Returns its ID, or any text without a policy. A due time is recorded even if it is refused."""
        due = StackTransferRequest(StackTransferKind.BACKUP, "shop", "", due_s=self._sim.clock.wall_s())
        with suppress(NotFoundError, RefusedError):
            return (await self._core.sets.start(due)).id
        return "none"

    async def look(self, after_s: float) -> None:
        runs, backup = await self._start_runs(), await self._start_backup()
        await self._sim.clock.sleep(after_s)
        names = {f"{kind}s": [one.key.name for one in await self._core.catalog.list(kind)] for kind in Kind}
        names["clusters"] = [one.name for one in await self._core.status.clusters()]
        names["volumes"] = ["data", "shop_v1"]
        for route in ROUTES:
            path = route.removeprefix("GET ").replace("{transfer}", backup)
            for name in names[path.split("/")[2]] if "{" in path else [""]:
                for filled in [path.replace("{run}", one) for one in runs] if "{run}" in path else [path]:
                    status, text = await as_viewer(self._app, re.sub("{.*?}", name, filled))
                    assert status != 500, (path, text)
                    self.texts.append((path, text))
                    self.answered |= {route} if status == 200 else set()
        for prefix in ("record/", "event/", "overview/", "outbox/"):
            self.texts += [(one.key, one.value.decode()) for one in await self._sim.store.list(prefix)]
        self.texts += [("alert", repr(message)) for message in self._sim.senders.accepted("ops")]


SERVICE, CONTAINER = ("create_service", "update_service"), ("create_container",)
CASES = [
    (workload, "swarm", SERVICE, SpecRefusedError),
    (workload, "swarm", SERVICE, UnavailableError),
    (workload, "swarm", SERVICE, ValueError),
    (workload, "swarm", ("running",), RejectedError),
    (workload, "engine", CONTAINER, RejectedError),
    (workload, "engine", ("start_container",), RejectedError),
    (workload, "engine", ("stop_container",), UnavailableError),
    (workload, "engine", ("logs",), RejectedError),
    (stack, "swarm", SERVICE, SpecRefusedError),
    (stack, "swarm", ("running",), RejectedError),
    (stack, "swarm", ("create_network",), RejectedError),
    (stack, "swarm", ("create_data", "set_data_labels"), UnavailableError),
    (stack, "engine", ("start_container",), RejectedError),
    (stack, "engine", ("create_network",), UnavailableError),
    (group, "engine", ("boot", "provision"), RejectedError),
    (group, "engine", ("prepare",), NotReadyError),
    (group, "engine", ("healthy",), UnavailableError),
    (group, "engine", ("healthy",), ValueError),
    (group, "engine", ("drain", "destroy"), RejectedError),
    (group, "engine", ("running",), RejectedError),
]
IN_CI = [
    (workload, "swarm", ("running",), RejectedError),
    (workload, "engine", CONTAINER, RejectedError),
    (workload, "engine", ("logs",), RejectedError),
    (stack, "swarm", SERVICE, SpecRefusedError),
    (group, "engine", ("boot", "provision"), RejectedError),
    (group, "engine", ("healthy",), ValueError),
]
"""Each kind of object, and each source of an error: a task, a refused request, a log, a plugin and a bug."""


@pytest.mark.ci
@pytest.mark.parametrize(
    ("files", "cluster", "failing", "error"),
    [pytest.param(*case, marks=() if case in IN_CI else pytest.mark.slow) for case in CASES],
    ids=[f"{files.__name__}-{cluster}-{failing[0]}-{error.__name__}" for files, cluster, failing, error in CASES],
)
def test_markers_appear_nowhere(
    files: Callable[[int], list[SourceFile]], cluster: str, failing: Sequence[str], error: type[Exception]
) -> None:
    echo = Echo(error)
    key = {workload: Key(Kind.WORKLOAD, "web"), stack: Key(Kind.STACK, "shop"), group: Key(Kind.GROUP, "pool")}[files]
    has_sets = (files, cluster) == (stack, "swarm")
    files = partial(stack, has_dump=True) if has_sets else files

    async def main() -> Witness:
        sim = simulation(1) if cluster == "swarm" else farm(1, 1)
        sim.overview, sim.make_engines = True, echo.engines
        sim.repositories |= {REPOSITORY.name: REPOSITORY} if has_sets else {}
        sim.receivers = (Receiver("ops", ReceiverKind.WEBHOOK, "", on=tuple(Topic), wait_s=1, update_s=1),)
        async with sim.running() as core:
            if cluster == "swarm":
                await sim.apply(managers())
                await sim.converged(300)
                sim.world.restic.add_secret(sim.world.swarms()[0])
            else:
                echo.wrap(sim.plugins.instance("instance-sim"), "boot", "provision", "destroy", "describe")
                echo.wrap(sim.plugins.flavor("flavor-vanilla"), "prepare", "healthy", "drain")
            witness = Witness(sim, core)
            # The first release fails at its creation, and the third beside the second.
            for revision, calls in enumerate((failing, (), failing), 1):
                echo.failing = calls
                await witness.ask(core.dry_runs.plan(files(revision)))
                await witness.ask(core.commands.apply(files(revision), Caller("ann")))
                await (witness.look(45) if calls else sim.clock.sleep(90))
            await witness.ask(core.commands.rollback(key, None, Caller("ann")))
            await witness.ask(core.commands.delete(key, Caller("ann")))
            await witness.look(5)
        return witness

    with capture_logs() as lines:
        witness = run(main, loop=InlineThreads, injects_bugs=error is ValueError)
    texts = [*witness.texts, *(("log", str(line)) for line in lines)]
    content = base64.b64encode(marker("content", 1).encode()).decode()[:16]
    found = ((source, text, text.find(mark)) for source, text in texts for mark in (MARK, content))
    leaks = {source: text[max(0, at - 90) : at + 30] for source, text, at in found if at >= 0}
    assert leaks == {}
    assert echo.count
    assert "alert" in dict(texts) or (files, cluster) == (stack, "engine")  # its deploys neither end nor need a user
    assert any("invalid request" in text and "[hidden]" in text for _, text in texts)
    routes = [route for route in ROUTES if has_sets or not route.endswith("{transfer}")]
    assert {route for route in routes if f"/{key.kind}s" in route or "{" not in route} <= witness.answered
