"""Whether a host passes packets between its containers and the outside. Probe jobs and logins read that alike."""

from collections.abc import Collection
from dataclasses import dataclass

READ_FORWARDING = r"""
for name in all docker_gwbridge $(awk '$2 $8 ~ /^0+$/ { print $1 }' /proc/net/route | sort -u); do
    grep -qsx 0 "/proc/sys/net/ipv4/conf/$name/forwarding" && echo "not-forwarding $name"
done
for tool in iptables-save iptables-legacy-save iptables-nft-save; do
    rules=$(PATH=$PATH:/usr/sbin:/sbin chroot "$root/" $tool 2>/dev/null) || continue
    echo "$rules" | grep -Eq '^# Table .(nat|filter). is incompatible' || echo "read $tool"
    echo "$rules" | sed -nE 's/^-A (PREROUTING|FORWARD|POSTROUTING) .*-j ([^ ]+).*/rule \1 \2/p' | sort -u
done
flags=$(grep -slx dockerd "$root"/proc/[0-9]*/comm | sed 's/comm$/cmdline/')
if cat "$root/etc/docker/daemon.json" $flags 2>/dev/null | tr -d '\000\t\r\n" ' |
    grep -Eq '(iptables|ip-masq)[:=]false|firewall-backend[:=]?nftables'; then echo own-rules; fi
"""
"""Prints the interfaces that do not forward, and the iptables rules. The host's files are below `$root`.

The host's own iptables reads the rules. Without a table's name, it loads no kernel module. It leaves out a table in
which a VPN or a firewall has put a rule that only nft can list, and still exits 0.
"""

_DOCKER_RULES = (
    {"rule PREROUTING DOCKER"},
    {"rule FORWARD DOCKER", "rule FORWARD DOCKER-FORWARD"},
    {"rule POSTROUTING MASQUERADE", "rule POSTROUTING SNAT"},
)
"""The chain and target of the rules that lead into, through and out of a host, each in the forms of all Engines."""


@dataclass(frozen=True, slots=True)
class Forwarding:
    """The forwarding of one host.

    off: the interfaces that should forward packets and do not. `all` stands for the main switch.
    has_rules: whether iptables has Docker's rules. None if that cannot be read, or if Docker is told to add none.
    """

    off: tuple[str, ...] = ()
    has_rules: bool | None = None


def read_forwarding(lines: Collection[str]) -> Forwarding:
    """Read the output of `READ_FORWARDING`. Other lines are ignored."""
    off = tuple(line.partition(" ")[2] for line in lines if line.startswith("not-forwarding "))
    has_rules = all(forms.intersection(lines) for forms in _DOCKER_RULES)
    can_tell = "read iptables-save" in lines and "own-rules" not in lines
    return Forwarding(off, has_rules if has_rules or can_tell else None)
