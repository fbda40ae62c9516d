"""Notices a deploy that adds `x-skep.compose` to a running stack, or removes it.

The same files then give other values, and no diff of the files shows which. So a plan warns, and a push is held.
"""

from collections.abc import Iterable

from skep.model.spec import StackSpec, WorkloadSpec


def changes_rules(stack: StackSpec, running: Iterable[WorkloadSpec]) -> bool:
    """Whether the files are read by other rules than a service that the stack has, and keeps."""
    wanted = {service.name: service.options.compose for service in stack.contents.services}
    origins = (workload.stack for workload in running if workload.stack)
    return any(wanted.get(origin.service, origin.options.compose) != origin.options.compose for origin in origins)


def rules_text(stack: StackSpec) -> str:
    """Say how the rules change, and what that can break."""
    has_key = any(service.options.compose for service in stack.contents.services)
    change = "adding" if has_key else "removing"
    return (
        f"{change} x-skep.compose can change passwords, commands and ports of the running services, "
        "and a database keeps its old password"
    )


def hold_text(stack: StackSpec, file: str) -> str:
    """Explain why a push is held, and how to go on."""
    deploy = f"skep stack deploy -c {file} {stack.name} --resolve-image changed --wait"
    return (
        f"{rules_text(stack)}. `skep source plan` names each changed value. "
        f"If they are right, run `{deploy}` in a checkout of this commit, and then `skep source sync`"
    )
