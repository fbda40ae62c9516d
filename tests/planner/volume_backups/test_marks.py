"""Marks correct an older store, and keep an old copy until its services run well."""

from dataclasses import replace

import pytest

from skep.model.docker.engine import Task
from skep.model.swarm.service_stop import with_stop
from skep.model.volume_backups.transfers import (
    OldCopy,
    StoredTransfer,
    StoredTransfers,
    Transfer,
    TransferItem,
    TransferKind,
    TransferState,
)
from skep.planner.volume_backups.marks import needs_fallback, unless_outdated, with_marks
from skep.planner.volumes.sites import SwarmData
from tests.planner.volume_backups.swarms import node, service

CLEAN = StoredTransfers("prod", "data")
DAMAGED = replace(CLEAN, damage="incomplete")
TRANSFER = Transfer("t", TransferKind.RESTORE, "data", "prod", "offsite", target_id="a", created_s=2)
RUNNING = StoredTransfer(TRANSFER, (TransferItem("data", fill="partial"),))
FAILED = replace(RUNNING, transfer=replace(TRANSFER, state=TransferState.FAILED))


@pytest.mark.parametrize(
    ("mark", "home", "document", "transfers", "is_damaged", "whole"),
    [
        ("partial:2000", "a", CLEAN, [], True, []),
        ("partial:2000", "", CLEAN, [], True, []),
        ("partial:2000", "b", CLEAN, [], False, [False]),
        ("partial:2000", "a", CLEAN, [RUNNING], False, []),
        ("partial:2000", "", replace(CLEAN, old_copies=(OldCopy("a", "a"),)), [], False, [False]),
        ("garbled", "a", CLEAN, [], True, []),
        ("whole:2000", "a", DAMAGED, [FAILED], False, []),
        ("whole:1000", "a", DAMAGED, [FAILED], True, []),
        ("whole:2000", "b", DAMAGED, [], True, [True]),
        ("whole:2000", "", CLEAN, [], False, []),
        ("fallback:2000", "", CLEAN, [], False, [True]),
    ],
)
def test_a_mark_corrects_the_store_unless_that_is_newer(mark, home, document, transfers, is_damaged, whole):
    nodes = [
        node("a", *["data"] * (home == "a"), labels={"skep.copy.data": mark}),
        node("b", *["data"] * (home == "b")),
    ]
    after = with_marks(document, SwarmData(nodes, (), (), {}), transfers)
    assert (bool(after.damage), [copy.is_whole for copy in after.old_copies]) == (is_damaged, whole)


@pytest.mark.parametrize(
    ("known", "kind", "is_unsaved"),
    [
        ((), None, True),
        ((), TransferKind.RESTORE, True),
        ((), TransferKind.MOVE, False),
        ((OldCopy("a", "a", 3, snapshot="since"),), None, False),
        ((OldCopy("a", "a", 1, snapshot="before its last use"),), None, True),
    ],
)
def test_a_marked_copy_is_unsaved_unless_the_store_knows_better(known, kind, is_unsaved):
    nodes = [node("a", labels={"skep.copy.data": "fallback:2000"}), node("b", "data")]
    transfers = [StoredTransfer(replace(TRANSFER, kind=kind, source_id="a", target_id="b"))] if kind else []
    [copy] = with_marks(replace(CLEAN, old_copies=known), SwarmData(nodes, (), (), {}), transfers).old_copies
    assert copy.is_unsaved is is_unsaved


@pytest.mark.parametrize(
    ("at", "mark", "fill", "goes_on"),
    [
        ("a", "partial:1000", "", True),
        ("a", "partial:2000", "partial", True),
        ("a", "whole:2000", "pinned", True),
        ("b", "fallback:2000", "partial", True),
        ("a", "partial:2000", "", False),
        ("a", "whole:2000", "partial", False),
        ("b", "partial:3000", "pinned", False),
    ],
)
def test_a_transfer_goes_on_only_if_it_knows_its_marks(at, mark, fill, goes_on):
    stored = replace(RUNNING, cargo=(TransferItem("data", fill=fill),))
    assert (unless_outdated(stored, [node(at, labels={"skep.copy.data": mark})], 9).outcome is None) is goes_on


DB, OTHER = service("db", "data"), service("other", "data")
WELL = Task("t", "db", "a", 1, "running", "running", "", "", "c", 1, since_s=700)


@pytest.mark.parametrize(
    ("services", "task", "is_needed"),
    [
        ([DB], WELL, False),
        ([DB], replace(WELL, since_s=701), True),
        ([DB], replace(WELL, state="failed"), True),
        ([DB], replace(WELL, node_id="b"), True),
        ([], WELL, True),
        ([DB, OTHER], WELL, True),
        ([DB, replace(OTHER, spec=with_stop(OTHER.spec))], WELL, True),
        ([DB, replace(OTHER, spec={**OTHER.spec, "Mode": {"Replicated": {"Replicas": 0}}})], WELL, False),
    ],
)
def test_the_old_copy_is_needed_until_each_service_has_run_well(services, task, is_needed):
    assert needs_fallback(SwarmData([node("a", "data")], services, [task], {}), "data", 1000) is is_needed


@pytest.mark.parametrize("nodes", [[], [node("a", "data", state="down")]])
def test_the_old_copy_is_needed_if_the_new_node_is_gone(nodes):
    assert needs_fallback(SwarmData(nodes, [DB], [WELL], {}), "data", 1000)
