"""The working folder of the plugin `terraform`: machine files, the lock and ownership checks."""

import grp
import os
import pwd
import re
import shutil
import stat
import tempfile
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from skep.model.errors import RefusedError, UnavailableError
from skep.plugins.terraform.resource import Machine, decoded, init_in
from skep.ports import Clock
from skep.system.files import try_lock, write_atomically
from skep.system.logs import log

_SUFFIX = ".tf.json"
_GOING = ".tf.json.going"
NAME = re.compile(r"instance-[A-Za-z0-9_-]+")
_READ = re.compile(r".*\.(tf|tofu)(\.json)?|.*\.tfvars(\.json)?|\.terraform.*|terraform\.tfstate.*|\.skep-terraform")
"""Files that Terraform reads and may run, including the folder with skep's plans."""

_PLAN = "plan-"

_BASE = "skep.tf.json"
_BASE_TEXT = b'{"//":"Terraform plans nothing in a folder without a file, not even the removal of the last machine."}\n'

LOCK_WAIT_S = 3600.0
"""Timeout for the folder's lock. It is long enough for another process's apply."""
LOCK_POLL_S = 0.2


@dataclass(frozen=True, slots=True)
class MachineFile:
    """A machine's file. `going` means that the machine is being destroyed and the file is hidden from Terraform."""

    machine: Machine
    created_s: float
    going: bool = False


@dataclass(frozen=True, slots=True)
class _Cached:
    """A parsed file, valid while its inode, size and time match `stamp`. `kept` is None for an invalid file."""

    stamp: tuple[int, int, int]
    kept: MachineFile | None


class TerraformFolder:
    """Stores machine files atomically with mode 0600. New folders have mode 0700. Calls block briefly."""

    def __init__(self, path: Path, clock: Clock) -> None:
        self.path = path
        self._clock = clock
        self._own = path / ".skep-terraform"
        self._known: dict[str, _Cached] = {}

    def machines(self) -> dict[str, MachineFile]:
        """Return machines by name, or raise UnavailableError. Invalid files are skipped and logged once per change."""
        try:
            entries = sorted(os.scandir(self.path), key=lambda entry: entry.name)
        except FileNotFoundError:
            entries = []
        except OSError as error:
            raise UnavailableError(f"could not list the machines in {self.path}: {error.strerror}") from error
        before = self._known
        self._known = {}
        for entry in entries:
            if _is_machine(entry.name):
                name = entry.name.removesuffix(_GOING).removesuffix(_SUFFIX)
                with suppress(FileNotFoundError):  # removed meanwhile
                    self._known[entry.name] = self._current(name, Path(entry.path), before.get(entry.name))
        found = [known.kept for known in self._known.values() if known.kept is not None]
        # If a machine has both files, the one that Terraform sees comes last and wins.
        return {kept.machine.name: kept for kept in sorted(found, key=lambda kept: not kept.going)}

    def find(self, name: str) -> MachineFile | None:
        """Read one machine from its file."""
        for suffix in (_SUFFIX, _GOING):
            file = f"{name}{suffix}"
            with suppress(FileNotFoundError):
                known = self._current(name, self.path / file, self._known.get(file))
                self._known[file] = known
                if known.kept is not None:
                    return known.kept
        return None

    def _current(self, name: str, file: Path, known: _Cached | None) -> _Cached:
        """Return `known` if the file is unchanged, and otherwise parse the file again."""
        status = file.lstat()
        stamp = status.st_ino, status.st_size, status.st_mtime_ns
        if known is not None and known.stamp == stamp:
            return known
        try:
            if not stat.S_ISREG(status.st_mode):
                raise ValueError("not a regular file")
            machine = decoded(name, file.read_bytes())
        except (ValueError, PermissionError) as error:
            log.warning("ignoring an invalid machine file", file=str(file), error=str(error))
            return _Cached(stamp, None)
        return _Cached(stamp, MachineFile(machine, status.st_mtime, file.name.endswith(_GOING)))

    def init_of(self, name: str) -> str:
        """Return the machine's Init, or "" if it is unknown."""
        kept = self.find(name)
        if kept is None:
            return ""
        with suppress(FileNotFoundError):
            return init_in(kept.machine, (self.path / f"{name}{_GOING if kept.going else _SUFFIX}").read_bytes())
        return ""

    def write(self, name: str, text: bytes) -> None:
        """Write a machine's file, and cancel any pending removal."""
        self._write(f"{name}{_SUFFIX}", text)
        (self.path / f"{name}{_GOING}").unlink(missing_ok=True)

    def _write(self, name: str, text: bytes) -> None:
        self._mkdir(self.path)
        write_atomically(self.path / name, text)

    def set_going(self, name: str) -> None:
        """Hide the file from Terraform, but keep it until the machine is destroyed."""
        with suppress(FileNotFoundError):
            (self.path / f"{name}{_SUFFIX}").replace(self.path / f"{name}{_GOING}")

    def forget(self, name: str) -> None:
        """Remove the files of a destroyed machine."""
        for suffix in (_SUFFIX, _GOING):
            (self.path / f"{name}{suffix}").unlink(missing_ok=True)

    @staticmethod
    def file_of(name: str) -> str:
        """Return the file's name as it appears in Terraform's diagnostics."""
        return f"{name}{_SUFFIX}"

    def make_ready(self) -> None:
        """Check ownership, and write the base file that Terraform needs to plan."""
        self.check_owners()
        if not (self.path / _BASE).exists():
            self._write(_BASE, _BASE_TEXT)

    def check_owners(self) -> None:
        """Raise RefusedError if another user has added, or could add, files that Terraform would run."""
        if why := writable_by_others(self.path):
            raise RefusedError(
                f"{why}, and Terraform would run what they put into {self.path}: choose a directory of your own with "
                "--dir, or remove their write permission with chmod go-w"
            )
        if foreign := names_of_others(entry for entry in os.scandir(self.path) if _READ.fullmatch(entry.name)):
            raise RefusedError(
                f"{self.path} holds files of another user, which Terraform would run: {', '.join(foreign)}; "
                "choose a directory of your own with --dir"
            )

    @asynccontextmanager
    async def locked(self) -> AsyncIterator[int]:
        """Take the exclusive lock and yield its descriptor, which child processes can inherit.

        Plans left by killed processes are removed, which is safe under the lock.
        """
        self._mkdir(self.path)
        self.check_owners()
        async with self._exclusive() as descriptor:
            self._clear()
            yield descriptor

    @asynccontextmanager
    async def _exclusive(self) -> AsyncIterator[int]:
        self._mkdir(self._own)
        descriptor = os.open(self._own / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            await self._wait_for(descriptor)
            yield descriptor
        finally:
            os.close(descriptor)

    async def _wait_for(self, descriptor: int) -> None:
        end_s = self._clock.monotonic_s() + LOCK_WAIT_S
        while not try_lock(descriptor):
            if self._clock.monotonic_s() >= end_s:
                raise UnavailableError(
                    f"{self.path} has been locked for {LOCK_WAIT_S:g} s; check which process has "
                    f"{self._own / 'lock'} open"
                )
            await self._clock.sleep(LOCK_POLL_S)

    async def migrate_from(self, before: Path) -> None:
        """Move this user's machines, state and configuration here from the former default folder.

        Do nothing if this folder has machines or the old one has none. Wait for any apply that still runs there. Files
        appear here atomically before they are removed there. Raise RefusedError if this folder holds other files,
        because skipping the move would recreate all machines.
        """
        if _has_machines(self.path) or not _has_machines(before):
            return
        if self.path.is_dir() and any(self.path.iterdir()):
            raise RefusedError(
                f"the machines in {before} can't move to {self.path}, which is not empty: move its files away for one "
                f"start, or leave the machines behind with --dir {self.path}"
            )
        fresh = self.path.with_name(f".{self.path.name}.new")
        async with TerraformFolder(before, self._clock)._exclusive():
            entries = [entry for entry in os.scandir(before) if _is_ours(entry) and entry.name != self._own.name]
            try:
                shutil.rmtree(fresh, ignore_errors=True)
                self._mkdir(fresh)
                for entry in entries:
                    _copy(Path(entry.path), fresh / entry.name)
                fresh.rename(self.path)
            except OSError as error:
                shutil.rmtree(fresh, ignore_errors=True)
                raise UnavailableError(f"could not move machines from {before} to {self.path}: {error}") from error
            for entry in entries:
                _remove(Path(entry.path))
        shutil.rmtree(before / self._own.name, ignore_errors=True)
        log.info("moved Terraform's files to a directory of their own", before=str(before), now=str(self.path))

    def _clear(self) -> None:
        """Remove leftover plans, which contain Init scripts."""
        for plan in self._own.glob(f"{_PLAN}*"):
            shutil.rmtree(plan, ignore_errors=True)

    @contextmanager
    def plan_file(self) -> Iterator[Path]:
        """Yield a temporary path for a plan. It is removed afterwards, because plans contain Init scripts."""
        self._mkdir(self._own)
        folder = tempfile.mkdtemp(prefix=_PLAN, dir=self._own)
        try:
            yield Path(folder) / "plan"
        finally:
            shutil.rmtree(folder, ignore_errors=True)

    def _mkdir(self, folder: Path) -> None:
        try:
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        except OSError as error:
            raise UnavailableError(f"could not create the directory {folder}: {error.strerror}") from error


def writable_by_others(folder: Path) -> str:
    """Return why other users can change the folder, or "".

    Parent folders count, because write access there allows replacing it. A missing folder will get mode 0700.
    """
    place = folder.resolve()
    while not place.exists():
        place = place.parent
    for path in (place, *place.parents):
        status = path.stat()
        if status.st_uid not in {0, os.geteuid()}:
            return f"{path} belongs to another user"
        is_shared = stat.S_IMODE(status.st_mode) & stat.S_IWOTH or _is_open_to_group(status)
        # In a sticky parent such as /tmp, others cannot replace this user's entries.
        is_protected = status.st_mode & stat.S_ISVTX and path != folder.resolve()
        if is_shared and not is_protected:
            return f"other users may write to {path}"
    return ""


def _is_open_to_group(status: os.stat_result) -> bool:
    """Whether others can write through the group. A user's private group, as on Debian, does not count."""
    if not status.st_mode & stat.S_IWGRP:
        return False
    with suppress(KeyError):
        group = grp.getgrgid(status.st_gid)
        user = pwd.getpwuid(os.geteuid())
        return group.gr_name != user.pw_name or bool(set(group.gr_mem) - {user.pw_name})
    return True


def names_of_others(entries: Iterable[os.DirEntry[str]]) -> list[str]:
    """Return the entries owned by neither root nor this user. Skip vanished ones, such as Terraform's lock."""
    trusted = {0, os.geteuid()}
    foreign = []
    for entry in entries:
        with suppress(FileNotFoundError):
            if entry.stat(follow_symlinks=False).st_uid not in trusted:
                foreign.append(entry.name)
    return sorted(foreign)


def _has_machines(folder: Path) -> bool:
    """Whether the folder contains machine files that this user owns."""
    with suppress(OSError):
        return any(_is_machine(entry.name) and _is_ours(entry) for entry in os.scandir(folder))
    return False


def _is_machine(file: str) -> bool:
    name = file.removesuffix(_GOING).removesuffix(_SUFFIX)
    return file != name and NAME.fullmatch(name) is not None


def _is_ours(entry: os.DirEntry[str]) -> bool:
    """Whether this user owns the entry, and Terraform or this plugin reads it."""
    with suppress(FileNotFoundError):
        is_read = _READ.fullmatch(entry.name) or _is_machine(entry.name)
        return bool(is_read) and entry.stat(follow_symlinks=False).st_uid == os.geteuid()
    return False


def _copy(source: Path, target: Path) -> None:
    """Copy with timestamps, because a machine's age comes from its file."""
    if source.is_dir() and not source.is_symlink():
        shutil.copytree(source, target, symlinks=True)
    else:
        shutil.copy2(source, target, follow_symlinks=False)


def _remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path, ignore_errors=True)
    else:
        path.unlink(missing_ok=True)
