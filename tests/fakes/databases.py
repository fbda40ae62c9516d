"""The dumps, copies, loads and verifications of the simulated world. It is `World.databases`.

A database is the rows of `World.restic` in the first volume that its service writes.
"""

import re
from collections.abc import Callable, Generator
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from skep.model.logs.logs import LogLine
from skep.model.restic.restic import HELPER_LABEL
from skep.planner.stack_backups.app_requests import CUT_CODE, EMPTY_CODE, FOLDER, FULL_CODE, NO_ROOM_CODE
from tests.fakes.restic import TICK_S, Content, FakeRestic, writers

if TYPE_CHECKING:
    from tests.fakes.host import Host

ROLES = ("dump", "copy", "load", "verify", "open", "check", "empty")

Steps = Generator[None, None, int]
"""Yields at each tick, and returns the exit code."""


class FakeDatabases:
    """`calls` has the host's name and the role of each container that has started.

    images: by role, that of its last container.
    commands: by role, the last one.
    warnings: by role, those of a recipe of `x-skep.database`.
    times_s: by role, how long it works. That of a copy lasts until it is healthy.
    failures: by role, its exit code and its error. Without one, `verify` passes if the copy has a row.
    stop_code: of a copy. Its volume is torn from the load until it stops with 0.
    """

    def __init__(self, restic: FakeRestic) -> None:
        self.restic, self.kernel = restic, restic.kernel
        self.times_s = {"dump": 3.0, "copy": 2.0, "load": 3.0}
        self.failures: dict[str, tuple[int, str]] = {}
        self.warnings: dict[str, list[str]] = {}
        self.commands: dict[str, str] = {}
        self.stop_code = 0
        self.calls: list[tuple[str, str]] = []
        self.images: dict[str, str] = {}
        self._loaded: set[tuple[str, str]] = set()
        self._opened: set[tuple[str, str]] = set()

    def start(
        self, id: str, host: "Host", container: Any, state: Callable[[], str], end: Callable[[int], None]
    ) -> None:
        """As `FakeRestic.start`."""
        role, log, booted_s = role_of(container), list[LogLine](), host.started_s
        self.restic.logs[id] = host, log
        self.calls.append((host.name, role))
        self.images[role] = container["Image"]
        if role == "copy" and any(writers(host, volume) for volume in _written(container)):
            self.kernel.violations.append("a copy has started on the volume of a running service")
        if role == "copy" and role not in self.failures:
            return
        steps = self._steps(role, host, container, log)

        def tick() -> None:
            if host.running and host.started_s == booted_s and state() == "running":
                try:
                    if host.alive:
                        next(steps)
                    self.kernel.later(TICK_S, tick)
                except StopIteration as stop:
                    end(stop.value)

        tick()

    def stop_copy(self, host: "Host", container: Any) -> int:
        for volume in _written(container):
            if (host.name, volume) in self._loaded and not self.stop_code:
                self.restic.put(host, volume, replace(self._content(host, volume), torn=False))
            self._loaded.discard((host.name, volume))
        return self.stop_code

    def _steps(self, role: str, host: "Host", container: Any, log: list[LogLine]) -> Steps:
        if role in self.failures:
            log.append(LogLine(0, True, self.failures[role][1]))
            return self.failures[role][0]
        scratch = next((mount["Source"] for mount in container["Mounts"] if mount["Target"] == FOLDER), "")
        if role in ("open", "check", "empty"):
            yield
            return self._open(host, container, scratch, log) if role == "open" else self._chore(role, host, scratch)
        while role == "dump" and (host.name, scratch) not in self._opened:
            yield
        variables = dict(entry.partition("=")[::2] for entry in container["Env"])
        name = variables["SKEP_HOST"]
        self.commands[role] = variables["SKEP_COMMAND"]
        if (server := _server(host, name)) is None:
            log.append(LogLine(0, True, f"could not translate host name {name}"))
            return 1
        source, target = (server, (host, scratch)) if role != "load" else ((host, scratch), server)
        content = self._content(*source)
        major = major_in(container["Image"])
        if role == "dump" and content.major not in ("", major):
            content = Content()  # the server has started empty, beside files that it cannot read
        content = replace(content, major=major if role == "load" else "")
        if role == "load" and (content.torn or not content.size_bytes):
            return CUT_CODE
        if role != "verify":
            self.restic.put(*target, Content(torn=True))
        for _ in range(round(self.times_s.get(role, TICK_S) / TICK_S)):
            yield
        if _server(host, name) != server:
            return 1
        code = int(not content.rows) if role == "verify" else self._write(role, *target, content)
        if not code and "finish_load" in variables["SKEP_COMMAND"]:  # only skep's own recipes have this function
            log += self._report(role, content)
        return code

    def _chore(self, role: str, host: "Host", volume: str) -> int:
        if role == "empty":
            self.restic.put(host, volume, Content())
        return EMPTY_CODE if role == "check" and not self._content(host, volume).size_bytes else 0

    def _open(self, host: "Host", container: Any, scratch: str, log: list[LogLine]) -> int:
        if words := container["Args"][2:]:
            needed, folder = words
            [measured] = [mount["Source"] for mount in container["Mounts"] if mount["Target"] == folder]
            free = self.restic.free_bytes[host.name]
            log.append(LogLine(0, False, f"{free} {self._content(host, measured).size_bytes}"))
            if free < int(needed):
                return NO_ROOM_CODE
        self._opened.add((host.name, scratch))
        return 0

    def _report(self, role: str, content: Content) -> list[LogLine]:
        """The last lines of a recipe. It finds all rows in one table of the database `shop`."""
        found = f" 1 1 {len(content.rows)} {b'shop'.hex()}" if role == "load" else ""
        warnings = [LogLine(0, True, warning) for warning in self.warnings.get(role, ())]
        return [*warnings, LogLine(0, False, f"report{found}")]

    def _write(self, role: str, host: "Host", volume: str, content: Content) -> int:
        if content.size_bytes >= self.restic.free_bytes[host.name]:
            return FULL_CODE
        written = Content(
            content.rows, content.size_bytes or 1, role == "load", next(self.restic.numbers), content.major
        )
        self.restic.put(host, volume, written)
        self._loaded.add((host.name, volume))
        self.kernel.changed(f"{role} on {host.name} wrote {volume}", by_us=True)
        return 0

    def _content(self, host: "Host", volume: str) -> Content:
        return self.restic.content(host, volume) or Content()


def major_in(image: str) -> str:
    """The major version of an image of PostgreSQL, or ""."""
    found = re.search(r"postgres:(\d+)", image)
    return found[1] if found else ""


def role_of(container: Any) -> str:
    """One of ROLES, or ""."""
    role = (container.get("Labels") or {}).get(HELPER_LABEL)
    return role if role in ROLES else ""


def _written(container: Any) -> list[str]:
    return [m["Source"] for m in container.get("Mounts") or () if m["Type"] == "volume" and not m.get("ReadOnly")]


def _server(client: "Host", name: str) -> "tuple[Host, str] | None":
    """The host and the volume of a running service."""
    for node in client.swarm.nodes.values() if client.swarm else ():
        for service, container in client.swarm.services.running_on(node.id):
            if service == name and node.host.alive:
                return node.host, (_written(container) or [container["Mounts"][0]["Source"]])[0]
    return None
