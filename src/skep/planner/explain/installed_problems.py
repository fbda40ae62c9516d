"""Words the problems of an installation's servers, and leads other problems' advice to `skep install`."""

from dataclasses import replace

from skep.model.installed import ExpectedServers, ServerReply
from skep.model.overview import Attention, NodeSummary, ProblemView
from skep.planner.explain.server_problems import SERVER

INSTALL = "skep install"

INSTALL_S = 1800.0
"""How long an announced install may take. After that it counts as interrupted."""

_HOST_DOWN = (
    f"Bring it back. If it was rebuilt, run `{INSTALL}`. If it is gone, first remove its address from machines.yaml."
)
_ADVICE = {"HostDown": _HOST_DOWN}
"""By reason. An installation's groups, stacks and settings come from its folder."""


def in_installation(problem: ProblemView) -> ProblemView:
    """The problem with the advice for an installed server."""
    return replace(problem, advice=_ADVICE[problem.reason]) if problem.reason in _ADVICE else problem


def is_installing(expected: ExpectedServers, now_s: float) -> bool:
    """Whether servers may be missing or differ on purpose."""
    return bool(expected.installing_since_s) and abs(now_s - expected.installing_since_s) < INSTALL_S


def server_problem(node: NodeSummary, reply: ServerReply, expected: ExpectedServers) -> ProblemView | None:
    """The problem of the server on a manager that is up. It needs a user once it outlasts a restart."""
    reason, advice = "ServerDiffers", f"Run `{INSTALL}` in the installation's folder."
    if reply.error:
        reason, cause = "ServerMissing", "it does not respond, so it cannot take over from the leader"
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
        advice=advice,
        command=INSTALL,
    )
