"""Notices a deploy that adds `x-skep.compose` to a running stack, or removes it.

That key decides whether the stack's files are read by the rules of Compose or of `docker stack deploy`. The same files
then give other values, and no diff of the files shows which. For example, an `env_file` has `PASSWORD="secret"`.
Compose removes the quotes, and Swarm's rules keep them. The application would get another password, while its database
keeps the one with which it was created. If no such value changes, the key needs no consent.
"""

from collections.abc import Iterable
from operator import attrgetter

from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.stacks.risks import Risk, RiskKind, Road

_VALUES = attrgetter("env", "command", "args", "ports", "mounts", "secrets", "configs", "user", "working_dir")
"""The fields of a service that may hold a password, or decide who reaches its data."""


def changes_rules(wanted: Iterable[WorkloadSpec], running: Iterable[WorkloadSpec]) -> bool:
    """Whether a running service is read by other rules, and gets another value."""
    before = {spec.name: spec for spec in running}
    pairs = ((before[spec.name], spec) for spec in wanted if spec.name in before)
    return any(_has_key(old) != _has_key(new) and _VALUES(old) != _VALUES(new) for old, new in pairs)


def _has_key(spec: WorkloadSpec) -> bool:
    return spec.stack is not None and spec.stack.options.compose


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
