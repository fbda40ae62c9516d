"""An install builds after its question, before its deploys, and if possible before it changes a host."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import pytest

from skep.installation.hosts.host import Host
from skep.installation.surroundings import BuildPlan
from skep.model.errors import RefusedError, RejectedError
from skep.model.installation import HostState
from tests.sim.installation.site import A, B, C, Site, installed


@dataclass
class FailingBuilder:
    has_buildx: bool = True
    runs: int = 0

    async def plan(self, states: Sequence[HostState], hosts: Mapping[str, Host], *, needs_all: bool) -> BuildPlan:
        if not self.has_buildx:
            raise RefusedError("no buildx")
        return BuildPlan(["shop/web: build"], A)

    async def build(self, host: Host) -> None:
        self.runs += 1
        async with host.engine_socket():
            raise RejectedError("the build failed")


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
    site.build = "second"
    site.stack = "shop:2"
    with pytest.raises(RejectedError, match="the build failed"):
        site.install()
    assert site.deployed == "shop:1" and not site.network.changes


def test_bare_hosts_build_once_they_have_docker() -> None:
    site = Site().list([A, B, C])
    site.builder = FailingBuilder()
    with pytest.raises(RejectedError, match="the build failed"):
        site.install()
    assert not site.deployed
    site.builder = None
    site.install()
    site.check_installed()
