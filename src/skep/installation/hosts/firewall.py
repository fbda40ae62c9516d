"""The scripts that examine, load and remove a host's firewall, and the readers of their output.

They never touch `nftables.service` or /etc/nftables.conf, because a start of that service erases Docker's rules.
"""

import re
import shlex
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address

import msgspec

from skep.installation.hosts.scripts import PACKAGES
from skep.model.hosts.firewall import FIREWALL_UNIT, FirewallTable, HostFirewall, SwarmTraffic, merged
from skep.model.hosts.host_networks import own_addresses
from skep.system.nftables import LIST_TABLE, read_table, table_text

_FILE = "/opt/skep/firewall.nft"

_UNIT_TEXT = f"""\
# Written by `skep install`.
[Unit]
Description=skep's firewall for the cluster's ports
After=nftables.service
Before=docker.service
StartLimitIntervalSec=0

[Service]
Type=oneshot
ExecStart=nft -f {_FILE}

[Install]
WantedBy=multi-user.target docker.service nftables.service"""
"""Without `RemainAfterExit`, each start of those services loads the table again. Docker starts even if that fails."""

EXAMINE = rf"""
tell firewall_live {LIST_TABLE}
if [ -e {_FILE} ] || [ -e {FIREWALL_UNIT} ]; then
    tell firewall_files echo yes
    tell firewall_file cat {_FILE}
    tell firewall_unit cat {FIREWALL_UNIT}
    tell firewall_enabled systemctl is-enabled skep-firewall.service
fi
saved_peers() {{ sed -n '1s/.*"data_paths":\[\([^]]*\).*/\1/p' {_FILE} | tr '",' '  '; }}
routes() {{ for peer in $peers $(saved_peers); do ip route get "$peer"; done; }}
tell routes routes
"""
"""Continues `scripts.EXAMINE`. `$peers` are the addresses of the other hosts."""

LOAD = (
    PACKAGES
    + r"""
[ -d /run/systemd/system ] || fail "it has no systemd, which loads the table at each boot"
# Installing the package again would restart an active nftables.service.
has nft || ! has apt-get || add_packages nftables
has nft || fail "nft is missing: install nftables"
printf %s "$rules" >$run/firewall.nft
# The first error is the cause. Without support in the kernel, each further line of the file adds another.
errors=$(nft -f $run/firewall.nft 2>&1) || fail "nft: $(printf %s "$errors" | sed 's/.*Error: //; q')"
"""
)
"""Loads `$rules` into the kernel."""

KEEP = rf"""
install -d -m 755 $top
put {_FILE} <$run/firewall.nft
printf '%s\n' {shlex.quote(_UNIT_TEXT)} | put {FIREWALL_UNIT} 644
systemctl --quiet enable skep-firewall.service
sync -d /etc/systemd/system /etc/systemd/system/*.wants
"""
"""Continues `LOAD`, and has each boot load the same rules."""

REMOVE = rf"""
if [ -e {FIREWALL_UNIT} ]; then
    systemctl --quiet disable skep-firewall.service
    systemctl reset-failed skep-firewall.service 2>/dev/null || true
    rm -f {FIREWALL_UNIT}
    systemctl daemon-reload
fi
! {LIST_TABLE} 2>/dev/null | grep -q 'set hosts4' || nft delete table inet skep
rm -f {_FILE}
"""


def file_text(table: FirewallTable) -> str:
    """The table's file. Its first line is a comment, from which later installs read the table."""
    return f"# {msgspec.json.encode(table).decode()}\n{table_text(table)}"


def host_firewall(root: Mapping[str, str]) -> HostFirewall:
    """Read the host's firewall from the facts of `EXAMINE`."""
    saved = _saved_table(root["firewall_file"])
    is_unedited = saved is not None and file_text(saved).strip() == root["firewall_file"]
    return HostFirewall(
        live=read_table(root["firewall_live"]),
        saved=saved,
        loads_at_boot=is_unedited and root["firewall_unit"] == _UNIT_TEXT and root["firewall_enabled"] == "enabled",
        has_files=bool(root["firewall_files"]),
    )


def _saved_table(text: str) -> FirewallTable | None:
    with suppress(msgspec.DecodeError, ValueError):
        table = msgspec.json.decode(text.partition("\n")[0].removeprefix("#"), type=FirewallTable)
        senders = {host: _addresses(addresses) for host, addresses in table.senders.items()}
        return replace(table, sources=merged(table.sources), senders=senders)
    return None


def swarm_traffic(root: Mapping[str, str]) -> SwarmTraffic:
    """Read the Swarm's addresses and ports from the routes, the nodes, `docker info` and the node's state file."""
    docker = root["engine"] + root["node_state"]
    own = re.findall(r'"(?:NodeAddr|AdvertiseAddr|DataPathAddr)":"([^"]+)"', docker)
    data_port = re.search(r'"DataPathPort":([1-9]\d*)', root["engine"])  # the state file's may be wrong
    data_paths = _addresses(re.findall(r'"DataPathAddr":"([^"]+)"', docker))
    return SwarmTraffic(
        senders=_addresses([*own, *re.findall(r" src (\S+)", root["routes"])]),
        nodes=_addresses(root["nodes"].split()),
        manager_ports=frozenset(map(int, re.findall(r'"(?:Listen)?Addr":"[^"]*:(\d+)"', docker))),
        data_port=int(data_port[1]) if data_port else None,
        data_path=next(iter(data_paths), ""),
    )


def _addresses(words: Iterable[str]) -> tuple[str, ...]:
    """The IP addresses among the words, without ports. A leader may report its own as 0.0.0.0, which is left out."""
    bare = (re.sub(r"^(?:\[(.*)\]|([\d.]+)):\d+$", r"\1\2", word) for word in words)
    return tuple(sorted({address for address in own_addresses(bare) if not ip_address(address).is_unspecified}))
