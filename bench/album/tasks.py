"""Times one side's releases, backups and restores, and checks their results outside the timing."""

import os
from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from bench.album.s3_requests import counting_requests
from bench.album.sides import Side
from bench.album.timeline import Timeline
from bench.album.visitors import Visitors, content_of
from bench.lab import MeasurementError
from bench.rest import await_rest


class Figure(StrEnum):
    RELEASE = "release with backup and migration"
    MIGRATION = "release with a migration only"
    BACKUP = "backup"
    RESTORE = "restore"
    OUTAGE = "outage of a restore"
    BACKUP_REQUESTS = "requests of a backup"
    BACKUP_JOBS = "jobs of a backup"
    RESTORE_JOBS = "jobs of a restore"


@dataclass(frozen=True)
class Turn:
    """The observations of one command."""

    timeline: Timeline
    visitors: Visitors
    requests: Counter[str]


class Tasks:
    """One side's tasks, and their figures so far. Each task leaves the hosts at rest."""

    def __init__(self, side: Side, *, prints_timeline: bool) -> None:
        self.figures = defaultdict[Figure, list[float]](list)
        self._side = side
        self._project = side.project
        self._prints_timeline = prints_timeline
        self._saved_uploads: list[str] = []
        """Uploads that the last backup must have. Empty if a release or a restore came after it."""

    def release(self, *, has_backup: bool) -> None:
        """Release the project's last commit, which has a new migration."""
        side, release = self._side, self._project.release
        earlier_backup = side.last_backup()
        turn = self._observe(side.release_command(has_backup=has_backup))
        self._saved_uploads = []
        self._check_album(turn.visitors, turn.visitors.confirmed_uploads)
        has_saved = side.last_backup() != earlier_backup
        self._require(has_saved == has_backup, "a complete backup" if has_backup else "no backup")
        answer_s = turn.visitors.first_answer_s(release)
        turn.timeline.add(answer_s, "visitor", "first answer of the new release")
        self._record(turn, {Figure.RELEASE if has_backup else Figure.MIGRATION: answer_s - turn.timeline.began_s})

    def back_up(self) -> None:
        turn = self._take_backup()
        figures = {
            Figure.BACKUP: turn.timeline.ended_s - turn.timeline.began_s,
            Figure.BACKUP_REQUESTS: turn.requests.total(),
            Figure.BACKUP_JOBS: turn.timeline.job_count,
        }
        self._record(turn, figures)

    def restore(self) -> None:
        """Damage the data, and restore it from a backup of the running release."""
        if not self._saved_uploads:
            self._take_backup()
        data = self._side.data
        command = self._side.restore_command()
        original = data.checksums()
        data.damage()
        turn = self._observe(command)
        self._require(data.checksums() == original, "the original rows and photos")
        self._check_album(turn.visitors, self._saved_uploads, undone=turn.visitors.confirmed_uploads[:1])
        self._saved_uploads = []
        down_s, up_s = turn.visitors.longest_gap()
        turn.timeline.add(down_s, "visitor", "last answer before the outage")
        turn.timeline.add(up_s, "visitor", "first answer after the outage")
        figures = {
            Figure.RESTORE: max(up_s, turn.timeline.ended_s) - turn.timeline.began_s,
            Figure.OUTAGE: up_s - down_s,
            Figure.RESTORE_JOBS: turn.timeline.job_count,
        }
        self._record(turn, figures)

    def _take_backup(self) -> Turn:
        earlier_backup = self._side.last_backup()
        turn = self._observe(self._side.backup_command())
        self._require(self._side.last_backup() != earlier_backup, "a complete backup")
        self._check_album(turn.visitors, turn.visitors.confirmed_uploads)
        self._saved_uploads = turn.visitors.confirmed_uploads[:1]
        return turn

    def _observe(self, command: str) -> Turn:
        """Run a command among visitors. Their first upload precedes it."""
        laptop = self._project.laptop
        timeline = Timeline(laptop)
        visitors = Visitors(self._project.outside, self._side.domain)
        os.sync()
        with timeline.following_hosts():
            with visitors.visiting():
                with counting_requests(laptop.network.engine) as requests:
                    timeline.run(command)
                visitors.await_answer(self._project.release)
            await_rest(laptop)
        return Turn(timeline, visitors, requests)

    def _check_album(self, visitors: Visitors, kept: Iterable[str], undone: Iterable[str] = ()) -> None:
        """The last release runs on its own schema, with the `kept` uploads and without the `undone` ones."""
        state, release = visitors.read_state(), self._project.release
        self._require(state["release"] == self._side.data.worker_release() == release, f"release {release}")
        self._require(state["migrations"] == release, f"{release} migrations")
        for name in kept:
            self._require(state["photos"].get(name) == content_of(name), f"the upload {name}")
        for name in undone:
            self._require(name not in state["photos"], f"no upload {name}")

    def _require(self, holds: bool, expected: str) -> None:
        if not holds:
            raise MeasurementError(f"{self._side.name}: expected {expected}")

    def _record(self, turn: Turn, figures: dict[Figure, float]) -> None:
        for figure, value in figures.items():
            self.figures[figure].append(value)
            print(f"{self._side.name}: {figure}: {value:.4g}", flush=True)
        if self._prints_timeline:
            requests = ", ".join(f"{count} {kind}" for kind, count in sorted(turn.requests.items()))
            print(f"{turn.timeline.text()}\nRequests to the repository: {requests or 'none'}\n", flush=True)
