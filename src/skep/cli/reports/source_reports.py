"""The output of `skep source status` and `skep source plan`. A commit's texts are untrusted, so all pass `plain`."""

import time
from collections.abc import Iterator

from skep.cli.reports.changes import details
from skep.cli.responses import CommitInfo, SourcePlanView, SourceView
from skep.cli.terminal.output import INDENT, age, plain, remark_line, remark_lines, remarks_of, show_whole
from skep.cli.views.source_tables import short, stack_table, state_text
from skep.model.formats.durations import duration_text
from skep.model.remarks import Severity


def status_lines(view: SourceView) -> Iterator[str]:
    """The output of `source status`."""
    polled = f"{age(max(0, time.time() - view['polledAtSeconds']))} ago" if view["polledAtSeconds"] else "not yet"
    yield from _facts(
        ("URL", view["url"]),
        ("Branch", view["branch"]),
        ("Path", view["path"]),
        ("Polled", f"{polled} (every {duration_text(view['intervalSeconds'])})"),
        ("Prune", "on" if view["prune"] else "off"),
        ("Commit", _commit_text(view["commit"]) if view["commit"] else "none yet"),
        ("State", state_text(view)),
        ("To do", _install_advice(view)),
    )
    if view["stacks"]:
        yield from ("", *show_whole(stack_table(view["stacks"])))
    yield from (plain(f"Warning: {warning}") for stack in view["stacks"] for warning in stack.get("warnings", ()))


def plan_lines(plan: SourcePlanView) -> Iterator[str]:
    """The output of `source plan`."""
    yield from _facts(
        ("Branch", plan["branch"]),
        ("Commit", _commit_text(plan["commit"])),
        ("To do", _install_advice(plan)),
        *(("Note", remark.text) for remark in remarks_of(plan) if remark.severity is Severity.NOTE),
    )
    yield from (remark_line(remark) for remark in remarks_of(plan) if remark.severity is not Severity.NOTE)
    yield ""
    for stack in plan["stacks"]:
        yield plain(f"stack/{stack['name']}: {stack['action']}")
        if stack["plan"]:
            yield from details(stack["plan"])
        yield from (INDENT + plain(fault) for fault in stack["faults"])
        remarks = (*(remark_lines(stack["plan"]) if stack["plan"] else ()), *remark_lines(stack))
        yield from (INDENT + line for line in remarks)
    if not plan["stacks"]:
        yield "The commit has no stacks."


def release_lines(plan: SourcePlanView) -> Iterator[str]:
    """The stacks that a sync deploys, with their changes."""
    for stack in () if plan["hold"] else plan["stacks"]:
        if stack["action"] == "deploy":
            yield plain(f"stack/{stack['name']}: releasing commit {short(plan['commit']['id'])}")
            yield from details(stack["plan"]) if stack["plan"] else ()


def _facts(*pairs: tuple[str, str]) -> list[str]:
    return [f"{name + ':':<8}{plain(value)}" for name, value in pairs if value]


def _commit_text(commit: CommitInfo) -> str:
    return f"{short(commit['id'])} {commit['subject']}" + (f" ({commit['author']})" if commit["author"] else "")


def _install_advice(view: SourceView | SourcePlanView) -> str:
    files = " and ".join(view["needsInstall"])
    return f"run `skep install` to apply this commit's {files}" if files else ""
