"""Renders Vagrantfiles and stores `vagrant` machines on disk. File access blocks briefly.

The layout is InfraKit's, plus a marker for unfinished operations (infrakit-compat.md 5.1).
"""

import errno
import json
import os
import re
import shutil
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

import msgspec

from skep.model.errors import Fault, InvalidError, UnavailableError
from skep.model.json import Json, RawJson
from skep.plugins.file import compact_properties
from skep.plugins.registry import numbered_name
from skep.plugins.templates import render
from skep.specs.go_json import go_string
from skep.system.files import try_lock, write_atomically

# --- Properties and Vagrantfile

# InfraKit's defaults (infrakit-compat.md 5.1).
CPUS = 2
MEMORY_MIB = 512

SIZED = ("virtualbox", "libvirt", "parallels", "hyperv")
"""Providers that support the settings `memory` and `cpus`."""

_COUNT = re.compile(r"[1-9][0-9]{0,8}")
_PROVIDER = re.compile(r"[a-z][a-z0-9_]*")

_RUBY = re.compile(r'[\x00-\x1f\x7f"\\#\ud800-\udfff]')
_RUBY_ESCAPES = {"\n": "\\n", "\r": "\\r", "\t": "\\t"}


@dataclass(frozen=True, slots=True)
class Machine:
    """Parsed instance properties. An empty `provider` leaves the choice to Vagrant.

    `given` holds all properties as written, plus defaults, for use in templates.
    """

    box: str
    cpus: int
    memory_mib: int
    provider: str
    given: Mapping[str, Json]


@dataclass(frozen=True, slots=True)
class Template:
    """A Vagrantfile template. `name` appears in errors."""

    name: str
    text: str


def read_machine(properties: RawJson) -> Machine:
    """Parse the properties, or raise InvalidError. Names are case-sensitive; unknown ones go to the template."""
    given = _object(properties)
    faults = list(_faults(given))
    if faults:
        raise InvalidError(faults)
    cpus = int(str(given["CPUs"]))
    memory = int(str(given["Memory"]))
    return Machine(str(given["Box"]), cpus, memory, str(given["Provider"]), given)


def _object(properties: RawJson) -> dict[str, Json]:
    text = compact_properties(properties)
    written = json.loads(text)
    if not isinstance(written, dict | None):
        raise InvalidError([Fault("Invalid instance properties: must be an object")])
    given: dict[str, Json] = {"CPUs": CPUS, "Memory": MEMORY_MIB, "Provider": ""}
    return given | {name: item for name, item in (written or {}).items() if item is not None}


def _faults(given: Mapping[str, Json]) -> list[Fault]:
    faults = []
    if "Box" not in given:
        faults.append(Fault("Property 'Box' must be set"))
    elif not isinstance(given["Box"], str) or not given["Box"]:
        faults.append(Fault("must be the name of a Vagrant box", "Box"))
    for name in ("CPUs", "Memory"):
        if isinstance(given[name], bool) or not _COUNT.fullmatch(str(given[name])):
            faults.append(Fault("must be a positive whole number", name))
    provider = given["Provider"]
    if not isinstance(provider, str) or (provider and not _PROVIDER.fullmatch(provider)):
        faults.append(Fault("must be the name of a Vagrant provider, such as virtualbox or libvirt", "Provider"))
    return faults


def ruby(value: object) -> str:
    """Format a value as a Ruby literal. Strings are escaped to prevent interpolation."""
    if value is None:
        return "nil"
    if isinstance(value, bool | int | float):
        return str(value).lower()
    return f'"{_RUBY.sub(_ruby_escape, str(value))}"'


def _ruby_escape(match: re.Match[str]) -> str:
    char = match[0]
    if "\ud800" <= char <= "\udfff":
        return "\ufffd"
    if char in '"\\#':
        return f"\\{char}"
    return _RUBY_ESCAPES.get(char) or f"\\x{ord(char):02x}"


def vagrantfile(machine: Machine, logical_id: str | None, tags: Mapping[str, str], template: Template | None) -> str:
    """Render the template, or the default Vagrantfile. InvalidError names the template's file and line.

    The default matches InfraKit's, except that it does not share the folder with the machine.
    """
    if template is None:
        return _default(machine, logical_id)
    values: dict[str, object] = {
        "Properties": machine.given,
        "NetworkOptions": _network(logical_id),
        "LogicalID": logical_id or "",
        "Tags": dict(tags),
        "ruby": ruby,
    }
    return render(template.text, template.name, values)


def _network(logical_id: str | None) -> str:
    """Return the options of `config.vm.network "private_network"`. A logical ID is the machine's address."""
    return f", ip: {ruby(logical_id)}" if logical_id else ', type: "dhcp"'


def _default(machine: Machine, logical_id: str | None) -> str:
    provider = machine.provider if machine.provider in SIZED else "virtualbox"
    return f"""
Vagrant.configure("2") do |config|
  config.vm.box = {ruby(machine.box)}
  config.vm.hostname = "infrakit.box"
  config.vm.network "private_network"{_network(logical_id)}

  # The folder holds this file, which the host runs, and the machine's Init.
  config.vm.synced_folder ".", "/vagrant", disabled: true

  config.vm.provision :shell, path: "boot.sh"

  config.vm.provider :{provider} do |machine|
    machine.memory = {machine.memory_mib}
    machine.cpus = {machine.cpus}
  end
end
"""


def removal_vagrantfile(machines: Iterable[str]) -> str:
    """Return a Vagrantfile that only lets Vagrant destroy these machines, using its data directory."""
    defined = "".join(
        f'  config.vm.define {ruby(name)} do |machine|\n    machine.vm.box = "removed"\n'
        f'    machine.vm.provider(:docker) {{ |docker| docker.image = "removed" }}\n  end\n'
        for name in machines
    )
    return f'Vagrant.configure("2") do |config|\n{defined}end\n'


# --- Machine folders

BOOT = "boot.sh"
TAGS = "tags"
IP = "ip"
VAGRANTFILE = "Vagrantfile"
LOG = "vagrant.log"
"""Vagrant's output. It is removed with the machine."""

FAILED = "failed"
"""Folder with a NAME.log for each machine that failed to start."""
FAILED_MAX = 10
"""Number of logs to keep. A group that keeps retrying would otherwise fill the disk."""

COPY = ".Vagrantfile"
"""Suffix of the trusted copy `.NAME.Vagrantfile`, kept outside the folder that the machine may be able to write to."""

UNFINISHED = "unfinished"
"""Marker file that names the operation in progress. InfraKit has none: it writes the tags last instead."""

FULL = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})
"""Errors of a full disk. They must not prevent a destroy, which frees space."""

_NAME = re.compile(r"infrakit-[A-Za-z0-9._-]+")
"""Valid machine names. The pattern prevents path traversal."""

_NO_TAGS = "it has no tags, which InfraKit writes when Vagrant is done"

_LEFTOVER = re.compile(r"\.infrakit-[A-Za-z0-9._-]+\.(?:new|gone)")
_COPY_NAME = re.compile(rf"\.(infrakit-[A-Za-z0-9._-]+){re.escape(COPY)}")
LEFTOVER_S = 60.0
"""Age at which a temporary folder counts as left behind by a crashed process."""


class Stage(StrEnum):
    """The operation in progress on a machine. The values are stored in the marker file."""

    BEGUN = "vagrant up"
    LEAVING = "vagrant destroy"
    DONE = ""


@dataclass(frozen=True, slots=True)
class Folder:
    """A machine as recorded in its folder. `created_s` is wall time."""

    name: str
    tags: Mapping[str, str]
    logical_id: str | None
    stage: Stage
    created_s: float


def machine_name(request: str) -> str:
    """Return an InfraKit-style folder name derived from the request."""
    return numbered_name("infrakit", request)


def is_machine_name(name: str) -> bool:
    """Whether this is a valid machine name."""
    return _NAME.fullmatch(name) is not None


class Folders:
    """The machine folders under one root. Each is created and removed atomically. Disk errors raise OSError.

    Folders have mode 0700 and files 0600, because `boot.sh` may contain a join token.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def path(self, name: str) -> Path:
        """Return the machine's folder, which may not exist."""
        return self.folder / name

    def _copy(self, name: str) -> Path:
        return self.folder / f".{name}{COPY}"

    def begin(self, name: str, files: Mapping[str, str]) -> None:
        """Write a machine's files and mark it as begun, so that it is found after a crash."""
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        _write(self._copy(name), files[VAGRANTFILE])
        fresh = self.folder / f".{name}.new"
        shutil.rmtree(fresh, ignore_errors=True)
        fresh.mkdir(mode=0o700)
        try:
            for file, text in {**files, UNFINISHED: Stage.BEGUN.value}.items():
                _write(fresh / file, text)
            fresh.rename(self.path(name))
        except BaseException:
            shutil.rmtree(fresh, ignore_errors=True)
            raise

    def mark_leaving(self, name: str) -> None:
        """Mark the machine for removal. On a full disk, use an empty marker or none, so that removal can go on."""
        mark = self.path(name) / UNFINISHED
        try:
            _write(mark, Stage.LEAVING.value)
        except OSError as error:
            if error.errno not in FULL:
                raise
            with suppress(OSError):
                mark.touch(0o600)

    def restore_vagrantfile(self, name: str, notes: Path) -> None:
        """Rewrite the machine's Vagrantfile from its copy, and remove plugins from Vagrant's data directory.

        Machines from InfraKit or an earlier release have no copy, and get a file that only names them. A copy owned by
        another user is ignored.
        """
        shutil.rmtree(notes / "plugins", ignore_errors=True)
        (notes / "plugins.json").unlink(missing_ok=True)
        copy = self._copy(name)
        kept = _text(copy) if _is_trusted(copy) and not copy.is_symlink() else None
        noted = sorted(machine.parent.parent.name for machine in notes.glob("machines/*/*/id"))
        text = removal_vagrantfile(noted) if kept is None else kept
        file = self.path(name) / VAGRANTFILE
        if file.is_symlink() or _text(file) != text:
            try:
                _write(file, text)
            except OSError as error:
                if error.errno not in FULL:
                    raise
                file.unlink()  # makes room for the new one
                _write(file, text)

    def retag(self, name: str, tags: Mapping[str, str]) -> None:
        _write(self.path(name) / TAGS, encoded_tags(tags))

    def finish(self, name: str) -> None:
        """Mark the machine as created."""
        (self.path(name) / UNFINISHED).unlink(missing_ok=True)

    def remove(self, name: str) -> None:
        """Remove the machine's files, including its script."""
        gone = self.folder / f".{name}.gone"
        shutil.rmtree(gone, ignore_errors=True)
        with suppress(FileNotFoundError):
            self.path(name).rename(gone)
            shutil.rmtree(gone)
        self._copy(name).unlink(missing_ok=True)

    def find(self, name: str) -> Folder | None:
        """Return None unless this is a trusted machine folder. Raise ValueError if its tags are missing or corrupt."""
        path = self.path(name)
        if not _NAME.fullmatch(name) or path.is_symlink() or not _is_trusted(path):
            return None
        try:
            tags = _decoded((path / TAGS).read_bytes())
            created_s = (path / TAGS).stat().st_mtime
        except (FileNotFoundError, NotADirectoryError):
            if _was_begun(path):
                raise ValueError(_NO_TAGS) from None
            return None
        return Folder(name, tags, _text(path / IP), _stage(_text(path / UNFINISHED)), created_s)

    def names(self, now_s: float) -> list[str]:
        """List possible machine folders in order, and remove crash leftovers. `now_s` is wall time."""
        try:
            entries = sorted(os.scandir(self.folder), key=lambda entry: entry.name)
        except FileNotFoundError:
            return []
        for entry in entries:
            copy = _COPY_NAME.fullmatch(entry.name)
            if _LEFTOVER.fullmatch(entry.name) or (copy and not self.path(copy[1]).exists()):
                _remove_old(entry, now_s - LEFTOVER_S)
        return [entry.name for entry in entries if _NAME.fullmatch(entry.name) and entry.is_dir(follow_symlinks=False)]

    def script(self, name: str) -> str:
        """Return the machine's Init, or "" if it is missing."""
        return _text(self.path(name) / BOOT) or ""

    def stage(self, name: str) -> Stage | None:
        """Return the stage, even if the tags are corrupt. Return None unless this is a trusted machine folder."""
        path = self.path(name)
        if not is_machine_name(name) or path.is_symlink() or not _is_trusted(path):
            return None
        if not ((path / TAGS).is_file() or _was_begun(path)):
            return None
        return _stage(_text(path / UNFINISHED))

    def keep_log(self, name: str, text: str) -> Path:
        """Save a failed machine's log, prune old logs, and return its path."""
        failed = self.folder / FAILED
        failed.mkdir(mode=0o700, exist_ok=True)
        _write(failed / f"{name}.log", text)
        logs = sorted(failed.glob("infrakit-*.log"), key=lambda path: path.stat().st_mtime_ns, reverse=True)
        for old in logs[FAILED_MAX:]:
            old.unlink(missing_ok=True)
        return failed / f"{name}.log"

    @contextmanager
    def claimed(self, name: str) -> Iterator[None]:
        """Lock the machine across processes. Raise UnavailableError if it is already locked."""
        descriptor = os.open(self.path(name), os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            if not try_lock(descriptor):
                raise UnavailableError(f"another process has locked machine {name}")
            yield
        finally:
            os.close(descriptor)


def notes_folder(folder: Path, given: str) -> Path:
    """Return Vagrant's data directory for a machine.

    `given` is VAGRANT_DOTFILE_PATH. A path outside the folder is ignored, because all machines would share it.
    """
    place = Path(os.path.normpath(folder / given))
    return place if given and not given.startswith("~") and folder in place.parents else folder / ".vagrant"


def encoded_tags(tags: Mapping[str, str]) -> str:
    """Encode tags as Go does: in byte order of their names, without white space."""
    names = sorted(tags, key=lambda name: name.encode(errors="replace"))
    return "{" + ",".join(f"{go_string(name)}:{go_string(tags[name])}" for name in names) + "}"


def _decoded(text: bytes) -> Mapping[str, str]:
    try:
        return msgspec.json.decode(text, type=dict[str, str] | None) or {}
    except msgspec.DecodeError as error:
        raise ValueError(f"its tags can't be read: {error}") from error


def _remove_old(entry: os.DirEntry[str], before_s: float) -> None:
    with suppress(FileNotFoundError):  # its own process removed it
        if entry.stat(follow_symlinks=False).st_ctime >= before_s:
            return
        if entry.is_dir(follow_symlinks=False):
            shutil.rmtree(entry.path, ignore_errors=True)
        else:
            Path(entry.path).unlink()


def _is_trusted(path: Path) -> bool:
    """Whether root, this user or the parent folder's owner owns the path. Vagrant runs the code in it."""
    try:
        return path.stat().st_uid in {0, os.geteuid(), path.parent.stat().st_uid}
    except FileNotFoundError:
        return False


def _was_begun(path: Path) -> bool:
    """Whether the folder has a Vagrantfile. InfraKit leaves one without tags if it crashes during `vagrant up`."""
    return (path / VAGRANTFILE).is_file()


def _stage(marker: str | None) -> Stage:
    """Return the stage that a marker file's text names. An empty or unknown marker counts as BEGUN."""
    if marker is None:
        return Stage.DONE
    return Stage.LEAVING if marker == Stage.LEAVING else Stage.BEGUN


def _write(path: Path, text: str) -> None:
    write_atomically(path, text.encode(errors="replace"))


def _text(path: Path) -> str | None:
    with suppress(FileNotFoundError):
        return path.read_text(errors="replace")
    return None
