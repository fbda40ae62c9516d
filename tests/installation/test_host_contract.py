"""Host, on the fake and on a Debian host that has systemd, but neither Python nor Docker."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from skep.installation.hosts.host import LockedError
from skep.model.errors import RefusedError, RejectedError, UnavailableError
from skep.model.hosts.firewall import FirewallTable, HostFirewall, merged
from skep.model.installation.installation import Database, HostState, ManagerKey, Membership, Stamp, SwarmState
from skep.model.logs.kept_logs import LogKeeper
from tests.engines.host_systems import BARE_SYSTEMD
from tests.engines.ssh_hosts import SshHosts
from tests.installation.host_beds import EXITING, FIRST, INVALID, KEYED, SECOND, SHARED, FakeBed, RealBed, real_bed

Bed = FakeBed | RealBed
STAMP = Stamp("installation", 7, "1.0", "change", person="Zoë", wall_s=1.5, stacks=("shop",), commit="c0ffee")


@pytest.fixture(params=["fake", pytest.param("real", marks=[pytest.mark.docker, pytest.mark.slow])])
def network(request: pytest.FixtureRequest) -> object:
    return request.getfixturevalue("ssh_hosts") if request.param == "real" else None


@pytest.fixture
async def bed(network) -> AsyncIterator[Bed]:
    if network is None:
        yield FakeBed()
    else:
        async with real_bed(network, BARE_SYSTEMD) as real:
            yield real


async def test_a_bare_host_is_locked_gets_keys_and_loses_them(bed: Bed) -> None:
    host = bed.host
    bare = await host.examine()
    assert (bare.login.user, bare.login.port, bare.python, bare.glibc) == ("admin", 22, (3, 13), (2, 41))
    assert (bare.has_systemd, bare.has_python, bare.has_docker, bare.swarm) == (True, False, False, SwarmState())
    assert not any((bare.stamp, bare.builds, bare.setup, bare.foreign, bare.key, bare.is_up))
    assert bare.database is Database.ABSENT
    assert host.address in bare.addresses

    async with host.lock("ann's $laptop"):
        with pytest.raises(LockedError, match=r"locked by ann's \$laptop") as locked:
            async with bed.connect().lock("bob"):
                pass
        assert (locked.value.address, locked.value.holder) == (host.address, "ann's $laptop")
        await host.stamp(STAMP)
        assert host.has_lock()
    assert not host.has_lock()
    async with host.lock("ann again"):
        assert (await host.examine()).stamp == STAMP
        brief = HostState(replace(bare.login, host_keys=()), architecture=bare.architecture, stamp=STAMP)
        assert await host.examine_briefly() == brief
        await log_in_as_a_server(bed)
        await host.remove()
        await host.remove()
    assert await host.examine() == bare
    with pytest.raises(RefusedError, match="lost its lock"):
        await bed.connect().stamp(STAMP)

    bed.cut_power()
    with pytest.raises(UnavailableError, match=host.address):
        await host.examine()


async def test_a_keeper_of_logs_needs_no_docker_and_leaves_no_trace(bed: Bed) -> None:
    host = bed.host
    async with host.lock("ann"):
        await host.remove_kept_logs()
        await host.install_python()
        for days, remove in ((14, host.remove_kept_logs), (1, host.remove)):
            await host.keep_logs(30)
            await host.keep_logs(days)
            assert (await host.examine()).log_keeper == LogKeeper(days)
            await remove()
            assert (await host.examine()).log_keeper is None


async def test_a_shutdown_hook_needs_no_docker_and_is_removed_with_skep(bed: Bed) -> None:
    host = bed.host
    async with host.lock("ann"):
        for _ in range(2):
            await host.add_shutdown_hook()
            assert (await host.examine()).has_shutdown_hook
        await host.remove()
        assert not (await host.examine()).has_shutdown_hook


async def test_a_firewall_is_tried_kept_and_removed(bed: Bed) -> None:
    host = bed.host
    wide = FirewallTable(merged(("192.0.2.11", "192.0.2.12", "10.1.0.0/24", "2001:db8::1")), (2377, 7946), (4789,))
    narrow = replace(wide, sources=merged(["192.0.2.11"]))
    async with host.lock("ann"):
        await host.remove_firewall()
        await host.try_firewall(wide)
        assert (await host.examine()).firewall == HostFirewall(live=wide)
        for remove in (host.remove_firewall, host.remove):
            await host.keep_firewall(wide)
            await host.try_firewall(narrow)
            assert (await host.examine()).firewall == HostFirewall(narrow, wide, loads_at_boot=True, has_files=True)
            await remove()
            assert (await host.examine()).firewall == HostFirewall()


@pytest.mark.docker
@pytest.mark.slow
async def test_a_bare_host_tells_the_offered_engine_and_its_own_firewall(ssh_hosts: SshHosts) -> None:
    async with real_bed(ssh_hosts, BARE_SYSTEMD) as bed:
        found = await bed.host.obstacles()
        assert (found.offered_engine, found.other_firewall) == ("26.1.5", "")
        bed.machine.run("apt-get install -y --no-install-recommends nftables; nft add table inet own")
        bed.machine.run("nft 'add chain inet own input { type filter hook input priority 0; }'")
        bed.machine.run("nft 'add rule inet own input tcp dport 22 accept; add chain inet own input { policy drop; }'")
        assert (await bed.host.obstacles()).other_firewall == "nftables"


async def log_in_as_a_server(bed: Bed) -> None:
    host, login = bed.host, (await bed.host.examine()).login
    key = ManagerKey(host.address, await host.make_key())
    assert await host.make_key() == key.key
    await host.set_logins([login])
    await host.authorize([replace(key, address="192.0.2.99")])
    assert "Permission denied" in (await host.try_logins([host.address]))[host.address]

    await host.authorize([key])
    assert await host.try_logins([host.address]) == {}
    state = await host.examine()
    assert (state.key, state.authorized, state.logins) == (key.key, {key}, {login})

    await host.set_logins([replace(login, host_keys=(key.key,))])
    assert host.address in await host.try_logins([host.address])


async def test_git_comes_and_the_age_key_goes_unless_it_is_in_use(bed: Bed) -> None:
    host = bed.host
    async with host.lock("ann"):
        assert not (await host.examine()).has_git
        await host.install_git()
        await host.install_git()
        await host.install_python()
        await bed.prepare(FIRST)
        await host.switch(FIRST)
        await host.wait_until_up()
        await bed.prepare(KEYED)
        assert (await host.examine()).has_source
        await host.remove_source()
        await host.remove_source()
        state = await host.examine()
        assert (state.has_git, state.has_source, state.setup, state.is_up) == (True, False, FIRST, True)

        await bed.prepare(KEYED)
        await host.switch(KEYED)
        with pytest.raises(RefusedError, match="still has a source"):
            await host.remove_source()
        await host.remove()
    assert not (await host.examine()).has_source


async def test_a_server_starts_goes_back_upgrades_moves_and_leaves(bed: Bed, tmp_path: Path) -> None:
    async with bed.host.lock("ann"):
        await start_without_docker(bed)
        await go_back(bed)
        await upgrade(bed)
        await keep_the_only_store(bed)
        await move_the_store(bed)

        await bed.host.back_up(copy := tmp_path / "copy.db")
        assert (copy.read_bytes()[:6], copy.stat().st_mode & 0o777) == (b"SQLite", 0o600)
        await bed.host.remove()
    state = await bed.host.examine()
    assert not any((state.setup, state.builds, state.view, state.foreign))
    assert state.database is Database.ABSENT
    assert state.swarm.stores == ("skep",)


async def start_without_docker(bed: Bed) -> None:
    host = bed.host
    with pytest.raises(RejectedError, match="Python is not installed"):
        await bed.prepare(FIRST)
    await host.install_python()
    await bed.prepare(FIRST)
    await host.switch(FIRST)
    assert (await host.examine()).is_switching
    assert not await host.go_back()
    assert (await host.wait_until_up()).role == "leader"
    state, process = await host.examine(), bed.process()
    assert (state.setup, state.last_up, state.is_up, state.database) == (FIRST, FIRST, True, Database.OPEN)
    assert state.foreign is None

    await host.install_python()
    await host.upload(FIRST.build, Path("never read"))
    await bed.prepare(FIRST)
    await host.switch(FIRST)
    with pytest.raises(RejectedError, match="unknown setting"):
        await bed.prepare(INVALID)
    with pytest.raises(RejectedError, match="not prepared"):
        await host.switch(INVALID)
    assert (await host.examine(), bed.process()) == (state, process)


async def go_back(bed: Bed) -> None:
    host = bed.host
    await bed.prepare(EXITING)
    await host.switch(EXITING)
    with pytest.raises(RejectedError, match="did not come up"):
        await host.wait_until_up()
    state = await host.examine()
    assert (state.setup, state.last_up, state.is_up) == (EXITING, FIRST, False)
    assert await host.go_back()
    await host.wait_until_up()
    assert (await host.examine()).setup == FIRST


async def upgrade(bed: Bed) -> None:
    host = bed.host
    await bed.prepare(SECOND)
    assert await host.back_up() != await host.back_up()
    await host.switch(SECOND)
    assert (await host.examine()).builds == {FIRST.build, SECOND.build}
    await host.wait_until_up()
    assert (await host.examine()).builds == {SECOND.build}


async def keep_the_only_store(bed: Bed) -> None:
    host = bed.host
    await host.remove_server()
    state = await host.examine()
    assert (state.setup, state.view, state.database) == (None, None, Database.OPEN)
    assert state.foreign and not state.foreign.obstacle
    await bed.prepare(SECOND)
    await host.back_up()
    assert (await host.set_state_aside()).startswith("/var/lib/skep.")
    assert (await host.set_state_aside(), (await host.examine()).database) == ("", Database.ABSENT)
    await host.switch(SECOND)
    await host.wait_until_up()


async def move_the_store(bed: Bed) -> None:
    host = bed.host
    await bed.prepare(SHARED)
    with pytest.raises(RefusedError, match="another kind of store"):
        await host.switch(SHARED)
    with pytest.raises(RejectedError, match="cannot move the store"):
        await host.move_store(SHARED)
    assert (await host.wait_until_up()).store.endswith("skep.db")

    swarm_id, state = bed.found_swarm(), await host.examine()
    assert (state.swarm.membership, state.swarm.id, state.swarm.stores) == (Membership.MANAGER, swarm_id, ())
    assert state.is_moving
    await host.move_store(SHARED)
    assert not await host.go_back()
    assert (await host.wait_until_up()).store == "swarm://prod"
    process = bed.process()
    await host.move_store(SHARED)
    state = await host.examine()
    assert (state.setup, state.is_moving, state.database, bed.process()) == (SHARED, False, Database.CLOSED, process)
