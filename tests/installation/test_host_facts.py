"""Conclusions from a host's output, and the texts that go back to the hosts."""

import json
import subprocess
from collections import defaultdict
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from skep.installation.hosts import facts, scripts
from skep.installation.hosts.server_access import authorized_in, authorized_lines, ssh_files
from skep.model.errors import RefusedError
from skep.model.hosts.host_obstacles import HostPort, Listener
from skep.model.installation.installation import (
    HostState,
    Login,
    ManagerKey,
    Membership,
    Stamp,
    SwarmState,
    keys_of,
    logins_of,
)
from skep.planner.installation.survey import platform_of
from skep.plugins.ssh.scripts import REFUSED_SETTINGS

KEY = ManagerKey("192.0.2.11", "ssh-ed25519 AAAA")
LOGIN = Login("192.0.2.11", "admin", 22, ("ssh-ed25519 BBBB",))
MANAGER = '/var/lib/docker\n{"LocalNodeState":"active","ControlAvailable":true}'


@pytest.mark.parametrize(
    ("told", "membership", "stores"),
    [
        ({}, Membership.NONE, None),
        ({"certificate": "left behind"}, Membership.UNKNOWN, None),
        ({"engine": "docker info did not respond"}, Membership.UNKNOWN, None),
        ({"engine": '{"LocalNodeState":"locked"}'}, Membership.UNKNOWN, None),
        ({"engine": '{"LocalNodeState":"pending"}'}, Membership.UNKNOWN, None),
        ({"engine": MANAGER, "stores": ""}, Membership.MANAGER, None),
        ({"engine": MANAGER, "stores": "124"}, Membership.MANAGER, None),
        ({"engine": MANAGER, "stores": "0"}, Membership.MANAGER, ()),
        ({"engine": MANAGER, "stores": "WARNING: old\nstore a\nstore a\n0"}, Membership.MANAGER, ("a",)),
    ],
)
def test_an_unknown_swarm_or_store_is_not_absent(told: dict[str, str], membership: Membership, stores: object) -> None:
    swarm = facts.swarm_state(defaultdict(str, told))
    assert (swarm.membership, swarm.stores) == (membership, stores)


@pytest.mark.parametrize(
    ("unit", "settings", "obstacle"),
    [
        ("", {}, ""),
        ("User=ann", {}, "it runs as ann"),
        ("", {"state_dir": "/srv/skep"}, "its state directory is /srv/skep"),
        ("", {"socket": "/run/skep.sock"}, "its socket is /run/skep.sock"),
        ("", {"store": "etcd://a:2379/skep"}, "its store is etcd://a:2379/skep"),
        ("", {"store": "swarm://a"}, ""),
        ("", {"store": "swarm://a", "controller": "blue"}, "this host's Swarm does not show swarm://a"),
    ],
)
def test_only_roots_usual_unit_can_be_adopted(unit: str, settings: dict[str, str], obstacle: str) -> None:
    usual = {"state_dir": "/var/lib/skep", "socket": "/var/lib/skep/skep.sock", "controller": "skep"}
    rows = [{"name": name, "value": value, "from": "default"} for name, value in (usual | settings).items()]
    told = defaultdict(str, unit=f"MainPID=9\nFragmentPath=/etc/systemd/system/skep.service\n{unit}")
    told["unit_settings"] = json.dumps({"settings": rows})
    foreign = facts.foreign_skep(told, SwarmState(stores=("skep",)))
    assert foreign and foreign.obstacle == obstacle


@pytest.mark.parametrize(("bits", "is_refused"), [("64", False), ("32", True)])
def test_a_64_bit_kernel_is_not_enough_for_a_manager(bits: str, is_refused: bool) -> None:
    told = defaultdict(str, architecture="aarch64", bits=bits, python="3.11", glibc="glibc 2.36", database="absent")
    assert bool(platform_of(facts.host_state(LOGIN.address, defaultdict(str), told)).faults()) == is_refused


def test_an_edited_line_of_skeps_counts_as_a_difference() -> None:
    line = authorized_lines([KEY])
    assert authorized_in(line) == {KEY}
    assert authorized_in(f"{line}\n{line.replace(KEY.address, '*')}") != {KEY}


@pytest.mark.parametrize("fields", [{"user": "a\nPort 1"}, {"address": "*"}, {"host_keys": ("a A\n* b B",)}])
def test_a_hosts_text_becomes_no_ssh_option(fields: dict) -> None:
    with pytest.raises(RefusedError):
        ssh_files(LOGIN.address, [replace(LOGIN, **fields)])


def test_a_dead_manager_keeps_its_newest_key_and_login() -> None:
    def host(serial: int, own_key: str, key: ManagerKey, *logins: Login) -> HostState:
        state = HostState(replace(LOGIN, address=f"192.0.2.{serial}"), stamp=Stamp("id", serial), key=own_key)
        return replace(state, authorized=frozenset([key]), logins=frozenset(logins))

    other = replace(KEY, key="ssh-ed25519 CCCC")
    worker, outdated = host(3, "", other), host(1, "key", other, replace(LOGIN, port=1))
    states = [host(2, "key", KEY, LOGIN), outdated, worker]
    assert (keys_of([KEY.address], states), logins_of([KEY.address], states)) == ({KEY}, {LOGIN})
    assert not keys_of([KEY.address], [*states, HostState(LOGIN)]), "a rebuilt manager has lost its key"


def test_files_arrive_unchanged_and_private(tmp_path: Path) -> None:
    files = {"it's $HOME/a b": bytes(range(256)) * 1000, "empty": b""}
    script = scripts.script(scripts.writer_of(files) + 'write_files "$folder"', folder=tmp_path / "$x y")
    subprocess.run(["sh", "-e"], input=script, text=True, check=True, timeout=60)
    for name, content in files.items():
        file = tmp_path / "$x y" / name
        assert (file.read_bytes(), file.stat().st_mode & 0o777) == (content, 0o600)


def output_of(script: str, folder: Path, **programs: str) -> str:
    """Run a script with these stand-ins for programs, each as the lines that it prints."""
    for name, text in programs.items():
        (folder / name).write_text(f"#!/bin/sh\ncat <<'END'\n{text}\nEND\n")
        (folder / name).chmod(0o755)
    return subprocess.check_output(["sh", "-c", script], env={"PATH": f"{folder}:/usr/bin:/bin"}, text=True)


@pytest.mark.parametrize("spelled", [str, str.lower])
def test_the_settings_of_sshd_are_read_in_any_case(tmp_path: Path, spelled: Callable[[str], str]) -> None:
    settings = [
        ("AuthorizedKeysFile", "/Keys/%u"),
        ("AllowUsers", "root@198.51.100.7"),
        ("AllowUsers", "Ann"),
        ("PermitRootLogin", "no"),
        ("PubkeyAuthentication", "yes"),
        ("AuthenticationMethods", "any"),
    ]
    sshd = "\n".join(f"{spelled(name)} {value}" for name, value in settings)
    script = scripts.script(f"{scripts.LOGIN_RULES}keys_file", user="root", address="192.0.2.11", client="192.0.2.12")
    assert (
        output_of(script, tmp_path, sshd=sshd) == "AllowUsers root@198.51.100.7 Ann\nPermitRootLogin no\n/Keys/root\n"
    )


def test_apts_error_is_kept_if_it_offers_no_python(tmp_path: Path) -> None:
    failed = "W: Failed to fetch http://ann:hunter2@192.0.2.9/debian/dists/trixie/InRelease  Connection refused"
    closing = "W: Some index files failed to download. They have been ignored, or old ones used instead."
    for name, script in {"apt-get": f"echo '{failed}' >&2; echo '{closing}' >&2", "apt-cache": ""}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    command = ["sh", "-c", f"{scripts.OFFERED}offered python3"]
    done = subprocess.run(
        command, env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, capture_output=True, text=True, check=True
    )
    root = defaultdict(str, offered_python=done.stdout, database="absent")
    state = facts.host_state("192.0.2.11", defaultdict(str), root)
    assert (state.python, state.apt_error) == (None, failed.replace("ann:hunter2", "***"))


SOCKETS = """\
udp UNCONN 0 0    127.0.0.53%lo:53   0.0.0.0:* users:(("systemd-resolve",pid=5,fd=14))
udp UNCONN 0 0          0.0.0.0:4789 0.0.0.0:*
tcp LISTEN 0 511           [::]:80      [::]:* users:(("nginx",pid=7,fd=6),("nginx",pid=6,fd=6))
tcp LISTEN 0 4096       0.0.0.0:443  0.0.0.0:* users:(("docker-proxy",pid=8,fd=4))
tcp LISTEN 0 4096             *:7946       *:* users:(("dockerd",pid=9,fd=4))
tcp LISTEN 0 4096             *:8080       *:* users:(("traefik",pid=10,fd=3))"""


def test_each_port_has_its_holder() -> None:
    containers = "a1;npm;;0.0.0.0:443-444->443-444/tcp, :::443->443/tcp, 81/tcp\nb2;edge_web.1.x;edge_web;"
    told = defaultdict(str, sockets=SOCKETS, cgroups="/proc/7/cgroup:ff\n/proc/10/cgroup:b2", containers=containers)
    assert facts.host_obstacles(told).listeners == (
        Listener(HostPort(443), "npm", is_container=True),
        Listener(HostPort(444), "npm", is_container=True),
        Listener(HostPort(53, "udp"), "systemd-resolve", is_loopback=True),
        Listener(HostPort(4789, "udp"), ""),
        Listener(HostPort(80), "nginx"),
        Listener(HostPort(8080), "edge_web.1.x", is_container=True, service="edge_web"),
    )


def test_a_manager_tells_the_ports_of_skeps_services() -> None:
    stores = 'endpoint null\nendpoint {"Mode":"vip"}\nendpoint {"Ports":[{"Protocol":"udp","PublishedPort":53}]}\n0'
    assert facts.swarm_state(defaultdict(str, engine=MANAGER, stores=stores)).published == {HostPort(53, "udp")}


def test_a_manager_tells_the_plain_networks_that_services_use() -> None:
    overlays = (
        'overlay a ingress null\noverlay b shop {"encrypted":""}\noverlay c unused {}\noverlay d wiki {"a":"b c"}'
    )
    stores = f"joined a\njoined b\njoined d\n{overlays}\n0"
    assert facts.swarm_state(defaultdict(str, engine=MANAGER, stores=stores)).plain_networks == ("ingress", "wiki")


@pytest.mark.parametrize(
    ("flags", "config", "refused"),
    [
        ("", {"live-restore": True, "cluster-store": "etcd://a"}, "live-restore cluster-store"),
        ("", {"live-restore": False, "cluster-store": "", "iptables": False}, ""),
        ("--live-restore", {}, "live-restore"),
        ("--live-restore=false", {}, ""),
        ("--firewall-backend nftables", {"ip6tables": False}, "firewall-backend=nftables"),
        ("--iptables=false", {"firewall-backend": "nftables"}, ""),
        ("", {"firewall-backend": "nftables", "features": {"swarm-nftables": True}}, ""),
        ("--feature swarm-nftables=true", {"firewall-backend": "nftables"}, ""),
    ],
)
def test_the_settings_that_a_swarm_refuses(tmp_path: Path, flags: str, config: object, refused: str) -> None:
    (tmp_path / "daemon.json").write_text(json.dumps(config, indent=2))
    (tmp_path / "pid").write_text(f"..{tmp_path}")
    (tmp_path / "cmdline").write_text(
        "\0".join(["dockerd", f"--config-file={tmp_path}/daemon.json", *flags.split(), ""])
    )
    script = REFUSED_SETTINGS.replace("/var/run/docker.pid", f"{tmp_path}/pid")
    assert output_of(f"{script}refused_settings", tmp_path).split() == refused.split()


def test_autolock_is_known_without_a_quorum() -> None:
    assert facts.swarm_state(defaultdict(str, engine=MANAGER, autolock="yes")).has_autolock
    assert not facts.swarm_state(defaultdict(str, engine=MANAGER)).has_autolock
