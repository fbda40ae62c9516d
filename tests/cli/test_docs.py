"""The manual lists every command, column, state and reason."""

from pathlib import Path

import pytest

from skep.cli.commands import certs, clusters, leader, nodes, plugins
from skep.cli.grammar.command_table import COMMANDS
from skep.cli.terminal.output import Table
from skep.cli.views import source_tables, stack_tables, tables, volume_tables
from skep.cli.views.tables import PROBLEM_STATES
from skep.model.plan import NoteKind
from skep.model.state import ConditionType
from tests.cli import reference
from tests.cli.shell import GOLDEN

DOCS = Path(__file__).parents[2] / "docs"
PAGE = (DOCS / "reference/cli.md").read_text()
PROBLEMS = (DOCS / "reference/problems.md").read_text()


def test_the_reference_is_current() -> None:
    is_current = reference.PAGE.read_text(encoding="utf-8") == reference.page()
    assert is_current, "run `python -m tests.cli.reference`"


def test_the_reference_has_every_command_with_its_options() -> None:
    sections = dict(text.split("\n", 1) for text in reference.page().split("# skep ")[1:])
    flags = [
        (row.short_for or row.name, one.opts[0])
        for row in COMMANDS
        for one in row.parameters
        if one.opts[0].startswith("-")
    ]
    assert [(name, flag) for name, flag in flags if f"`{flag}" not in sections[name]] == []
    assert {row.name for row in COMMANDS} | {*", ".join(reference.GUIDES.values()).split(", ")} <= sections.keys()


@pytest.mark.parametrize("columns", [tables.STATUS, tables.GROUPS, tables.WORKLOADS, tables.STACKS, tables.WIDE])
def test_the_columns_of_keys_are_listed(columns: tuple[tuple[str, object], ...]) -> None:
    assert f"| {' '.join(name for name, _ in columns)} |" in PAGE


@pytest.mark.parametrize(
    "table",
    [
        tables.nodes([]),
        stack_tables.services([]),
        source_tables.stack_table([]),
        nodes.effects_table([]),
        volume_tables.volumes([]),
        volume_tables.snapshots([], []),
        volume_tables.transfers([]),
        clusters.clusters([], []),
        tables.engines({"engines": []}),
        plugins.plugins([]),
        certs.certificates([]),
        leader.table([]),
    ],
)
def test_the_columns_of_clusters_plugins_and_certificates_are_listed(table: Table) -> None:
    assert f"| {' '.join(table.columns)} |" in PAGE


@pytest.mark.parametrize("name", ["apply", "plan", "workload-history", "events", "image", "version"])
def test_the_columns_that_are_printed_are_listed(name: str) -> None:
    header = (GOLDEN / f"{name}.txt").read_text().splitlines()[0]
    assert f"| {' '.join(header.split())}" in PAGE


def test_every_state_is_explained() -> None:
    for word in ("Ready", "Pending", "Progressing", "Removing", *(word for _, _, word in PROBLEM_STATES)):
        assert f"| {word} |" in PROBLEMS


def test_every_condition_and_every_reason_of_the_planner_is_explained() -> None:
    rows = [line for line in PROBLEMS.splitlines() if line.count("|") == 5]
    told = {line.split("|")[1].split()[0] for line in rows if line.split("|")[1].split()}
    only_stored = [ConditionType.BACKUPS_UNREAD]
    assert [kind for kind in ConditionType if kind.value not in told] == only_stored
    reasons = " ".join(line.split("|")[2] for line in rows)
    # what backs off is told by the condition of the act that failed
    assert [kind.value for kind in NoteKind if kind.value not in reasons and kind is not NoteKind.BACKING_OFF] == []


def test_the_columns_of_a_description_are_listed() -> None:
    assert f"| {' '.join(tables.replicas([], 'workload').columns)} |" in PAGE
