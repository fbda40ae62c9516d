"""Notices drift that keeps returning after its repair. Another tool probably owns the field."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from skep.controller.state.revisions import is_secret
from skep.model.spec import Key, WorkloadSpec
from skep.model.views.views import FieldView

DRIFT_RETURNS = "DriftReturns"

# Drift counts as returning after so many repairs of one field within the window.
REPAIRS = 3
WINDOW_S = 3600.0

_LEAVE = {"Replicas": "replicas", "Image": "image"}
_SHOWN = ("Replicas", "Image", "Labels.", "Resources.", "Placement.", "RestartPolicy.", "UpdateConfig.", "Ports")
"""The fields whose values viewers may see."""


@dataclass(slots=True)
class _Repairs:
    """The recent repairs of one generation. `is_fixed`: the service has matched its spec since the last one."""

    generation: int
    times_s: dict[str, list[float]] = field(default_factory=dict)
    last: dict[str, FieldView] = field(default_factory=dict)
    is_fixed: bool = True


class ReturningDrift:
    """Counts the repairs of each field. Kept in memory: a restart of skep starts the count again."""

    def __init__(self) -> None:
        self._repairs: dict[Key, _Repairs] = {}

    def repaired(self, key: Key, generation: int, fields: Sequence[FieldView], now_s: float) -> None:
        """Note a repair, whose `old` values are the other tool's. Repeating one that had no effect does not count."""
        if key not in self._repairs or self._repairs[key].generation != generation:
            self._repairs[key] = _Repairs(generation)
        repairs = self._repairs[key]
        if not repairs.is_fixed:
            return
        for change in fields:
            repairs.times_s[change.field] = [*repairs.times_s.get(change.field, ()), now_s][-REPAIRS:]
            repairs.last[change.field] = change
        repairs.is_fixed = False

    def notice(self, spec: WorkloadSpec, generation: int, now_s: float, *, has_drift: bool) -> tuple[str, str] | None:
        """Note an observation. Returns the reason and message of a condition if some drift keeps returning."""
        repairs = self._repairs.get(spec.key)
        if repairs is None or repairs.generation != generation:
            return None
        repairs.is_fixed = repairs.is_fixed or not has_drift
        recent = {name: [at_s for at_s in all_s if now_s - at_s < WINDOW_S] for name, all_s in repairs.times_s.items()}
        repairs.times_s = {name: times_s for name, times_s in recent.items() if times_s}
        repairs.last = {name: repairs.last[name] for name in repairs.times_s}
        returning = [repairs.last[name] for name, times_s in recent.items() if len(times_s) >= REPAIRS]
        return (DRIFT_RETURNS, _message(spec, returning)) if returning else None

    def forget(self, key: Key) -> None:
        self._repairs.pop(key, None)


def _message(spec: WorkloadSpec, fields: Sequence[FieldView]) -> str:
    left = ", ".join(_LEAVE[one.field] for one in fields if one.field in _LEAVE)
    key = f"`x-skep: {{leave: [{left}]}}` to the service" if spec.stack else f"`Leave: [{left}]` to the spec"
    remedy = f"If another tool owns it, add {key}" if left else "Put the value into the spec, or stop the other tool"
    return f"skep has undone an outside change {REPAIRS} times in an hour: {', '.join(map(_change, fields))}. {remedy}"


def _change(one: FieldView) -> str:
    if one.secret or not one.field.startswith(_SHOWN) or is_secret(one.field, one.old, one.new):
        return one.field
    return f"{one.field} from {one.new or 'none'} to {one.old or 'none'}"
