"""Words the problems of an installation's servers."""

from skep.model.installation.installed import ExpectedServers, ServerReply
from skep.model.suggest import INSTALL
from skep.model.views.overview import Attention, NodeSummary, ProblemView
from skep.planner.explain.server_problems import SERVER

INSTALL_S = 1800.0
"""How long an announced install may take. After that it counts as interrupted."""


def is_installing(expected: ExpectedServers, now_s: float) -> bool:
    """Whether servers may be missing or differ on purpose."""
    return bool(expected.installing_since_s) and abs(now_s - expected.installing_since_s) < INSTALL_S


def server_problem(node: NodeSummary, reply: ServerReply, expected: ExpectedServers) -> ProblemView | None:
    """The problem of the server on a manager that is up. It needs a user once it outlasts a restart."""
    reason = "ServerDiffers"
    advice = f"Run `{INSTALL}` in the installation's folder."
    if reply.error:
        reason = "ServerMissing"
        cause = "it does not respond, so it cannot take over from the leader"
        advice += f" If that changes nothing, let the managers reach port 7538 of {node.machine}."
    elif expected.build and reply.build != expected.build:
        cause = "it runs another version of skep than the last complete install"
    elif reply.settings != expected.settings.get(node.machine, reply.settings):
        cause = "it has other settings than the last complete install"
    else:
        return None
    return ProblemView(
        id=f"{SERVER}/{node.machine}/installed",
        attention=Attention.UNDER_WAY,
        kind=SERVER,
        subject=node.machine,
        name=node.name,
        reason=reason,
        cause=cause,
        cluster=node.cluster,
        error=reply.error,
        next=f"it stays so until `{INSTALL}` runs, unless the server is just restarting",
        advice=advice,
        command=INSTALL,
    )
