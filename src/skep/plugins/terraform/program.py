"""Runs Terraform or OpenTofu, parses its output, and caches its state.

Errors quote only a diagnostic's summary and detail. Its source snippet could show Init, which contains a join token.
"""

import asyncio
import os
import re
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO

import msgspec

from skep.model.errors import NotFoundError, UnavailableError
from skep.plugins.idle_timeout import unless_idle
from skep.plugins.terraform.folder import TerraformFolder
from skep.plugins.terraform.resource import Machine, address_in, of_state
from skep.ports import Clock

# --- Commands

PROGRAMS = ("terraform", "tofu")


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Idle timeouts of commands.

    read_s: a remote state arrives in seconds.
    plan_s: a plan queries the cloud for each machine.
    apply_s: a machine takes minutes, and ten are created at once.
    end_s: after an interrupt, Terraform finishes running operations and writes its state.
    """

    read_s: float = 60.0
    plan_s: float = 600.0
    apply_s: float = 3600.0
    end_s: float = 60.0


DEFAULT_TIMEOUTS = Timeouts()
STATE_LOCK_WAIT = "-lock-timeout=60s"
"""Wait for a user's own apply in the same folder."""

# Length limits for errors. The end is kept, because it gives the cause.
DETAIL_CHARS_MAX = 600
TEXT_CHARS_MAX = 2000

_EXIT_POLL_S = 0.02
_COLOR = re.compile(r"\x1b\[[0-9;]*m")
_SNIPPET = re.compile(r"^[\s│|]*(\d+:|on .* line \d+).*$", re.MULTILINE)
_BOX = re.compile(r"^[╷│╵ ]+", re.MULTILINE)
_NEEDS_INIT = re.compile(r"(terraform|tofu) init|required plugins|[Bb]ackend initialization|Could not load plugin")


class NotInitialisedError(UnavailableError):
    """The folder needs `init` first."""


@dataclass(frozen=True, slots=True)
class Diagnostic:
    """A Terraform error. `address` and `file` are empty if it names no resource or file."""

    summary: str
    detail: str = ""
    address: str = ""
    file: str = ""

    def __str__(self) -> str:
        return ": ".join(part for part in (self.summary, self.detail[-DETAIL_CHARS_MAX:].strip()) if part)


@dataclass(frozen=True, slots=True)
class Outcome:
    """A command's result. `changes` maps resource addresses to planned actions."""

    ok: bool
    errors: tuple[Diagnostic, ...] = ()
    changes: Mapping[str, str] = field(default_factory=dict)

    @property
    def text(self) -> str:
        """All errors as one text, truncated at the start if too long."""
        return "; ".join(map(str, self.errors))[-TEXT_CHARS_MAX:]

    @property
    def needs_init(self) -> bool:
        """Whether the command failed because `init` has not run."""
        return any(_NEEDS_INIT.search(f"{error.summary} {error.detail}") for error in self.errors)


class _Range(msgspec.Struct):
    filename: str = ""


class _JsonDiagnostic(msgspec.Struct):
    severity: str = ""
    summary: str = ""
    detail: str = ""
    address: str = ""
    range: _Range | None = None


class _Resource(msgspec.Struct):
    addr: str = ""


class _Change(msgspec.Struct):
    resource: _Resource = msgspec.field(default_factory=_Resource)
    action: str = ""


class _Line(msgspec.Struct):
    type: str = ""
    diagnostic: _JsonDiagnostic | None = None
    change: _Change | None = None


def find_program(given: str, environ: Mapping[str, str]) -> str:
    """Return the path of `given`, or by default of terraform or tofu. Raise NotFoundError if it is missing."""
    names = (given,) if given else PROGRAMS
    for name in names:
        if path := shutil.which(name, path=environ.get("PATH", os.defpath)):
            return path
    tried = given or " nor ".join(PROGRAMS)
    raise NotFoundError(f"found no {tried} on the PATH: install Terraform or OpenTofu, or name one with --program")


def environment(environ: Mapping[str, str]) -> dict[str, str]:
    """Return an environment without prompts, version checks or debug logs, which would contain the inputs.

    TF_CLI_CONFIG_FILE is dropped if the file is missing, because every command would warn about it.
    """
    left_out = {"TF_LOG", "TF_LOG_CORE", "TF_LOG_PROVIDER"}
    if not Path(environ.get("TF_CLI_CONFIG_FILE", "/")).exists():
        left_out.add("TF_CLI_CONFIG_FILE")
    kept = {name: value for name, value in environ.items() if name not in left_out}
    return {**kept, "TF_IN_AUTOMATION": "1", "TF_INPUT": "0", "CHECKPOINT_DISABLE": "1"}


class TerraformProgram:
    """Runs commands in one folder. Their files are private to the user, because the state contains Init scripts."""

    def __init__(self, program: str, folder: Path, environ: Mapping[str, str], timeouts: Timeouts) -> None:
        self._program = program
        self._folder = folder
        self._environ = environment(environ)
        self._timeouts = timeouts
        self.data_folder = folder / (environ.get("TF_DATA_DIR") or ".terraform")
        """Holds the backend's settings and the selected workspace."""

    async def init(self, lock: int) -> Outcome:
        """Fetch the providers that the files ask for, and set up the backend."""
        return await self._run_parsed(["init", "-input=false", "-no-color"], self._timeouts.plan_s, lock)

    async def plan(self, targets: Sequence[str], file: Path, lock: int) -> Outcome:
        """Plan the changes to these resources, and save the plan for `apply`."""
        options = ["-input=false", "-no-color", "-json", STATE_LOCK_WAIT, f"-out={file}"]
        return await self._run_parsed(
            ["plan", *options, *(f"-target={t}" for t in targets)], self._timeouts.plan_s, lock
        )

    async def apply(self, file: Path, lock: int) -> Outcome:
        """Apply a plan. If this process exits first, the apply continues and keeps the lock."""
        options = ["-input=false", "-no-color", "-json", STATE_LOCK_WAIT]
        return await self._run_parsed(["apply", *options, str(file)], self._timeouts.apply_s, lock)

    async def state(self) -> bytes:
        """Return the state as JSON, or b"" if there is none. Takes no lock, so an apply cannot block it.

        Raise NotInitialisedError if `init` is needed. Unlike `show -json`, `state pull` loads no providers, which can
        be slow or missing.
        """
        code, out, err = await self._run(["state", "pull"], self._timeouts.read_s)
        if code:
            text = f"could not read Terraform's state in {self._folder}: {_plain(err)}"
            raise NotInitialisedError(text) if _NEEDS_INIT.search(text) else UnavailableError(text)
        return out

    async def _run_parsed(self, arguments: Sequence[str], timeout_s: float, lock: int) -> Outcome:
        code, out, err = await self._run(arguments, timeout_s, lock)
        return outcome(code, out, err)

    async def _run(self, arguments: Sequence[str], timeout_s: float, lock: int = -1) -> tuple[int, bytes, bytes]:
        """Return the exit code and output. Output goes to files, because pipes break if this process exits."""
        with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err:
            process = self._start(arguments, out, err, lock)
            try:
                code = await unless_idle(_wait_for_exit(process), process.pid, timeout_s)
            except TimeoutError as error:
                await _interrupt(process, self._timeouts.end_s)
                raise UnavailableError(
                    f"{Path(self._program).name} {arguments[0]} made no progress for {timeout_s:g} s and was stopped"
                ) from error
            except asyncio.CancelledError:
                if arguments[0] != "apply" and process.poll() is None:
                    process.kill()
                raise
            return code, _read(out), _read(err)

    def _start(self, arguments: Sequence[str], out: BinaryIO, err: BinaryIO, lock: int) -> "subprocess.Popen[bytes]":
        try:
            return subprocess.Popen(  # blocks for only a millisecond; the exit is awaited separately
                [self._program, *arguments],
                cwd=self._folder,
                env=self._environ,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=err,
                start_new_session=True,
                umask=0o077,
                pass_fds=(lock,) if lock >= 0 else (),
            )
        except OSError as error:
            raise UnavailableError(f"could not run {self._program} in {self._folder}: {error.strerror}") from error


def outcome(code: int, out: bytes, err: bytes) -> Outcome:
    """Parse a command's JSON lines. If it failed without a diagnostic, use the end of its output."""
    lines = [line for line in map(_line, out.splitlines()) if line is not None]
    diagnostics = [line.diagnostic for line in lines if line.diagnostic and line.diagnostic.severity == "error"]
    errors = [Diagnostic(d.summary, d.detail, d.address, d.range.filename if d.range else "") for d in diagnostics]
    if code and not errors:
        errors = [Diagnostic(_plain(err) or _plain(out) or f"the command exited with code {code}")]
    changes = {line.change.resource.addr: line.change.action for line in lines if line.change is not None}
    return Outcome(code == 0, tuple(errors), changes)


def _line(text: bytes) -> _Line | None:
    try:
        line = msgspec.json.decode(text, type=_Line)
    except msgspec.DecodeError:
        return None
    return line if line.type in ("diagnostic", "planned_change") else None


def _plain(text: bytes) -> str:
    """Return the end of human-readable output on one line, without source snippets."""
    words = _SNIPPET.sub("", _BOX.sub("", _COLOR.sub("", text.decode(errors="replace"))))
    return " ".join(words.split())[-TEXT_CHARS_MAX:]


def _read(file: BinaryIO) -> bytes:
    file.seek(0)
    return file.read()


async def _wait_for_exit(process: "subprocess.Popen[bytes]") -> int:
    """Wait for the process, and return its exit code.

    It polls, since an asyncio subprocess is killed when the loop closes, and conda's Python lacks pidfds.
    """
    while (code := process.poll()) is None:  # noqa: ASYNC110 - there is no event to await
        await asyncio.sleep(_EXIT_POLL_S)
    return code


async def _interrupt(process: "subprocess.Popen[bytes]", timeout_s: float) -> None:
    """Interrupt the process, and kill it if it does not exit in time."""
    process.send_signal(signal.SIGINT)
    try:
        async with asyncio.timeout(timeout_s):
            await _wait_for_exit(process)
    except TimeoutError:
        os.killpg(process.pid, signal.SIGKILL)  # including its children
        await _wait_for_exit(process)


# --- State

REMOTE_CACHE_S = 10.0
"""Cache lifetime of a remote state. It can change unnoticed, so each poll of a group rereads it."""

Stamp = tuple[tuple[str, int, int], ...]
"""The path, size and modification time of each file that the cached state depends on."""


@dataclass(frozen=True, slots=True)
class InState:
    """A resource in the state. `is_tainted`: its creation failed halfway. `machine`: decoded from its tags."""

    is_tainted: bool
    machine: Machine | None
    ip: str = ""


States = Mapping[str, InState]
"""Resources by address."""


class _Instance(msgspec.Struct):
    attributes: dict[str, msgspec.Raw] = msgspec.field(default_factory=dict)
    status: str = ""


class _StateResource(msgspec.Struct):
    mode: str
    type: str
    name: str
    instances: list[_Instance] = msgspec.field(default_factory=list)
    module: str = ""


class _State(msgspec.Struct):
    resources: list[_StateResource] = msgspec.field(default_factory=list)


def parsed(text: bytes) -> dict[str, InState]:
    """Parse the root module's resources from a state of format 4. Only tags and addresses are kept."""
    resources = msgspec.json.decode(text, type=_State).resources if text.strip() else []
    return {
        f"{r.type}.{r.name}": InState(
            instance.status == "tainted",
            of_state(r.type, r.name, instance.attributes),
            address_in(r.type, instance.attributes),
        )
        for r in resources
        if r.mode == "managed" and not r.module
        for instance in r.instances[:1]
    }


class TerraformState:
    """Cache of one folder's state, reread only when it may have changed."""

    def __init__(self, program: TerraformProgram, folder: TerraformFolder, clock: Clock) -> None:
        self._program = program
        self._folder = folder
        self._clock = clock
        self._reading = asyncio.Lock()
        self._seen: dict[str, InState] = {}
        self._stamp: Stamp | None = None
        self._seen_s = 0.0

    async def read(self, *, locked: bool = False) -> States:
        """Return the current state, or raise UnavailableError. Concurrent callers share one read.

        `locked` means that the caller holds the folder's lock. Otherwise the lock is taken only for `init`.
        """
        try:
            return await self._current()
        except NotInitialisedError:
            locking = nullcontext(-1) if locked else self._folder.locked()
            async with locking as lock:
                return await self._initialise(lock)

    async def _current(self) -> States:
        async with self._reading:
            if not self._is_current():
                stamp = self._current_stamp()
                now_s = self._clock.monotonic_s()
                self._seen = await self._pull()
                self._stamp = stamp
                self._seen_s = now_s
        return self._seen

    async def _initialise(self, lock: int) -> States:
        """Run `init`, unless the previous lock holder already did."""
        with suppress(NotInitialisedError):
            return await self._current()
        self._folder.make_ready()
        outcome = await self._program.init(lock)
        if not outcome.ok:
            raise UnavailableError(f"could not set up Terraform in {self._folder.path}: {outcome.text}")
        return await self._current()

    def forget(self) -> None:
        """Invalidate the cache."""
        self._stamp = None

    def _is_current(self) -> bool:
        if self._stamp is None or self._stamp != self._current_stamp():
            return False
        is_remote = (self._program.data_folder / "terraform.tfstate").exists()
        return not is_remote or self._clock.monotonic_s() < self._seen_s + REMOTE_CACHE_S

    async def _pull(self) -> dict[str, InState]:
        if not self._folder.path.is_dir():
            return {}
        self._folder.check_owners()
        try:
            return parsed(await self._program.state())
        except ValueError as error:  # invalid JSON or UTF-8
            raise UnavailableError(f"could not read Terraform's state in {self._folder.path}: {error}") from error

    def _current_stamp(self) -> Stamp:
        """Return a stamp that changes with any local state file or the selected workspace."""
        folder = self._folder.path
        own = [folder / "terraform.tfstate", self._program.data_folder / "environment"]
        files = [*own, *sorted(folder.glob("terraform.tfstate.d/*/terraform.tfstate"))]
        return tuple((str(file), *_stat(file)) for file in files)


def _stat(file: Path) -> tuple[int, int]:
    try:
        status = file.stat()
    except OSError:
        return 0, 0
    return status.st_size, status.st_mtime_ns
