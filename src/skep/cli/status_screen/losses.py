"""The data that each stack would lose with its hosts."""

from collections.abc import Iterator, Sequence

from skep.cli.responses import BackupAge, ProblemView, StackBackupAges
from skep.cli.terminal.output import INDENT, plain
from skep.model.formats.durations import age_limit_text

_KEEPS_ALL = "It keeps all backups, since some may precede its policy. To keep fewer, write `backup` in its file."


def loss_lines(stacks: Sequence[StackBackupAges], problems: Sequence[ProblemView]) -> list[str]:
    """A line for each stack, and another for a missed backup that none of the `problems` quotes."""
    quoted = {(problem["name"], problem.get("error")) for problem in problems}
    lines = []
    for ages in stacks:
        lines.append(INDENT + plain(f"{ages['stack']}: {', '.join(_losses(ages))}"))
        if (miss := ages.get("miss")) and (ages["stack"], miss) not in quoted:
            lines.append(2 * INDENT + plain(f"Last frequent backup: {miss}"))
        if ages.get("keepsAll"):
            lines.append(2 * INDENT + _KEEPS_ALL)
    return ["", "A dead host would lose:", *lines] if lines else []


def has_warning(ages: StackBackupAges) -> bool:
    """Whether there is more to say than an age: data without a backup, a missed backup, or backups that pile up."""
    return bool(ages["unsaved"] or ages.get("keepsAll") or ages.get("miss"))


def loss_cell(ages: StackBackupAges) -> str:
    """The loss in a few words, such as `4 min`. `loss_lines` names the data that has no backup."""
    if ages["unsaved"]:
        return "data without backup"
    spans = [_span(backup) for backup in (ages["dump"], ages["files"]) if backup]
    if len(set(spans)) > 1:
        return f"{spans[0]}, files {spans[1]}"
    return next(iter(spans), "")


def _losses(ages: StackBackupAges) -> Iterator[str]:
    """The data that one stack would lose, the worst first."""
    for volume in ages["unsaved"]:
        yield f"all of {volume} (no backup)"
    for backup, data in ((ages["dump"], "database writes"), (ages["files"], "files")):
        if backup:
            yield f"{_span(backup)} of {data}"


def _span(backup: BackupAge) -> str:
    age_s = backup["ageSeconds"]
    return "an unknown span" if age_s is None else age_limit_text(age_s)
