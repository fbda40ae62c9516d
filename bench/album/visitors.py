"""The album's visitors over HTTPS: one uploads photos, and one asks which version answers."""

import json
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from http import HTTPStatus
from itertools import pairwise
from threading import Event
from typing import Any, Self

from tests.e2e.site.internet import Internet

from bench.lab import MeasurementError, until

ASK_S, UPLOAD_S = 0.1, 0.5
PATIENCE_S = 1.0
"""A request to a container that has just stopped can hang, and must not hide the next answer."""
VARIABLE = "THEME"
"""A variable of the album's services, whose value is a number."""


@dataclass(frozen=True)
class Version:
    """The album's release, and its value of VARIABLE."""

    release: int
    variable: int

    @classmethod
    def parse(cls, text: str) -> Self:
        return cls(*map(int, text.split()))


def content_of(name: str) -> str:
    """The 10 kB of an upload."""
    return name * (10_000 // len(name))


@dataclass
class Visitors:
    """The visitors of one domain. `answers` has the wall time and the version of each answer."""

    outside: Internet
    domain: str
    answers: list[tuple[float, Version]] = field(default_factory=list)
    confirmed_uploads: list[str] = field(default_factory=list)

    @contextmanager
    def visiting(self) -> Iterator[None]:
        """Both visit during the block. Each has had an answer before it."""
        is_over = Event()

        def repeat(visit: Callable[[], None], pause_s: float) -> None:
            visit()
            while not is_over.wait(pause_s):
                visit()

        with ThreadPoolExecutor() as threads:
            visits = [threads.submit(repeat, self._ask, ASK_S), threads.submit(repeat, self._upload, UPLOAD_S)]
            try:
                until(lambda: bool(self.answers and self.confirmed_uploads), f"{self.domain} answers")
                yield
            finally:
                is_over.set()
        for visit in visits:
            visit.result()

    def await_answer(self, version: Version) -> None:
        """Wait for one more answer, from this version."""
        known = len(self.answers)
        until(lambda: any(seen == version for _, seen in self.answers[known:]), f"{self.domain} serves {version}")

    def first_answer_s(self, version: Version) -> float:
        return next(time_s for time_s, seen in self.answers if seen == version)

    def longest_gap(self) -> tuple[float, float]:
        """The times of the two consecutive answers that are furthest apart."""
        return max(pairwise(time_s for time_s, _ in self.answers), key=lambda pair: pair[1] - pair[0])

    def read_state(self) -> dict[str, Any]:
        """The album's front page, which needs PostgreSQL, Redis and the files."""
        status, text = self.outside.ask(self.domain, "GET", "/")
        if status != HTTPStatus.OK:
            raise MeasurementError(f"{self.domain} answers {status}: {text}")
        return json.loads(text)

    def _ask(self) -> None:
        status, text = self.outside.ask(self.domain, "GET", "/release", limit_s=PATIENCE_S)
        if status == HTTPStatus.OK:
            self.answers.append((time.time(), Version.parse(text)))

    def _upload(self) -> None:
        name = f"p{time.time_ns()}"
        if self.outside.ask(self.domain, "POST", f"/photos/{name}", content_of(name).encode())[0] == HTTPStatus.OK:
            self.confirmed_uploads.append(name)
