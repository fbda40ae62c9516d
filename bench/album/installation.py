"""Sets up one checkout's site: a laptop, hosts and a repository, with the album as `skep add` writes it."""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from tests.e2e.laptop import Laptop, laptop
from tests.e2e.site.django_project import STACK, DjangoProject, django_project
from tests.engines import restic
from tests.engines.host import host_engine
from tests.engines.restic_keys import create_repository
from tests.git import commit

from bench.album.data import Data
from bench.album.distance import far_from_hosts
from bench.album.visitors import VARIABLE
from bench.lab import run, until
from bench.rest import LIMIT_S, await_rest
from skep.installation.offsite import PASSWORD

VOLUMES = 3
BUILD_S = 20
"""The time that the Dockerfile takes for each new source. It uses no CPU, so it can be subtracted."""
COMPILE = "RUN python3 -m compileall -q -j0 /usr/lib/python3*"
"""pip leaves bytecode, but the base image has none. Without it, each start of Django takes seconds longer."""
WORKER = """\
  worker:
    <<: *app
    restart: unless-stopped
    command: python3 -m album.worker
    volumes: [./media:/app/media]
    depends_on:
      migrate: {condition: service_completed_successfully}
      redis: {condition: service_started}
"""


@dataclass
class Site:
    """The album on hosts of its own."""

    name: str
    project: DjangoProject

    @property
    def laptop(self) -> Laptop:
        return self.project.laptop

    @cached_property
    def data(self) -> Data:
        return Data(self.laptop, STACK)

    def install(self) -> None:
        """Bring the hosts from Docker alone to the album's first release."""
        _extend_project(self.project)
        self.project.move_in()
        self.set_variable(0)
        create_repository(self.project.outside.bucket, self._password)
        self.laptop.install()

    def set_variable(self, value: int) -> None:
        self.laptop.skep("env", "set", STACK, f"{VARIABLE}={value}")

    def grow_to(self, size: int) -> None:
        """Add data, back it up, and let the first drill end."""
        self.data.grow_to(size)
        self.laptop.skep("stack", "backup", STACK, "--wait")
        drill = ("skep", "stack", "wait", STACK, "drill")
        until(lambda: self.laptop.call(*drill).returncode == 0, "the first drill passes", LIMIT_S)
        await_rest(self.laptop)

    def last_backup(self) -> str:
        """The ID of the newest backup of all volumes, as plain restic finds it in the bucket's files."""
        listing = ("snapshots", "--json", "--no-lock", f"--path=/sets/{STACK}")
        seals = json.loads(restic.read(self.project.outside.bucket, *listing, password=self._password))
        complete = [seal for seal in seals if len(_tag_values(seal["tags"], "skep.holds")) == VOLUMES]
        return _tag_values(complete[-1]["tags"], "skep.set")[0]

    @cached_property
    def _password(self) -> str:
        with self.laptop.start("skep", "secret", "get", PASSWORD) as process:
            return process.communicate()[0].strip()


@contextmanager
def bare_site(name: str, checkout: Path, host_count: int) -> Iterator[Site]:
    """A site whose hosts have no skep yet. They keep Docker's data on this machine's disk."""
    with host_engine() as engine, laptop(engine, disk_size="") as computer:
        use_checkout(computer, checkout)
        with django_project(computer, host_count) as project, far_from_hosts(computer), computer.explaining_failures():
            yield Site(name, project)


def use_checkout(computer: Laptop, checkout: Path) -> None:
    """Let the laptop run the skep in a checkout's `.venv`, compiled as after `pip install`."""
    programs = checkout.resolve() / ".venv" / "bin"
    run(programs / "python", "-m", "compileall", "-q", checkout / "src")
    find_wheels = "from tests.installation.builds import wheels; print(wheels())"
    wheels = run("env", "-C", checkout, "PYTHONPATH=", programs / "python", "-c", find_wheels).strip()
    path = f"{programs}{os.pathsep}{os.environ['PATH']}"
    computer.variables |= {"PATH": path, "PYTHONPATH": "", "SKEP_WHEELS": wheels}


def _extend_project(project: DjangoProject) -> None:
    """Give the project a worker, compiled libraries, a slow build, and a variable that visitors can see."""
    edits = (
        ("Dockerfile", "WORKDIR", f"{COMPILE}\nWORKDIR"),
        ("Dockerfile", "USER", f"RUN sleep {BUILD_S}\nUSER"),
        ("compose.yaml", "\n  migrate:\n", f"\n{WORKER}  migrate:\n"),
        ("compose.yaml", "    SITE_URL:", f"    {VARIABLE}: ${{{VARIABLE}:-0}}\n    SITE_URL:"),
        ("album/urls.py", "str(RELEASE)", f"str(RELEASE) + ' ' + os.environ['{VARIABLE}']"),
    )
    for path, old, new in edits:
        file = project.source / path
        file.write_text(file.read_text().replace(old, new))
    commit(project.source, "Add a worker")


def _tag_values(tags: list[str], key: str) -> list[str]:
    return [tag.removeprefix(f"{key}=") for tag in tags if tag.startswith(f"{key}=")]
