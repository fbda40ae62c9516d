"""The guide's workflow releases a Django application on three managers, one of which has the containerd store."""

import json
import re
import signal
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from skep.api.access import VIEWER_ROUTES
from tests.e2e import laptop as laptops
from tests.e2e.deployers.runner import PORT, certificate, open_tls_port, runner, step
from tests.e2e.laptop import Laptop
from tests.e2e.sandboxes.test_staging import add_staging, install_production, visit, watching
from tests.e2e.site.django_project import STACK, DjangoProject, build_django, django_project
from tests.e2e.site.installation import DOMAIN
from tests.e2e.waiting import eventually, phase
from tests.engines.host import host_engine
from tests.engines.image_stores import CHOOSE_CONTAINERD
from tests.engines.ssh_hosts import SshHost
from tests.git import commit, git

pytestmark = [pytest.mark.docker, pytest.mark.alone, pytest.mark.slow, pytest.mark.timeout(3600)]

PREVIEW = "album-pr-12"
BIG = """RUN python3 -c "import os; f = open('/big', 'wb'); [f.write(os.urandom(2**20)) for _ in range(1024)]"\n"""
UNDER_WAY_BYTES = 50 * 2**20
UPLOAD_S = 900.0

SWEEP = """
import json, os, re, ssl, sys, urllib.error, urllib.request
folder, server = os.environ["SKEP_CERT_PATH"], os.environ["SKEP_SERVER"]
context = ssl.create_default_context(cafile=f"{folder}/ca.pem")
context.load_cert_chain(f"{folder}/cert.pem", f"{folder}/key.pem")
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
passing = []
for path, methods in json.load(opener.open(f"{server}/v1/openapi.json"))["paths"].items():
    name = sys.argv[1] + ("_web" if path.startswith("/v1/workloads") else "")
    for method in map(str.upper, methods):
        try:
            url = server + re.sub("{.*?}", name, path) + "?unknown=1"
            status = opener.open(urllib.request.Request(url, method=method)).status
        except urllib.error.HTTPError as error:
            status = error.code
        passing += [f"{method} {path}"] * (status != 403)
print(json.dumps(passing))
"""
"""Prints the routes that a certificate passes for a stack. The unknown parameter stops each before it has an effect."""


@dataclass
class Team:
    project: DjangoProject
    ci_certificate: str
    dev_certificate: str
    jobs: int = 0

    @property
    def laptop(self) -> Laptop:
        return self.project.laptop

    def leader(self) -> SshHost:
        [address] = {view["address"] for view in json.loads(self.laptop.skep("leader", "-o", "json"))}
        return next(host for host in self.laptop.hosts if host.address == address.rpartition(":")[0])

    def job(self, certificate: str) -> Laptop:
        """A runner with the newest commit, which knows only a follower."""
        self.jobs += 1
        leader = self.leader()
        follower = next(host for host in self.laptop.hosts if host is not leader)
        return runner(self.laptop, f"job{self.jobs}", self.project.source, certificate, follower.address)

    def run(self, name: str, *, exits: int = 0) -> str:
        """Run a step of the workflow in a new job."""
        job = self.job(self.ci_certificate if name == "Release production" else self.dev_certificate)
        done = job.call("bash", "-ec", step(name).replace("shop", STACK), PREVIEW=PREVIEW)
        assert done.returncode == exits
        return done.stdout + done.stderr

    def tags(self) -> list[set[str]]:
        """The names and IDs of each host's images."""
        listing = ("images", "--format={{.Repository}}:{{.Tag}}={{.ID}}")
        return [set(host.docker(*listing).split()) for host in self.laptop.hosts]


def release_with_a_migration(team: Team) -> None:
    project = team.project
    before, tags = project.state(), team.tags()
    project.commit_release(migrates=True)
    team.run("Release staging")
    with watching(project) as responses:
        team.run("Release production")
    assert set(responses) == {(200, str(before["release"])), (200, str(project.release))}
    assert project.state() == before | {"release": project.release, "migrations": before["migrations"] + 1}
    assert visit(project, "staging")["release"] == project.release
    for old, new in zip(tags, team.tags(), strict=True):
        added = {tag for tag in new - old if tag.startswith("127.0.0.2:0/")}
        assert old <= new and len(added) == 4, "a build of web and mailer, for each stack"
    newest = team.laptop.skep("stack", "history", STACK).splitlines()[1:]
    assert any(" ci " in line and git(project.source, "rev-parse", "HEAD")[:12] in line for line in newest)


def keep_the_release(team: Team) -> None:
    laptop = team.laptop
    assert "No changes" in laptop.install()
    laptop.skep("env", "set", STACK, "PAYMENT_KEY=another-key-for-payments")
    laptop.skep("deploy", STACK, "--no-build", "--yes")
    assert team.project.state()["release"] == team.project.release


def change_the_compose_file(team: Team) -> None:
    project = team.project
    file = project.source / "compose.yaml"
    file.write_text(file.read_text().replace("    SITE_URL:", "    COLOUR: amber\n    SITE_URL:"))
    project.commit_release()
    told = team.run("Release production", exits=1)
    assert f"`skep add {STACK} --update` and `skep deploy {STACK}`" in told
    team.laptop.skep("add", STACK, "--update")
    team.laptop.skep("deploy", STACK, "--yes", "--no-watch")


def crash(team: Team) -> None:
    project = team.project
    dockerfile = project.source / "Dockerfile"
    good = dockerfile.read_text()
    dockerfile.write_text(f'{good}CMD ["python3", "-c", "import missing"]\n')
    commit(project.source, "Crash")
    with watching(project) as responses:
        assert "No module named 'missing'" in team.run("Release production", exits=1)
        dockerfile.write_text(good)
        project.commit_release()
        team.run("Release production")
    assert {status for status, _ in responses} == {200}
    assert project.state()["release"] == project.release


def preview(team: Team) -> None:
    team.project.commit_release()
    team.run("Deploy the preview")
    state = visit(team.project, PREVIEW)
    assert (state["release"], state["photos"]) == (team.project.release, {})
    for _ in ("closed", "closed again"):
        team.run("Remove the preview")
    assert not any(PREVIEW in host.run("docker volume ls; docker ps --all") for host in team.laptop.hosts)


def try_every_route(team: Team) -> None:
    other = {"web": {"image": "example/django:1", "command": "sleep 1d", "deploy": {"endpoint_mode": "dnsrr"}}}
    team.laptop.write("stacks/staging_x/compose.yaml", json.dumps({"services": other}))
    team.laptop.skep("deploy", "staging_x", "--yes", "--no-watch")
    job = team.job(team.dev_certificate)
    expected = {route for route in VIEWER_ROUTES if not route.endswith(("/logs", "/openapi.json"))}
    for stack in (STACK, "staging_x"):
        assert set(json.loads(job.call(sys.executable, "-c", SWEEP, stack).stdout)) == expected
    assert "gunicorn" in job.skep("logs", "staging", "web").lower()


def race(team: Team) -> None:
    """Whichever job comes first, the newer commit runs in the end."""
    jobs = []
    for _ in ("older", "newer"):
        team.project.commit_release()
        jobs.append(team.job(team.ci_certificate))
    git(jobs[0].folder, "fetch", "--quiet")
    with ThreadPoolExecutor() as threads:
        older, newer = threads.map(lambda job: job.call("skep", "deploy", STACK, "--yes"), jobs)
    assert newer.returncode == 0
    assert older.returncode == 0 or "HEAD is older than the running commit" in older.stderr
    assert team.project.state()["release"] == team.project.release


def received_bytes(hosts: list[SshHost]) -> int:
    """The most that one open connection has brought to a TLS port."""
    connections = "".join(host.run(f"ss --tcp --info state established sport = :{PORT}") for host in hosts)
    return max(map(int, re.findall(r"bytes_received:(\d+)", connections)), default=0)


@contextmanager
def in_upload(job: Laptop) -> Iterator[list[str]]:
    """Halt the job for the block, in its upload to staging. The list then gets the output and the exit code."""
    lines: list[str] = []
    with job.start("sh", "-c", "exec skep deploy staging --yes --no-watch 2>&1") as process:
        try:
            eventually(lambda: received_bytes(job.hosts) > UNDER_WAY_BYTES, True, within_s=UPLOAD_S)
            process.send_signal(signal.SIGSTOP)
            yield lines
            process.send_signal(signal.SIGCONT)
            lines += [process.communicate(timeout=UPLOAD_S)[0], f"exit code {process.returncode}"]
        finally:
            process.kill()
            print(*lines, sep="\n")


def interrupt_large_uploads(team: Team) -> None:
    project = team.project
    dockerfile = project.source / "Dockerfile"
    good = dockerfile.read_text()
    dockerfile.write_text(good.replace("WORKDIR", f"{BIG}WORKDIR"))
    project.commit_release()
    tags = team.tags()
    leader = team.leader()
    peak = "grep VmHWM /proc/$(systemctl show --value --property=MainPID skep)/status"

    with in_upload(team.job(certificate(team.laptop, "contractor", "staging"))) as told:
        team.laptop.skep("certs", "revoke", "contractor")
    assert told[-1] == "exit code 1" and "revoked" in told[-2]
    assert team.tags() == tags

    with in_upload(team.job(team.dev_certificate)) as told:
        leader.run("systemctl kill --signal=KILL skep")
    assert told[-1] == "exit code 0"
    eventually(lambda: visit(project, "staging")["release"], project.release)
    peaks_kb = [int(host.run(peak).split()[1]) for host in team.laptop.hosts]
    print("The servers' peak memory in kB:", peaks_kb)
    assert max(peaks_kb) < 400_000
    dockerfile.write_text(good)


def rebuild(team: Team) -> None:
    project = team.project
    released = project.state()
    team.laptop.skep("stack", "backup", STACK, "--wait")
    project.commit_release()
    team.laptop.wipe_hosts()
    for host in team.laptop.hosts:
        project.outside.give_authority(host)
    team.laptop.install("--restore")
    eventually(lambda: project.outside.ask(DOMAIN, "GET", "/release"), (200, str(released["release"])))
    assert project.state()["photos"] == released["photos"]


STEPS = (
    release_with_a_migration,
    keep_the_release,
    change_the_compose_file,
    crash,
    preview,
    try_every_route,
    race,
    interrupt_large_uploads,
    rebuild,
)


def test_a_pipeline_releases_without_root() -> None:
    with host_engine() as engine, laptops.laptop(engine, disk_size="") as laptop, django_project(laptop, 3) as project:
        with phase("deployers: the admin's part"), laptop.explaining_failures():
            laptop.hosts[1].run(CHOOSE_CONTAINERD)
            build_django(engine)
            install_production(project, "--start-first", "yes")  # otherwise the crash would leave the site down
            open_tls_port(laptop)
            laptop.install()
            add_staging(project)
            team = Team(project, certificate(laptop, "ci", STACK), certificate(laptop, "dev", "staging"))
        for one in STEPS:
            with phase(f"deployers: {one.__name__.replace('_', ' ')}"), laptop.explaining_failures():
                one(team)
