"""Words the plan of a restore that fills a sandbox with another stack's data."""

from collections.abc import Iterator

from skep.model.remarks import Remark
from skep.model.stack import NAMESPACE_LABEL
from skep.planner.backups.members import CoveredStack
from skep.planner.explain.object_problems import listing
from skep.planner.render.stack_service import origin_of
from skep.planner.sandboxes.guards import has_way_out
from skep.planner.sets.observation import StackObservation
from skep.planner.volumes.database_logins import ACCOUNTS


def fill_losses(observed: StackObservation, source: str) -> Iterator[str]:
    """The reason to ask before the restore, if a service has a way out: in the newest files, or as it runs."""
    stack = observed.stack
    running = (one.spec for one in observed.data.services if one.labels.get(NAMESPACE_LABEL) == stack.name)
    specs = (*running, *(origin_of(spec).body for spec in stack.services.values()))
    if names := sorted({str(spec["Name"]) for spec in specs if has_way_out(spec)}):
        yield (
            f"{listing(names)} can reach the outside, so mail settings and queued messages in the data of {source} "
            "could reach real people"
        )


def fill_remarks(stack: CoveredStack, source: CoveredStack) -> Iterator[Remark]:
    """Say which values of the source its data needs. `source` has no services if it was removed."""
    if names := sorted(_other_passwords(stack, source)):
        yield Remark.warning(
            f"after the restore, let the sandbox inherit the value behind {listing(names)}, and deploy it. "
            f"Otherwise its services cannot log in, because the restored database has the passwords of {source.name}"
        )
    yield Remark(f"data that the application has encrypted needs the key of {source.name}, which `inherit` can name")


def _other_passwords(stack: CoveredStack, source: CoveredStack) -> Iterator[str]:
    """The variables that give a database another password than the source's has."""
    variables = [variable for account in ACCOUNTS for variable in account.password]
    for name in stack.services.keys() & source.services.keys():
        own = dict(stack.services[name].env)
        theirs = dict(source.services[name].env)
        if stack.services[name].mounts:
            yield from (variable for variable in variables if own.get(variable) != theirs.get(variable))
