"""skep as a service on Debian 13 with its own kernel: systemd, cgroup v2, privileged machines, IPVS and a reboot."""

import json
import re
from collections.abc import Iterator

import pytest

from tests.e2e.waiting import phase
from tests.engines.virtual_machine import NODE_IMAGE, WITHIN_S, VirtualMachine, virtual_machine

pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.alone, pytest.mark.timeout(WITHIN_S)]

SWARM = """
ID: managers
Properties:
  Allocation: {LogicalIDs: [10.20.0.10]}
  Instance: {Plugin: instance-docker, Properties: {Network: {Name: skep, Subnet: 10.20.0.0/24}, Memory: 1GiB}}
  Flavor: {Plugin: flavor-swarm, Properties: {Type: manager}}
  Images: [skep/web:1]
---
ID: workers
Properties:
  Allocation: {LogicalIDs: [10.20.0.11]}
  Instance: {Plugin: instance-docker, Properties: {Network: {Name: skep, Subnet: 10.20.0.0/24}, Memory: 1GiB}}
  Flavor: {Plugin: flavor-swarm, Properties: {Type: worker}}
  Images: [skep/web:1]
---
Name: web
Image: skep/web:1
Mode: global
Ports: [{Target: 8080, Published: 80}]
"""

# The host name `here` and the key's file name are known only to root's SSH config.
TRUST_ITSELF = r"""
cd ~/.ssh
ssh-keygen -q -t ed25519 -N '' -f for-skep
cat for-skep.pub >>authorized_keys
echo "127.0.0.1 $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >known_hosts
printf 'Host here\nHostName 127.0.0.1\nIdentityFile ~/.ssh/for-skep\n' >config
"""

AS_ADMIN = "runuser -u admin -- env XDG_RUNTIME_DIR=/run/user/$(id -u admin)"
MACHINES = "$(docker ps -aq --filter label=skep.machine)"
MAIN_PID = "systemctl show --property MainPID --value skep"

SSHD_SETTINGS = "/etc/ssh/sshd_config.d"
STRICT_LOGINS = rf"""
mv {SSHD_SETTINGS}/quick-logins.conf /root
printf 'KillUserProcesses=yes\nKillExcludeUsers=nobody\n' >>/etc/systemd/logind.conf
systemctl restart systemd-logind
systemctl restart ssh
"""
PATCH = "systemctl restart skep ssh docker && cat /proc/self/cgroup >>/root/runs && touch /var/run/reboot-required"
READ_SECRET = "docker exec $(docker ps -q --filter name=web) cat /run/secrets/key"

REPLICAS_BEHIND_EACH_NODE = """
for node in 10.20.0.10 10.20.0.11; do
    for request in 1 2 3 4; do busybox wget -q -T 20 -O - http://$node/; done | sort -u | grep -c hello
done
"""
"""Each node has one replica, so a count of 2 means that the mesh has reached the other node."""


def install_unit(vm: VirtualMachine, flags: str) -> None:
    vm.run(f"skep systemd-unit {flags} >/etc/systemd/system/skep.service")
    # The status needs no wait, because the start returns when the server is ready.
    vm.run("systemctl daemon-reload; systemctl enable skep; systemctl restart skep; skep status")


@pytest.fixture(scope="module")
def vm() -> Iterator[VirtualMachine]:
    """The machine, with a server that reaches the machine's engine over SSH."""
    with virtual_machine() as machine:
        machine.run(TRUST_ITSELF)
        install_unit(machine, "--cluster edge=ssh://here")
        yield machine
        print(machine.call("journalctl --unit skep --lines 100").stdout)


@pytest.fixture(scope="module")
def swarm(vm: VirtualMachine) -> VirtualMachine:
    """The same machine, with a Swarm of two nodes.

    dockerd gives containerd only 15 s to start. So the SSH cluster goes, and the machines are created in turn.
    """
    install_unit(vm, f"--node-image {NODE_IMAGE} --engine-timeout-s 600")
    vm.run("skep image example")
    with phase("virtual machine: a Swarm of two"):
        for spec in SWARM.split("---"):
            vm.run(f"skep apply -f - --wait --timeout {WITHIN_S:g}s", spec)
    return vm


def test_systemd_finds_no_fault_in_the_unit(vm: VirtualMachine) -> None:
    assert vm.run("systemd-analyze verify skep.service 2>&1") == ""


def test_the_service_uses_the_ssh_files_of_its_user(vm: VirtualMachine) -> None:
    vm.await_output("skep cluster describe edge -o json | grep -ow answering", "answering")


def test_a_reload_keeps_the_server(vm: VirtualMachine) -> None:
    before = vm.run(MAIN_PID)
    vm.run("systemctl reload skep")
    vm.await_output("journalctl --unit skep | grep -c 'received SIGHUP'", "1")
    vm.run("skep status")
    assert vm.run(MAIN_PID) == before


def test_a_server_that_ends_without_an_error_is_started_again(vm: VirtualMachine) -> None:
    vm.run(f"kill -TERM $({MAIN_PID})")
    vm.await_output("systemctl show --property NRestarts --value skep; systemctl is-active skep", "1\nactive")
    vm.run("skep status")


def test_skep_patches_and_reboots_the_host_that_it_runs_on(vm: VirtualMachine) -> None:
    """The command ends skep and its login, and logind kills all that is left of a login."""
    vm.run(STRICT_LOGINS)
    vm.run("skep image example; docker swarm init --advertise-addr 10.0.2.15")
    vm.run("echo hunter2 | docker secret create key -; docker service create -d --name web --secret key skep/web:1")
    vm.run("systemctl restart skep")
    vm.await_output(READ_SECRET, "hunter2")
    boot = vm.boot_id()
    with phase("virtual machine: maintenance"):
        vm.run(f"skep maintain edge --run '{PATCH}' --reboot if-required --force --detach")
        vm.await_other_boot(boot)
        vm.await_output("systemctl is-active skep", "active")
        print(vm.run("skep maintain edge"))
    assert re.fullmatch(r"0::/system.slice/skep-\S+\.scope", vm.run("cat /root/runs"))
    assert vm.run("docker node ls --format '{{.Status}} {{.Availability}}'") == "Ready Active"
    vm.await_output(READ_SECRET, "hunter2")
    vm.run(f"docker swarm leave --force; mv /root/quick-logins.conf {SSHD_SETTINGS}; systemctl restart ssh")


def test_machines_are_privileged_and_limited_by_cgroup_v2(swarm: VirtualMachine) -> None:
    assert swarm.run("docker info --format '{{.CgroupVersion}}'") == "2"
    machines = json.loads(swarm.run(f"docker inspect {MACHINES}"))
    assert [machine["HostConfig"]["Privileged"] for machine in machines] == [True, True]
    for machine in machines:
        cgroup = f"/sys/fs/cgroup/system.slice/docker-{machine['Id']}.scope"
        assert swarm.run(f"cat {cgroup}/memory.max") == str(2**30)
        replica = swarm.run(f"docker exec {machine['Id']} docker ps -q --no-trunc")
        assert swarm.run(f"cat {cgroup}/docker/{replica}/cgroup.procs") != ""


def test_the_routing_mesh_reaches_the_replicas_of_both_nodes(swarm: VirtualMachine) -> None:
    swarm.await_output(REPLICAS_BEHIND_EACH_NODE, "2\n2")


def test_everything_returns_after_a_reboot(swarm: VirtualMachine) -> None:
    """Also the server of a user who never logs in.

    The worker leaves first: on one emulated core, two machines that boot together miss dockerd's 15 s for containerd.
    """
    swarm.run(f"skep group destroy workers --wait --timeout {WITHIN_S:g}s")
    swarm.run("loginctl enable-linger admin; systemctl start user@$(id -u admin)")
    install = """
        mkdir -p ~/.config/systemd/user
        skep systemd-unit --controller admin --cluster lab=unix:///missing.sock >~/.config/systemd/user/skep.service
        systemctl --user enable skep
    """
    swarm.run(f"{AS_ADMIN} sh -e", install)
    machines = swarm.run(f"echo {MACHINES}")
    with phase("virtual machine: a reboot"):
        swarm.reboot()
        swarm.await_output("busybox wget -q -T 20 -O - http://10.20.0.10/ | grep -c hello", "1")
    swarm.run(f"skep wait group/managers workload/web --timeout {WITHIN_S:g}s")
    assert swarm.run(f"echo {MACHINES}") == machines
    swarm.await_output(f"{AS_ADMIN} systemctl --user is-active skep", "active")
    swarm.run(f"{AS_ADMIN} skep status")
