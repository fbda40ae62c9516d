"""The command lines with which skep and the script release, back up and restore their copies of the album."""

import json
from abc import ABC, abstractmethod
from dataclasses import dataclass
from functools import cached_property
from typing import ClassVar

from tests.e2e.site.django_project import STACK, DjangoProject
from tests.e2e.site.installation import DOMAIN
from tests.engines import restic
from tests.engines.ssh_hosts import SshHost

from bench.album.data import Data
from skep.installation.offsite import PASSWORD
from skep.model.restic import HELPER_IMAGE

VOLUMES = 3


@dataclass
class Side(ABC):
    """One copy of the album. Its command lines run in the laptop's shell."""

    project: DjangoProject
    name: ClassVar[str]
    stack: ClassVar[str]
    domain: ClassVar[str]

    @property
    def data(self) -> Data:
        return Data(self.project.laptop, self.stack)

    @abstractmethod
    def release_command(self, *, has_backup: bool) -> str:
        """Releases the project's last commit."""

    @abstractmethod
    def backup_command(self) -> str:
        """Ends when the backup is complete."""

    @abstractmethod
    def restore_command(self) -> str:
        """Restores the last backup."""

    @abstractmethod
    def last_backup(self) -> str:
        """The ID of the newest backup of all volumes, as plain restic finds it in the bucket's files."""


class Skep(Side):
    name = "skep"
    stack = STACK
    domain = DOMAIN

    def release_command(self, *, has_backup: bool) -> str:
        return f"skep deploy {STACK} --yes" + ("" if has_backup else " --no-backup")

    def backup_command(self) -> str:
        return f"skep stack backup {STACK} --wait"

    def restore_command(self) -> str:
        return f"skep stack restore {STACK} --at {self.last_backup()} --yes --wait"

    def last_backup(self) -> str:
        listing = ("snapshots", "--json", "--no-lock", f"--path=/sets/{STACK}")
        seals = json.loads(restic.read(self.project.outside.bucket, *listing, password=self._password))
        complete = [seal for seal in seals if len(_tag_values(seal["tags"], "skep.holds")) == VOLUMES]
        return _tag_values(complete[-1]["tags"], "skep.set")[0]

    @cached_property
    def _password(self) -> str:
        with self.project.laptop.start("skep", "secret", "get", PASSWORD) as process:
            return process.communicate()[0].strip()


class Script(Side):
    """Builds on the stack's only host, and runs the steps of `by_hand.sh` there."""

    name = "script"
    stack = "hand"
    domain = "hand.example.test"

    @property
    def host(self) -> SshHost:
        """skep builds on the first host, so the sides share no build cache."""
        return self.project.laptop.hosts[-1]

    @property
    def image(self) -> str:
        return f"hand/album:{self.project.release}"

    @property
    def docker(self) -> str:
        return f"DOCKER_HOST=ssh://root@{self.host.address} docker"

    def build_command(self) -> str:
        return f"{self.docker} build --quiet --tag={self.image} {self.project.source}"

    def steps_command(self, steps: str) -> str:
        return f"ssh root@{self.host.address} IMAGE={self.image} RESTIC_IMAGE={HELPER_IMAGE} sh by_hand.sh {steps}"

    def release_command(self, *, has_backup: bool) -> str:
        steps = "dump save migrate update" if has_backup else "migrate update"
        return f"{self.build_command()} && {self.steps_command(steps)}"

    def backup_command(self) -> str:
        return self.steps_command("dump save")

    def restore_command(self) -> str:
        return self.steps_command("stop restore load start")

    def last_backup(self) -> str:
        bucket = self.project.outside.bucket.with_name(self.stack)
        return max(bucket.glob("snapshots/*"), key=lambda file: file.stat().st_mtime).name


def _tag_values(tags: list[str], key: str) -> list[str]:
    return [tag.removeprefix(f"{key}=") for tag in tags if tag.startswith(f"{key}=")]
