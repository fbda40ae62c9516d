"""An install builds after its question, before its deploys, and if possible before it changes a host."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import pytest

from skep.installation.hosts.host import Host
from skep.installation.surroundings import BuildPlan
from skep.model.errors import RefusedError, RejectedError
from skep.model.installation.installation import HostState
from tests.sim.installation.site import A, B, C, Site, installed


@dataclass
class FailingBuilder:
    has_buildx: bool = True
    runs: int = 0

    async def plan(self, states: Sequence[HostState], hosts: Mapping[str, Host], *, needs_all: bool) -> BuildPlan:
        if not self.has_buildx:
            raise RefusedError("no buildx")
        return BuildPlan(["shop/web: build"], A)

    async def build(self, host: Host) -> bool:
        self.runs += 1
        async with host.engine_socket():
            raise RejectedError("the build failed")


@dataclass
class WorkingBuilder(FailingBuilder):
    has_changes: bool = False

    async def build(self, host: Host) -> bool:
        return self.has_changes


@pytest.mark.parametrize(
    ("has_changes", "stack", "serial"), [(False, "shop:1", 1), (True, "shop:1", 2), (False, "shop:2", 2)]
)
def test_only_a_change_raises_the_serial(has_changes: bool, stack: str, serial: int) -> None:
    site = installed()
    site.builder = WorkingBuilder(has_changes=has_changes)
    site.stack = stack
    assert (site.install(), site.folder.marker.serial) == (serial > 1, serial)
    site.check_installed()


def test_a_dry_run_a_no_and_a_missing_buildx_build_and_change_nothing() -> None:
    site = installed()
    builder = FailingBuilder()
    site.builder = builder
    assert site.install(is_dry=True) and "shop/web: build" in site.output
    site.agrees = False
    with pytest.raises(RejectedError, match="nothing was changed"):
        site.install()
    site.agrees = True
    builder.has_buildx = False
    with pytest.raises(RefusedError, match="no buildx"):
        site.install()
    assert not builder.runs and not site.network.changes


def test_a_failed_build_changes_no_running_site() -> None:
    site = installed()
    site.builder = FailingBuilder()
    site.settings = {"resync_s": 9}
    site.stack = "shop:2"
    with pytest.raises(RejectedError, match="the build failed"):
        site.install()
    assert site.deployed == "shop:1" and not site.network.changes


def test_an_upgrade_builds_with_the_new_servers() -> None:
    site = installed()
    site.builder = FailingBuilder()
    site.build = "second"
    site.stack = "shop:2"
    with pytest.raises(RejectedError, match="the build failed"):
        site.install()
    assert (site.deployed, site.hosts[A].state.setup.build) == ("shop:1", "second")


def test_bare_hosts_build_once_they_have_docker() -> None:
    site = Site().list([A, B, C])
    site.builder = FailingBuilder()
    with pytest.raises(RejectedError, match="the build failed"):
        site.install()
    assert not site.deployed
    site.builder = None
    site.install()
    site.check_installed()
