"""Removes an object's hidden values, such as passwords, from the texts of engines and plugins before they are kept.

A reconcile passes its errors and its observation through here. The error of a Swarm task arrives without the values of
that task's own spec (`docker/decode.py`), which skep may never have stored.
"""

from dataclasses import replace
from typing import Any, Protocol, TypeVar, runtime_checkable

from skep.model.docker.engine import Task
from skep.model.state import Desired, Member, Observed
from skep.model.text_cache import cache_while_kept
from skep.ports import Actuator, can
from skep.specs.hidden_values import HiddenValues, SpecValues, values_of
from skep.store.documents import is_readable, spec_of

T = TypeVar("T", Member, Task)


@cache_while_kept
def _values_of(text: bytes) -> SpecValues:
    return values_of(spec_of(text))


def hidden_in(*texts: bytes) -> HiddenValues:
    """The hidden values of these canonical specs."""
    return HiddenValues(lambda: map(_values_of, filter(is_readable, texts)))


@runtime_checkable
class KeepsTasks(Protocol):
    """An actuator that keeps the Swarm tasks that it last observed, for status to show."""

    tasks: tuple[Task, ...]


async def observe(actuator: Actuator, desired: Desired, hidden: HiddenValues) -> Observed:
    """Observe the members, and remove the hidden values from all that was said about them."""
    with hidden.removed_from_errors():
        observed = await actuator.observe(desired)
    if can(actuator, KeepsTasks):
        actuator.tasks = _cleaned(actuator.tasks, "error", hidden)
    members = _cleaned(observed.members, "detail", hidden)
    why = hidden.removed_from(observed.why)
    is_same = members is observed.members and why == observed.why
    return observed if is_same else replace(observed, members=members, why=why)


def _cleaned(items: tuple[T, ...], field: str, hidden: HiddenValues) -> tuple[T, ...]:
    """Remove the hidden values from one field of each item. Returns the same tuple if there are none."""
    texts = {getattr(item, field) for item in items}
    changes: dict[str, Any] = {text: clean for text in texts if (clean := hidden.removed_from(text)) != text}
    if not changes:
        return items
    return tuple(
        replace(item, **{field: changes[text]}) if (text := getattr(item, field)) in changes else item for item in items
    )
