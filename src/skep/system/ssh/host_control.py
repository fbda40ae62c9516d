"""Runs a user's command on a host, detached and only once, reboots the host, and tries its ports.

Each command has a folder there. Its runner holds `lock` for as long as it lives, creates `started` before the command
begins, and `code` after its end. A folder with `started`, a free lock and no `code` was therefore cut off.
"""

import asyncio
import re
import shlex
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import closing, suppress

from skep.model.disks.disks import DiskUse
from skep.model.doctor.forwarding import READ_FORWARDING, Forwarding, read_forwarding
from skep.model.errors import RejectedError, UnavailableError, shortened
from skep.model.hosts.firewall import FirewallTable
from skep.model.hosts.hosts import CommandState, EngineVersions, HostBoot, HostCommand
from skep.model.maintenance import PortReply
from skep.specs.endpoints import ssh_target
from skep.system.nftables import LIST_TABLE, read_table
from skep.system.ssh.connections import CUT, Ssh
from skep.system.ssh.image_disk import MEASURE, read_disk

COMMANDS = "/var/lib/skep-host/commands"
REBOOTS = "/run/skep-host"
"""In memory, so that a host with a full disk reboots too."""
SHUTDOWN_LIST = f"{REBOOTS}/containers-to-keep"
"""Has a line with the ID and the new name of each container that the script HOOK_FILE renames before Docker stops."""
HOOK_FILE = "/opt/skep/keep-containers.sh"
KEPT_DAYS = 30
"""How long a host remembers that a command has run."""
CALL_S = 60.0
LOGIN_RETRY_WAIT_S = 5.0
"""How long a call waits for the next login to a host whose last login failed."""
APT_LOCK_S = 600
ELECTION_S = 20
"""The managers of a Swarm elect a new leader 10 to 20 s after they have last heard from the old one.

A leader that reboots stays down this long. If it returned sooner, it could give the proxies outdated addresses.
"""
PORT_S = 3
"""The time for a port to connect and to answer."""
PORTS_AT_ONCE = 100
OUTPUT_LINES = 20
OUTPUT_BYTES = 4096
SIGNALLED = 128
"""A shell reports a death by a signal with a higher exit code."""

_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,199}")
_ESCAPE = re.compile(r"\x1b(\[[0-?]*[ -/]*[@-~]|[78])")
_FLAVOUR = re.compile(r"-(?!rpi\d+-)[a-z].*|$")
"""In Raspberry Pi's 6.1.0-rpi7-rpi-v8, rpi7 belongs to the version."""
_VERSION = re.compile(r"(?:\d+:)?(\d+(?:\.\d+)*)")

# dpkg keeps the files that people have edited, and apt waits for an unattended upgrade that holds its lock.
# By default, an unreachable mirror is only a warning, and the upgrade then finds nothing to do.
_APT_CONFIG = f"""\
Dpkg::Options {{ "--force-confdef"; "--force-confold"; }};
DPkg::Lock::Timeout "{APT_LOCK_S}";
APT::Update::Error-Mode "any";
"""

# The command finds this as apt-get, apt and sudo. No setting makes apt wait for its lists or downloads, which its daily
# timer locks. sudo would drop all settings.
_APT_WRAPPER = f"""\
#!/bin/sh
bin=${{0%/*}} name=${{0##*/}}
[ "$name" != sudo ] || for word; do
    case $word in
        apt | apt-get)
            while name=$1; shift; [ "$name" != "$word" ]; do case $name in *=*) export "$name" ;; esac; done
            break ;;
        -[EHn] | [A-Za-z_]*=*) ;;
        *) break ;;
    esac
done
PATH=$(echo "$PATH" | tr : '\\n' | grep -vxF "$bin" | paste -sd:)
[ "$name" != sudo ] || exec sudo "$@"
for second in $(seq {APT_LOCK_S}); do
    lslocks -nruo PATH | grep -qx -e /var/lib/apt/lists/lock -e /var/cache/apt/archives/lock || break
    [ "$second" != 1 ] || echo "skep: waiting for another run of apt" >&2
    sleep 1
done
case " $* " in *" update "*) ;; *) exec "$name" "$@" ;; esac
: >"$bin/../stale-lists"
"$name" "$@" && rm -f "$bin/../stale-lists"
"""

# Runs one command in its folder. `mkdir started` succeeds only once, so a second runner exits.
_RUNNER = """\
exec 9>lock
flock -w 30 9 && mkdir started || exit
sync -d . || sync
here=$PWD
export DEBIAN_FRONTEND=noninteractive APT_LISTCHANGES_FRONTEND=none UCF_FORCE_CONFFOLD=1 APT_CONFIG="$here/apt.conf"
(cd / && umask 022 && PATH="$here/bin:$PATH" exec sh "$here/command") >output 2>&1 9>&-
code=$?
if [ $code = 0 ] && [ -e stale-lists ]; then
    echo "skep: apt's update failed, so patches may be missing. To ignore that: /usr/bin/apt-get update" >>output
    code=100
fi
echo $code >code.new && { sync -d output code.new || sync; mv code.new code; }
rm -f command
sync -d .
"""

_SETTINGS = """\
set -e
umask 077
export PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"
"""

# Shell functions that precede every script.
# A scope outlives the login, which systemd-logind may clear away. Unlike a service, needrestart never restarts it.
_COMMON = f"""\
has_systemd() {{ [ -d /run/systemd/system ]; }}
write() {{ printf %s "$2" >"$1.$$"; chmod "${{3-600}}" "$1.$$"; mv "$1.$$" "$1"; }}
state() {{
    if [ ! -d "$1/started" ]; then echo {CommandState.ABSENT}
    elif [ ! -e "$1/code" ] && ! flock -sn "$1/lock" true; then echo {CommandState.RUNNING}
    elif [ -e "$1/code" ]; then echo {CommandState.EXITED}
    else echo {CommandState.CUT_OFF}
    fi
}}
report() {{
    state "$1"
    cat "$1/code" 2>/dev/null || echo
    tail -c {OUTPUT_BYTES} "$1/output" 2>/dev/null || true
}}
start() {{
    [ ! -d "$1/started" ] || return 0
    mkdir -p "$1/bin"
    cd "$1"
    write command "$2"
    write apt.conf {shlex.quote(_APT_CONFIG)}
    for name in apt-get apt sudo; do
        ! command -v $name >/dev/null || write bin/$name {shlex.quote(_APT_WRAPPER)} 700
    done
    write runner {shlex.quote(_RUNNER)}
    scope=
    ! has_systemd || scope="systemd-run --quiet --scope --unit=skep-${{1##*/}}-$$"
    setsid $scope sh runner </dev/null >>errors 2>&1 &
    while [ ! -d started ] && kill -0 $! 2>/dev/null; do sleep 0.1; done
    [ -d started ] || {{ cat errors >&2; return 1; }}
}}
"""

# Prints the boot ID, and the facts that tell whether a reboot is due.
# A security update often keeps the Engine's version, and sometimes the kernel's. So replaced files count too.
_BOOT = r"""
echo "boot $(cat /proc/sys/kernel/random/boot_id)"
[ ! -e /var/run/reboot-required ] || echo required
echo "kernel $(uname -r)"
ls /boot 2>/dev/null | sed -n 's/^vmlinu[xz]-/installed /p'
booted=$(sed -n 's/^btime //p' /proc/stat)
[ "$(stat -c %Z "/boot/vmlinuz-$(uname -r)" 2>/dev/null || echo 0)" -le "$booted" ] || echo "replaced the kernel"
for name in dockerd containerd; do
    for file in $(grep -lsx $name /proc/[0-9]*/comm); do
        case $(readlink "${file%comm}exe") in *" (deleted)") echo "replaced $name" ;; esac
    done
done
! grep -Eqsz '"live-restore"\s*:\s*true' /etc/docker/daemon.json || echo live-restore
"""

# Prints the installed version of the Engine's package, and then the one that an upgrade would install.
_VERSIONS = """\
command -v apt-cache >/dev/null || exit 0
export LC_ALL=C
for package in docker-ce docker.io moby-engine; do
    set -- $(dpkg-query -Wf '${db:Status-Want} ${db:Status-Status} ${Version}' $package 2>/dev/null)
    [ "${2-}" = installed ] || continue
    echo "$3"
    if [ "$1" = hold ]; then echo "$3"; else apt-cache policy $package | sed -n 's/^ *Candidate: //p'; fi
    break
done
"""

# A host whose Docker has not started since its boot has no rules to lose.
_FORWARDING = f"""\
grep -qsx dockerd /proc/[0-9]*/comm || {{ echo "Docker does not run" >&2; exit 1; }}
root=
{READ_FORWARDING}
"""

# Tries ports in parallel. Perl is part of every Debian and Ubuntu. A port's last line counts.
_TRY_PORTS = f"""\
$| = 1;
$address = shift;
for $port (@ARGV) {{
    next if fork // die "$!";
    alarm {PORT_S};
    $socket = IO::Socket::IP->new(PeerHost => $address, PeerPort => $port) or exit;
    print "$port {PortReply.CONNECTED}\\n";
    shutdown $socket, 1;
    sysread $socket, $byte, 1;
    print "$port {PortReply.ANSWERED}\\n";
    exit;
}}
1 while wait > 0;
"""

# Removes the folders of old commands.
_SWEEP = f"""\
for old in $(find {COMMANDS} -mindepth 1 -maxdepth 1 -mtime +{KEPT_DAYS}); do
    [ "$(state "$old")" = {CommandState.RUNNING} ] || rm -rf "$old"
done
"""

# Removes the text and output of a command that has ended. `started` stays, so that it cannot run again.
_FORGET = f"""\
case $(state "$folder") in
    {CommandState.EXITED} | '{CommandState.CUT_OFF}') cd "$folder"; rm -rf command output errors runner apt.conf bin ;;
esac
"""

# Has the Swarm's leader wait in its shutdown, after Docker has stopped, until the others have elected another. If it
# returns sooner, it can lead again with outdated state, and proxies then send requests to containers that are gone.
_AWAIT_ELECTION = f"""\
roles=$(timeout 10 docker node ls --filter role=manager --format '{{{{.Self}}}} {{{{.ManagerStatus}}}}') || roles=
if has_systemd && echo "$roles" | grep -qx 'true Leader' && [ "$(echo "$roles" | grep -c ' Reachable$')" -ge 2 ]; then
    systemd-run --quiet --unit=skep-election --remain-after-exit --property=Before=docker.service \\
        --property='ExecStop=/bin/sleep {ELECTION_S}' /bin/true || true
fi
"""

# Reboots, unless the host has booted since `$boot` or is shutting down. Reports an earlier attempt that failed.
_REBOOT = f"""\
[ "$(cat /proc/sys/kernel/random/boot_id)" = "$boot" ] || exit 0
! has_systemd || [ "$(systemctl is-system-running)" != stopping ] || exit 0
code=$(cat {REBOOTS}/reboot/code 2>/dev/null || echo 0)
if [ "$code" != 0 ] && [ "$code" -le {SIGNALLED} ]; then
    {{ echo "reboot exited with code $code"; cat {REBOOTS}/reboot/output; }} >&2
    rm -r {REBOOTS}/reboot
    exit 1
fi
{{ {_AWAIT_ELECTION}}} 2>/dev/null
start {REBOOTS}/reboot 'sync; reboot'
"""

# Replaces the list of the shutdown hook with `$lines`, and prints whether Docker's unit has that hook.
_KEEP_AT_SHUTDOWN = f"""\
[ -s {HOOK_FILE} ] || exit 0
mkdir -p {REBOOTS}
write {SHUTDOWN_LIST} "$lines"
case $(systemctl show docker.service --property ExecStop) in *{HOOK_FILE}*) echo hooked ;; esac
"""


class SshHostControl:
    """Runs the steps of maintenance on hosts, as root. Implements `ports.HostControl`.

    Before each script, `ssh` checks that this server may still act.
    """

    def __init__(self, ssh: Ssh) -> None:
        self._ssh = ssh

    async def boot(self, endpoint: str) -> HostBoot:
        return read_boot(await self._run(endpoint, "read the boot ID", _BOOT))

    async def engine_versions(self, endpoint: str) -> EngineVersions:
        lines = (await self._run(endpoint, "read the Engine's version", _VERSIONS)).splitlines()
        return EngineVersions(*(found[1] if found else "" for found in map(_VERSION.match, lines[:2])))

    async def firewall(self, endpoint: str) -> FirewallTable | None:
        return read_table(await self._run(endpoint, "read the firewall", f"{LIST_TABLE} || true"))

    async def forwarding(self, endpoint: str) -> Forwarding:
        return read_forwarding((await self._run(endpoint, "read Docker's rules", _FORWARDING)).splitlines())

    async def image_disk(self, endpoint: str) -> DiskUse:
        engine = shlex.quote(f"unix://{ssh_target(endpoint).path or '/var/run/docker.sock'}")
        return read_disk(await self._run(endpoint, "measure the disk", f"export DOCKER_HOST={engine}{MEASURE}"))

    async def read(self, endpoint: str, script: str, arguments: Sequence[str]) -> str:
        command = shlex.join(("timeout", f"{CALL_S:g}", "sh", "-c", script, "sh", *arguments))
        output = await run_as_root(self._ssh, endpoint, "read files", f"{command} </dev/null")
        if output.startswith(CUT.decode()):
            raise UnavailableError(f"a script on {ssh_target(endpoint).host} has printed too much")
        return output

    async def try_ports(self, endpoint: str, address: str, ports: Collection[int]) -> Mapping[int, PortReply]:
        replies = dict.fromkeys(ports, PortReply.NONE)
        ordered = sorted(ports)
        for first in range(0, len(ordered), PORTS_AT_ONCE):
            batch = ordered[first : first + PORTS_AT_ONCE]
            if endpoint:
                script = shlex.join(("perl", "-MIO::Socket::IP", "-e", _TRY_PORTS, "--", address, *map(str, batch)))
                lines = (await self._run(endpoint, f"try the ports of {address}", script)).splitlines()
                replies |= {int(port): PortReply(reply) for port, reply in map(str.split, lines)}
            else:  # from this server's own host
                results = await asyncio.gather(*(_try_port(address, port) for port in batch))
                replies |= zip(batch, results, strict=True)
        return replies

    async def start(self, endpoint: str, id: str, command: str) -> None:
        if re.search("[\0\ud800-\udfff]", command):
            raise RejectedError("the command must be UTF-8 text without NUL characters")
        await self._run(endpoint, "start the command", f"start {_folder(id)} {shlex.quote(command)}\n{_SWEEP}")

    async def command(self, endpoint: str, id: str) -> HostCommand:
        report = await self._run(endpoint, "read the command's state", f"report {_folder(id)}")
        try:
            word, code, output = report.split("\n", 2)
            state = CommandState(word)
            return HostCommand(state, int(code) if state is CommandState.EXITED else None, _last_lines(output))
        except ValueError:
            raise RejectedError(f"{_folder(id)} on {ssh_target(endpoint).host} is damaged") from None

    async def forget(self, endpoint: str, id: str) -> None:
        await self._run(endpoint, "remove the command's files", f"folder={_folder(id)}\n{_FORGET}")

    async def reboot(self, endpoint: str, boot_id: str) -> None:
        await self._run(endpoint, "begin the reboot", f"boot={shlex.quote(boot_id)}\n{_REBOOT}")

    async def keep_at_shutdown(self, endpoint: str, names: Mapping[str, str]) -> bool:
        lines = "".join(f"{id} {name}\n" for id, name in names.items())
        script = f"lines={shlex.quote(lines)}\n{_KEEP_AT_SHUTDOWN}"
        return "hooked" in (await self._run(endpoint, "list the containers to keep", script)).split()

    async def _run(self, endpoint: str, purpose: str, script: str) -> str:
        return await run_as_root(self._ssh, endpoint, purpose, _COMMON + script)


async def run_as_root(ssh: Ssh, endpoint: str, purpose: str, script: str) -> str:
    """Run a script on a host up to its first error, and return its output. An error says that it cannot `purpose`."""
    target = ssh_target(endpoint)
    done = await ssh.run(target, _SETTINGS + script, sudo=True, timeout_s=CALL_S, retry_wait_s=LOGIN_RETRY_WAIT_S)
    if done.code:
        error = UnavailableError if done.code > SIGNALLED else RejectedError
        why = shortened(_last_lines(done.stderr).replace("\n", "; "), 600) or f"exit code {done.code}"
        raise error(f"cannot {purpose} on {target.host} as root: {why}")
    return done.stdout


async def _try_port(address: str, port: int) -> PortReply:
    """Try a port from this host.

    A host reaches its own ports without forwarding and past its firewall, so that proves nothing.
    """
    reply = PortReply.NONE
    with suppress(OSError):
        async with asyncio.timeout(PORT_S):
            reader, writer = await asyncio.open_connection(address, port)
            with closing(writer), suppress(OSError):
                if writer.get_extra_info("sockname")[0] == address:
                    return PortReply.NONE
                reply = PortReply.CONNECTED
                writer.write_eof()
                await reader.read(1)
            reply = PortReply.ANSWERED
    return reply


def read_boot(output: str) -> HostBoot:
    """Parse the lines of the script that describes a boot."""
    values: defaultdict[str, list[str]] = defaultdict(list)
    for line in output.splitlines():
        key, _, value = line.partition(" ")
        values[key].append(value)
    running = "".join(values["kernel"])
    reasons = [f"{name} was upgraded after its start" for name in dict.fromkeys(values["replaced"])]
    if (newest := _newest_kernel(running, values["installed"])) != running:
        reasons.insert(0, f"kernel {running} runs and {newest} is installed")
    asked = "its packages ask for it" if values["required"] else ""
    return HostBoot("".join(values["boot"]), ", ".join(reasons) or asked, bool(values["live-restore"]))


def _newest_kernel(running: str, installed: Iterable[str]) -> str:
    """The newest release among the running and the installed kernels.

    Only the running flavour counts, such as `-cloud-amd64`. The host may be unable to boot the others.
    """
    alike = (release for release in installed if _FLAVOUR.findall(release) == _FLAVOUR.findall(running))
    return max((running, *alike), key=lambda release: [*map(int, re.findall(r"\d+", _FLAVOUR.sub("", release)))])


def _folder(id: str) -> str:
    if not _ID.fullmatch(id):
        raise RejectedError(f"{id!r} is not a valid ID of a command")
    return f"{COMMANDS}/{id}"


def _last_lines(output: str) -> str:
    """The last printable lines of a command's output.

    Of a line that a progress bar has rewritten, only the last text remains.
    """
    lines = (line.rstrip("\r").rpartition("\r")[2] for line in _ESCAPE.sub("", output).split("\n"))
    shown = ("".join(filter(str.isprintable, line.expandtabs())).rstrip() for line in lines)
    return "\n".join([line for line in shown if line][-OUTPUT_LINES:])
