"""No order of an operator's ordinary commands costs a scheduled backup, or restores files that the server cannot read.

`operator_run.py` has the commands and the oracle. The mutants show that the oracle notices each missing safeguard.
"""

from dataclasses import replace

import pytest

from skep.model.restic.backup_sets import SetReason
from skep.planner.stack_backups import retention as set_retention
from skep.planner.volume_backups import database_files, restic_tags, retention
from tests.sim.seeds import each
from tests.sim.stack_backups.operator_run import drawn, play

COMMANDS = 12


@pytest.mark.parametrize("seed", each(range(1, 19), in_ci=2))
def test_commands_in_any_order(seed: int) -> None:
    play(seed, drawn(seed, COMMANDS))


def count_all_as_scheduled(patch: pytest.MonkeyPatch) -> None:
    def covered_by(keep, newest_first, now_s, written_until_s):
        alike = [replace(backup, reason=SetReason.SCHEDULE) for backup in newest_first]
        return retention.covered_by(keep, alike, now_s, written_until_s)

    patch.setattr(set_retention, "covered_by", covered_by)


def name_no_backup(patch: pytest.MonkeyPatch) -> None:
    patch.setattr("skep.controller.volume_backups.retention.forgotten_events", lambda *_: [])


def let_any_version_read(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(database_files, "can_read", lambda *_: True)


def believe_the_image(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(restic_tags, "writer_of", lambda image, _: image)


STORIES = {
    count_all_as_scheduled: ("night damage back_up", "are gone, although keep covers them"),
    name_no_backup: ("night night night", "do not name the forgotten sets"),
    let_any_version_read: ("stop upgrade restore_newest", "18 got the files of 17"),
    believe_the_image: ("upgrade stop back_up restore_newest", "18 got the files of 17"),
}
"""For each mutant, the shortest commands that reveal it, and the oracle's complaint."""


@pytest.mark.slow
@pytest.mark.parametrize("mutate", STORIES, ids=lambda mutate: mutate.__name__)
def test_the_oracle_notices_a_missing_safeguard(mutate, monkeypatch: pytest.MonkeyPatch) -> None:
    commands, complaint = STORIES[mutate]
    play(1, commands.split())
    mutate(monkeypatch)
    with pytest.raises(AssertionError, match=complaint):
        play(1, commands.split())
