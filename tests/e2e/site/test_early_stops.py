"""Servers get their stop signal ahead of Swarm, and no job of 20 s is cut short: in a release, a stop and a restore."""

import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pytest
from ruamel.yaml import YAML

from tests.e2e.laptop import Laptop
from tests.e2e.site.django_project import STACK, DjangoProject, django_project
from tests.e2e.site.installation import DOMAIN
from tests.e2e.waiting import eventually

JOBS = "/var/tmp/jobs"
"""A folder of the host, which no restore touches. Each program notes its signals and its finished job there."""

JOB = f"""\
import os, signal, sys, time


def note(name, word):
    with open(f"{JOBS}/{{name}}", "a") as file:
        print(word, file=file)


def request(_):
    from django.http import HttpResponse

    note("web", "begun")
    time.sleep(20)
    note("web", "finished")
    return HttpResponse("finished")


if __name__ == "__main__":
    name, signals = sys.argv[1], []

    def on_signal(*_):
        signals.append(note(name, "signal"))
        if name == "hasty" and len(signals) > 1:
            os._exit(1)

    signal.signal(signal.SIGTERM, on_signal)
    while not signals:
        time.sleep(0.1)
    time.sleep(20)
    note(name, "finished")
"""
"""The worker `hasty` quits at once on a second signal, as Celery does."""

WORKER = """\
  {name}:
    <<: *app
    restart: unless-stopped
    command: python3 -m album.job {name}
    stop_grace_period: 1m
    volumes: [./media:/app/media]
    depends_on:
      migrate: {{condition: service_completed_successfully}}
"""
WORKERS = ("patient", "hasty")


def add_slow_jobs(project: DjangoProject) -> None:
    (project.source / "album/job.py").write_text(JOB)
    with (project.source / "album/urls.py").open("a") as urls:
        urls.write('from album import job\nurlpatterns.append(path("job", job.request))\n')
    file = project.source / "compose.yaml"
    text = file.read_text().replace("    ports:", "    stop_grace_period: 45s\n    ports:", 1)
    workers = "".join(WORKER.format(name=name) for name in WORKERS)
    file.write_text(text.replace("\n  migrate:\n", f"\n{workers}  migrate:\n"))
    project.commit_release()


def mount_notes(laptop: Laptop) -> None:
    laptop.hosts[0].run(f"mkdir -m 777 {JOBS}")
    file = laptop.folder / "stacks" / STACK / "compose.yaml"
    stack = YAML().load(file)
    for service in (stack["services"][name] for name in ("web", *WORKERS)):
        service["volumes"] = [f"{JOBS}:{JOBS}"]
        service.setdefault("x-skep", {})["unsaved"] = [JOBS]
    YAML().dump(stack, file)


@dataclass
class Album:
    project: DjangoProject

    def notes(self, name: str) -> list[str]:
        return self.project.laptop.hosts[0].call(f"cat {JOBS}/{name}").stdout.split()

    def signalled(self) -> list[str]:
        """The services whose containers skep has signalled so far."""
        return re.findall(rf"ahead of Swarm.*?{STACK}_(\w+)", self.project.laptop.server_logs())

    def check_jobs(self, command: Callable[[], object], *, requests_after: str = "") -> set[str]:
        """Run a command during a long request, and see all jobs finish. Returns the services that it has signalled.

        With `requests_after`, the request begins once that worker has its signal.
        """
        self.project.laptop.hosts[0].run(f"rm -f {JOBS}/*")
        before = len(self.signalled())
        with ThreadPoolExecutor() as threads:
            running = threads.submit(command) if requests_after else None
            if running:
                eventually(lambda: running.done() or bool(self.notes(requests_after)), True)
            request = threads.submit(self.project.outside.ask, DOMAIN, "GET", "/job", limit_s=90)
            eventually(lambda: self.notes("web")[:1], ["begun"])
            (running or threads.submit(command)).result()
            assert request.result() == (200, "finished")
        assert [self.notes(name) for name in WORKERS] == [["signal", "finished"]] * len(WORKERS)
        return set(self.signalled()[before:])


@pytest.mark.docker
@pytest.mark.slow
@pytest.mark.alone
@pytest.mark.timeout(1500)
def test_an_early_signal_cuts_no_job_short(laptop: Laptop) -> None:
    with django_project(laptop) as project, laptop.explaining_failures():
        add_slow_jobs(project)
        project.move_in("--start-first", "no")  # only a release that holds requests signals early
        mount_notes(laptop)
        laptop.install()
        album = Album(project)
        project.upload("cat", "A cat")
        laptop.skep("stack", "backup", STACK, "--wait")
        backup = re.findall(r"--at (\w{8})", laptop.skep("stack", "restore", STACK, "--dry-run", exits=1))[0]

        stop = ("stack", "stop", STACK, "--wait")
        assert album.check_jobs(lambda: laptop.skep(*stop)) == {"web", "db", "redis"}
        laptop.skep("stack", "start", STACK, "--wait")

        restore = ("stack", "restore", STACK, "--at", backup, "--yes", "--wait")
        assert album.check_jobs(lambda: laptop.skep(*restore), requests_after="hasty") == {"web", "db", "redis"}
        assert project.state()["photos"] == {"cat": "A cat"}

        laptop.skep("env", "import", STACK, "-", text="SECRET_KEY=another\n")
        assert album.check_jobs(lambda: laptop.skep("deploy", STACK, "--yes", "--no-build")) == {"web"}

        assert not re.search("Ended|CrashLooping", laptop.skep("events"))
