"""Records a command's output and the hosts' Docker events on one clock."""

import json
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from tempfile import TemporaryFile
from typing import Any

from tests.e2e.laptop import Laptop
from tests.engines.ssh_hosts import SshHost

from bench.lab import MeasurementError
from bench.rest import LIMIT_S

_ACTIONS = ("create", "remove", "start", "die", "pause", "unpause", "health_status")
_FILTERS = "--filter=type=container --filter=type=service " + " ".join(f"--filter=event={name}" for name in _ACTIONS)
_FOLLOW = f"docker events {_FILTERS} --format='{{{{json .}}}}' & read _; kill $!"
"""Ends with its input. An Engine keeps too few events to ask for them afterwards."""
_CONNECT_S = 0.5


@dataclass
class Timeline:
    """The course of one command. All times are of the wall clock, which the hosts share with the laptop."""

    laptop: Laptop
    began_s: float = 0.0
    ended_s: float = 0.0
    _entries: list[tuple[float, str]] = field(default_factory=list)
    _jobs_created_s: dict[str, float] = field(default_factory=dict)
    _containers_started_s: dict[str, float] = field(default_factory=dict)

    @property
    def took_s(self) -> float:
        return self.ended_s - self.began_s

    @property
    def job_count(self) -> int:
        """The number of Swarm jobs that skep has created while the command ran, apart from those of retention."""
        return sum(self.began_s <= time_s <= self.ended_s for time_s in self._jobs_created_s.values())

    def add(self, time_s: float, source: str, text: str) -> None:
        self._entries.append((time_s, f"{source:8} {text}"))

    def text(self) -> str:
        return "\n".join(f"{time_s - self.began_s:7.2f}  {line}" for time_s, line in sorted(self._entries))

    def run(self, line: str) -> None:
        """Run a command line on the laptop. Raises MeasurementError if it fails."""
        self.began_s = time.time()
        self.add(self.began_s, "$", line)
        command = ("timeout", str(LIMIT_S), "sh", "-c", f"exec </dev/null 2>&1; {line}")
        with self.laptop.start(*command, PYTHONUNBUFFERED="1") as process:
            for output in process.stdout or ():
                self.add(time.time(), "|", output.rstrip())
        self.ended_s = time.time()
        self.add(self.ended_s, "$", f"exit {process.returncode}")
        if process.returncode:
            raise MeasurementError(f"a command has failed:\n{self.text()}")

    @contextmanager
    def following_hosts(self) -> Iterator[None]:
        """Add the Docker events of the block at its end."""
        with ExitStack() as stack:
            for host in self.laptop.hosts:
                stack.enter_context(self._following(host))
            time.sleep(_CONNECT_S)
            yield

    @contextmanager
    def _following(self, host: SshHost) -> Iterator[None]:
        command = ["docker", "-H", host.network.engine.endpoint, "exec", "-i", host.container, "sh", "-c", _FOLLOW]
        with TemporaryFile() as events:
            with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=events):
                yield
            events.seek(0)
            for event in map(json.loads, events):
                if event["Type"] == "container":
                    self._add_container_event(host, event)
                elif host == self.laptop.hosts[0]:  # every manager reports the same services
                    self._add_service_event(event)

    def _add_service_event(self, event: dict[str, Any]) -> None:
        time_s, name = event["timeNano"] / 1e9, event["Actor"]["Attributes"]["name"]
        self.add(time_s, "swarm", f"{event['Action']} {name}")
        if event["Action"] == "create" and name.startswith("skep-") and not name.startswith("skep-upkeep-"):
            self._jobs_created_s[event["Actor"]["ID"]] = time_s

    def _add_container_event(self, host: SshHost, event: dict[str, Any]) -> None:
        time_s, container, labels = event["timeNano"] / 1e9, event["Actor"]["ID"], event["Actor"]["Attributes"]
        text = f"{event['Action']} {labels.get('com.docker.swarm.service.name', labels['image'])}"
        if event["Action"] == "start":
            self._containers_started_s[container] = time_s
        if event["Action"] == "die" and (started_s := self._containers_started_s.get(container)):
            text += f" after {time_s - started_s:.2f} s, exit {labels['exitCode']}"
        if event["Action"] != "create":
            self.add(time_s, host.name, text)
