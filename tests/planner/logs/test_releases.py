"""The releases that a workload's containers show."""

import pytest

from skep.planner.logs.releases import Start, releases_in


@pytest.mark.parametrize(
    ("containers", "firsts"),
    [
        ("1a 2a 1a 3a", []),
        ("1a 2a 1b 2b 2c 1c", [2, 4]),
        ("1a 2a 1b 2a 2b", [2]),
        ("1a 2a 1b 1a 2c 1c", [2, 3, 4]),
        ("1a 2x 1b 2y 2z 1c", [2, 4]),
        ("1a 2a 1b 2C 1C", [2, 3]),
    ],
    ids=["crash and scaling", "rollouts", "old crash", "rollback", "a variable for each replica", "overtaken"],
)
def test_only_the_first_container_of_a_release_is_marked(containers: str, firsts: list[int]) -> None:
    """Each word is a slot and a template. A capital letter has another image."""
    starts = [
        Start(time, "web", f"web.{slot}", template, f"web:{template.isupper()}")
        for time, (slot, template) in enumerate(containers.split())
    ]
    assert [release.time_ns for release in releases_in(reversed(starts))] == firsts
