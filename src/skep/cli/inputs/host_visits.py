"""Logs in to the hosts of `skep init`, to learn their addresses and whether the user can be root."""

import os
import subprocess
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

from skep.cli.connection.ssh_client import LOGIN_S, login_command, needs_answer
from skep.cli.terminal.terminal_echo import TerminalEcho
from skep.model.hosts.host_networks import own_addresses
from skep.specs.endpoints import SshTarget
from skep.specs.ssh_hosts import address_fault

LOGINS_AT_ONCE = 8
"""The limit of parallel logins. A jump host's sshd begins to drop logins at ten."""

_EXAMINE_SCRIPT = b"""
PATH=$PATH:/usr/sbin:/sbin
set -- $SSH_CONNECTION
echo
echo "skep-reached $3"
echo skep-addresses $(if command -v ip >/dev/null; then ip -o address show | awk '{print $4}'; else hostname -I; fi)
if [ "$(id -u)" = 0 ] || sudo -n true </dev/null; then echo skep-root; fi
"""
"""Prints the address that the login has reached, all addresses of the host, and whether the user can be root."""


@dataclass(frozen=True, slots=True)
class Visit:
    """The result of a login. `reached` is the host's own end of the connection. `warning` would stop an install."""

    warning: str = ""
    reached: str = ""
    addresses: tuple[str, ...] = ()


def visit_all(targets: Sequence[SshTarget]) -> list[Visit]:
    """Log in to all hosts at once. The logins at which ssh has a question are then repeated, one after the other."""
    with ThreadPoolExecutor(LOGINS_AT_ONCE) as threads:
        visits = list(threads.map(_visit, targets))
    return [
        _visit_with_prompts(target) if needs_answer(visit.warning) else visit
        for target, visit in zip(targets, visits, strict=True)
    ]


def address_doubt(address: str, visit: Visit, *, is_given: bool) -> str:
    """The reason why the Swarm may not be able to use this address, or ""."""
    if not address:
        return "its IP address is unknown"
    if ":" in address and not is_given:  # The laptop's network must not decide that the Swarm runs on IPv6.
        return f"the login used IPv6, and the host's addresses are {', '.join(visit.addresses) or address}"
    if visit.addresses and address not in visit.addresses:
        return f"the Swarm cannot use {address}, because the host's own addresses are {', '.join(visit.addresses)}"
    return address_fault(address)


def likely_address(visit: Visit) -> str:
    """The IPv4 address to suggest for the Swarm, or "" if the host has none, or several that are equally likely.

    Behind a cloud's NAT, a login to the public address arrives at the private one.
    """
    usable = [address for address in visit.addresses if ":" not in address and not address_fault(address)]
    if visit.reached in usable:
        return visit.reached
    return usable[0] if len(usable) == 1 else ""


def _visit_with_prompts(target: SshTarget) -> Visit:
    """Log in and let ssh ask its questions. Then check that a login without questions works too."""
    echo = TerminalEcho()
    try:
        visit = _visit(target, is_quiet=False)
    finally:
        echo.restore()  # Ctrl-C and the login's time limit kill ssh
    if not visit.warning and needs_answer(_visit(target).warning):
        return replace(visit, warning="`skep install` needs a login without questions: use ssh-copy-id or ssh-add")
    return visit


def _visit(target: SshTarget, *, is_quiet: bool = True) -> Visit:
    """Log in once, and examine the host. A quiet login asks no questions. A failure becomes the `warning`."""
    # A file, because a proxy command or a master that outlives ssh would keep a pipe open.
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        try:
            subprocess.run(
                login_command(target, "sh", is_quiet=is_quiet),
                input=_EXAMINE_SCRIPT,
                stdout=output,
                stderr=output,
                timeout=LOGIN_S,
                start_new_session=is_quiet,
                env={**os.environ, "SSH_ASKPASS_REQUIRE": "never"} if is_quiet else None,
                check=False,
            )
        except OSError as error:
            return Visit(f"cannot run ssh ({error.strerror}): install OpenSSH's client")
        except subprocess.TimeoutExpired as error:
            return Visit(f"the login took longer than {error.timeout:g} s")
        output.seek(0)
        text = output.read().strip()
    facts = dict(line.partition(" ")[::2] for line in text.splitlines())
    if "skep-reached" not in facts:
        return Visit(f"the login failed: {text or 'no output'}")
    warning = "" if "skep-root" in facts else "`skep install` needs root, or sudo without a password"
    return Visit(warning, facts["skep-reached"], own_addresses(facts.get("skep-addresses", "").split()))
