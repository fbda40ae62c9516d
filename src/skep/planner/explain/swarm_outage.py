"""Says why no manager of a Swarm is usable, and what helps. Only a manager's own word counts as a lost quorum."""

from dataclasses import dataclass
from enum import Enum

from skep.model.docker.engine import NO_SWARM_ID, EngineInfo
from skep.model.errors import DeniedError, SkepError


class ManagerFault(Enum):
    """Why a manager is unusable. Of several faults, the first in this order is the cause of the outage."""

    LOCKED = "is locked"
    NO_LEADER = "has no leader"
    DENIED = "cannot be logged in to"
    SILENT = "has not responded yet"
    STARTING = "is still connecting to its Swarm"
    UNREACHABLE = "is unreachable"
    OTHER_SWARM = "is in another Swarm"
    NOT_MANAGER = "is not a manager"
    NO_SWARM = "is in no Swarm, or its Docker is stopping"


@dataclass(frozen=True, slots=True)
class ManagerFailure:
    """An unusable manager. `error` is that of the call, or of its engine."""

    name: str
    fault: ManagerFault
    error: str = ""

    def __str__(self) -> str:
        return f"{self.name} {self.fault.value}" + (f" ({self.error})" if self.error else "")


def failure_of(name: str, answer: EngineInfo | SkepError, swarm_id: str = "") -> ManagerFailure | None:
    """Judge a manager by its answer to GET /info. Returns None if it has a quorum in that Swarm, or in any for ""."""
    if isinstance(answer, SkepError):
        fault = ManagerFault.DENIED if isinstance(answer, DeniedError) else ManagerFault.UNREACHABLE
        return ManagerFailure(name, fault, str(answer))
    if answer.control:
        return None if swarm_id in ("", answer.cluster_id) else ManagerFailure(name, ManagerFault.OTHER_SWARM)
    if answer.lacks_leader:
        return ManagerFailure(name, ManagerFault.NO_LEADER)
    if answer.swarm_state in _STATES:
        return ManagerFailure(name, _STATES[answer.swarm_state])
    return ManagerFailure(name, ManagerFault.NOT_MANAGER, answer.error)


_STATES = {"locked": ManagerFault.LOCKED, "pending": ManagerFault.STARTING, "inactive": ManagerFault.NO_SWARM}

_NO_MANAGER = "none of its known managers manages the Swarm now", "Check Docker on the managers."
_CAUSES_AND_ADVICE = {
    ManagerFault.LOCKED: ("the Swarm is locked", "Run `docker swarm unlock` on each locked manager."),
    ManagerFault.NO_LEADER: ("the Swarm has no quorum", "Start the missing managers."),
    ManagerFault.DENIED: ("skep cannot log in to the managers", "Fix the login. The Swarm itself may be healthy."),
    ManagerFault.SILENT: ("no manager has responded yet", "If this lasts, check the managers and the network."),
    ManagerFault.STARTING: ("the managers are starting", "If this lasts, check the network between them."),
    ManagerFault.UNREACHABLE: ("skep cannot reach a manager", "Start the managers, or fix the connection."),
    ManagerFault.OTHER_SWARM: _NO_MANAGER,
    ManagerFault.NOT_MANAGER: _NO_MANAGER,
    ManagerFault.NO_SWARM: _NO_MANAGER,
}

_MAY_BE_LOST = (ManagerFault.UNREACHABLE, ManagerFault.OTHER_SWARM, ManagerFault.NOT_MANAGER, ManagerFault.NO_SWARM)


@dataclass(frozen=True, slots=True)
class SwarmOutage:
    """A Swarm without a usable manager.

    group: the group of its managers. It is empty if they were freed, or are `in_settings`.
    other_swarm: the ID of another Swarm, if only that one responds at the endpoints of the settings.
    """

    cluster: str
    failures: tuple[ManagerFailure, ...]
    group: str = ""
    on_hosts: bool = False
    in_settings: bool = False
    other_swarm: str = ""

    @property
    def fault(self) -> ManagerFault:
        """The fault that counts as the cause of the outage."""
        found = {failure.fault for failure in self.failures}
        return next((fault for fault in ManagerFault if fault in found), ManagerFault.UNREACHABLE)

    @property
    def cause(self) -> str:
        return _CAUSES_AND_ADVICE[self.fault][0]

    @property
    def details(self) -> str:
        return "; ".join(sorted(map(str, self.failures))) or "it has none"

    @property
    def advice(self) -> str:
        advice = _CAUSES_AND_ADVICE[self.fault][1]
        if self.fault is ManagerFault.NO_LEADER:
            return f"{advice} If most are gone for good, use `skep recover {self.cluster}`."
        return f"{advice} {self._way_out()}" if self.fault in _MAY_BE_LOST else advice

    def _way_out(self) -> str:
        """Advice for the case that all managers are gone.

        A Swarm ends with the last manager's disk, so the way out is a new one.
        """
        if self.in_settings:
            accept = f"skep cluster accept {self.cluster}"
            plain = f" To go on with plain Engines, run `{accept} {NO_SWARM_ID}`."
            return (
                "If the Swarm has other managers, name them in the settings. If all are gone for good, run "
                f"`docker swarm init` on one, and then `{accept} SWARM_ID`."
                + (plain if self.fault is ManagerFault.NO_SWARM else "")
            )
        destroy = f"run `skep group destroy {self.group}{' --dissolve' if self.on_hosts else ''} --cascade`"
        end = destroy if self.group else "free the cluster's groups, stacks and workloads"
        data = "Hosts keep their volumes" if self.on_hosts else "Destroyed machines lose their volumes"
        return (
            f"If all are gone for good, with their data, the Swarm is lost: {end}, and apply your files again. {data}."
        )

    def __str__(self) -> str:
        if self.fault is ManagerFault.NO_LEADER:
            return (
                f"no manager of cluster {self.cluster} responds with a quorum: {self.details}. "
                f"If most of them are gone for good, run: skep recover {self.cluster}"
            )
        return f"waiting for a manager of cluster {self.cluster}: {self.details}"
