"""The rules that keep a sandbox from taking or deleting the data of anything else, and from opening unasked."""

from collections.abc import Collection, Iterable, Iterator, Sequence

from skep.model import suggest
from skep.model.errors import Fault
from skep.model.json import JsonObject, list_at, object_at, value_at
from skep.model.sandboxes import OUTSIDE_LABEL, SandboxKind
from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.stacks.risks import Risk, RiskKind
from skep.planner.explain.object_problems import listing


def replacement_faults(stored: StackSpec, sent: StackSpec, *, is_removed: bool) -> Iterator[Fault]:
    """Refuse a deploy that would turn a stack into a sandbox, or a sandbox into anything else."""
    if stored.contents.sandbox == sent.contents.sandbox:
        return
    keeps_volumes = {stored.sandbox_kind, sent.sandbox_kind} <= {None, SandboxKind.STAGING}
    if is_removed or not keeps_volumes:
        yield Fault(taken_text(stored, is_removed=is_removed), lasting=not is_removed)
        return
    sandbox = stored.contents.sandbox
    state = f"a sandbox of {sandbox.of}" if sandbox else "no sandbox"
    yield Fault(
        f"the running stack {stored.name} is {state}, and a deploy cannot change that. To replace it, first run "
        f"`skep stack rm {stored.name} --wait`. The new stack then gets its volumes, with all their data",
        lasting=True,
    )


def taken_text(stored: StackSpec, *, is_removed: bool) -> str:
    """Say that the name belongs to this stack."""
    name = stored.name
    sandbox = stored.contents.sandbox
    if is_removed:
        return f"stack {name} is still being removed. Try again, or choose another name"
    if sandbox and stored.sandbox_kind is SandboxKind.RESCUE:
        return (
            f"{name} is a rescue of stack {sandbox.of}, and `skep wait stack/{name}` waits until it runs. "
            f"Choose another name, or delete its data with `{suggest.remove_rescue(name)}`"
        )
    if sandbox and stored.sandbox_kind is SandboxKind.PREVIEW:
        return (
            f"{name} is a preview of {sandbox.folder}. Choose another name, or delete its data with "
            f"`skep stack rm {name} --wait`"
        )
    return f"stack {name} exists. Choose another name"


def named_volumes(stack: StackSpec) -> list[str]:
    """The volumes that the services mount. Those of a sandbox are all its own."""
    containers = (object_at(service.body, "TaskTemplate", "ContainerSpec") for service in stack.contents.services)
    mounts = (object_at(mount) for container in containers for mount in list_at(container, "Mounts"))
    return sorted({str(mount["Source"]) for mount in mounts if mount.get("Type") == "volume" and mount.get("Source")})


def lost_rescue_risk(stack: StackSpec) -> Risk:
    """The loss of a rescue's data, whose backup retention has removed since."""
    text = f"the data of the rescue is deleted with it, in {listing(named_volumes(stack))}, and its backup is gone"
    return Risk(RiskKind.RESCUE_DELETED, text, names=(stack.name,))


def has_way_out(service: JsonObject) -> bool:
    """Whether the service with this spec belongs to a sandbox, and can reach the outside."""
    return value_at(service, "Labels", OUTSIDE_LABEL) is not None


def opening_risks(stack: StackSpec, deployed: Sequence[WorkloadSpec], pinned: Collection[str]) -> Iterator[Risk]:
    """The risk of giving a way out to a sandbox that may have its original's data.

    `deployed` are its services now. The `pinned` volumes include those that a removal has left.
    """
    sandbox = stack.contents.sandbox
    is_mounted = any(mount.type == "volume" for spec in deployed for mount in spec.mounts)
    if not (sandbox and (is_mounted or any(volume in pinned for volume in named_volumes(stack)))):
        return
    open_now = _open_services(spec.stack.body for spec in deployed if spec.stack)
    wanted = _open_services(service.body for service in stack.contents.services)
    jobs = {f"{stack.name}_{job}" for job in stack.contents.awaited}
    releases = {f"{name}-release" for name in wanted} & jobs  # the consent for a service covers its job
    opened = wanted - open_now - releases
    if names := sorted(opened):
        text = (
            f"{listing(names)} would reach the outside. If the sandbox has data of {sandbox.of}, mail settings and "
            "queued messages in it could reach real people"
        )
        yield Risk(RiskKind.SANDBOX_OPENED, text, names=tuple(names))


def _open_services(services: Iterable[JsonObject]) -> set[str]:
    return {str(service["Name"]) for service in services if has_way_out(service)}
