"""Turns the findings of scheduled checkups into problems."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from skep.model.docker.engine import Node
from skep.model.doctor.doctor import Check, CheckResult, Finding
from skep.model.formats.durations import duration_text
from skep.model.swarm.nodes import is_maintained
from skep.model.views.overview import Attention, ProblemView
from skep.planner.explain.object_problems import listing

REASONS = {CheckResult.FAILED: "CheckupFailed", CheckResult.WARNING: "CheckupWarning"}
INCOMPLETE = "CheckupIncomplete"

_REPORTED_ELSEWHERE = (Check.NODES, Check.DISK, Check.INODES, Check.MOUNTS, Check.EXPOSURE)
"""Checks whose findings never become problems here.

A node that is down or nearly full is a problem without a checkup. So is a covered volume, a refused backup, or a
firewall that is not loaded.
"""

_ADVISORY = (
    Check.IPVS,
    Check.MEMORY,
    Check.OVERLAP,
    Check.TRAFFIC,
    Check.PORTS,
    Check.PROXIES,
    Check.DOMAINS,
    Check.NAMES,
)
"""Checks that become problems only if they fail.

Their warnings would be problems that many users can never end, for example behind a cloud's firewall, or with an
application that needs its volume.
"""


def _is_trouble(finding: Finding) -> bool:
    is_harmless = finding.check in _ADVISORY and finding.result is CheckResult.WARNING
    return finding.result in REASONS and finding.check not in _REPORTED_ELSEWHERE and not is_harmless


def _key(finding: Finding) -> str:
    return "/".join(filter(None, (finding.node_id, finding.check, finding.network)))


def open_findings(before: Sequence[Finding], found: Sequence[Finding]) -> tuple[Finding, ...]:
    """The findings to remember after a checkup. A fault stays until its check is made again, or its subject is gone."""
    unmade = {_key(finding) for finding in found if finding.result in (CheckResult.UNKNOWN, CheckResult.NOT_CHECKED)}
    kept = (finding for finding in before if _is_trouble(finding) and _key(finding) in unmade)
    return (*kept, *(finding for finding in found if _is_trouble(finding) or finding.result is CheckResult.UNKNOWN))


def beside_maintenance(found: Sequence[Finding], nodes: Sequence[Node]) -> Sequence[Finding]:
    """Drop the finding about the quorum if all unreachable managers are under maintenance.

    A round reports the manager that it reboots. As a finding, that would be a problem until the next checkup.
    """
    lost = [node for node in nodes if node.reachability not in ("", "reachable")]
    if not (lost and all(map(is_maintained, lost))):
        return found
    return [
        replace(finding, result=CheckResult.NOT_CHECKED) if finding.check is Check.QUORUM else finding
        for finding in found
    ]


def after_refusal(before: Sequence[Finding], why: str) -> tuple[Finding, ...]:
    """The findings to remember if the cluster of a schedule cannot be checked at all."""
    unknown = Finding(Check.NODES, CheckResult.UNKNOWN, why, "correct the setting `doctor` of this cluster")
    return (*filter(_is_trouble, before), unknown)


def problems(cluster: str, findings: Sequence[Finding]) -> Iterator[ProblemView]:
    """A problem for each fault, and one for all checks that could not be made."""
    for finding in filter(_is_trouble, findings):
        of_kind = f" ({finding.network})" if finding.node and finding.network else ""
        yield _problem(
            cluster, _key(finding), REASONS[finding.result], f"{finding.check}{of_kind}: {finding.detail}", finding
        )
    if unknown := [finding for finding in findings if finding.result is CheckResult.UNKNOWN]:
        nodes = sorted({finding.node for finding in unknown if finding.node})
        first = unknown[0]
        cause = f"some checks could not be made{' on ' + listing(nodes) if nodes else ''}: {first.detail}"
        yield _problem(cluster, "incomplete", INCOMPLETE, cause, Finding(first.check, first.result, "", first.advice))


def join_problem(cluster: str, faults: Sequence[Finding], retest_s: float) -> ProblemView:
    """One problem for all new nodes that have failed their test. It has the ID of a checkup's, so it alerts once."""
    *others, fault = sorted(faults, key=lambda finding: finding.node)
    also = f"; the test also fails on {listing([other.node for other in others])}" if others else ""
    cause = f"it has joined without a working overlay network: {fault.detail}{also}"
    advice = f"{fault.advice[:1].upper()}{fault.advice[1:]}. skep tests it again every {duration_text(retest_s)}."
    return replace(_problem(cluster, _key(fault), REASONS[fault.result], cause, fault), advice=advice)


def watched_problem(cluster: str, fault: Finding) -> ProblemView:
    """The problem of a check that runs between checkups too. It has the ID of a checkup's, so it alerts once."""
    problem = _problem(cluster, _key(fault), REASONS[CheckResult.FAILED], f"{fault.check}: {fault.detail}", fault)
    return replace(problem, advice=f"{fault.advice[:1].upper()}{fault.advice[1:]}.")


def _problem(cluster: str, key: str, reason: str, cause: str, about: Finding) -> ProblemView:
    """The problem of a finding. Its kind is never `cluster`, which would stand for an outage."""
    if about.node:
        kind = "node"
    elif about.network:
        kind = "network"
    else:
        kind = "swarm"
    return ProblemView(
        id=f"doctor/{cluster}/{key}",
        attention=Attention.NEEDS_YOU,
        kind=kind,
        subject="/".join(filter(None, (cluster, about.node_id or about.network))),
        name=about.node or about.network or cluster,
        reason=reason,
        cause=cause,
        cluster=cluster,
        advice=f"{about.advice[:1].upper()}{about.advice[1:]}. The next checkup that passes ends this problem.",
        command=f"skep doctor {cluster}",
    )
