"""An install finds a host's own firewall before it changes anything, and prints the missing rules."""

import subprocess
from pathlib import Path

import pytest

from skep.model.errors import RefusedError
from skep.model.hosts.host_obstacles import HostObstacles, HostPort
from skep.planner.installation.input_rules import InputRules, Packet
from tests.sim.installation.site import A, B, C, Site, installed

UFW = """\
*filter
:INPUT DROP [0:0]
:ufw-before-input - [0:0]
:ufw-not-local - [0:0]
:ufw-user-input - [0:0]
-A INPUT -j ufw-before-input
-A ufw-before-input -i lo -j ACCEPT
-A ufw-before-input -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A ufw-before-input -p icmp -m icmp --icmp-type 8 -j ACCEPT
-A ufw-before-input -p udp -m udp --sport 67 --dport 68 -j ACCEPT
-A ufw-before-input -j ufw-not-local
-A ufw-before-input -j ufw-user-input
-A ufw-not-local -m addrtype --dst-type LOCAL -j RETURN
-A ufw-not-local -j DROP
"""
SSH = "-p tcp -m tcp --dport 22 -j ACCEPT"


def ufw(*rules: str) -> str:
    return UFW + "".join(f"-A ufw-user-input {rule}\n" for rule in rules) + "COMMIT\n"


def refusal(site: Site, address: str, rules: str) -> list[str]:
    site.hosts[address].in_the_way = HostObstacles(ipv4_rules=rules)
    with pytest.raises(RefusedError) as caught:
        site.install()
    assert not site.network.changes
    return str(caught.value).splitlines()[:-1]


@pytest.mark.parametrize(
    ("saved", "blocks"),
    [
        ("", False),
        (ufw(SSH), True),
        (ufw().replace("INPUT DROP", "INPUT ACCEPT"), False),
        (ufw("-p tcp -m multiport --dports 22,2000:3000 -j ACCEPT"), False),
        (ufw("-p udp -m udp --dport 2377 -j ACCEPT"), True),
        (ufw("-s 10.0.0.0/8 -j ACCEPT"), False),
        (ufw("! -s 10.0.0.0/8 -j ACCEPT"), True),
        (ufw("-d 10.0.0.1/32 -j ACCEPT"), True),
        (ufw("-s 10.0.0.1/255.0.0.255 -j ACCEPT"), False),
        (ufw("-i eth1 -j ACCEPT"), False),
        (ufw("-j NFQUEUE --queue-num 0"), False),
        (ufw("-m set --match-set banned src -j DROP", "-j ACCEPT"), False),
        (ufw('-m comment --comment "no -j ACCEPT" -j DROP', "-j ACCEPT"), True),
        (ufw('-j LOG --log-prefix "[UFW BLOCK] "'), True),
        (ufw("-g ufw-not-local", "-j ACCEPT"), True),
    ],
)
def test_a_packet_is_blocked_only_if_no_rule_may_admit_it(saved: str, blocks: bool) -> None:
    assert InputRules(saved).blocks(Packet("10.0.0.1", "10.0.0.2", HostPort(2377))) is blocks


def test_encryption_needs_esp_too() -> None:
    site = Site().list([A], [B])
    site.switches = {"encrypt": True}
    ports = ("-p tcp -j ACCEPT", "-p udp -j ACCEPT")
    assert refusal(site, A, ufw(*ports))[1:] == [f"  sudo ufw allow from {B} to any proto esp"]
    for protocol in ("esp", "50"):
        site.hosts[A].in_the_way = HostObstacles(ipv4_rules=ufw(*ports, f"-p {protocol} -j ACCEPT"))
        site.install(is_dry=True)


def test_a_manager_gets_the_lines_that_it_lacks() -> None:
    assert refusal(Site().list([A, B, C]), A, ufw(f"-s {C}/32 -j ACCEPT", "-p udp -j DROP")) == [
        f"{A}: ufw closes ports that the other hosts need. Run there:",
        f"  sudo ufw allow from {B} to any port 22,2377,7538,7946 proto tcp",
        f"  sudo ufw prepend allow from {B} to any port 4789,7946 proto udp",
    ]


def test_a_running_host_must_admit_only_a_new_one() -> None:
    site = installed([A], [B])
    site.hosts[A].in_the_way = HostObstacles(ipv4_rules=ufw())
    assert not site.install()
    assert refusal(site.list([A], [B, C]), A, ufw())[1:] == [
        f"  sudo ufw allow from {C} to any port 2377,7946 proto tcp",
        f"  sudo ufw allow from {C} to any port 4789,7946 proto udp",
    ]


def test_a_promotion_needs_the_ports_of_managers() -> None:
    lines = refusal(installed([A], [B, C]).list([A, B, C]), B, ufw(SSH))
    assert lines[1:] == [f"  sudo ufw allow from {peer} to any port 2377,7538 proto tcp" for peer in (A, C)]


def test_a_rule_before_those_of_ufw_needs_iptables() -> None:
    saved = ufw("-j ACCEPT").replace("-A INPUT", "-A INPUT -p udp -j REJECT\n-A INPUT")
    assert refusal(Site().list([A], [B]), B, saved)[:2] == [
        f"{B}: iptables closes ports that the other hosts need. Run there:",
        f"  sudo iptables -I INPUT -s {A} -p udp -m multiport --dports 4789,7946 -m comment --comment swarm -j ACCEPT",
    ]


def test_the_advice_saves_its_own_rules_once_and_none_of_dockers(tmp_path: Path) -> None:
    saved = "*filter\n:INPUT ACCEPT [0:0]\n-A INPUT -p udp -j REJECT\nCOMMIT\n"
    _, opening, _, saving, _ = refusal(Site().list([A], [B]), B, saved)
    rule = opening.replace("  sudo iptables -I", "-A")
    (tmp_path / "live").write_text(f"-A INPUT -p udp --dport 4789 -j DROP\n{rule}\n-A INPUT -p udp -j REJECT\n")
    (tmp_path / "rules.v4").write_text(saved)
    script = 'sudo() { "$@"; }; iptables() { cat live; }\n' + saving.replace("/etc/iptables/", "")
    for _ in range(2):
        subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
    assert (tmp_path / "rules.v4").read_text() == saved.replace("*filter\n", f"*filter\n{rule}\n")


def test_a_firewall_that_skep_cannot_read_is_a_warning() -> None:
    site = Site().list([A], [B])
    site.hosts[A].in_the_way = HostObstacles(other_firewall="firewalld")
    assert site.install()
    assert f"firewalld on {A} must admit the other hosts to 2377/tcp, 4789/udp, 7946/tcp, 7946/udp" in site.output
