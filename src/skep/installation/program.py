"""Packs the program that the managers run: this skep's own files, and the locked libraries for their platform.

skep itself never comes from an index. `package_index.py` says where the libraries come from.
"""

import hashlib
import os
import shlex
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from skep.installation.package_index import folder_source, hide_logins, index_source
from skep.model.errors import RefusedError, UnavailableError, shortened
from skep.model.hosts.host_platform import GLIBC_MIN, Platform, dotted
from skep.system.files import lock_folder
from skep.system.folders import home_folder

PACKAGE = Path(__file__).parents[1]
LOCK = Path(__file__).with_name("hosts.lock")
BUILDS_KEPT = 3
"""The number of builds in the cache. Each takes about 30 MB for each platform."""
FETCH_WITHIN_S = 1800
"""Enough for 30 MB on a slow mobile link. uv gives up on a silent index much sooner."""


@cache
def build_id() -> str:
    """A hash of skep's own files, among them the hosts' lock. It is the same on the laptop and on every host."""
    return _hash_package(PACKAGE)


def fetch(platform: Platform, wheels: Path | None = None) -> Path:
    """A cached .tar.gz with the contents of site-packages, without bytecode. With `wheels`, no index is asked.

    Blocks. Raises RefusedError for a platform with faults, and UnavailableError if a library cannot be had.
    """
    if faults := platform.faults():
        raise RefusedError("; ".join(faults))
    folder = Path(os.environ.get("XDG_CACHE_HOME") or home_folder("XDG_CACHE_HOME") / ".cache", "skep", "builds")
    archive = folder / build_id() / f"python{dotted(platform.python)}-{platform.architecture}.tar.gz"
    try:
        if wheels and not wheels.is_dir():
            raise RefusedError(f"{wheels} is not a folder of wheels. {_advice(platform, wheels)}")
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with lock_folder(folder, FETCH_WITHIN_S):
            if not archive.exists():
                _build(platform, wheels, folder / "draft", archive)
            os.utime(archive.parent)
            _prune(folder, archive.parent)
    except OSError as error:
        raise UnavailableError(f"can't pack the program in {folder}: {error}") from None
    return archive


def download_command(platform: Platform, wheels: Path) -> list[str]:
    """The pip command that fills a folder of wheels, on any machine that reaches an index."""
    tags = (f"--platform={tag}_{platform.architecture}" for tag in _wheel_tags())
    options = ("--no-deps", "--only-binary=:all:", f"--python-version={dotted(platform.python)}", *tags)
    return ["pip", "download", *options, "-r", str(LOCK), "-d", str(wheels)]


def _wheel_tags() -> tuple[str, ...]:
    """The platform tags of usable wheels, newest first.

    All hosts get the wheels for the oldest glibc, so that they share one archive.
    """
    return f"manylinux_{GLIBC_MIN[0]}_{GLIBC_MIN[1]}", "manylinux2014"


def _advice(platform: Platform, wheels: Path | None) -> str:
    if wheels:
        return f"To fill it, run: {shlex.join(download_command(platform, wheels))}"
    return "Check pip's index, or pass --wheels DIR."


def _own_files(package: Path) -> list[str]:
    """Relative paths, without the files that Python, editors and file managers leave behind."""
    return sorted(_files_below(str(package), ""))


def _files_below(folder: str, prefix: str) -> Iterator[str]:
    with os.scandir(folder) as entries:
        for entry in entries:
            if entry.name.startswith((".", "#")) or entry.name.endswith(("__pycache__", "~")):
                continue
            if entry.is_dir(follow_symlinks=False):
                yield from _files_below(entry.path, f"{prefix}{entry.name}/")
            elif entry.is_file():
                yield prefix + entry.name


def _hash_package(package: Path) -> str:
    digest = hashlib.sha256()
    for name in _own_files(package):
        with open(f"{package}/{name}", "rb", buffering=0) as file:  # noqa: PTH123 - pathlib adds half to the time
            digest.update(os.fsencode(name) + b"\0" + hashlib.sha256(file.read()).digest())
    return digest.hexdigest()[:16]


def _build(platform: Platform, wheels: Path | None, draft: Path, archive: Path) -> None:
    """Build the archive in the folder `draft`, and move it into place once it is complete."""
    shutil.rmtree(draft, ignore_errors=True)  # left by a run that was killed
    try:
        _copy_package(draft / "packages/skep")
        _install_libraries(platform, wheels, draft / "packages", draft / "downloads")
        _pack(draft / "packages", draft / archive.name)
        archive.parent.mkdir(exist_ok=True)
        (draft / archive.name).replace(archive)
    finally:
        shutil.rmtree(draft, ignore_errors=True)


def _copy_package(target: Path) -> None:
    for name in _own_files(PACKAGE):
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(PACKAGE / name, target / name)
    if _hash_package(target) != build_id():
        raise RefusedError(f"skep's files in {PACKAGE} changed while it ran: run the command again")


def _install_libraries(platform: Platform, wheels: Path | None, target: Path, downloads: Path) -> None:
    source = folder_source(wheels, os.environ) if wheels else index_source(os.environ)
    command = [
        *(_find_uv(), "pip", "install", "--quiet", "--no-config", "--color=never", *source.arguments),
        *("--no-deps", "--only-binary=:all:", "--require-hashes", "--requirement=-"),
        *(f"--python={sys.executable}", f"--python-version={dotted(platform.python)}"),
        f"--python-platform={platform.architecture}-{_wheel_tags()[0]}",
        *(f"--target={target}", f"--cache-dir={downloads}"),
    ]
    failure = f"can't fetch skep's libraries for {platform}"
    try:
        subprocess.run(
            command,
            input=LOCK.read_bytes(),
            env=source.environ,
            capture_output=True,
            check=True,
            timeout=FETCH_WITHIN_S,
        )
    except subprocess.TimeoutExpired:
        raise UnavailableError(f"{failure} within {FETCH_WITHIN_S} s. {_advice(platform, wheels)}") from None
    except subprocess.CalledProcessError as error:
        reason = shortened(hide_logins(error.stderr.decode(errors="replace").strip()))
        raise UnavailableError(f"{failure}:\n{reason}\n{_advice(platform, wheels)}") from None


def _find_uv() -> str:
    try:
        from uv import find_uv_bin  # noqa: PLC0415 - hosts and images lack it

        return find_uv_bin()
    except (ImportError, FileNotFoundError):
        raise RefusedError(
            "this copy of skep has no uv, as on a manager or in an image: run `skep install` on your own machine"
        ) from None


def _pack(packages: Path, archive: Path) -> None:
    with archive.open("wb") as file:
        with tarfile.open(fileobj=file, mode="w:gz", compresslevel=4, dereference=True) as tar:
            for path in sorted(packages.iterdir()):
                if path.name not in ("bin", ".lock"):  # the scripts name the laptop's Python
                    tar.add(path, path.name, filter=_owned_by_root)
        file.flush()
        os.fsync(file.fileno())


def _owned_by_root(member: tarfile.TarInfo) -> tarfile.TarInfo:
    """Drops the laptop's user, umask and clock."""
    member.uid = 0
    member.gid = 0
    member.uname = "root"
    member.gname = "root"
    member.mode = 0o755 if member.mode & 0o100 else 0o644
    member.mtime = 1_000_000_000
    return member


def _prune(folder: Path, used: Path) -> None:
    """Remove the least recently used builds, so that `BUILDS_KEPT` remain, including `used`."""
    others = sorted((path for path in folder.iterdir() if path.is_dir() and path != used), key=os.path.getmtime)
    for build in others[: 1 - BUILDS_KEPT]:
        shutil.rmtree(build)
