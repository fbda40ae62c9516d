"""The work on a host that only a real sshd, systemd and Engine can show."""

import hashlib
import os
import pty
import select
import signal
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager

import pytest

from skep.model.errors import RefusedError, RejectedError
from skep.model.installation.installation import ManagerKey, Membership, StoreKind
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines.host_systems import WITH_SYSTEMD
from tests.engines.ssh_hosts import SshHosts
from tests.installation.host_beds import EXITING, FIRST, SHARED, RealBed, real_bed

pytestmark = [pytest.mark.docker, pytest.mark.slow]

UNIT = "/etc/systemd/system/skep.service"
SILENCE_S = 4
LAPTOP = """
import asyncio, os, sys
from skep.installation.hosts.ssh_host import *

async def main():
    ssh = Ssh()
    host = SshHost(ssh, sys.argv[1], SshTarget(sys.argv[2]), Passphrases(), float(sys.argv[3]))
    async with host.lock("ann"):
        input(f"{(await host.examine()).login} agent={os.environ.get('SSH_AUTH_SOCK')} go on?")
        print("held:", host.has_lock(), flush=True)
        await host.make_key()

asyncio.run(main())
"""


@pytest.fixture
async def bed(ssh_hosts: SshHosts) -> AsyncIterator[RealBed]:
    async with real_bed(ssh_hosts, WITH_SYSTEMD) as real:
        yield real


# --- Logins


class Terminal:
    def __init__(self, process: "subprocess.Popen[bytes]", keyboard: int) -> None:
        self.process, self._keyboard = process, keyboard

    def wait_for(self, text: str) -> str:
        shown = ""
        while text not in shown:
            assert select.select([self._keyboard], [], [], WITHIN_S)[0], shown
            try:
                shown += os.read(self._keyboard, 4096).decode()
            except OSError:
                pytest.fail(shown)
        return shown

    def type(self, line: str) -> None:
        os.write(self._keyboard, f"{line}\n".encode())


@contextmanager
def other_laptop(bed: RealBed, name: str, silence_s: float = WITHIN_S) -> Iterator[Terminal]:
    """A process on a terminal that takes the lock, and asks before it changes the host."""
    keyboard, line = pty.openpty()
    program = [sys.executable, "-c", LAPTOP, bed.machine.address, name, str(silence_s)]
    command = [*bed.machine.network.enter, "setsid", "--ctty", *program]
    with subprocess.Popen(command, stdin=line, stdout=line, stderr=line) as process:
        os.close(line)
        try:
            yield Terminal(process, keyboard)
        finally:
            process.kill()
            os.close(keyboard)


def is_locked(bed: RealBed) -> bool:
    return bed.machine.call("flock -n /run/skep-install/lock true").returncode != 0


async def test_a_lock_outlasts_a_question_but_not_a_sleeping_laptop(bed: RealBed) -> None:
    with other_laptop(bed, bed.machine.address, SILENCE_S) as laptop:
        laptop.wait_for("go on?")
        time.sleep(1.5 * SILENCE_S)  # noqa: ASYNC251 - the user thinks
        assert is_locked(bed)
        laptop.process.send_signal(signal.SIGSTOP)
        eventually(lambda: is_locked(bed), False)
        async with bed.host.lock("bob"):
            laptop.process.send_signal(signal.SIGCONT)
            laptop.type("yes")
            assert "held: False" in laptop.wait_for("has lost its lock")
    assert not (await bed.host.examine()).key
    with pytest.raises(RejectedError, match="allow sudo without a password"):
        await bed.connect("guest").examine()
    with pytest.raises(RejectedError, match="allow sudo without a password"):
        async with bed.connect("guest").lock("eve"):
            pass


async def test_a_lock_waits_for_the_script_of_a_killed_install(bed: RealBed) -> None:
    bed.machine.run(
        "mkdir -p /run/skep-install; exec 8>/run/skep-install/step; flock 8; "
        "cd /run/skep-install; { until grep -sq bob holder; do sleep 0.1; done; sleep 2; touch ended; } >log 2>&1 &"
    )
    async with bed.host.lock("bob"):
        bed.machine.run("test -e /run/skep-install/ended")


async def test_a_login_takes_an_alias_a_jump_host_and_a_passphrase(bed: RealBed) -> None:
    machine, network = bed.machine, bed.machine.network
    machine.run(r"printf 'Port 22\nPort 2222\n' >/etc/ssh/sshd_config.d/ports.conf; systemctl restart ssh")
    machine.run("sed -i '1i echo Welcome' /home/admin/.bashrc")
    network.ssh_config.write_text(
        f"Host web\nHostName 127.0.0.1\nPort 2222\nUser admin\nHostKeyAlias one\nProxyJump guest@{machine.address}\n"
    )
    network.known_hosts.write_text(f"{machine.address} {machine.host_key}\none {machine.host_key}\n")
    network.call("ssh-keygen", "-H", "-f", str(network.known_hosts)).check_returncode()
    network.call("ssh-keygen", "-p", "-P", "", "-N", "open sesame", "-f", str(network.key)).check_returncode()

    unattended = network.call(sys.executable, "-c", LAPTOP, machine.address, "web", "60")
    assert f"Run `ssh-add {network.key}` first" in unattended.stderr
    with other_laptop(bed, "web") as laptop:
        laptop.wait_for("Enter passphrase")
        laptop.type("open sesame")
        shown = laptop.wait_for("go on?")
        agent = shown.partition("agent=")[2].split()[0]
        assert os.access(agent, os.F_OK)
    assert f"address='{machine.address}', user='admin', port=2222" in shown
    assert machine.host_key in shown
    eventually(lambda: (is_locked(bed), os.access(agent, os.F_OK)), (False, False), within_s=WITHIN_S / 2)


async def test_only_marked_lines_of_authorized_keys_change(bed: RealBed) -> None:
    machine, host, file = bed.machine, bed.host, "'/home/admin/my keys'"
    machine.run(rf"""
        mv /home/admin/.ssh/authorized_keys {file}; chmod 640 {file}; printf '\n# caf\351\r\n# no newline' >>{file}
        mkdir /etc/ssh/keys; ln -s {file} /etc/ssh/keys/admin; cp /seed/authorized_keys /etc/ssh/keys/root
        echo 'AuthorizedKeysFile /etc/ssh/keys/%u' >/etc/ssh/sshd_config.d/keys.conf; systemctl restart ssh
        {{ cat {file}; echo; }} >/root/expected
    """)
    look = f"stat -c '%F %U %G %a' {file} /etc/ssh/keys/admin; ls -A /home/admin"
    await host.examine()  # the first sudo leaves a file in the home
    before = machine.run(look)
    async with host.lock("ann"):
        keys = [ManagerKey(host.address, await host.make_key())]
        await host.authorize(keys)
        await host.set_logins([(await host.examine()).login])
        assert await host.try_logins([host.address]) == {}
        inode = machine.run(f"stat -c %i {file}")
        await host.authorize(keys)
        assert (machine.run(look), machine.run(f"stat -c %i {file}")) == (before, inode)
        machine.run(f"ln {file} /root/linked")
        with pytest.raises(RefusedError, match="hard links"):
            await host.authorize([])
        machine.run("rm /root/linked")

    async with (as_root := bed.connect("root")).lock("ann"):
        await as_root.authorize(keys)
        machine.run(f"cmp {file} /root/expected; grep from= /etc/ssh/keys/root")
        await as_root.remove()
    machine.run("cmp /seed/authorized_keys /etc/ssh/keys/root; test ! -e /opt/skep")

    machine.run("mkdir -p /opt/skep/current")
    assert (foreign := (await host.examine()).foreign) and foreign.obstacle


# --- The Swarm


async def test_a_swarm_is_known_on_a_worker_and_without_quorum_or_engine(bed: RealBed) -> None:
    machine, (other,) = bed.machine, bed.machine.network.create(1, WITH_SYSTEMD)
    other.docker("swarm", "init")
    other.run("docker service create -d --no-resolve-image --replicas 0 --label skep.controller=blue skep/web:1")
    swarm_id = other.docker("info", "--format={{.Swarm.Cluster.ID}}")

    async def seen() -> tuple[object, ...]:
        swarm = (await bed.host.examine()).swarm
        assert swarm.id == swarm_id
        return swarm.membership, swarm.has_quorum, swarm.stores, swarm.controllers, bool(swarm.error)

    assert (await bed.host.examine()).swarm.membership is Membership.NONE
    machine.docker("swarm", "join", "--token", other.docker("swarm", "join-token", "-q", "worker"), other.address)
    assert await seen() == (Membership.WORKER, False, None, (), False)
    other.docker("node", "promote", machine.name)
    eventually(lambda: machine.call("docker node ls").returncode, 0)
    assert await seen() == (Membership.MANAGER, True, (), ("blue",), False)
    other.stop()
    assert await seen() == (Membership.MANAGER, False, None, (), True)
    machine.run("systemctl stop docker.socket docker")
    assert await seen() == (Membership.UNKNOWN, False, None, (), True)


# --- The server


async def test_roots_unit_is_taken_over_and_its_store_moved(bed: RealBed) -> None:
    async with bed.host.lock("ann"):
        await bed.prepare(FIRST)
        await take_over(bed)
        await fix_edits(bed)
        await finish_a_move(bed)
        await find_other_servers(bed)


async def take_over(bed: RealBed) -> None:
    machine, host = bed.machine, bed.host
    machine.run(rf"""
        cp -a /opt/skep/builds/* /opt/old; install -d -m 700 /var/lib/skep {UNIT}.d
        printf '#!/opt/old/bin/python\nfrom skep.cli.main import main\nmain()\n' >/usr/local/bin/skep
        chmod 755 /usr/local/bin/skep; echo 'resync_s = 60' >/var/lib/skep/skep.toml
        printf '[Service]\nEnvironment=SKEP_HISTORY=3\n' >{UNIT}.d/own.conf
        skep systemd-unit --controller blue >{UNIT}; systemctl daemon-reload
    """)
    stopped = (await host.examine()).foreign
    assert stopped and "does not run" in stopped.obstacle
    machine.run("systemctl enable --now skep")
    own = (await host.examine()).foreign
    assert own and (own.obstacle, own.controller, own.store) == ("", "blue", StoreKind.SQLITE)
    assert own.settings == ("controller", "resync_s", "history")

    await bed.prepare(EXITING)
    await host.switch(EXITING)
    with pytest.raises(RejectedError, match=r"(?s)keeps exiting.*127.0.0.1:22"):
        await host.wait_until_up()
    assert await host.go_back()
    await host.wait_until_up()
    assert (await host.examine()).foreign == own

    await host.switch(FIRST)
    await host.wait_until_up()
    assert (await host.examine()).foreign is None
    kept = machine.run("ls /var/lib/skep/before-install").split()
    assert kept == ["skep", "skep.service", "skep.service.d", "skep.toml"]
    machine.run(f"test ! -e {UNIT}.d; su admin -c 'cd && skep --version && sudo skep status'")
    assert machine.run("find /opt/skep/setups/*/settings -perm /077") == ""


async def fix_edits(bed: RealBed) -> None:
    bed.machine.run("echo '# edited' >>/opt/skep/current/settings/skep.toml; systemctl disable skep")
    state = await bed.host.examine()
    assert state.setup and (state.setup.settings, state.is_running) == ("", False)
    await bed.prepare(FIRST)
    await bed.host.switch(FIRST)
    await bed.host.wait_until_up()
    state = await bed.host.examine()
    assert (state.setup, state.is_up) == (FIRST, True)


async def finish_a_move(bed: RealBed) -> None:
    """The copy is complete, but the server's settings are still the old ones."""
    bed.found_swarm()
    await bed.prepare(SHARED)
    bed.machine.run("systemctl stop skep; skep store copy /var/lib/skep swarm://prod")
    await bed.host.move_store(SHARED)
    await bed.host.wait_until_up()
    assert "backed up swarm://prod" in bed.machine.run("skep backup /root/by-hand.db")
    assert "nothing to back up" in bed.machine.call("skep backup /root/other.db --state-dir /srv/other").stderr


async def find_other_servers(bed: RealBed) -> None:
    machine, old = bed.machine, "/var/lib/skep/before-install/skep"
    machine.run(f"""
        cp /opt/skep/current/settings/store.key /root
        {old} systemd-unit --cluster x=unix:///run/docker.sock --store swarm://x --store-key /root/store.key >{UNIT}
        systemctl daemon-reload; systemctl restart skep
    """)
    shared, key = (await bed.host.examine()).foreign, bed.files(SHARED)["store.key"]
    assert shared and (shared.obstacle, shared.store_key_sha256) == ("", hashlib.sha256(key).hexdigest())
    await bed.host.remove()
    machine.run("systemctl is-active skep; test -e /var/lib/skep/skep.db")

    machine.run("systemd-run --service-type notify --uid guest /opt/old/bin/python -m skep.cli.main serve")
    guests = (await bed.host.examine()).foreign
    assert guests and guests.obstacle and "of guest" in guests.what
