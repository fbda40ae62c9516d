"""Refuses a request whose images would not be the builds that it asks for. Nothing is stored before this check."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from skep.model.errors import Fault, InvalidError
from skep.model.lookups import Unresolved
from skep.model.spec import Key, WorkloadSpec
from skep.model.state import Record
from skep.model.views import ApplyOptions
from skep.specs.parse import ParsedSpec

if TYPE_CHECKING:
    from skep.controller.stacks.requests import StackRequests
    from skep.controller.stacks.survey import Survey


def resolve_fault(unresolved: Unresolved | None) -> str:
    """The reason why `--resolve` cannot be followed, or ""."""
    if unresolved is None or not unresolved.needs_registry:
        return ""
    return f"{unresolved.message}. Try again later, name the image by its digest, or leave out --resolve"


@dataclass(frozen=True, slots=True)
class ImageChecks:
    """`look_up` returns the record that resolving a workload's tag again would give."""

    look_up: Callable[[WorkloadSpec], Awaitable[Record]]
    stacks: Callable[[], "StackRequests"]

    async def refuse(
        self, parsed: Sequence[ParsedSpec], surveys: Mapping[Key, "Survey"], options: ApplyOptions
    ) -> None:
        """Raise InvalidError with all faults."""
        found = await asyncio.gather(*(self._faults(one, surveys.get(one.spec.key), options) for one in parsed))
        if faults := [replace(fault, file=one.file) for one, some in zip(parsed, found, strict=True) for fault in some]:
            raise InvalidError(faults)

    async def _faults(self, parsed: ParsedSpec, survey: "Survey | None", options: ApplyOptions) -> list[Fault]:
        if survey:
            return await self.stacks().image_faults(survey, options)
        if not (options.resolve and isinstance(parsed.spec, WorkloadSpec)):
            return []
        message = resolve_fault((await self.look_up(parsed.spec)).unresolved)
        return [Fault(message, "Image", line=parsed.line_of("Image"))] if message else []
