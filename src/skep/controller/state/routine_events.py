"""Tells routine events from those that an overview shows."""

from dataclasses import dataclass, field, replace

from skep.model.state import Event

_RECURRING: dict[str, tuple[str, ...]] = {
    "RunSucceeded": ("RunFailed", "RunMissed"),
    "RunSkipped": (),
    "Checked": ("CheckFailed",),
    "Pruned": ("RetentionFailed",),
    "BackupForgotten": (),
    "BackupStarted": (),
    "StackBackupStarted": (),
    "StackDumpsSaved": ("StackBackupFailed",),
    "StackDrillStarted": (),
}
"""The reasons of recurring work that went as planned, each with the reasons of the failures that it ends.

A job that runs every minute would otherwise push a failed release off the screen within a quarter of an hour.
The result of a backup or drill is not routine, because it can carry a warning or explain a stop.
"""

_FAILURES = frozenset(reason for reasons in _RECURRING.values() for reason in reasons)


@dataclass(slots=True)
class RoutineMarker:
    """Marks the events of one log, in their order. The first success after a failure is not routine."""

    _unended: set[tuple[str, str]] = field(default_factory=set)
    """The key and reason of each failure that no success has followed."""

    def marked(self, event: Event) -> Event:
        if event.reason in _FAILURES:
            self._unended.add((event.key, event.reason))
        if not _is_recurring(event):
            return event
        ended = self._unended.intersection((event.key, reason) for reason in _RECURRING[event.reason])
        self._unended -= ended
        return replace(event, is_routine=not ended)


def _is_recurring(event: Event) -> bool:
    """Whether the event reports recurring work. A stack's `Pruned` does not: it removes services."""
    return event.key.startswith("repository/") if event.reason == "Pruned" else event.reason in _RECURRING
