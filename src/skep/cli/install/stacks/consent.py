"""Refuses an `--accept-loss` that no risk needs. Otherwise it could stay in a pipeline, and accept a later accident."""

from skep.cli.connection.client import is_outage
from skep.cli.install.stacks.comparison import Comparison
from skep.cli.install.stacks.server import StackServer
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import plain
from skep.model import suggest
from skep.model.remarks import Severity
from skep.planner.stacks.delivery import Verdict


def require_risks(server: StackServer, found: Comparison) -> None:
    """Raise CommandError if a new version is due, and an accepted name matches no risk of the due stacks.

    The repetition of a deploy passes, since its first attempt has taken the risk. Nothing is decided without all plans.
    """
    if all(found.verdicts[name] is not Verdict.CHANGED for name in found.due):
        return
    options = server.options
    try:
        plans = server.final_plans([*found.due.values()])
    except CommandError as error:
        if is_outage(error):
            raise
        return  # the deploy reports it
    if any(plan.is_unreachable for plan in plans):
        return
    matched = {name for plan in plans for remark in plan.remarks for name in remark.accepted}
    if needless := [name for name in options.losses if name not in {*matched, *options.spent_losses}]:
        blocks = (remark.full_text for plan in plans for remark in plan.remarks if remark.severity is Severity.BLOCKED)
        cause = f"no stack was deployed, because `{suggest.accept_loss(*needless)}` matches no risk. Remove it"
        raise CommandError("\n".join(map(plain, (cause, *blocks))))
