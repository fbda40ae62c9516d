"""The command `init`, which logs in to each host once, and writes an installation's folder."""

import os
import shlex
import subprocess
import tempfile
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from ipaddress import ip_address
from pathlib import Path

import click

from skep.cli.errors import CommandError
from skep.cli.output import Table, flush, print_data, say, show_whole
from skep.cli.secret_input import read_words
from skep.cli.ssh_client import LOGIN_S, login_command, needs_answer
from skep.cli.terminal_echo import TerminalEcho
from skep.installation.folder import Folder, display_path
from skep.installation.offsite import NAME, PASSWORD, BucketKeys, Offsite, url_faults
from skep.installation.proxy_stack import DNS_ADVICE, email_fault, email_warning, proxy_stack
from skep.installation.scaffold import NewHost, Scaffold, login_text
from skep.installation.secrets import Secrets, key_path
from skep.model.errors import Fault, InvalidError
from skep.model.host_networks import own_addresses
from skep.planner.doctor.public_traffic import ENCRYPTION_ADVICE, traffic_warning
from skep.specs.endpoints import SshTarget, is_address, without_password
from skep.specs.ssh_hosts import address_fault, login_fault, login_target

USUAL_MANAGERS = 3
"""The default number of managers. With fewer hosts there is one: two would stop the Swarm if either failed."""

LOGINS_AT_ONCE = 8
"""The limit of parallel logins. A jump host's sshd begins to drop logins at ten."""

_PRIVATE_ADVICE = (
    "Use your provider's private network: before you install, delete the new files, and repeat this command with "
    "USER@HOST=PRIVATE_ADDRESS"
)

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
class _Visit:
    """The result of a login. `reached` is the host's own end of the connection. `warning` would stop an install."""

    warning: str = ""
    reached: str = ""
    addresses: tuple[str, ...] = ()


def init(
    path: str | None,
    logins: tuple[str, ...],
    name: str | None,
    managers: int | None,
    email: str | None,
    bucket: str | None,
) -> None:
    """Write the folder of a new installation, and create its key.

    Changes no host, and overwrites no file. Logs in to each host, so ssh may ask you to trust its key. The user must
    be root, or have sudo without a password. The first three hosts become managers, or the first of fewer hosts.

    A host is [USER@]HOST[:PORT][=ADDRESS]. HOST may be a name from your SSH config. ADDRESS is the IP address that
    the Swarm uses, such as one in a private network. By default it is the address that the login reaches.

    With --https alone, it only prints the proxy's stack file, for an installation that exists.

    --backup asks for the bucket's key ID and secret key, or reads them as two lines of standard input. It generates
    the backups' password, and replaces none. Without hosts, it does only that, in an installation that exists.

    \b
    Examples:
      skep init prod admin@192.0.2.11 admin@192.0.2.12 admin@192.0.2.13
      skep init prod root@a.example.org=10.0.0.2 --https YOUR_EMAIL
      skep init --backup s3:https://s3.example.org/backups
      skep init --https YOUR_EMAIL | diff stacks/proxy/compose.yaml -
    """
    is_existing = not logins and name is None and managers is None
    if is_existing and bucket and email is None:
        _add_repository(Folder.open(path), bucket)
        return
    if is_existing and email and path is None and bucket is None:
        _print_proxy(email)
        return
    if not logins:
        raise click.UsageError("Missing argument 'USER@HOST[=ADDRESS]…'.", click.get_current_context(silent=True))
    if not path or (name is None and ("@" in Path(path).name or is_address(path))):
        raise CommandError("name the folder before the hosts, as in `skep init prod admin@192.0.2.11`")
    scaffold = Scaffold(Path(path), Path(os.path.realpath(path)).name if name is None else name, email, os.environ)
    if managers is None:
        managers = USUAL_MANAGERS if len(logins) >= USUAL_MANAGERS else 1
    _create(scaffold, logins, managers, bucket)


def _create(scaffold: Scaffold, logins: Sequence[str], managers: int, bucket: str | None) -> None:
    """Check all input, and only then write the folder."""
    faults = list(scaffold.faults())
    if not 1 <= managers <= len(logins):
        faults.append(Fault(f"must be between 1 and the number of hosts, {len(logins)}", "--managers"))
    faults += [Fault(why, without_password(f"//{text}")[2:]) for text in logins if (why := _syntax_fault(text))]
    hosts = [_host(text) for text in logins if not _syntax_fault(text)]
    faults += _repeated(hosts)
    if bucket is not None:
        faults += url_faults(bucket)
    if faults:
        raise InvalidError(faults)
    hosts = _visited(hosts)
    keys = _read_keys() if bucket else None
    folder = scaffold.write(hosts[:managers], hosts[managers:])
    say(*_summary(folder, has_proxy=bool(scaffold.email)))
    if bucket and keys:
        say("", *_set_up(Offsite(Secrets.unlock(folder), bucket), keys))
    _warn(email_warning(scaffold.email or ""))
    if warning := traffic_warning(host.address for host in hosts):
        _warn(f"{warning}. {_PRIVATE_ADVICE}. Without one, {ENCRYPTION_ADVICE}")


def _add_repository(folder: Folder, url: str) -> None:
    offsite = Offsite(Secrets.unlock(folder), url)
    say(*_set_up(offsite, _read_keys()), "", _next_step(folder))


def _read_keys() -> BucketKeys:
    keys = BucketKeys(*read_words("the keys of the backups' S3 bucket", "Key ID", "Secret key"))
    if "=" in keys.id.rstrip("="):
        raise CommandError("nothing was changed. Give the two keys without the names of their variables")
    return keys


def _set_up(offsite: Offsite, keys: BucketKeys) -> list[str]:
    """Write the repository, and return the lines that report it."""
    kept = offsite.write(keys)
    password = "keeps its password" if offsite.has_password else "has a new password"
    return [
        f"The repository {NAME} {password}, the secret {PASSWORD}. The install tests the bucket and its keys.",
        *([f"The previous keys are in {display_path(kept)}."] if kept else []),
        "Keep copies of the folder and its key: no backup opens without them.",
        f"A stack is backed up once its file has `x-skep: {{backup: {NAME}}}`.",
    ]


def _next_step(folder: Folder) -> str:
    return f"Next: skep install {shlex.quote(display_path(folder.path))}"


def _print_proxy(email: str) -> None:
    if why := email_fault(email):
        raise InvalidError([Fault(why, "--https")])
    print_data(*proxy_stack(email).splitlines())
    _warn(email_warning(email))


def _warn(warning: str) -> None:
    if warning:
        flush()
        CommandError(f"warning: {warning}").show()


def _syntax_fault(text: str) -> str:
    login, equals, address = text.partition("=")
    if equals and not is_address(address):
        return "the IP address that the Swarm uses must follow the ="
    return login_fault(_bracketed(login)) or (address_fault(address) if equals else "")


def _bracketed(login: str) -> str:
    """Put an IPv6 host in brackets: ssh takes `admin@2001:db8::1`, and a URL does not."""
    user, at, host = login.rpartition("@")
    return f"{user}{at}[{host}]" if ":" in host and is_address(host) else login


def _host(text: str) -> NewHost:
    login, _, address = text.partition("=")
    return NewHost(login_target(_bracketed(login)), address)


def _repeated(hosts: Sequence[NewHost]) -> Iterator[Fault]:
    logins = Counter(login_text(replace(host.target, user="")) for host in hosts)
    counts = logins | Counter(host.address for host in hosts if host.address)
    return (Fault(f"{count} hosts have the address {name}") for name, count in counts.items() if count > 1)


def _visited(hosts: Sequence[NewHost]) -> list[NewHost]:
    """The hosts with their addresses. A failed login is only a warning, if the address is known without it."""
    with ThreadPoolExecutor(LOGINS_AT_ONCE) as threads:
        visits = list(threads.map(_visit, (host.target for host in hosts)))
    found = []
    faults = []
    for host, first in zip(hosts, visits, strict=True):
        visit = _visit_with_prompts(host.target) if needs_answer(first.warning) else first
        login = login_text(host.target)
        named = host.target.host
        address = host.address or (str(ip_address(named)) if is_address(named) else visit.reached)
        if why := _address_doubt(address, visit, is_given=bool(host.address) or is_address(named)):
            if host.address:
                CommandError(f"warning: {login}: {why}").show()
            else:
                faults.append(Fault(f"{why}. Name the Swarm's address: {login}=ADDRESS", login))
        if visit.warning:
            CommandError(f"warning: {login}: {visit.warning}").show()
        found.append(replace(host, address=address))
    faults = faults or list(_repeated(found))
    if faults:
        raise InvalidError(faults)
    return found


def _address_doubt(address: str, visit: _Visit, *, is_given: bool) -> str:
    """The reason why the Swarm may not be able to use this address, or ""."""
    if not address:
        return "its IP address is unknown"
    if ":" in address and not is_given:  # The laptop's network must not decide that the Swarm runs on IPv6.
        return f"the login used IPv6, and the host's addresses are {', '.join(visit.addresses) or address}"
    if visit.addresses and address not in visit.addresses:
        return f"the Swarm cannot use {address}, because the host's own addresses are {', '.join(visit.addresses)}"
    return address_fault(address)


def _visit_with_prompts(target: SshTarget) -> _Visit:
    """Log in and let ssh ask its questions. Then check that a login without questions works too."""
    echo = TerminalEcho()
    try:
        visit = _visit(target, is_quiet=False)
    finally:
        echo.restore()  # Ctrl-C and the login's time limit kill ssh
    if not visit.warning and needs_answer(_visit(target).warning):
        return replace(visit, warning="`skep install` needs a login without questions: use ssh-copy-id or ssh-add")
    return visit


def _visit(target: SshTarget, *, is_quiet: bool = True) -> _Visit:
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
            return _Visit(f"cannot run ssh ({error.strerror}): install OpenSSH's client")
        except subprocess.TimeoutExpired as error:
            return _Visit(f"the login took longer than {error.timeout:g} s")
        output.seek(0)
        text = output.read().strip()
    facts = dict(line.partition(" ")[::2] for line in text.splitlines())
    if "skep-reached" not in facts:
        return _Visit(f"the login failed: {text or 'no output'}")
    warning = "" if "skep-root" in facts else "`skep install` needs root, or sudo without a password"
    return _Visit(warning, facts["skep-reached"], own_addresses(facts.get("skep-addresses", "").split()))


def _summary(folder: Folder, *, has_proxy: bool) -> list[str]:
    rows = tuple((host.address, host.role, login_text(host.target)) for host in folder.hosts())
    return [
        f"Wrote the installation {folder.marker.name} to {folder.path}. You can commit this folder.",
        "",
        *show_whole(Table(("ADDRESS", "ROLE", "LOGIN"), rows)),
        "",
        f"Its key is {key_path(folder.marker, os.environ)}",
        "Keep a copy of the key, such as in a password manager. Without it, nobody can read the folder's secrets.",
        "",
        _next_step(folder),
        *([DNS_ADVICE] if has_proxy else []),
    ]
