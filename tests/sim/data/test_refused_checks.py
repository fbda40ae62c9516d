"""A repository whose provider refuses the downloads of its checks."""

import pytest

from skep.model.restic.restic import Cause
from skep.model.restic.upkeep import Chore, Setback
from skep.planner.volume_backups.upkeep import DAY_S, retry_s
from tests.sim.data.backed_up import BackedUp, with_repository


@pytest.mark.slow
@with_repository
async def test_a_refused_check_stops_no_retention_and_is_not_repeated_soon(shop: BackedUp):
    shop.set_policy(keep={"last": 1})
    await shop.deploy()
    await shop.back_up_as_scheduled()
    shop.restic.repository.download_refusal = "download cap exceeded"
    await shop.sleep_past(1800, 60)
    problems = await shop.problems(5)
    assert "RepositoryDamaged" not in problems
    assert "download cap exceeded" in problems["CheckFailed"].error
    await shop.back_up_as_scheduled()
    await shop.sleep_past(1800, 60)
    assert len(shop.restic.repository.tagged()) == 1
    assert shop.jobs("check") == 1


@pytest.mark.slow
@with_repository
async def test_broken_downloads_do_not_hide_a_missing_pack(shop: BackedUp):
    shop.set_policy()
    await shop.deploy()
    await shop.back_up_as_scheduled()
    shop.restic.repository.breaks_downloads = True
    shop.restic.repository.damaged = True
    await shop.sleep_past(1800, 60)
    assert "pack eae6f915" in (await shop.problems(5))["RepositoryDamaged"].error


@pytest.mark.parametrize(
    ("chore", "cause", "pauses_s"),
    [
        (Chore.CHECK, Cause.READ_FAILED, [DAY_S, 2 * DAY_S, 7 * DAY_S]),
        (Chore.PRUNE, Cause.READ_FAILED, [DAY_S, 2 * DAY_S, 7 * DAY_S]),
        (Chore.RETAIN, Cause.READ_FAILED, [60, 120, 3600]),
        (Chore.CHECK, Cause.UNREACHABLE, [60, 120, 3600]),
    ],
)
def test_only_a_chore_that_may_use_up_a_cap_waits_for_days(chore: Chore, cause: Cause, pauses_s: list[float]) -> None:
    assert [retry_s(Setback(chore, "", cause, "", 0, 0, count)) for count in (1, 2, 50)] == pauses_s
