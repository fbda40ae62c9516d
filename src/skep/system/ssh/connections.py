"""Runs commands on other hosts through OpenSSH's client, over connections that all callers share.

A login starts a *master*: an ssh process that keeps the connection. Each command is a *session* on a master, and
costs no login. `login_errors.py` explains a failed login.
"""

import asyncio
import contextlib
import os
import random
import shlex
import shutil
import signal
import socket
import tempfile
import time
from asyncio.subprocess import DEVNULL, Process
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

from skep.model.errors import SkepError
from skep.specs.endpoints import SshTarget, ssh_target
from skep.system.ssh.login_errors import SshCause, SshError, installed_login_error, login_error, one_line, was_dropped

if TYPE_CHECKING:  # `skep deploy` logs in before it loads the models
    from skep.ports import Fence
    from skep.system.ssh.keys import MachineKeys

__all__ = [
    "ALIVE_INTERVAL_S",
    "SSH_FAILED",
    "Completed",
    "Session",
    "Ssh",
    "SshCause",
    "SshError",
    "SshLogins",
    "as_root",
    "private_folder",
]

CONNECT_TIMEOUT_S = 20
"""Time to connect and exchange keys. An sshd that waits for a dead name server needs 10 s."""
LOGIN_TIMEOUT_S = 60.0
"""Time for the whole login, through all jump hosts."""
LOGIN_ATTEMPTS = 5
"""sshd drops some connections while more than 10 are logging in (MaxStartups), as on a jump host."""
DENIED_PAUSE_S = 6.0
"""Pause between background logins that are denied. OpenSSH 9.8 blocks a client that fails more often than every 5 s."""
ALIVE_INTERVAL_S = 10
"""Keepalive interval. A dead link is detected after three, even on an idle event stream."""
IDLE_S = 300.0
"""How long a master without sessions is kept."""
SESSIONS_MAX = 10
"""sshd's default for one connection (MaxSessions). A lower limit is learned from refusals."""
SESSIONS_SPARE = 2
"""With fewer free sessions than this, the next login starts, so that no caller has to wait for it."""
STOP_TIMEOUT_S = 5.0
"""How long a process may take to stop."""
OUTPUT_BYTES_MAX = 1024 * 1024
"""Of longer output only the end is kept, after `CUT`."""
LOG_BYTES_MAX = 64 * 1024
"""The same for stderr. The log of a login has about 8 KiB."""
CUT = b"[earlier output omitted]\n"
SSH_FAILED = 255
"""The exit code for an error of ssh itself."""

_FOLDER_BYTES_MAX = 60
"""A socket's path has at most 107 bytes, and skep and ssh add 37 to the temporary directory."""
_NO_SESSION = "skep-no-session"
"""Appears in stderr if the master has refused a session."""
_BEGIN = "skep-script-begins"
"""Separates a script's output from that of the login shell."""
_OWN_255 = "skep-script-exits-255"
"""Appears in stderr if the exit code 255 is the script's, and no error of ssh."""

_NO_LOGIN = ("-o", "ControlMaster=no", "-o", f"ProxyCommand=sh -c 'echo {_NO_SESSION} 3>&1 >&2'")
"""If its master refuses, ssh would log in by itself. This proxy command prevents that, and leaves a mark. It keeps its
stdout open meanwhile, or ssh would end it too early."""

_KEEPER = """
folder=$1; shift
exec 3<&0
"$@" 3<&- &
ssh=$!
{ read -r _ <&3; kill -KILL $ssh; } &
trap '' TERM
wait $ssh 2>/dev/null
kill 0
rm -rf "$folder"
wait
"""
"""Runs a master until its stdin closes, which also happens if skep is killed. Then removes all that is left of it."""

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Completed:
    """The result of a script."""

    code: int
    stdout: str
    stderr: str


def as_root(target: SshTarget, command: str) -> str:
    """Wrap `command` in sudo, unless the login is root.

    The host makes that decision, since ssh's config may set the user.
    """
    if target.user == "root":
        return command
    return f"""sh -c '[ "$(id -u)" = 0 ] || set -- sudo -n "$@"; exec "$@"' sh {command}"""


def _framed(script: str) -> str:
    """The input with which `sh` runs a script, and marks the start of its output and an exit code like ssh's own."""
    # sh reads the whole quoted text before it runs any of it, so a broken connection runs no half script.
    return (
        f"echo {_BEGIN}; echo {_BEGIN} >&2; (eval {shlex.quote(script)}) </dev/null; "
        f"code=$?; [ $code != {SSH_FAILED} ] || printf {_OWN_255} >&2; exit $code\n"
    )


def _options(**options: object) -> list[str]:
    return [part for name, value in options.items() for part in ("-o", f"{name}={value}")]


def _destination(target: SshTarget) -> list[str]:
    """The last arguments of each ssh. They turn off the parts of a user's config that are meant for a terminal."""
    options = _options(
        BatchMode="yes", ControlPersist="no", ClearAllForwardings="yes", RemoteCommand="none", PermitLocalCommand="no"
    )
    login = []
    if target.user:
        login += ["-l", target.user]
    if target.port:
        login += ["-p", str(target.port)]
    return [*options, "-T", *login, "--", target.host]


def _environment() -> dict[str, str]:
    """The environment for ssh, in which no jump host may prompt.

    ssh runs proxy commands with $SHELL, which is `nologin` for a service's user.
    """
    has_shell = Path(os.environ.get("SHELL", "")).name not in ("nologin", "false")
    environment = {**os.environ, "SSH_ASKPASS_REQUIRE": "never"}
    if not has_shell:
        environment["SHELL"] = "/bin/sh"
    return environment


def private_folder() -> Path:
    """A new private folder for a socket, with a path that is short enough and has no `%` for ssh to expand."""
    usual = tempfile.gettempdir()
    fits = len(os.fsencode(usual)) <= _FOLDER_BYTES_MAX and "%" not in usual
    return Path(tempfile.mkdtemp(prefix="skep-ssh-", dir=usual if fits else "/tmp"))


class _Output:
    """Collects what arrives on a socket, and keeps only the last `bytes_max` bytes."""

    def __init__(self, bytes_max: int) -> None:
        self._data = bytearray()
        self._bytes_max = bytes_max
        self._is_cut = False

    async def read(self, source: socket.socket) -> None:
        with contextlib.suppress(ConnectionError):
            while part := await asyncio.get_running_loop().sock_recv(source, 64 * 1024):
                self._data += part
                self._is_cut |= len(self._data) > self._bytes_max
                del self._data[: -self._bytes_max]
                await asyncio.sleep(0)  # sock_recv does not yield while data keeps arriving

    def text(self) -> str:
        return ((CUT if self._is_cut else b"") + self._data).decode(errors="replace")


class _Child:
    """A local process and its stderr. `ended` is done once both have ended."""

    def __init__(self, process: Process, stderr: socket.socket) -> None:
        self.process = process
        self.stderr = _Output(LOG_BYTES_MAX)
        self.ended = asyncio.create_task(self._wait(stderr))

    async def _wait(self, stderr: socket.socket) -> None:
        with stderr:
            reading = asyncio.create_task(self.stderr.read(stderr))
            try:
                await self.process.wait()
                await asyncio.wait([reading], timeout=1)  # a surviving child may keep stderr open
            finally:
                reading.cancel()
                await asyncio.wait([reading])

    def kill(self) -> None:
        if self.process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                # Process.kill polls first, and so can take the exit status away from asyncio.
                os.kill(self.process.pid, signal.SIGKILL)


async def _spawn(command: Sequence[str], stdin: int, stdout: int) -> _Child:
    """Starts a process in a new session, so that Ctrl-C in the terminal reaches only skep."""
    ours, theirs = socket.socketpair()
    ours.setblocking(False)
    with theirs, contextlib.ExitStack() as on_error:
        on_error.enter_context(ours)
        process = await asyncio.create_subprocess_exec(
            *command, stdin=stdin, stdout=stdout, stderr=theirs.fileno(), env=_environment(), start_new_session=True
        )
        on_error.pop_all()
    return _Child(process, ours)


class Session:
    """One remote command. `ended` is done once its local process has ended."""

    def __init__(self, child: _Child) -> None:
        self._child = child
        self.ended = child.ended

    @property
    def code(self) -> int | None:
        return self._child.process.returncode

    @property
    def stderr(self) -> str:
        return self._child.stderr.text()

    @property
    def was_refused(self) -> bool:
        """Whether the command never started, because the master was full or gone."""
        return self.code == SSH_FAILED and _NO_SESSION in self.stderr

    def terminate(self) -> None:
        """Closes the command's input and output, without waiting."""
        self._child.kill()


class _Master:
    """One connection, and the count of its sessions. `on_started` is called once its ssh runs."""

    def __init__(self, on_started: Callable[[], None] = lambda: None) -> None:
        self._on_started = on_started
        self.control = private_folder() / "s"
        self.arguments = ["-S", str(self.control)]
        """Selects the master. Empty for a master of the user's, which ssh's config names."""
        self.used = 0
        self.limit = SESSIONS_MAX
        self.child: _Child | None = None
        self._lifeline, self._theirs = socket.socketpair()  # the stdin of _KEEPER: closing it ends the master
        self._idle: asyncio.TimerHandle | None = None

    def write_keys(self, private_key: bytes, host_key: bytes) -> list[str]:
        """Write the key files for a machine that skep created, and return the ssh options that use them.

        Without a `host_key`, the first one is accepted.
        """
        for name, content in (("key", private_key), ("known", host_key)):
            self.control.with_name(name).touch(0o600)
            self.control.with_name(name).write_bytes(content)
        return _options(
            IdentityFile=f'"{self.control.with_name("key")}"',
            IdentitiesOnly="yes",
            UserKnownHostsFile=f'"{self.control.with_name("known")}"',
            GlobalKnownHostsFile=os.devnull,
            StrictHostKeyChecking="yes" if host_key else "accept-new",
            HostKeyAlias="machine",
            CheckHostIP="no",
            UpdateHostKeys="no",
        )

    def take_keys(self) -> bytes:
        """Removes the private key, and returns the host's key."""
        self.control.with_name("key").unlink()
        return self.control.with_name("known").read_bytes()

    async def log_in(self, command: Sequence[str], target: SshTarget) -> str | None:
        """Start the master. Returns None once sessions can start. If ssh ends instead, returns its log."""
        options = _options(
            ConnectTimeout=CONNECT_TIMEOUT_S,
            ServerAliveInterval=ALIVE_INTERVAL_S,
            ServerAliveCountMax=3,
        )
        # Only the verbose log has the host's fingerprint and the keys that were tried.
        ssh = [*command, "-v", "-N", "-M", *self.arguments, *options, *_destination(target)]
        keeper = ["/bin/sh", "-c", _KEEPER, "skep-ssh", str(self.control.parent), *ssh]
        with self._theirs:
            child = await _spawn(keeper, self._theirs.fileno(), DEVNULL)
            self.child = child
        child.ended.add_done_callback(lambda _: self.stop())
        self._on_started()
        pause_s = 0.005
        while not self.control.exists():
            if child.ended.done():
                return child.stderr.text()
            await asyncio.wait([child.ended], timeout=pause_s)
            pause_s = min(pause_s * 1.05, 0.1)
        self._expire_if_idle()
        return None

    @property
    def free(self) -> int:
        return max(0, self.limit - self.used)

    def take(self) -> None:
        self.used += 1
        if self._idle is not None:
            self._idle.cancel()

    def give_back(self, *, was_refused: bool = False) -> None:
        """Free a session. A refusal shows sshd's limit, which is lowered to the sessions in use."""
        self.used -= 1
        if was_refused:
            self.limit = min(self.limit, self.used)
        self._expire_if_idle()

    def _expire_if_idle(self) -> None:
        if not self.used and not self.limit:
            self.stop()
        elif not self.used:
            self._idle = asyncio.get_running_loop().call_later(IDLE_S, self.stop)

    def stop(self) -> None:
        """Ends the connection and its sessions, without waiting."""
        self.limit = 0
        self._lifeline.close()
        self._theirs.close()
        if self._idle is not None:
            self._idle.cancel()
        if self.child is None or self.child.ended.done():
            shutil.rmtree(self.control.parent, ignore_errors=True)


@dataclass(slots=True)
class _Host:
    """The connections of one login. `failure` is the result of the last attempt, which ended at `tried_s`.

    `started` is set once the first login needs no event loop to go on, or has ended.
    `early_login` is that of `begin_logins`, until a caller takes its result.
    """

    masters: list[_Master] = field(default_factory=list)
    login: asyncio.Task[None] | None = None
    failure: SshError | None = None
    tried_s: float = 0.0
    started: asyncio.Event = field(default_factory=asyncio.Event)
    early_login: asyncio.Task[None] | None = None

    @property
    def is_pausing(self) -> bool:
        """Whether the last login was denied less than DENIED_PAUSE_S ago."""
        is_denied = self.failure is not None and self.failure.cause is SshCause.LOGIN_DENIED
        return is_denied and time.monotonic() - self.tried_s < DENIED_PAUSE_S


class Ssh:
    """The SSH connections of one server. Closed by its owner."""

    def __init__(
        self,
        command: Sequence[str] = ("ssh",),
        *,
        fence: "Fence" = lambda: None,
        keys: "MachineKeys | None" = None,
        is_installed: bool = False,
    ) -> None:
        """Set up the pool, without connecting.

        `command` is the OpenSSH client with any extra options. `fence` is called before each script, and raises if this
        server may no longer act. `keys` are used for the targets that name a machine, and for no others.
        `is_installed`: `skep install` has set up the logins, and so fixes them.
        """
        self._command = tuple(command)
        self._fence = fence
        self._keys = keys
        self._login_error = installed_login_error if is_installed else login_error
        self._hosts: dict[SshTarget, _Host] = {}
        self._running: set[asyncio.Task[None]] = set()
        self._is_closed = False

    async def close(self) -> None:
        """Ends all connections. Calls in progress and later calls fail."""
        self._is_closed = True
        for host in self._hosts.values():
            if host.login is not None:
                host.login.cancel()
            for master in host.masters:
                master.stop()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(STOP_TIMEOUT_S):
                while self._running:
                    await asyncio.wait(self._running)

    async def begin_logins(self, targets: Collection[SshTarget]) -> None:
        """Start the first logins to these targets. They go on while the event loop is blocked.

        A host's first command reports a failure, and does not try again.
        """
        hosts = {replace(target, path=""): _Host() for target in targets}
        self._hosts |= hosts
        for target, host in hosts.items():
            host.early_login = self._ensure_login(target, host)
        for host in hosts.values():
            await host.started.wait()

    def sharing_options(self, target: SshTarget) -> list[str]:
        """The options with which another ssh uses an open connection to the target. Without one, it logs in itself."""
        masters = self._hosts.get(replace(target, path=""), _Host()).masters
        return next(([*master.arguments, *_options(ControlMaster="no")] for master in masters if master.free), [])

    async def run(
        self, target: SshTarget, script: str, *, sudo: bool = False, timeout_s: float, retry_wait_s: float | None = None
    ) -> Completed:
        """Runs a script with `sh`, as root if `sudo`. The script is on no command line, and its stdin is empty.

        `timeout_s` counts from the end of the login. Raises SshError; the script may then still be running.
        `retry_wait_s` is as for `open`.
        """
        text = _framed(script)

        async def converse(ours: socket.socket, session: Session) -> Completed:
            with ours:
                self._fence()
                return await _run_script(target, ours, session, text.encode(), timeout_s)

        return await self.open(target, as_root(target, "sh") if sudo else "sh", converse, retry_wait_s=retry_wait_s)

    async def open(
        self,
        target: SshTarget,
        command: str,
        greet: Callable[[socket.socket, Session], Awaitable[T]],
        *,
        retry_wait_s: float | None = None,
    ) -> T:
        """Starts a command, and returns the result of `greet`, which gets the command's stdin and stdout as a socket.

        If `greet` raises, the session ends. If sshd had refused it, `greet` is called again with another one.
        `retry_wait_s` is for callers that poll: after a failed login, they get that failure unless the next login ends
        within this time.
        """
        for _ in range(2 * SESSIONS_MAX):
            master = await self._take_master(replace(target, path=""), retry_wait_s)
            ours, session = await self._start_session(master, target, command)
            try:
                return await greet(ours, session)
            except BaseException as error:
                ours.close()
                session.terminate()
                if not (isinstance(error, Exception) and session.was_refused):
                    raise
        raise SshError(SshCause.UNREACHABLE, f"{target.host} accepts the login, but refuses sessions: see MaxSessions")

    async def _start_session(self, master: _Master, target: SshTarget, command: str) -> tuple[socket.socket, Session]:
        ssh = [*self._command, *master.arguments, *_NO_LOGIN, *_destination(target), command]
        try:
            ours, theirs = socket.socketpair()
            with theirs, contextlib.ExitStack() as on_error:
                on_error.enter_context(ours).setblocking(False)
                session = Session(await _spawn(ssh, theirs.fileno(), theirs.fileno()))
                on_error.pop_all()
        except BaseException as error:
            master.give_back()
            if isinstance(error, OSError):
                raise self._cannot_run(error.strerror) from error
            raise
        session.ended.add_done_callback(lambda _: master.give_back(was_refused=session.was_refused))
        self._track(session.ended)
        return ours, session

    async def _take_master(self, target: SshTarget, retry_wait_s: float | None) -> _Master:
        """Reserves a session. A host has one login at a time, which goes on if its callers are cancelled."""
        host = self._hosts.setdefault(target, _Host())
        while not self._is_closed:
            early_login = host.early_login
            host.early_login = None
            host.masters = [master for master in host.masters if master.limit or master.used]
            if master := next((master for master in host.masters if master.free), None):
                master.take()
                if host.failure is None and sum(other.free for other in host.masters) < SESSIONS_SPARE:
                    self._ensure_login(target, host)
                return master
            if retry_wait_s is None or not host.is_pausing:
                login = early_login or self._ensure_login(target, host)
                await asyncio.wait([login], timeout=retry_wait_s if host.failure else None)
            if host.failure is not None:
                raise SshError(host.failure.cause, str(host.failure), host.failure.locked_key)
        raise SshError(SshCause.UNREACHABLE, "skep has closed the connection")

    def _ensure_login(self, target: SshTarget, host: _Host) -> asyncio.Task[None]:
        """The host's running login, which is started if there is none."""
        if host.login is None or host.login.done():
            host.login = asyncio.create_task(self._add_master(target, host))
            self._track(host.login)
        return host.login

    async def _add_master(self, target: SshTarget, host: _Host) -> None:
        """Log in, and record the new master or the failure in `host`."""
        try:
            async with asyncio.timeout(LOGIN_TIMEOUT_S):
                master = await self._log_in(target, host)
            host.masters.append(master)
            host.failure = None
        except TimeoutError:
            host.failure = SshError(SshCause.TIMEOUT, f"the login to {target.host} took over {LOGIN_TIMEOUT_S:g} s")
        except OSError as error:
            host.failure = self._cannot_run(str(error))
        except SshError as error:
            host.failure = error
        except SkepError as error:
            host.failure = SshError(SshCause.UNREACHABLE, f"cannot keep the host key of {target.host}: {error}")
        finally:
            host.started.set()
        host.tried_s = time.monotonic()

    def fault(self) -> str:
        """Why no login can work, or an empty string."""
        return "" if shutil.which(self._command[0]) else str(self._cannot_run("not found: install the OpenSSH client"))

    async def _log_in(self, target: SshTarget, host: _Host) -> _Master:
        """Log in, and retry if sshd drops the connection. After a denial, use a master that the user keeps open."""
        if fault := self.fault():
            raise SshError(SshCause.NO_CLIENT, fault)
        log: str | None = ""
        for attempt in range(LOGIN_ATTEMPTS):
            await asyncio.sleep(attempt * random.uniform(0.1, 0.5))
            master = _Master(host.started.set)
            try:
                log = await self._try_login(master, target)
                if log is None:
                    return master
            except BaseException:
                master.stop()
                raise
            finally:
                if master.child is not None:
                    self._track(master.child.ended)
            if not was_dropped(log):
                break
        error = self._login_error(target, log or "")
        if error.cause is not SshCause.LOGIN_DENIED or target.machine or not await self._user_has_master(target):
            raise error
        master = _Master()
        master.arguments = []
        shutil.rmtree(master.control.parent)
        return master

    async def _user_has_master(self, target: SshTarget) -> bool:
        """Whether the user keeps a connection open, as for a host that asks for a password or a second factor."""
        check = await _spawn([*self._command, "-O", "check", *_NO_LOGIN, *_destination(target)], DEVNULL, DEVNULL)
        self._track(check.ended)
        try:
            return await check.process.wait() == 0
        finally:
            check.kill()

    async def _try_login(self, master: _Master, target: SshTarget) -> str | None:
        """Log in once. Returns None on success, and otherwise ssh's log.

        A machine's host key is kept only after a successful login, and before the first session.
        """
        if not target.machine or self._keys is None:
            return await master.log_in(self._command, target)
        known = await self._keys.host_key(target.machine)
        key_options = master.write_keys(self._keys.private_key(), known)
        log = await master.log_in([*self._command, *key_options], target)
        if log is None:
            offered = master.take_keys()
            if offered and not known:
                await self._keys.keep_host_key(target.machine, offered)
        return log

    def _cannot_run(self, reason: str | None) -> SshError:
        return SshError(SshCause.NO_CLIENT, f"cannot run {self._command[0]}: {reason}")

    def _track(self, task: asyncio.Task[None]) -> None:
        self._running.add(task)
        task.add_done_callback(self._running.discard)


class SshLogins:
    """Logs in to the machines that skep creates. Implements `ports.MachineLogins`."""

    def __init__(self, ssh: Ssh, keys: "MachineKeys") -> None:
        self._ssh = ssh
        self._keys = keys

    def fault(self) -> str:
        return self._ssh.fault()

    def public_key(self) -> str:
        return self._keys.public_key()

    async def output_of(self, endpoint: str, script: str) -> str:
        return (await self._ssh.run(ssh_target(endpoint), script, timeout_s=CONNECT_TIMEOUT_S, retry_wait_s=1.0)).stdout

    async def forget_host_keys(self, prefix: str, kept: Collection[str]) -> None:
        await self._keys.forget_host_keys(prefix, kept)


async def _run_script(
    target: SshTarget, ours: socket.socket, session: Session, text: bytes, timeout_s: float
) -> Completed:
    """Send a script to a session's shell, and collect its result. Raises SshError on a timeout or disconnect."""
    stdout = _Output(OUTPUT_BYTES_MAX)
    try:
        async with asyncio.timeout(timeout_s):
            with contextlib.suppress(OSError):  # sudo may have refused, and its message is the result
                await asyncio.get_running_loop().sock_sendall(ours, text)
                ours.shutdown(socket.SHUT_WR)
            await stdout.read(ours)
            await asyncio.shield(session.ended)
    except TimeoutError:
        raise SshError(SshCause.TIMEOUT, f"a command on {target.host} did not end within {timeout_s:g} s") from None
    code = session.code or 0
    stderr = _after_login(session.stderr)
    if code < 0 or (code == SSH_FAILED and _OWN_255 not in stderr):
        raise SshError(SshCause.UNREACHABLE, f"the connection to {target.host} broke: {one_line(stderr)}")
    return Completed(code, _after_login(stdout.text()), stderr.replace(_OWN_255, ""))


def _after_login(output: str) -> str:
    """A script's output without that of the login shell. If the script has not begun, all of it stays."""
    return output.split(f"{_BEGIN}\n", 1)[-1]
