"""A user's request to restart, stop or start a workload. It is stored beside the spec, and is no part of it."""

from dataclasses import dataclass
from typing import Literal

Verb = Literal["restart", "stop", "start"]


@dataclass(frozen=True, slots=True)
class Stop:
    """A stop, with its author, wall time and reason. It lasts until a start, whatever happens to the spec.

    A stack's reconciler ends the phases in which a service waits for its turn:
    queued: it runs until the services that depend on it have stopped.
    ending: a user has started it, at `when_s`. It stays stopped until its dependencies are up.
    """

    who: str
    when_s: float
    why: str = ""
    phase: Literal["queued", "stopped", "ending"] = "stopped"

    @property
    def is_wanted(self) -> bool:
        """Whether the user's last word is to stop."""
        return self.phase != "ending"

    @property
    def is_in_force(self) -> bool:
        """Whether no container may run now."""
        return self.phase != "queued"


@dataclass(frozen=True, slots=True)
class Restarted:
    """The newest restart: the generation that it created, and the time of its request (model/swarm/spec_time.py).

    reruns: it also runs a completed job again. Only a stack's deploy asks for that, after a restore.
    """

    generation: int
    spec_ms: int
    reruns: bool = False

    def reruns_after(self, generation: int) -> bool:
        """Whether it runs a job again, in a later generation than this one of the workload's record.

        A new record has 0, as after an adoption, which must not repeat an old request.
        """
        return self.reruns and 0 < generation < self.generation
