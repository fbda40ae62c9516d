"""Two clones and CI release code and variables on one real host. Nobody overwrites, and no change is undone."""

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import NamedTemporaryFile

import pytest

from skep.docker.node_image import EXAMPLE_IMAGE
from tests.e2e.laptop import COMMAND_S, Laptop
from tests.e2e.waiting import eventually, phase
from tests.git import commit, git

pytestmark = [pytest.mark.docker, pytest.mark.slow]

STACK = """
services:
  web:
    build: ../../../shop
    depends_on: {migrate: {condition: service_completed_successfully}}
    environment: &variables {ANN: "${ANN:-0}", BOB: "${BOB:-0}"}
    stop_grace_period: 1s
    deploy: {endpoint_mode: dnsrr, update_config: {monitor: 5s}}
  migrate:
    build: ../../../shop
    entrypoint: [sh, -c, "true"]
    environment: *variables
    x-skep: {rollback: keep}
    deploy: {mode: replicated-job, endpoint_mode: dnsrr}
"""
DEPLOY = "skep deploy shop --yes"
WAITS = "for the lock, which the command `deploy` of"


@dataclass(frozen=True)
class Command:
    """A running script, whose output goes to a file."""

    process: "subprocess.Popen[str]"
    log: Path

    def result(self, exits: int = 0) -> str:
        assert self.process.wait(COMMAND_S) == exits
        return self.log.read_text()


@dataclass(frozen=True)
class Team:
    """Each person and each job has a directory with clones of `prod.git` and `shop.git`."""

    laptop: Laptop

    @property
    def home(self) -> Path:
        return self.laptop.network.home

    def clone(self, name: str, *repositories: str) -> None:
        for repository in repositories:
            git(self.home, "clone", "--config", f"user.name={name}", f"{repository}.git", f"{name}/{repository}")

    def pull(self, name: str) -> None:
        for repository in ("prod", "shop"):
            git(self.home / name / repository, "pull", "--ff-only")

    def push_code(self, name: str, version: str) -> None:
        source = self.home / name / "shop"
        (source / "version").write_text(version)
        commit(source, f"Release {version}", name)
        git(source, "push")

    def push_variable(self, name: str, assignment: str) -> None:
        """Push the variable, and never the marker."""
        self.run(name, f"skep env set shop {assignment}")
        folder = self.home / name / "prod"
        git(folder, "add", "--all", "--", ".", ":!installation.json")
        git(folder, "commit", "--message", assignment, author=name)
        git(folder, "push")

    @contextmanager
    def start(self, name: str, script: str, **variables: str) -> Iterator[Command]:
        """Start a script in the application's repository. The block's end kills it, as a runner cancels a job."""
        with NamedTemporaryFile(dir=self.home) as file:
            log = Path(file.name)
            whole = f"cd ~/{name}/shop; exec >{log} 2>&1; {script}"
            with self.laptop.start("sh", "-ec", whole, SKEP_FOLDER="../prod", **variables) as process:
                try:
                    yield Command(process, log)
                finally:
                    if process.poll() is None:
                        os.killpg(process.pid, signal.SIGKILL)
                    print(f"{name}$ {script}\n{log.read_text()}", flush=True)

    def run(self, name: str, script: str, exits: int = 0) -> str:
        with self.start(name, script) as command:
            return command.result(exits)

    def job(self, name: str) -> AbstractContextManager[Command]:
        """Start an admin's script, with the key in a variable."""
        self.clone(name, "shop")
        [key] = self.home.glob(".config/skep/keys/*.key")
        variables = {"SKEP_AGE_KEY": key.read_text(), "SITE_REPOSITORY": str(self.home / "prod.git")}
        script = 'git clone -c user.name=CI "$SITE_REPOSITORY" ../prod\nskep -C ../prod deploy shop --yes --verbose'
        return self.start(name, script, XDG_CONFIG_HOME=str(self.home / name), **variables)

    def running(self) -> str:
        """The code's version, and Ann's and Bob's variables, as the newest container has them."""
        container = "$(docker ps --quiet --filter name=shop_web | head -1)"
        script = f"docker exec {container} sh -c 'echo $(cat /version) $ANN $BOB'"
        return self.laptop.hosts[0].call(script).stdout.strip()

    def has_written(self, name: str) -> bool:
        return bool(git(self.home / name / "prod", "status", "--porcelain", "--ignored"))


@pytest.mark.timeout(1200)
def test_a_team_releases_without_bookkeeping(laptop: Laptop) -> None:
    team = Team(laptop)
    steps = (install, release_in_turn, refuse_a_stale_clone, kill_a_job, start_two_at_once, share_one_folder, roll_back)
    for step in steps:
        with phase(step.__name__), laptop.explaining_failures():
            step(team)


def install(team: Team) -> None:
    laptop = team.laptop
    laptop.boot(1)
    laptop.add_buildx()
    laptop.init()
    laptop.write("stacks/shop/compose.yaml", STACK)
    laptop.write("../shop/Dockerfile", f"FROM {EXAMPLE_IMAGE}\nCOPY version /\n")
    laptop.write("../shop/version", "v1")
    commit(team.home / "shop")
    laptop.install()
    commit(laptop.folder)
    for repository in ("prod", "shop"):
        git(team.home, "clone", "--bare", repository, f"{repository}.git")
    for name in ("Ann", "Bob"):
        team.clone(name, "prod", "shop")
    assert team.running() == "v1 0 0"


def release_in_turn(team: Team) -> None:
    team.push_code("Ann", "v2")
    with team.job("job1") as job:
        job.result()
    assert team.running() == "v2 0 0"
    assert not team.has_written("job1")

    assert "--any-commit" in team.run("Bob", DEPLOY, exits=1)
    team.push_variable("Bob", "BOB=1")
    team.run("Bob", f"{DEPLOY} --no-build")
    assert team.running() == "v2 0 1"


def refuse_a_stale_clone(team: Team) -> None:
    team.push_code("Ann", "v3")
    for script in (DEPLOY, f"{DEPLOY} --no-build", "skep install --yes"):
        assert "Bob changed stack/shop at" in team.run("Ann", script, exits=1)
    assert team.running() == "v2 0 1"
    team.pull("Ann")
    team.run("Ann", DEPLOY)
    assert team.running() == "v3 0 1"
    assert not team.has_written("Ann")


def kill_a_job(team: Team) -> None:
    """The job dies during its rollout, and no folder has the hosts' serial."""
    team.push_code("Ann", "v4")
    team.push_variable("Ann", "ANN=1")
    team.pull("Bob")
    with team.job("job2") as job:
        eventually(lambda: "If the image changes" in job.log.read_text(), True)
        team.push_variable("Bob", "BOB=2")
        eventually(lambda: "Deploying" in job.log.read_text(), True)
    assert job.process.returncode == -signal.SIGKILL
    team.run("Bob", f"{DEPLOY} --no-build")
    assert team.running() == "v4 1 2"


def start_two_at_once(team: Team) -> None:
    """Ann's old clone was current when she began to wait, and is refused afterwards."""
    team.pull("Ann")
    team.push_code("Bob", "v5")
    team.push_variable("Bob", "BOB=3")
    with team.job("job3") as first, team.job("job4") as second:
        eventually(lambda: "If the image changes" in first.log.read_text() + second.log.read_text(), True)
        late = team.run("Ann", f"{DEPLOY} --no-build", exits=1)
        outputs = [first.result(), second.result()]
    assert any(f"{WAITS} CI" in output for output in outputs)
    assert sum("No changes" in output for output in outputs) == 1
    assert "CI changed stack/shop at" in late
    assert team.running() == "v5 1 3"


def share_one_folder(team: Team) -> None:
    """Ann deploys an uncommitted variable from two terminals."""
    team.pull("Ann")
    team.run("Ann", "skep env set shop ANN=2")
    with team.start("Ann", DEPLOY) as first, team.start("Ann", DEPLOY) as second:
        assert "Starting again" in first.result() + second.result()
    refusal = team.run("Bob", DEPLOY, exits=1)
    assert "with uncommitted files" in refusal
    assert not team.has_written("Bob")
    commit(team.home / "Ann/prod")
    git(team.home / "Ann/prod", "push")
    team.pull("Bob")
    assert "No changes" in team.run("Bob", "skep install --yes")
    assert team.running() == "v5 2 3"


def roll_back(team: Team) -> None:
    """A variable from a clone without the source brings back neither the abandoned code nor its migration."""
    [host] = team.laptop.hosts
    team.push_code("Ann", "v6")
    team.run("Ann", f"{DEPLOY}; skep rollback shop --wait")
    migrations = host.run("docker service ps --quiet shop_migrate")
    team.clone("Cleo", "prod")
    team.run("Bob", f"cd ~/Cleo/prod; skep env set shop BOB=4; {DEPLOY} --no-build")
    assert team.running() == "v5 2 4"
    assert host.run("docker service ps --quiet shop_migrate") == migrations
