"""A released skep runs hand-written stacks without backups. After the upgrade, their next deploys bring them."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from itertools import count
from pathlib import Path

import pytest

from skep import __version__
from skep.model.backup_policy import usual_schedule
from skep.planner.volume_backups.restic_tags import SEAL_TAG
from tests.e2e.laptop import Laptop
from tests.e2e.site.installation import Site, installed_site
from tests.e2e.upgrades.release import install_release
from tests.e2e.upgrades.test_installation import containers, services_of, status, versions
from tests.e2e.waiting import WITHIN_S, eventually, phase
from tests.engines import restic

pytestmark = [pytest.mark.docker, pytest.mark.alone]

OFTEN = 'x-skep: {backup: {to: offsite, schedule: "@every 30s", while: running}}\n'
LEAD = timedelta(minutes=4)
"""The time from writing a stack to its nightly backup, in which it must be deployed."""


def stack_file(*more_mounts: str, release: int = 1) -> str:
    """A stack without any `x-skep`, whose service writes to its volume all the time."""
    return f"""\
services:
  web:
    image: example/shop:{release}
    command: [sh, -c, "while date >>/data/log; do sleep 1; done"]
    stop_grace_period: 1s
    deploy: {{endpoint_mode: dnsrr}}
    volumes: [{", ".join(("data:/data", *more_mounts))}]
volumes:
  data:
"""


@pytest.fixture(params=[("0.8.0", 3), ("0.5.0", 1)], ids=["0.8.0", "0.5.0"])
def site(request: pytest.FixtureRequest, tmp_path: Path, laptop: Laptop) -> Iterator[Site]:
    """The release runs `notes`, which never had a backup, and `wiki`, whose policy was removed after some."""
    version, host_count = request.param
    current = laptop.variables
    laptop.variables = current | install_release(version, tmp_path)
    with installed_site(laptop, host_count) as site:
        with phase("usual backups: the release deploys"), laptop.explaining_failures():
            assert versions(site) == {version}
            for path in (laptop.folder / "stacks/shop").iterdir():
                path.unlink()
            (laptop.folder / "stacks/shop").rmdir()
            for host in site.hosts:
                host.run("mkdir -p /srv/pages /srv/more")
            laptop.write("stacks/notes/compose.yaml", stack_file("/srv/pages:/pages"))
            laptop.write("stacks/wiki/compose.yaml", OFTEN + stack_file())
            laptop.install()
            eventually(lambda: len(seals(site, "wiki")) >= 4, True, within_s=4 * WITHIN_S, poll_s=10)
            laptop.write("stacks/wiki/compose.yaml", stack_file())
            laptop.install()
            laptop.skep("stack", "wait", "wiki", "backup", exits=None)
        laptop.variables = current
        yield site


@pytest.mark.timeout(3000)
def test_the_next_deploy_brings_backups_and_removes_none(site: Site) -> None:
    with site.laptop.explaining_failures():
        started = containers(site)
        assert {*services_of(started)} == {"notes_web", "proxy_traefik", "wiki_web"}
        earlier = seals(site, "wiki")
        with phase("usual backups: upgrade"):
            upgrade(site)
        with phase("usual backups: the next deploys"):
            deploy_notes(site)
            deploy_wiki(site, earlier)
        assert containers(site) == started
        with phase("usual backups: a release and a restore, and an implied schedule"), awaiting_nightly_backup(site):
            release_and_restore(site)
        with phase("usual backups: a written keep"):
            assert earlier <= seals(site, "wiki")
            thin_out_wiki(site, earlier)
        site.check_logs()


def seals(site: Site, stack: str) -> set[str]:
    """The IDs of the snapshots that complete the stack's backups, as restic itself finds them in the bucket."""
    found = json.loads(restic.read(site.internet.bucket, "snapshots", "--json", "--no-lock", f"--tag={SEAL_TAG}"))
    return {seal["id"] for seal in found if f"skep.stack={stack}" in seal["tags"]}


def listed_problems(site: Site) -> list[dict]:
    """All but that of the release's proxy, which `test_installation.py` updates."""
    return [problem for problem in status(site)["problems"] if problem["reason"] != "ProxyOutdated"]


def problems(site: Site) -> set[tuple[str, str]]:
    return {(problem["name"], problem["reason"]) for problem in listed_problems(site)}


def generations(site: Site) -> list[int]:
    histories = (site.laptop.skep("stack", "history", name, "-o", "json") for name in ("notes", "proxy", "wiki"))
    return [json.loads(history)[0]["generation"] for history in histories]


def upgrade(site: Site) -> None:
    """The install deploys no stack, and the data without backups becomes a problem."""
    site.laptop.install()
    assert versions(site) == {__version__}
    assert "No changes" in site.laptop.install()
    assert generations(site) == [1, 1, 2]
    eventually(lambda: problems(site), {("notes", "BackupsNotScheduled"), ("wiki", "BackupsNotScheduled")}, poll_s=3)
    assert {problem["command"] for problem in listed_problems(site)} == {"skep deploy notes", "skep deploy wiki"}
    site.laptop.skep("status", exits=None)


def deploy_notes(site: Site) -> None:
    """The unchanged stack gets the usual policy. Its running host folder is named, and a new one is refused."""
    laptop = site.laptop
    plan = laptop.skep("deploy", "notes", "--yes")
    assert "Its volumes now hold" in plan
    assert "daily 7, weekly 4" in plan
    assert "/srv/pages" in laptop.skep("stack", "backup", "notes", "--wait").splitlines()[-1]
    eventually(lambda: problems(site), {("notes", "HostFolderUnsaved"), ("wiki", "BackupsNotScheduled")}, poll_s=3)

    laptop.write("stacks/notes/compose.yaml", stack_file("/srv/pages:/pages", "/srv/more:/more"))
    assert "`./more:/more`" in laptop.skep("deploy", "notes", "--yes", exits=1)
    laptop.write("stacks/notes/compose.yaml", with_unsaved_pages(release=1))
    laptop.skep("deploy", "notes", "--yes")


def with_unsaved_pages(release: int) -> str:
    text = stack_file("/srv/pages:/pages", release=release)
    return text.replace("  web:\n", "  web:\n    x-skep: {unsaved: [/pages]}\n")


def deploy_wiki(site: Site, earlier: set[str]) -> None:
    laptop = site.laptop
    assert "All backups are kept" in laptop.skep("deploy", "wiki", "--yes")
    laptop.skep("stack", "backup", "wiki", "--wait")
    eventually(lambda: problems(site), set(), poll_s=3)
    assert "It keeps all backups" in laptop.skep("status")
    assert earlier < seals(site, "wiki")


def release_and_restore(site: Site) -> None:
    """The implied policy saves the files before a new image, and that backup restores."""
    laptop = site.laptop
    laptop.skep("exec", "notes", "web", "--", "sh", "-c", "echo before >/data/note")
    laptop.write("stacks/notes/compose.yaml", with_unsaved_pages(release=2))
    laptop.skep("deploy", "notes", "--yes")
    laptop.skep("exec", "notes", "web", "--", "rm", "/data/note")
    laptop.skep("stack", "restore", "notes", "--yes", "--wait")
    eventually(lambda: laptop.call("skep", "exec", "notes", "web", "--", "cat", "/data/note").stdout, "before\n")


@contextmanager
def awaiting_nightly_backup(site: Site) -> Iterator[None]:
    """A policy without `schedule` backs up at night, and stops nothing, although the old defaults say `stopped`.

    The stack's name gives the minute, and the time zone of its drill makes it night. The block runs during the wait.
    """
    due = datetime.now(UTC) + LEAD
    name = next(name for number in count() if usual_schedule(name := f"night{number}").startswith(f"{due.minute} "))
    zone = f"Etc/GMT{(due.hour - 3 + 12) % 24 - 12:+d}"
    policy = f'x-skep: {{backup: {{to: offsite, drill: "@yearly", timezone: {zone}}}}}\n'
    site.laptop.write(f"stacks/{name}/compose.yaml", policy + stack_file())
    site.laptop.skep("deploy", name, "--yes")
    [started] = (line for line in containers(site) if line.startswith(f"/{name}_"))
    yield
    eventually(lambda: len(seals(site, name)), 1, within_s=LEAD.total_seconds() + WITHIN_S, poll_s=10)
    assert [line for line in containers(site) if line.startswith(f"/{name}_")] == [started]


def thin_out_wiki(site: Site, earlier: set[str]) -> None:
    """The usual `keep` does remove these backups, once a user has written it."""
    site.laptop.write("stacks/wiki/compose.yaml", "x-skep: {backup: offsite}\n" + stack_file())
    site.laptop.skep("deploy", "wiki", "--yes")
    site.laptop.skep("stack", "backup", "wiki", "--wait")
    eventually(lambda: earlier <= seals(site, "wiki"), False, poll_s=5)
