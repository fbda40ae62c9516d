"""`cluster clean`: its table, its summaries and its exit codes."""

import json
from dataclasses import replace

from skep.model.disks.cleaning import CleaningView, ImageView, Keep
from skep.model.disks.disks import DiskUse
from skep.planner.disks.images import node_view
from tests.api.bodies import as_json
from tests.api.front_double import FrontDouble
from tests.cli.shell import Shell, check_golden

MIB, GIB = 2**20, 2**30
OLD = ImageView("sha256:1", "shop/web@3f2a9c1d04be", 0.0, 900 * MIB, 40 * MIB)
USED = replace(OLD, name="shop/web:7", reason=Keep.IN_USE, detail="container web.1")
UNSURE = replace(OLD, name="shop/api:2", reason=Keep.UNKNOWN, detail="docker.io refuses the credentials\x1b[31m")
NODES = (
    replace(
        node_view("node-1", "n1", [OLD, OLD, USED], ""),
        disk_before=DiskUse(10 * GIB, 9 * GIB, GIB),
        disk_after=DiskUse(10 * GIB, 8 * GIB, 2 * GIB),
    ),
    replace(node_view("node-2", "n2", [UNSURE], ""), disk_error="the node is drained"),
    node_view("node-3", "n3", [], "node node-3 is down"),
    node_view("node-4", "n4", [replace(OLD, own_bytes=None)], "the connection was reset"),
)


def test_each_node_is_summed_up_and_those_that_failed_are_named(shell: Shell, front: FrontDouble) -> None:
    front.cleaned = NODES
    result = shell.skep("cluster", "clean", "prod")
    assert (result.code, result.err) == (1, "skep: could not clean node-3, node-4\n")
    check_golden("cluster-clean", result.out)


def test_a_dry_run_says_that_nothing_was_changed(shell: Shell, front: FrontDouble) -> None:
    front.cleaned = NODES[:2]
    result = shell.skep("cluster", "clean", "prod", "--dry-run")
    assert (result.code, "would remove 2 of 3" in result.out, "removed" in result.out) == (0, True, False)
    assert result.out.endswith("Nothing was changed.\n")
    result = shell.skep("cluster", "clean", "prod", "--dry-run", "-o", "json")
    assert json.loads(result.out) == as_json(CleaningView("prod", True, NODES[:2]))


def test_the_build_cache_is_part_of_the_summary(shell: Shell, front: FrontDouble) -> None:
    empty = node_view("node-2", "n2", [], "")
    front.cleaned = (replace(NODES[0], build_cache_bytes=GIB), replace(empty, build_cache_bytes=None))
    out = shell.skep("cluster", "clean", "prod", "--dry-run").out
    assert ") and 1GiB of build cache." in out
    assert "node-2: would remove any unused build cache." in out
