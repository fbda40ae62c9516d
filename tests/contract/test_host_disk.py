"""`HostControl.image_disk` and `forwarding`, on the fake and on a host whose Docker has a disk of its own."""

from collections.abc import AsyncIterator, Iterator

import pytest

from skep.model.doctor.forwarding import Forwarding
from skep.model.errors import RejectedError
from skep.system.ssh.host_control import SshHostControl
from tests.contract.test_host_control import Bed, FakeBed, RealBed
from tests.engines.host import HostEngine
from tests.engines.host_systems import WITH_DOCKER
from tests.engines.ssh_hosts import SshHost, ssh_hosts
from tests.engines.sshd import closing_ssh
from tests.fakes.probes import ROOMY


@pytest.fixture
def host(host_engine: HostEngine) -> Iterator[SshHost]:
    with ssh_hosts(host_engine, str(ROOMY.size_bytes)) as network:
        yield network.create(1, WITH_DOCKER)[0]


@pytest.fixture
async def real(host: SshHost) -> AsyncIterator[RealBed]:
    async with closing_ssh((*host.network.enter, "ssh")) as ssh:
        yield RealBed(SshHostControl(ssh), host)


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.docker)])
def bed(request: pytest.FixtureRequest) -> Bed:
    return FakeBed() if request.param == "fake" else request.getfixturevalue("real")


async def test_root_measures_the_disk_of_the_images(bed: Bed) -> None:
    disk = await bed.control.image_disk(bed.endpoint)
    assert disk.size_bytes == disk.used_bytes + disk.free_bytes == ROOMY.size_bytes
    with pytest.raises(RejectedError):
        await bed.control.image_disk(bed.without_sudo())


async def test_root_reads_the_rules_of_a_running_docker(bed: Bed) -> None:
    assert await bed.control.forwarding(bed.endpoint) == Forwarding(has_rules=True)
    if isinstance(bed, RealBed):
        bed.host.run("iptables -t nat -F; echo 0 >/proc/sys/net/ipv4/ip_forward")
        assert await bed.control.forwarding(bed.endpoint) == Forwarding(("all", "eth0"), has_rules=False)
        bed.host.run("service docker stop")
        with pytest.raises(RejectedError, match="Docker does not run"):
            await bed.control.forwarding(bed.endpoint)
