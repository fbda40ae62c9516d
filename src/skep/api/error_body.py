"""The body of every error response. Plugins use it too, so it needs no FastAPI."""

from collections.abc import Mapping
from dataclasses import dataclass

import msgspec
from starlette.responses import Response

from skep.model.errors import Fault


@dataclass(frozen=True, slots=True)
class Problem:
    """The body of every error response. `reason` is a fixed identifier. `incident` is the log ID of an internal
    error."""

    error: str
    reason: str
    faults: tuple[Fault, ...] = ()
    incident: str = ""


def problem_response(status: int, problem: Problem, headers: Mapping[str, str] | None = None) -> Response:
    """The HTTP response for a problem."""
    return Response(problem_json(problem), status, headers, "application/json")


def problem_json(problem: Problem) -> bytes:
    """The response body for a problem."""
    return msgspec.json.encode(problem) + b"\n"
