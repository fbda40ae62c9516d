"""The nodes, the space and the estimate of a stack's transfer."""

from collections import defaultdict
from dataclasses import replace

import pytest

from skep.model.errors import RefusedError
from skep.model.restic.restic import Space
from skep.model.volume_backups.transfers import (
    StoredTransfer,
    TransferItem,
    TransferKind,
    TransferRecord,
    VolumesRequest,
)
from skep.planner.volume_backups import plans, routes, stop_estimates
from skep.planner.volumes.pins import VolumePresence
from tests.planner.volume_backups.swarms import node
from tests.planner.volume_backups.test_plans import declared, result, swarm

GB = 10**9
DATA, LOG = TransferItem("data", "A", "a", size_bytes=40 * GB), TransferItem("log", "B", "b", size_bytes=30 * GB)


def transfer(kind: str, *cargo: TransferItem) -> StoredTransfer:
    request = VolumesRequest(TransferKind(kind), "shop", "prod", "offsite", cargo)
    return plans.new_transfer(request, defaultdict(lambda: TransferRecord("prod", "")), 0)


@pytest.mark.parametrize(
    ("log", "last_s", "estimate", "warns"),
    [
        (LOG, 0, "6m50s", False),
        (replace(LOG, home_id="A"), 0, "11m50s", True),
        (replace(LOG, home_id="A", is_running=True), 0, "6m50s", False),
        (replace(LOG, size_bytes=None), 0, "could not measure log", False),
        (LOG, 12, "12s", False),
        (LOG, 605, "10m5s", True),
    ],
)
def test_the_estimate_of_a_stop(log: TransferItem, last_s: float, estimate: str, warns: bool) -> None:
    first, *warnings = stop_estimates.stop_notes((DATA, log), 600, 2, last_s)
    assert (estimate in first, bool(warnings)) == (True, warns), first


def test_many_small_files_lengthen_the_estimate_of_a_stop() -> None:
    uploads = TransferItem("uploads", size_bytes=800_000_000)
    [counted, past_deadline] = stop_estimates.stop_notes([uploads], 60, 1, 0, {"uploads": 200_000})
    assert ("about 2m4s" in counted, "200,000 files" in counted, "deadline" in past_deadline) == (True, True, True)
    [uncounted] = stop_estimates.stop_notes([uploads], 60, 1, 0)
    assert "13s for 763MiB of data, and 1s more for each 1,800 files" in uncounted


A, B, DOWN = node("a"), node("b"), node("a", "data", state="down")
APART, SHARED = (declared("data"), replace(declared("log"), name="web")), declared("data", "log")
TARGETS = {
    "new volumes are spread": ((A, B, *APART), {}, "a b"),
    "a service keeps its volumes together": ((A, B, SHARED), {}, "a a"),
    "the set's node is preferred": ((A, B, *APART), {"preferred": "b"}, "b b"),
    "unless it is excluded": ((A, B, declared("data", "log", constraints=("node.id==a",))), {"preferred": "b"}, "a a"),
    "or another has a volume": ((A, B, SHARED), {"preferred": "a", "holder": "b"}, "b b"),
    "no workload mounts them": ((A,), {}, "a a"),
    "a node that is down may return": ((DOWN, B, SHARED), {}, "which is down. Add --node"),
    "only its volumes leave": ((DOWN, B, node("c", "log"), *APART), {"named": "b"}, "b c"),
    "a needless node": ((node("a", "data", "log"), B, SHARED), {"named": "b"}, "none has"),
    "an outside volume stays behind": (
        (node("a", "data", "own", state="down"), B, declared("data", "own")),
        {"named": "b"},
        "skep volume restore own --node b --wait`",
    ),
}


@pytest.mark.parametrize(("parts", "given", "expected"), TARGETS.values(), ids=TARGETS)
def test_the_targets_of_a_restore(parts: tuple, given: dict[str, str], expected: str) -> None:
    survey, has = swarm(*parts), frozenset(given.get("holder", ""))
    cargo = tuple(TransferItem(name, target=given.get("preferred", "")) for name in ("data", "log"))
    seen = {"data": VolumePresence(lacks=frozenset("abc")), "log": VolumePresence(has, frozenset("abc") - has)}
    request = VolumesRequest(TransferKind.RESTORE, "shop", "prod", "offsite", cargo)
    found = result(routes.on_swarm, request, survey, survey.data.node(given.get("named", "")), seen)
    assert expected in (found if isinstance(found, str) else " ".join(item.target for item in found))


def test_the_volumes_of_one_node_must_fit_together() -> None:
    spaces = dict.fromkeys(("data", "log"), Space(exists=True, is_empty=True, size_bytes=0, free_bytes=50 * GB))
    data, log = replace(DATA, target_id="A", target="a"), replace(LOG, target_id="B", target="b")
    stored, free, _ = plans.with_space(transfer("restore", data, log), spaces, {})
    assert (free, [cargo.must_save for cargo in stored.items]) == ({"A": 10 * GB, "B": 20 * GB}, [True, True])
    with pytest.raises(RefusedError, match=r"a has .* free"):
        plans.with_space(transfer("restore", data, replace(log, target_id="A", target="a")), spaces, {})


def test_a_volume_that_shrinks_makes_no_room_for_another() -> None:
    small, large = (Space(exists=True, is_empty=False, size_bytes=size * GB, free_bytes=GB) for size in (1, 99))
    items = (replace(item, target_id="A", target="a") for item in (DATA, LOG))
    with pytest.raises(RefusedError, match=r"a has .* free"):
        plans.with_space(transfer("restore", *items), {"data": small, "log": large}, {})


@pytest.mark.parametrize(("is_new", "order"), [(True, "mark restore load pin"), (False, "mark load restore pin")])
def test_no_data_is_overwritten_before_a_dump_has_loaded(is_new: bool, order: str) -> None:
    stored = transfer("restore", replace(DATA, is_dump=True, is_new=True), replace(LOG, is_new=is_new))
    assert order in " ".join(stored.steps)
