"""Hosts talk in the clear over public addresses only if the folder says so."""

from dataclasses import replace

import pytest

from skep.model.doctor.encryption import EncryptionView, is_encrypted
from skep.model.errors import RefusedError, SkepError
from skep.model.spec import StackSpec
from skep.model.views.views import Caller
from skep.planner.doctor import public_traffic
from skep.planner.doctor.public_traffic import forbids_plain
from skep.specs.compose.host import Host
from skep.specs.compose.reader import read_stack
from tests.sim.installation.served_site import ServedSite, served
from tests.sim.installation.site import A, B, C, Site
from tests.sim.own_hosts import A as FIRST
from tests.sim.own_hosts import B as SECOND
from tests.sim.stack_files import request

pytestmark = pytest.mark.slow

STACK = "services: {web: {image: 'web:1'}}"


@pytest.fixture
def public_hosts(monkeypatch: pytest.MonkeyPatch) -> None:
    """The simulated hosts' addresses count as public."""
    monkeypatch.setattr(public_traffic, "public", list)


@pytest.mark.parametrize(
    ("addresses", "encrypt", "forbids"),
    [
        (["192.88.99.1", "192.88.99.2"], None, True),
        (["192.88.99.1", "192.88.99.2"], False, False),
        (["192.88.99.1", "10.0.0.2"], None, False),
        (["10.0.0.1", "10.0.0.2"], True, True),
        (["192.88.99.1"], True, False),
    ],
)
def test_plain_networks_need_the_folders_word(addresses: list[str], encrypt: bool | None, forbids: bool) -> None:
    assert forbids_plain(addresses, encrypt=encrypt) is forbids


# --- The install


@pytest.mark.usefixtures("public_hosts")
@pytest.mark.parametrize("encrypt", [True, False])
def test_a_second_public_host_is_refused_until_the_folder_decides(encrypt: bool) -> None:
    site = Site().list([A])
    site.install()
    with pytest.raises(RefusedError, match=f"public address of {B}. .* write `encrypt = true`"):
        site.list([A], [B]).install()
    assert not site.network.changes
    site.switches = {"encrypt": encrypt}
    assert site.install()


@pytest.mark.usefixtures("public_hosts")
def test_the_setting_alone_admits_no_host_to_plain_networks() -> None:
    site = Site().list([A])
    site.install()
    site.hosts[A].change(swarm=replace(site.hosts[A].state.swarm, plain_networks=("proxy",)))
    site.switches = {"encrypt": True}
    with pytest.raises(RefusedError, match=f"{B}, on proxy. .* unlist {B}"):
        site.list([A], [B]).install()


@pytest.mark.usefixtures("public_hosts")
def test_the_replacement_of_a_lost_host_is_not_refused() -> None:
    site = Site().list([A], [B])
    site.switches = {"encrypt": False}
    site.install()
    site.switches = {}
    assert site.install(is_dry=True)
    site.power(B, on=False)
    with pytest.raises(SkepError, match=f"^skipped {B}"):
        site.list([A], [B, C]).install(is_dry=True)


# --- The leader


async def decide(site: ServedSite, *, encrypt: bool | None) -> None:
    site.sim.installed = replace(site.sim.installed, encrypt=encrypt)
    await site.restart()


async def outcome(site: ServedSite) -> EncryptionView:
    """The result that an install waits for."""
    view = await site.core.encryption.repeat_tests()
    for _ in range(100):
        if not view.is_pending:
            return view
        await site.clock.sleep(2)
        view = await site.core.encryption.view()
    pytest.fail("the test has not ended")


async def reasons(site: ServedSite) -> list[str]:
    await site.clock.sleep(90)
    return [problem.reason for problem in await site.core.status.problems()]


async def deploy(site: ServedSite, text: str) -> None:
    files = {"/stack.yml": text.encode(), "/.env": b""}
    contents = read_stack(["/stack.yml"], "shop", Host(files.__getitem__, {}, "/")).contents
    await site.core.commands.apply(request(StackSpec("shop", contents)), Caller("ann"))
    await site.sim.converged(300)


def networks(site: ServedSite) -> dict[str, bool]:
    return {one.name: is_encrypted(one.spec) for one in site.site.swarm.objects.listed("network")}


@pytest.mark.parametrize("address", [FIRST, SECOND], ids=["founder", "joiner"])
def test_each_host_is_tested_until_esp_passes(address: str) -> None:
    async def body(site: ServedSite) -> None:
        probes = site.sim.world.probes
        probes.hosts[address].blocks_esp = True
        await decide(site, encrypt=True)
        [fault] = (await outcome(site)).findings
        assert (fault.node, fault.result, "ESP" in fault.advice) == (address, "failed", True)

        probes.hosts[address].blocks_esp = False
        assert (await outcome(site)).findings == ()
        await site.restart()
        probes.pairs.clear()
        assert (await reasons(site), (await outcome(site)).findings, bool(probes.pairs)) == ([], (), False)

    served(body)


def test_the_routing_mesh_follows_the_setting() -> None:
    async def body(site: ServedSite) -> None:
        ipam = {"Driver": "default", "Config": [{"Subnet": "10.76.0.0/24"}]}
        objects = site.site.swarm.objects
        objects.create("network", {"Name": "ingress", "Driver": "overlay", "Ingress": True, "IPAM": ipam})
        for encrypt in (True, False):
            await decide(site, encrypt=encrypt)
            await outcome(site)
            assert networks(site)["ingress"] is encrypt
            assert objects.all["network", "ingress"].spec["IPAM"] == ipam

    served(body)


@pytest.mark.usefixtures("public_hosts")
def test_a_running_site_has_a_problem_until_its_networks_are_replaced() -> None:
    async def body(site: ServedSite) -> None:
        await deploy(site, STACK)
        assert await reasons(site) == ["PlainTraffic"]
        await site.clock.sleep(120)
        assert [alert.reason for alert in site.alerts()] == ["PlainTraffic"]
        await decide(site, encrypt=False)
        assert await reasons(site) == []

        await decide(site, encrypt=True)
        assert sorted(await reasons(site)) == ["NotApplied", "PlainTraffic"]
        await deploy(site, STACK + "\nnetworks: {default: {name: shop_encrypted}}")
        assert (await reasons(site), networks(site)["shop_encrypted"]) == ([], True)

    served(body)
