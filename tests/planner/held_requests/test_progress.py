"""When a hold gives up on a service that does not serve."""

import pytest

from skep.model.docker.engine import Task
from skep.planner.held_requests.progress import Look, is_over, with_update
from tests.fakes.services import BUSY_SECRETS

CRASH = "task: non-zero exit (1)"


def failed(id, error):
    return Task(id, "web", "node", 1, "failed", "shutdown", "", error, "", 1)


@pytest.mark.parametrize(
    ("errors", "expected"), [([CRASH], False), ([CRASH, CRASH], True), ([CRASH, BUSY_SECRETS, BUSY_SECRETS], False)]
)
def test_only_the_successors_own_crashes_end_a_hold(errors, expected):
    earlier = [failed("old1", CRASH), failed("old2", CRASH)]
    later = [failed(f"new{number}", error) for number, error in enumerate(errors)]
    assert is_over(with_update(None, earlier, 0), Look(10, [*earlier, *later])) is expected
