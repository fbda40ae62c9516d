"""Connects to one server through OpenSSH's client. A command logs in once, and `relay` carries its connections."""

import itertools
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import IO

from skep.cli.connection import client, relay
from skep.cli.connection.client import Client, UnusableError
from skep.cli.terminal.errors import CommandError, unreachable
from skep.cli.terminal.terminal_echo import TerminalEcho
from skep.model import user_text
from skep.specs.endpoints import WANTED, SshTarget, needs_sudo, ssh_target, without_password
from skep.system import blocking_http, server_socket

LOGIN_S = 120.0
"""A login may wait for a passphrase or a second factor. sshd allows this long by default."""

QUIET_LOGIN_S = 2.0
"""The time that completion and the live screen wait for a login. The login itself goes on."""

RETRY_S = 1.0
"""The pause after a failed login. It doubles up to `RETRY_S_MAX`, because hosts ban clients that fail often."""
RETRY_S_MAX = 30.0

CONNECT_S = 10
"""ssh's limit on opening a connection, unless the user's configuration has one."""
PROXY_CONNECT_S = 30
"""With a jump host, ssh's limit includes the login there. Docker's client also allows 30 s."""

ALIVE_S = 5
"""ssh gives a link up after three such silences, which is before a request times out."""

STOP_S = 2.0
"""The time that ssh gets to end, before it is killed."""

WORDS_BYTES = 4096
"""The end of ssh's output that an error shows. The warning about a changed host key has about 900 bytes."""

SSH_FAILED = 255
NOT_FOUND = 127

REMOTE_COMMAND = f"python3 -ISc '{relay.LOADER}'"
"""Means the same in every shell. The program follows on stdin, so no value of the user reaches the shell."""

_PROGRAM = """
if sys.version_info < (3, 8):
    sys.exit("skep needs Python 3.8 or newer there, not %d.%d" % sys.version_info[:2])
import os
if {as_root} and os.getuid() and not sys.argv[1:]:
    os.write(1, {again!a})
    try:
        os.execvp("sudo", ["sudo", "-n", sys.executable, "-ISc", {loader!a}, str(os.getuid()), {path!a}])
    except OSError as error:
        sys.exit("sudo: " + error.strerror)
for name, source in {modules!a}:
    module = sys.modules[name] = type(sys)(name)
    exec(compile(source, name, "exec"), vars(module))
module.serve({path!a}, {as_root})
"""
"""Runs the relay. For root's server it first starts again under sudo, so that the modules are loaded only once."""


class SshClient(Client):
    """A client of one server, which it reaches through an ssh login. Raises CommandError if `url` is invalid.

    `is_installed`: the server is root's. The login asks nothing until `allow_prompts`, so several can run at once.
    """

    is_local = False

    def __init__(self, url: str, *, is_installed: bool = False) -> None:
        super().__init__(url.removesuffix("/"))
        self._target = _target(url)
        self._as_root = is_installed or needs_sudo(url)
        self._defers_prompts = is_installed
        self._lock = threading.Lock()
        self._cleanup = ExitStack()
        self._session: _Session | None = None
        self._is_quiet = False
        self._is_closed = False
        self._has_worked = False
        self._pause_s = RETRY_S
        self._shared_path = ""

    @property
    def login_s(self) -> float:
        if self._session and self._session.is_up:
            return 0.0
        return QUIET_LOGIN_S if self._is_quiet else LOGIN_S

    @property
    def may_prompt(self) -> bool:
        return bool(self.login_s) and not (self._is_quiet or self._defers_prompts) and _has_terminal()

    def begin_login(self, ssh_options: Sequence[str] = ()) -> None:
        """Start the login without waiting for it. The first request reports a failure.

        `ssh_options` hold only for this login, and not for one that follows a lost connection.
        """
        with suppress(OSError):
            self._current_session(ssh_options)

    def allow_prompts(self) -> bool:
        with self._lock:
            last = self._session
            if self._is_quiet or not self._defers_prompts or not (last and needs_answer(last.end_reason)):
                return False
            self._defers_prompts = False
            self._session = None
        return True

    def stop_prompts(self) -> None:
        self._is_quiet = True

    def open(self, timeout_s: float) -> socket.socket:
        session = self._logged_in()
        ours, theirs = socket.socketpair()
        ours.settimeout(timeout_s)
        session.carry(theirs)
        return ours

    def explained(self, error: Exception) -> Exception:
        """Replace the error of a closed connection by the reason that the relay or ssh has given."""
        fault = self._session.fault() if self._session and isinstance(error, ConnectionError) else None
        return fault or error

    def address(self) -> str:
        """A private socket that leads through this command's login, until `close`."""
        if not self._shared_path:
            try:
                path = f"{self._cleanup.enter_context(tempfile.TemporaryDirectory(prefix='skep-'))}/ssh.sock"
                listener = self._cleanup.enter_context(socket.socket(socket.AF_UNIX))
                listener.bind(path)
                listener.listen()
            except OSError as error:
                raise CommandError(f"cannot share the login to {self.path}: {error}; set TMPDIR") from error
            self._cleanup.callback(_wake, listener)
            threading.Thread(target=self._share, args=(listener,), daemon=True).start()
            self._shared_path = path
        return f"unix://{self._shared_path}"

    def remote_user(self) -> tuple[int, list[str]]:
        try:
            return self._logged_in().uid, _destination(self._target)
        except OSError as error:
            raise CommandError(unreachable(self.path, error)) from error

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
        self._cleanup.close()
        if self._session:
            self._session.stop()

    def _share(self, listener: socket.socket) -> None:
        with suppress(OSError):
            while True:
                connection = listener.accept()[0]
                try:
                    self._logged_in().carry(connection)
                except OSError:
                    connection.close()

    def _logged_in(self) -> "_Session":
        """Return a session whose login has worked, and log in first if there is none.

        Raises OSError. It is an UnusableError if no login has worked yet, because a retry would fail too.
        """
        session = self._current_session()
        blocking_http.preload()
        if not session.settled.wait(client.NOTICE_S) and not self._is_quiet and (words := session.words()):
            CommandError(f"still logging in to {self.path}:\n{words}").show()  # such as a link to approve the login
        if not session.settled.wait(max(0.0, session.began_s + LOGIN_S - time.monotonic())):
            session.stop(f"the login took longer than {LOGIN_S:g} s")
        if not session.is_up:
            raise (OSError if self._has_worked else UnusableError)(session.end_reason)
        self._has_worked = True
        self._pause_s = RETRY_S
        return session

    def _current_session(self, ssh_options: Sequence[str] = ()) -> "_Session":
        with self._lock:
            if self._is_closed:
                raise UnusableError("the command has ended")
            last = self._session
            if last and not last.end_reason:
                return last
            if last and last.uid < 0:
                if time.monotonic() < last.ended_s + self._pause_s:
                    return last
                self._pause_s = min(2 * self._pause_s, RETRY_S_MAX)
            try:
                is_quiet = self._is_quiet or self._defers_prompts
                self._session = _Session(self._target, ssh_options, is_quiet=is_quiet, as_root=self._as_root)
            except FileNotFoundError as error:
                raise UnusableError(f"cannot run ssh ({error.strerror}): install OpenSSH's client") from error
            except subprocess.TimeoutExpired as error:
                raise UnusableError("ssh hangs in its configuration: check its `Match exec` lines") from error
            return self._session


def _wake(listener: socket.socket) -> None:
    """End a waiting `accept`. macOS refuses this, and ends it when the socket is closed."""
    with suppress(OSError):
        listener.shutdown(socket.SHUT_RDWR)


def _target(url: str) -> SshTarget:
    try:
        target = ssh_target(url)
        if not f"{target.user}{target.host}{target.path}".isprintable():
            raise ValueError("control characters are not allowed")
    except ValueError as error:
        advice = "use ssh://[USER@]HOST[:PORT][/SOCKET] in --server" if str(error) == WANTED else error
        raise CommandError(f"{without_password(url)!r} is not a server's address: {advice}") from error
    return target


def needs_answer(words: str) -> bool:
    """Whether ssh has failed at a step where it could have asked: for trust in a host key, or for a passphrase."""
    return "Host key verification failed" in words or "Permission denied" in words


def _has_terminal() -> bool:
    """Whether there is a controlling terminal. ssh asks there, whatever the standard streams are."""
    try:
        os.close(os.open("/dev/tty", os.O_RDWR))
    except OSError:
        return False
    return True


def _destination(target: SshTarget) -> list[str]:
    port = ["-p", str(target.port)] if target.port else []
    return [*port, f"{target.user}@{target.host}" if target.user else target.host]


def login_command(target: SshTarget, remote: str, ssh_options: Sequence[str] = (), *, is_quiet: bool) -> list[str]:
    """The ssh command that runs `remote` on the target.

    The user's configuration decides, except where it is meant for a shell, or leaves a wait without a limit.
    """
    query = ["ssh", "-G", *_destination(target)]
    shown = subprocess.run(query, stdin=subprocess.DEVNULL, capture_output=True, timeout=PROXY_CONNECT_S, check=False)
    lines = shown.stdout.decode(errors="replace").lower().splitlines()
    configured = dict(line.partition(" ")[::2] for line in lines)
    options = ["RemoteCommand=none", "ClearAllForwardings=yes", *(["BatchMode=yes"] if is_quiet else [])]
    if configured.get("connecttimeout") == "none":
        has_proxy = "proxyjump" in configured or "proxycommand" in configured
        options.append(f"ConnectTimeout={PROXY_CONNECT_S if has_proxy else CONNECT_S}")
    if configured.get("serveraliveinterval") == "0":
        options.append(f"ServerAliveInterval={ALIVE_S}")
    if configured.get("controlpersist") == "no":
        options.append("ControlMaster=no")  # other sessions would join this one, and end with the command
    return ["ssh", "-T", *ssh_options, *(f"-o{option}" for option in options), *_destination(target), remote]


def _program(path: str, as_root: bool) -> bytes:
    """One line that runs the relay."""
    modules = [(one.__name__, Path(str(one.__file__)).read_text("utf-8")) for one in (user_text, server_socket, relay)]
    program = _PROGRAM.format(
        modules=modules, path=path, as_root=as_root, again=b"\n" + relay.AGAIN, loader=relay.LOADER
    )
    return f"{program!a}\n".encode()


class _Session:
    """One ssh process. If skep is killed, ssh and the relay end with their input.

    `settled` is set when the login has worked or failed. `uid` is negative until it has worked.
    `end_reason` is empty while ssh runs.
    """

    def __init__(self, target: SshTarget, ssh_options: Sequence[str], *, is_quiet: bool, as_root: bool) -> None:
        self.settled = threading.Event()
        self.uid = -1
        self.end_reason = ""
        self.began_s = time.monotonic()
        self.ended_s = self.began_s
        self._echo = None if is_quiet else TerminalEcho()
        self._numbers = itertools.count()
        self._refusal: OSError | None = None
        self._has_called_sudo = False
        command = login_command(target, REMOTE_COMMAND, ssh_options, is_quiet=is_quiet)
        # A file, because a proxy command or a master that outlives ssh would keep a pipe open.
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115 - `_run` closes it
        # BatchMode does not reach jump hosts. Without a terminal they cannot prompt either.
        self._process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._errors,
            start_new_session=is_quiet,
            env={**os.environ, "SSH_ASKPASS_REQUIRE": "never"} if is_quiet else None,
        )
        assert self._process.stdin and self._process.stdout
        streams = self._process.stdout, self._process.stdin
        self._relay = relay.Relay(*streams)
        threading.Thread(target=self._run, args=(*streams, _program(target.path, as_root)), daemon=True).start()

    @property
    def is_up(self) -> bool:
        return self.uid >= 0 and not self.end_reason

    def carry(self, connection: socket.socket) -> None:
        """Join the connection to the server's socket. If that fails it is closed, and `fault` says why."""
        self._refusal = None
        self._relay.attach(next(self._numbers), connection, opens=True)

    def fault(self) -> OSError | None:
        return OSError(self.end_reason) if self.end_reason else self._refusal

    def words(self) -> str:
        """The end of ssh's error output."""
        with suppress(OSError, ValueError):  # closed, because ssh has ended
            descriptor = self._errors.fileno()
            return _text(os.pread(descriptor, WORDS_BYTES, max(0, os.fstat(descriptor).st_size - WORDS_BYTES)))
        return ""

    def stop(self, reason: str = "the command has ended") -> None:
        self.end_reason = self.end_reason or reason
        if self.uid < 0 and self._process.poll() is None:
            _terminate_below(self._process.pid)
        self._process.terminate()
        self._await_exit()

    def _await_exit(self) -> int:
        try:
            return self._process.wait(STOP_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            code = self._process.wait()
            if self._echo and self.uid < 0:
                self._echo.restore()
            return code

    def _run(self, source: IO[bytes], sink: IO[bytes], program: bytes) -> None:
        def send_program() -> None:
            with suppress(OSError):  # ssh has ended, and its output says why
                sink.write(program)
                sink.flush()

        send_program()
        printed = self._await_greeting(source, send_program)
        try:
            self._relay.run(self._note_refusal)
        except ValueError as error:
            self.stop(str(error))
        reason = self._exit_reason(self._await_exit(), printed)
        self.ended_s = time.monotonic()
        self.end_reason = self.end_reason or reason
        self._relay.end()
        self.settled.set()
        for stream in (source, sink, self._errors):
            with suppress(OSError):
                stream.close()

    def _await_greeting(self, source: IO[bytes], send_program: Callable[[], None]) -> str:
        """Skip the output of the login shell. If the relay never starts, return the end of that output."""
        printed = b""
        while line := source.readline(WORDS_BYTES):
            if line.startswith(relay.GREETING) and (uid := line.removeprefix(relay.GREETING).strip()).isdigit():
                self.uid = int(uid)
                self.settled.set()
                return ""
            if line == relay.AGAIN:
                self._has_called_sudo = True
                send_program()
            else:
                printed = (printed + line)[-WORDS_BYTES:]
        return _text(printed)

    def _note_refusal(self, kind: int, number: int, data: bytes) -> None:
        text, is_final = json.loads(data)
        self._refusal = (UnusableError if is_final else OSError)(text)

    def _exit_reason(self, code: int, printed: str) -> str:
        words = self.words()
        if self.uid >= 0:
            return f"ssh ended: {words.splitlines()[-1]}" if words else "ssh ended"  # earlier lines are from the login
        if code == SSH_FAILED or code < 0:
            return words or "ssh ended without a message"
        if self._has_called_sudo:
            return "the server runs as root" + relay.sudo_refusal(words)
        if code == NOT_FOUND:
            return f"the host needs python3 in the PATH of non-interactive logins: {words}"
        return f"the login cannot run python3 (exit code {code}): {words or printed or 'no output'}"


def _text(output: bytes) -> str:
    return "\n".join(filter(None, map(str.strip, output.decode(errors="replace").splitlines())))


def _terminate_below(pid: int) -> None:
    """End the descendants of a process. During a login, ssh would leave its jump hosts and proxies running."""
    with suppress(OSError):
        for child in map(int, _children(pid).split()):
            _terminate_below(child)
            os.kill(child, signal.SIGTERM)


def _children(pid: int) -> bytes:
    if sys.platform == "linux":  # where pgrep is optional
        return Path(f"/proc/{pid}/task/{pid}/children").read_bytes()
    return subprocess.run(["pgrep", "-P", str(pid)], capture_output=True, check=False).stdout
