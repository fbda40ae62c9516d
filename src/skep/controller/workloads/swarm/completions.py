"""Keeps repairs away from a job, and from a service whose replicas have all completed: they would run it again.

The ledger remembers the completion, so it outlives the tasks, their node and the service itself.
"""

from collections.abc import Sequence
from dataclasses import replace

from skep.model.docker.engine import Service, Task
from skep.model.spec import WorkloadSpec
from skep.model.state import Health, Member, Observed, Record
from skep.model.swarm.service_update import last_tasks
from skep.planner.render.left_fields import is_scheduled
from skep.planner.render.service_spec import LEFT_SO, serves, spec_fields

UNREPAIRED = "Unrepaired"

_BESIDE_TASKS = ("Labels", "UpdateConfig", "RollbackConfig")
"""The fields whose repair runs nothing."""


def is_server(spec: WorkloadSpec) -> bool:
    """Whether exit code 0 is a failure although Swarm restarts nothing, unless another service awaits that exit.

    Swarm's records are the same for a task that has finished, and for one that it stopped after a failed health check.
    """
    if spec.restart.policy != "on-failure" or not serves(spec):
        return False
    return not (spec.schedule or is_scheduled({"Labels": dict((*spec.labels, *spec.service_labels))}))


def forgotten(record: Record) -> Record:
    """The record without its completion."""
    return replace(record, ledger=replace(record.ledger, completed=(), completed_of=""))


def on_swarm(record: Record, swarm_id: str) -> Record:
    """Note the Swarm on which a completion counts.

    A group that forms a new Swarm has lost what a service did on the old one, so the service runs again.
    """
    if record.completed_on not in ("", swarm_id):
        record = forgotten(record)
    return replace(record, completed_on=swarm_id)


def removed(member: Member, count: int) -> Observed:
    """Stand in for a completed service that another tool has removed, so that it is not created again."""
    notice = "the service was removed outside skep. It had completed, so skep creates it only for a changed spec"
    return Observed((_completed(member, count),), drifted=(UNREPAIRED, notice))


def removed_unfinished(member: Member, count: int) -> Observed:
    """Stand in for a job that another tool has removed before it had completed, so that it is not created again."""
    detail = "the job was removed outside skep before it had completed"
    return Observed((replace(member, health=Health.UNHEALTHY, wanted=count, failed=count, detail=detail),))


def unrepaired(member: Member, service: Service, tasks: Sequence[Task], count: int, *, repairs: bool) -> Observed:
    """The observation of a service that has completed with its current spec. With `repairs`, its drift stays due."""
    if all(task.state in ("complete", "orphaned") for task in last_tasks(service, tasks)):
        member = _completed(member, max(count, member.wanted))
    return without_repairs(member, repairs=repairs)


def without_repairs(member: Member, *, repairs: bool) -> Observed:
    """The observation of a service that must not get new tasks. With `repairs`, its drift stays due."""
    if repairs or all(path.startswith(_BESIDE_TASKS) for path in member.drift):
        return Observed((member,))
    fields = ", ".join(spec_fields(path for path in member.drift if path not in LEFT_SO))
    notice = f"{fields} changed outside skep. A repair would run the job again, so it waits for a release"
    return Observed((replace(member, drift=()),), drifted=(UNREPAIRED, notice) if fields else None)


def _completed(member: Member, count: int) -> Member:
    counted = replace(member, running=0, wanted=count, completed=count, failed=0, finished=True)
    return replace(counted, health=Health.HEALTHY, rolled_back=False, detail="", trouble=None)
