"""Builds the images for machines, examples and backups from this host's programs, without a registry."""

import asyncio
import io
import os
import re
import shutil
import struct
import subprocess
import tarfile
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import IO

from skep.model.docker import images
from skep.model.errors import NoImageError, NotFoundError, RejectedError, SkepError, UnavailableError
from skep.ports import Engine

# --- File system of an image (blocking I/O)

SEARCH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/libexec/docker:/usr/local/libexec/docker"
"""Docker's own packages keep docker-init and docker-proxy in libexec."""

PACKAGES: Mapping[str, str] = {
    "dockerd": "docker.io",
    "containerd": "containerd",
    "containerd-shim-runc-v2": "containerd",
    "runc": "runc",
    "docker-init": "docker.io",
    "docker-proxy": "docker.io",
    "docker": "docker.io",
    "iptables": "iptables",
    "ip": "iproute2",
    "busybox": "busybox-static",
}
"""The programs that a machine needs, and their Debian packages."""

IPTABLES_NAMES = tuple(family + suffix for family in ("iptables", "ip6tables") for suffix in ("", "-save", "-restore"))
CERTIFICATES = Path("/etc/ssl/certs/ca-certificates.crt")
"""Copied if present, for registries and repositories with TLS."""

LIST_TIMEOUT_S = 300
"""For ldd and busybox. ldd loads about 130 files, which takes over 20 s on an emulated processor."""


@dataclass(frozen=True, slots=True)
class Entry:
    """One file of an image: a copy of `source`, a link to `link`, `text`, or a folder when none is given."""

    path: str
    source: Path | None = None
    link: str = ""
    text: str | None = None
    mode: int = 0o755


def find_programs(names: Iterable[str], search: str = SEARCH) -> Mapping[str, Path]:
    """The resolved paths of programs. Raises RejectedError with the missing programs and their packages."""
    found = {name: shutil.which(name, path=search) for name in names}
    missing = sorted(name for name, path in found.items() if path is None)
    if missing:
        packages = sorted({PACKAGES.get(name, name) for name in missing})
        raise RejectedError(
            f"an image can't be built from this host's programs: {', '.join(missing)} not found in {search}; "
            f"on Debian: apt-get install {' '.join(packages)}"
        )
    return {name: Path(path).resolve() for name, path in found.items() if path}


def libraries(programs: Sequence[Path]) -> Mapping[str, Path]:
    """The shared libraries and the loader of programs, by the path under which they are looked up."""
    listed = _output(["ldd", *programs], check=False)
    # "\tlibc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x…)" and "\t/lib64/ld-linux-x86-64.so.2 (0x…)"
    words = [line.split() for line in listed.splitlines() if line.startswith("\t")]
    paths = {word for line in words for word in line if word.startswith("/")}
    paths.update(filter(None, map(_loader, programs)))
    return {path: Path(path).resolve() for path in sorted(paths)}


def _loader(program: Path) -> str:
    """The loader of a 64-bit ELF program, or "". ldd omits it if the program needs no library, as in some Go builds."""
    with program.open("rb") as file:
        header = file.read(64)
        if not header.startswith(b"\x7fELF\x02"):
            return ""
        start, size, count = struct.unpack_from("=32xQ14xHH", header)  # e_phoff, e_phentsize, e_phnum
        file.seek(start)
        for kind, offset, length in struct.iter_unpack("=I4xQ16xQ16x", file.read(size * count)):
            if kind == 3:  # PT_INTERP
                file.seek(offset)
                return file.read(length).partition(b"\0")[0].decode()
    return ""


def _output(command: Sequence[str | Path], *, check: bool) -> str:
    try:
        return subprocess.run(command, capture_output=True, text=True, timeout=LIST_TIMEOUT_S, check=check).stdout
    except subprocess.TimeoutExpired as error:
        raise UnavailableError(
            f"an image can't be built from this host's programs: {command[0]} did not end within {LIST_TIMEOUT_S:g} s"
        ) from error


def _base() -> list[Entry]:
    """The folders and files that every image has."""
    folders = ("bin", "sbin", "usr/bin", "usr/sbin", "etc", "root", "var/lib/docker", "proc", "sys", "dev", "www")
    return [
        *(Entry(name) for name in folders),
        Entry("tmp", mode=0o1777),
        Entry("run"),
        Entry("var/run", link="../run"),
        Entry("etc/passwd", text="root:x:0:0:root:/root:/bin/sh\n", mode=0o644),
        Entry("etc/group", text="root:x:0:\ndocker:x:999:\n", mode=0o644),
    ]


def _libraries(programs: Sequence[Path]) -> list[Entry]:
    return [Entry(path.lstrip("/"), source) for path, source in libraries(programs).items()]


def _busybox(busybox: Path, taken: Iterable[str]) -> list[Entry]:
    """busybox, with a link for each applet that is not in `taken`."""
    applets = sorted(set(_output([busybox, "--list"], check=True).split()) - set(taken) - {"busybox"})
    return [Entry("bin/busybox", busybox), *(Entry(f"bin/{applet}", link="busybox") for applet in applets)]


def _xtables() -> list[Entry]:
    """The iptables modules, at their original paths."""
    roots = (Path("/usr/lib"), Path("/usr/local/lib"), Path("/lib"))
    folders = {
        folder.resolve() for root in roots for pattern in ("*/xtables", "xtables") for folder in root.glob(pattern)
    }
    modules = (module for folder in sorted(folders) for module in sorted(folder.glob("*.so")))
    return [Entry(str(module).lstrip("/"), module) for module in modules]


def _certificates() -> list[Entry]:
    return [Entry(str(CERTIFICATES).lstrip("/"), CERTIFICATES, mode=0o644)] if CERTIFICATES.exists() else []


def node_entries() -> list[Entry]:
    """A machine's file system: this host's engine, its dependencies, and busybox."""
    programs = find_programs(PACKAGES)
    modules = _xtables()
    own = [name for name in PACKAGES if name not in ("busybox", "iptables")]
    tables = programs["iptables"]
    copied = [path for path in (*programs.values(), *(module.source for module in modules)) if path]
    return [
        *_base(),
        *_busybox(programs["busybox"], (*own, *IPTABLES_NAMES)),
        *(Entry(f"usr/bin/{name}", programs[name]) for name in own),
        Entry(str(tables).lstrip("/"), tables),
        *(Entry(f"usr/sbin/{name}", link=str(tables)) for name in IPTABLES_NAMES if str(tables) != f"/usr/sbin/{name}"),
        *modules,
        *_certificates(),
        *_libraries(copied),
    ]


def example_entries() -> list[Entry]:
    """A file system with only busybox."""
    busybox = find_programs(["busybox"])["busybox"]
    return [*_base(), *_busybox(busybox, ()), *_libraries([busybox])]


def restic_entries(search: str) -> list[Entry]:
    """A file system like that of restic's own image: busybox, restic, and ssh if this host has it."""
    names = ["restic", "ssh"] if shutil.which("ssh", path=search) else ["restic"]
    programs = find_programs(names, search)
    found = re.match(r"restic (\d+)\.(\d+)", _output([programs["restic"], "version"], check=False))
    if found is None or (int(found[1]), int(found[2])) < RESTIC_MIN:
        raise RejectedError(
            f"an image can't be built from this host's programs: {programs['restic']} is not restic "
            f"{RESTIC_MIN[0]}.{RESTIC_MIN[1]} or newer; get it from Debian 13 or https://restic.net"
        )
    copies = [Entry(f"usr/bin/{name}", path) for name, path in programs.items()]
    return [*example_entries(), *copies, *_certificates(), *_libraries(list(programs.values()))]


def write_tar(entries: Sequence[Entry], out: IO[bytes]) -> None:
    """Writes an uncompressed tar stream. All timestamps are 0, so that it is reproducible."""
    with tarfile.open(mode="w|", fileobj=out, format=tarfile.GNU_FORMAT) as tar:
        for entry in entries:
            _add(tar, entry)


def _add(tar: tarfile.TarFile, entry: Entry) -> None:
    member = tarfile.TarInfo(entry.path)
    member.mode = entry.mode
    if entry.link:
        member.type = tarfile.SYMTYPE
        member.linkname = entry.link
        tar.addfile(member)
    elif entry.text is not None:
        data = entry.text.encode()
        member.size = len(data)
        tar.addfile(member, io.BytesIO(data))
    elif entry.source is not None:
        with entry.source.open("rb") as file:
            member.size = entry.source.stat().st_size
            tar.addfile(member, file)
    else:
        member.type = tarfile.DIRTYPE
        tar.addfile(member)


# --- Images

REGISTRY_IMAGE = "docker:28-dind"
"""The preferred machine image, if it can be pulled. Test a new major version first (docs/internals/testing.md)."""
RECIPE = 1
"""Version of the image's contents. It is part of the tag, so that an outdated image is not reused."""
CHUNK_BYTES = 1024 * 1024

EXAMPLE_IMAGE = images.EXAMPLE_IMAGE
EXAMPLE_SCRIPT = (
    'trap "exit 0" TERM INT; echo "hello from $(hostname)" > /www/index.html; httpd -f -p 8080 -h /www & wait'
)
"""PID 1 ignores unhandled signals. Without the trap, each stop would take the whole grace period."""

RESTIC_IMAGE = "skep/restic:1"
RESTIC_MIN = (0, 18)


class NodeImages:
    """Finds or builds the image for machines; one build at a time, and a pull that failed is not tried again."""

    def __init__(self, engine: Engine, pull_timeout_s: float) -> None:
        """Use this engine. A registry may take `pull_timeout_s` before the image is built from this host's programs."""
        self._engine = engine
        self._pull_timeout_s = pull_timeout_s
        self._lock = asyncio.Lock()
        self._pull_failed = False
        self._built = ""

    async def ensure(self, wanted: str = "") -> str:
        """Makes an image available and returns its name: `wanted`, else the registry's, else a local build.

        Raises NotFoundError if `wanted` cannot be pulled, and RejectedError if the build lacks programs.
        """
        async with self._lock:
            if wanted:
                return await self._ensure_named(wanted)
            held = await self._engine.image_ids()
            if REGISTRY_IMAGE in held:
                return REGISTRY_IMAGE
            if self._built in held:  # GET /info would wait for the registry's look-up, which may still be running
                return self._built
            name = built_name((await self._engine.info()).version)
            self._built = name
            if name in held or await self._build_unless_offered(name):
                return name
            if await self._try_pull():
                return REGISTRY_IMAGE
            await self._build(name)
            return name

    async def _build_unless_offered(self, name: str) -> bool:
        """Build the image, unless the registry offers its own meanwhile. A silent registry thus costs no time."""
        build = asyncio.create_task(self._build(name))
        offer = asyncio.create_task(self._is_offered())
        try:
            await asyncio.wait([build, offer], return_when=asyncio.FIRST_COMPLETED)
            if offer.done() and offer.result():
                return False
            await build
        except RejectedError:
            return False  # this host lacks programs, so the registry gets its full time
        finally:
            build.cancel()
            offer.cancel()
            await asyncio.gather(build, offer, return_exceptions=True)
        return True

    async def _is_offered(self) -> bool:
        """Whether the registry responds, and has REGISTRY_IMAGE."""
        try:
            return await self._engine.resolve_digest(REGISTRY_IMAGE) is not None
        except SkepError:
            return False  # the build needs no registry

    async def _ensure_named(self, wanted: str) -> str:
        """Pull an explicitly named image if it is missing. The pull timeout does not apply."""
        if await self._engine.image(wanted) is None:
            try:
                await self._engine.fetch_image(wanted)
            except NoImageError as error:
                raise NotFoundError(
                    f"the node image {wanted} is not on {self._engine.endpoint} and could not be pulled: load it "
                    f"there, or leave the image unset to use the default ({error})"
                ) from error
        return wanted

    async def _try_pull(self) -> bool:
        """Pull REGISTRY_IMAGE unless an earlier pull has failed, and return whether it has worked."""
        if not self._pull_failed:
            self._pull_failed = not await self._engine.pull_image(REGISTRY_IMAGE, timeout_s=self._pull_timeout_s)
        return not self._pull_failed

    async def _build(self, name: str) -> None:
        await _import(self._engine, name, node_entries, [f"ENV PATH={SEARCH}", "LABEL skep.image=node"])


async def build_example_image(engine: Engine, name: str = EXAMPLE_IMAGE) -> str:
    """Builds a busybox image that serves `hello from HOSTNAME` on port 8080, unless it exists."""
    if images.normal(name) not in await engine.image_ids():
        command = f'CMD ["sh", "-c", {_quoted(EXAMPLE_SCRIPT)}]'
        await _import(engine, name, example_entries, [command, "EXPOSE 8080", "LABEL skep.image=example"])
    return name


async def build_restic_image(engine: Engine, path: str) -> str:
    """Builds the image for backups from the restic in `path` or SEARCH. It replaces an earlier build."""
    entries = partial(restic_entries, f"{path}:{SEARCH}".lstrip(":"))
    changes = ['ENTRYPOINT ["/usr/bin/restic"]']
    await _import(engine, RESTIC_IMAGE, entries, [*changes, f"ENV PATH={SEARCH}", "LABEL skep.image=restic"])
    return RESTIC_IMAGE


def built_name(engine_version: str) -> str:
    """The name of the image built for an engine version. Replaces characters that tags forbid, such as `+`."""
    return f"skep/node:{re.sub(r'[^A-Za-z0-9_.-]', '.', engine_version)}-{RECIPE}"


def _quoted(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


async def _import(engine: Engine, name: str, entries: Callable[[], list[Entry]], changes: Sequence[str]) -> None:
    await engine.import_image(name, tar_stream(await asyncio.to_thread(entries)), changes)


async def tar_stream(entries: Sequence[Entry]) -> AsyncIterator[bytes]:
    """The tar of `entries`, written by a thread into a pipe, so that the loop never waits for a disk."""
    reading, writing = os.pipe()
    writer = asyncio.create_task(asyncio.to_thread(_write, entries, writing))
    try:
        with os.fdopen(reading, "rb") as source:
            while chunk := await asyncio.to_thread(source.read, CHUNK_BYTES):
                yield chunk
    finally:
        # The read end is closed by now, which stops the writer.
        await asyncio.gather(writer, return_exceptions=True)
    writer.result()


def _write(entries: Sequence[Entry], writing: int) -> None:
    with os.fdopen(writing, "wb") as out:
        write_tar(entries, out)
