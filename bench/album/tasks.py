"""Times one site's deploys, backups and restores, and checks their results outside the timing."""

import os
from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, replace

from tests.e2e.site.django_project import STACK
from tests.e2e.site.installation import DOMAIN

from bench.album.cpu import start_meter
from bench.album.figures import Case, Figure, Figures
from bench.album.installation import BUILD_S, Site
from bench.album.s3_requests import counting_requests
from bench.album.timeline import Timeline
from bench.album.visitors import Version, Visitors, content_of
from bench.lab import MeasurementError
from bench.rest import await_rest

DEPLOY = f"skep deploy {STACK} --yes"


@dataclass(frozen=True)
class Turn:
    """The observations of one command. `cpu_s` counts until the hosts are at rest."""

    timeline: Timeline
    visitors: Visitors
    requests: Counter[str]
    cpu_s: float


class Tasks:
    """One site's tasks, and their figures so far. Each task prepares itself untimed, and leaves the hosts at rest."""

    def __init__(self, site: Site, *, prints_timeline: bool) -> None:
        self.site = site
        self.figures: Figures = defaultdict(list)
        self._prints_timeline = prints_timeline
        self._newest = self._serving = Version(site.project.release, variable=0)
        """The version in the folder, and the one that answers. They differ after a rollback."""
        self._replaced: Version | None = None
        """The version before the last deploy, if that was a release."""
        self._saved_uploads: list[str] = []
        """Uploads that the last backup must have. Empty if a deploy or a restore came after it."""

    def release(self) -> None:
        turn = self._release(has_backup=True)
        self._record({Figure.RELEASE: self._until_answer_s(turn) - BUILD_S, Figure.RELEASE_CPU: turn.cpu_s}, turn)

    def migration(self) -> None:
        turn = self._release(has_backup=False)
        self._record({Figure.MIGRATION: self._until_answer_s(turn) - BUILD_S}, turn)

    def rollback(self) -> None:
        """Return to the release before the last one. The newer migration stays."""
        if not self._replaced:
            self._release(has_backup=False)
        assert self._replaced is not None
        turn = self._deploy(f"skep rollback {STACK} --wait", self._replaced)
        self._record({Figure.ROLLBACK: self._until_answer_s(turn), Figure.ROLLBACK_END: turn.timeline.took_s}, turn)

    def variable(self) -> None:
        """Deploy a new value of a variable that the web service, the worker and the migration share."""
        if self._serving != self._newest:
            self._catch_up()
        self._newest = replace(self._newest, variable=self._newest.variable + 1)
        self.site.set_variable(self._newest.variable)
        turn = self._deploy(DEPLOY, self._newest)
        self._record({Figure.VARIABLE: self._until_answer_s(turn)}, turn)

    def backup(self) -> None:
        turn = self._take_backup()
        figures = {
            Figure.BACKUP: turn.timeline.took_s,
            Figure.BACKUP_REQUESTS: turn.requests.total(),
            Figure.BACKUP_JOBS: turn.timeline.job_count,
        }
        self._record(figures, turn)

    def restore(self) -> None:
        """Damage the data, and restore it from a backup of the running release."""
        if not self._saved_uploads:
            self._take_backup()
        data = self.site.data
        command = f"skep stack restore {STACK} --at {self.site.last_backup()} --yes --wait"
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
        self._record(figures, turn)

    def status(self) -> None:
        self._time(Figure.STATUS, "skep status")

    def install(self) -> None:
        """Install a folder that is already live."""
        if self._serving != self._newest:
            self._catch_up()
        self._time(Figure.INSTALL, "skep install --yes")

    def _time(self, figure: Figure, command: str) -> None:
        timeline = Timeline(self.site.laptop)
        timeline.run(command)
        self._record({figure: timeline.took_s})

    def _release(self, *, has_backup: bool) -> Turn:
        """Commit and deploy a release that has a new migration."""
        project, replaced = self.site.project, self._serving
        project.commit_release(migrates=True)
        self._newest = replace(self._newest, release=project.release)
        earlier_backup = self.site.last_backup()
        turn = self._deploy(DEPLOY if has_backup else f"{DEPLOY} --no-backup", self._newest)
        has_saved = self.site.last_backup() != earlier_backup
        self._require(has_saved == has_backup, "a complete backup" if has_backup else "no backup")
        self._replaced = replaced
        return turn

    def _catch_up(self) -> None:
        self._deploy(f"{DEPLOY} --no-backup", self._newest)

    def _deploy(self, command: str, version: Version) -> Turn:
        """Run a command after which `version` must answer."""
        self._serving, self._replaced, self._saved_uploads = version, None, []
        turn = self._observe(command)
        self._check_album(turn.visitors, turn.visitors.confirmed_uploads)
        return turn

    def _take_backup(self) -> Turn:
        earlier_backup = self.site.last_backup()
        turn = self._observe(f"skep stack backup {STACK} --wait")
        self._require(self.site.last_backup() != earlier_backup, "a complete backup")
        self._check_album(turn.visitors, turn.visitors.confirmed_uploads)
        self._saved_uploads = turn.visitors.confirmed_uploads[:1]
        return turn

    def _observe(self, command: str) -> Turn:
        """Run a command among visitors. Their first upload precedes it."""
        laptop = self.site.laptop
        timeline = Timeline(laptop)
        visitors = Visitors(self.site.project.outside, DOMAIN)
        os.sync()
        with timeline.following_hosts(), visitors.visiting():
            meter = start_meter(laptop)
            with counting_requests(laptop.network.engine) as requests:
                timeline.run(command)
            visitors.await_answer(self._serving)
            await_rest(laptop)
            return Turn(timeline, visitors, requests, meter.extra_s())

    def _check_album(self, visitors: Visitors, kept: Iterable[str], undone: Iterable[str] = ()) -> None:
        """The expected version runs on the newest schema, with the `kept` uploads and without the `undone` ones."""
        state = visitors.read_state()
        self._require(state["release"] == self._serving.release, f"release {self._serving.release}")
        self._require(self.site.data.worker_version() == self._serving, f"a worker of {self._serving}")
        self._require(state["migrations"] == self._newest.release, f"{self._newest.release} migrations")
        for name in kept:
            self._require(state["photos"].get(name) == content_of(name), f"the upload {name}")
        for name in undone:
            self._require(name not in state["photos"], f"no upload {name}")

    def _require(self, holds: bool, expected: str) -> None:
        if not holds:
            raise MeasurementError(f"{self.site.name}: expected {expected}")

    def _until_answer_s(self, turn: Turn) -> float:
        """The time from the command's start until the new version has answered."""
        answer_s = turn.visitors.first_answer_s(self._serving)
        turn.timeline.add(answer_s, "visitor", "first answer of the new version")
        return answer_s - turn.timeline.began_s

    def _record(self, figures: dict[Figure, float], turn: Turn | None = None) -> None:
        for figure, value in figures.items():
            case = Case(figure, self.site.data.size)
            self.figures[case].append(value)
            print(f"{self.site.name}: {case}: {value:.4g}", flush=True)
        if turn and self._prints_timeline:
            requests = ", ".join(f"{count} {kind}" for kind, count in sorted(turn.requests.items()))
            print(f"{turn.timeline.text()}\nRequests to the repository: {requests or 'none'}\n", flush=True)
