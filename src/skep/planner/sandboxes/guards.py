"""The rules that keep a sandbox from taking or deleting the data of anything else."""

from collections.abc import Iterator

from skep.model import suggest
from skep.model.errors import Fault
from skep.model.json import list_at, object_at, value_at
from skep.model.risks import Risk, RiskKind
from skep.model.sandboxes import SANDBOX_LABEL
from skep.model.spec import StackSpec
from skep.planner.explain.object_problems import listing


def replacement_faults(stored: StackSpec, sent: StackSpec, *, is_removed: bool) -> Iterator[Fault]:
    """Refuse a deploy that would turn a stack into a sandbox, or a sandbox into anything else."""
    if stored.contents.sandbox != sent.contents.sandbox:
        yield Fault(taken_text(stored, is_removed=is_removed))


def taken_text(stored: StackSpec, *, is_removed: bool) -> str:
    """Say that the name belongs to this stack."""
    name = stored.name
    if is_removed:
        return f"stack {name} is still being removed. Try again, or choose another name"
    if sandbox := stored.contents.sandbox:
        return (
            f"{name} is a rescue of stack {sandbox.of}, and `skep wait stack/{name}` waits until it runs. "
            f"Choose another name, or delete its data with `{suggest.remove_rescue(name)}`"
        )
    return f"stack {name} exists. Choose another name"


def own_volumes(stack: StackSpec) -> list[str]:
    """The volumes that a sandbox creates with its label."""
    containers = (object_at(service.body, "TaskTemplate", "ContainerSpec") for service in stack.contents.services)
    mounts = (mount for container in containers for mount in list_at(container, "Mounts"))
    own = (mount for mount in mounts if value_at(mount, "VolumeOptions", "Labels", SANDBOX_LABEL) == stack.name)
    return sorted({str(value_at(mount, "Source")) for mount in own})


def removal_risks(stack: StackSpec) -> Iterator[Risk]:
    """The loss of a rescue's data. Retention may have removed its backup since, and a user may have loaded more."""
    if stack.contents.sandbox and (volumes := own_volumes(stack)):
        text = f"the data of the rescue is deleted with it, in {listing(volumes)}"
        yield Risk(RiskKind.RESCUE_DELETED, text, names=(stack.name,))
