"""Which tasks are retried for a build, which builds a cleaning removes, and that a build's name is left alone."""

from dataclasses import replace

import pytest

from skep.model.builds.builds import BUILD_PREFIX
from skep.model.disks.cleaning import HeldImage, Keep, NeededImage
from skep.model.docker.engine import Service, Task
from skep.model.docker.images import alias, normal, unaliased
from skep.planner.builds import lacked_build
from skep.planner.disks.images import decide

BUILD = f"{BUILD_PREFIX}shop/web:one"
SERVICE = Service("s", 1, "web", {}, {"TaskTemplate": {"RestartPolicy": {"Condition": "none"}}}, "", "", 0.0)
TASKS = {
    "lacked": ("rejected", "shutdown", f"No such image: {BUILD}"),
    "bad mount": ("rejected", "shutdown", "invalid mount config"),
    "running": ("running", "running", ""),
    "complete": ("complete", "shutdown", ""),
    "crashed": ("failed", "shutdown", "task: non-zero exit (1)"),
}


def tasks(*kinds: str) -> list[Task]:
    found = []
    for slot, kind in enumerate(kinds, 1):
        state, desired, error = TASKS[kind]
        found.append(Task(f"t{slot}", "s", "n", slot, state, desired, "", error, "", 1))
    return found


@pytest.mark.parametrize(
    ("kinds", "of_service", "of_job"),
    [
        (["lacked"], True, True),
        (["lacked", "running"], True, False),
        (["lacked", "crashed"], True, False),
        (["lacked", "complete"], False, False),
        (["bad mount"], False, False),
        (["complete"], False, False),
        ([], False, False),
    ],
)
def test_a_retry_repeats_no_finished_work(kinds: list[str], of_service: bool, of_job: bool) -> None:
    assert lacked_build(SERVICE, tasks(*kinds), is_once=False) is of_service
    assert lacked_build(SERVICE, tasks(*kinds), is_once=True) is of_job


def test_a_service_in_mid_update_is_not_retried() -> None:
    assert not lacked_build(replace(SERVICE, update_state="updating"), tasks("lacked"), is_once=False)


def test_a_builds_name_is_never_stripped_or_aliased() -> None:
    assert (normal(BUILD), unaliased(BUILD), alias(BUILD)) == (BUILD, BUILD, "")


@pytest.mark.parametrize(
    ("tags", "needed", "reason"),
    [
        ((BUILD,), "web:1", None),
        ((BUILD,), BUILD, Keep.REVISION),
        ((BUILD, f"{BUILD}-same"), f"{BUILD}-same", Keep.REVISION),
        ((BUILD, "mine:1"), "web:1", Keep.NO_REGISTRY),
    ],
)
@pytest.mark.parametrize("digests", [(), (f"{BUILD_PREFIX}shop/web@sha256:1",)], ids=["classic", "containerd"])
def test_a_build_is_cleaned_without_a_lookup(
    tags: tuple[str, ...], needed: str, reason: Keep | None, digests: tuple[str, ...]
) -> None:
    kept = decide(HeldImage("sha256:1", tags, digests), [NeededImage(needed, Keep.REVISION, "")], {})
    assert (kept.reason if isinstance(kept, NeededImage) else kept) is reason
