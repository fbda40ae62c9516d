"""Words the problems of an installation's servers, and leads other problems' advice to `skep install`."""

from dataclasses import replace

from skep.model.installed import ExpectedServers, ServerReply
from skep.model.overview import Attention, NodeSummary, ProblemView
from skep.planner.explain.server_problems import SERVER

INSTALL = "skep install"

INSTALL_S = 1800.0
"""How long an announced install may take. After that it counts as interrupted."""

_RECOVER = "Only if most managers are gone for good, run `skep recover --from HOST --yes` in the installation's folder."
_CHANGED = f"{{advice}} After a change in the installation's folder, run `{INSTALL}`."
_UNCHANGED = "{advice} To deploy unchanged files, run `skep stack deploy -c stacks/NAME/compose.yaml NAME`."

ADVICE = {
    "HostDown": f"Bring it back. If it was rebuilt, run `{INSTALL}`. If it is gone for good, remove its address from "
    f"machines.yaml, and run `{INSTALL}`.",
    "NoLeader": f"Start the missing managers, and check Docker on this server's host. {_RECOVER}",
    "ClusterUnreachable": "Start the missing managers, or `docker swarm unlock` locked ones. If a login fails, run "
    f"`{INSTALL}`. {_RECOVER} If the Swarm is lost, run `{INSTALL} --restore`.",
    "StackRemoved": f"Run `{INSTALL}` to deploy it again. Or remove the stack, and its folder in stacks/.",
    "RetentionHeld": f"{{advice}} `{INSTALL}` does that, except for a stack that was changed by hand.",
    "ImagePullFailed": f'{{advice}} Credentials go into [registries."HOST"] of skep.toml, followed by `{INSTALL}`.',
    **dict.fromkeys(("RolloutFailed", "DeployFailed", "RevisionFailed", "RollFailed", "Unplaceable"), _CHANGED),
    **dict.fromkeys(("ProgressDeadlineExceeded", "PromotedByHand"), _CHANGED),
    **dict.fromkeys(("ReceiverFailed", "CheckFailed", "RetentionFailed"), _CHANGED),
    **dict.fromkeys(("DeployedElsewhere", "RemovedElsewhere", "ImageUnresolved"), _UNCHANGED),
}
"""The advice in an installation, by a problem's reason. `{advice}` stands for the usual advice."""


def in_installation(problem: ProblemView) -> ProblemView:
    """The problem with the advice for an installation, whose groups, stacks and settings come from its folder."""
    if problem.reason not in ADVICE:
        return problem
    return replace(problem, advice=ADVICE[problem.reason].format(advice=problem.advice).strip())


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
