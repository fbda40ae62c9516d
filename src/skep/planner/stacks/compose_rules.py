"""Notices a deploy that adds `x-skep.compose` to a running stack, or removes it.

That key decides whether the stack's files are read by the rules of Compose or of `docker stack deploy`. The same files
then give other values, and no diff of the files shows which. For example, an `env_file` has `PASSWORD="secret"`.
Compose removes the quotes, and Swarm's rules keep them. The application would get another password, while its database
keeps the one with which it was created.
"""

from collections.abc import Iterable

from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.stacks.risks import Risk, RiskKind, Road


def changes_rules(stack: StackSpec, running: Iterable[WorkloadSpec]) -> bool:
    """Whether the files are read by other rules than a service that the stack has, and keeps."""
    wanted = {service.name: service.options.compose for service in stack.contents.services}
    origins = (workload.stack for workload in running if workload.stack)
    return any(wanted.get(origin.service, origin.options.compose) != origin.options.compose for origin in origins)


def rules_risk(stack: StackSpec, road: Road) -> Risk:
    """Say how the rules change, and what that can break."""
    has_key = any(service.options.compose for service in stack.contents.services)
    change = "adding" if has_key else "removing"
    plan = " in `skep source plan`" if road is Road.PUSH else ""
    return Risk(
        RiskKind.COMPOSE_RULES,
        f"{change} x-skep.compose can change passwords, commands and ports of the running services, "
        "and a database keeps its old password",
        names=(stack.name,),
        remedy=f"Check each changed value{plan}",
    )
