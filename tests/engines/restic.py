"""Debian 13's restic and rclone: the image for backups, an image of rclone, and a server for repositories."""

import hashlib
import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from skep.docker.node_image import RESTIC_IMAGE, SEARCH, Entry, libraries, restic_entries
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines import debian
from tests.engines.cache import cached
from tests.engines.host import NAME_SERVER, HostEngine
from tests.engines.ports import reserved_port
from tests.engines.s3 import listens

RCLONE_IMAGE = "skep/rclone:1"
PASSWORD = "Zq7Xpassword"


def programs() -> Path:
    """A folder with only `restic` and `rclone`. With it on a server's PATH, `skep image restic` works.

    `SKEP_TEST_RESTIC` names another restic, such as that of the default `backup_image`.
    """
    usual = debian.programs("restic", "rclone")
    if not (other := os.environ.get("SKEP_TEST_RESTIC")):
        return usual

    def copy(folder: Path) -> None:
        shutil.copy(usual / "rclone", folder)
        shutil.copy(other, folder / "restic")

    return cached("other-restic", hashlib.sha256(Path(other).read_bytes()).hexdigest(), copy)


def build_restic(engine: HostEngine, image: str = RESTIC_IMAGE) -> str:
    """Import what `skep image restic` builds, and return its name."""
    return engine.import_image(image, restic_entries(f"{programs()}:{SEARCH}"), 'ENTRYPOINT ["/usr/bin/restic"]')


def build_rclone(engine: HostEngine) -> str:
    """Import an image whose entrypoint is rclone, as in its makers' image, and return its name."""
    return engine.import_program(RCLONE_IMAGE, programs() / "rclone")


def build_rest_server(engine: HostEngine, image: str) -> str:
    """Import an image of rest-server that has a VOLUME and no entrypoint, like its makers'. Returns its name."""
    name = "restic-rest-server"
    program = debian.programs(name) / name
    needed = [Entry(path[1:], source) for path, source in libraries([program]).items()]
    return engine.import_image(image, [Entry("usr/bin/rest-server", program), *needed], "VOLUME /data")


def read(repository: Path, *arguments: str, password: str = PASSWORD) -> str:
    """The output of plain restic on the files of a repository."""
    command = [programs() / "restic", "--no-cache", "--repo", repository, *arguments]
    env = os.environ | {"RESTIC_PASSWORD": password}
    return subprocess.run(command, env=env, stdout=subprocess.PIPE, text=True, check=True, timeout=WITHIN_S).stdout


@contextmanager
def without_packs(repository: Path, kind: str) -> Iterator[None]:
    """Take away the packs that hold blobs of this kind, `data` or `tree`. The index still names them."""
    indexes = [
        json.loads(read(repository, "--no-lock", "cat", "index", file.name)) for file in repository.glob("index/*")
    ]
    ids = {pack["id"] for index in indexes for pack in index["packs"] if pack["blobs"][0]["type"] == kind}
    packs = {file: file.read_bytes() for file in repository.glob("data/*/*") if file.name in ids}
    assert packs
    for file in packs:
        file.unlink()
    try:
        yield
    finally:
        for file, content in packs.items():
            file.write_bytes(content)


@dataclass(frozen=True)
class RestServer:
    """Each path below `url` is a repository, and lies at that path in `folder`. `pid` is rclone's."""

    url: str
    folder: Path
    pid: int

    def restic(self, path: str, *arguments: str) -> str:
        return read(self.folder / path, *arguments)


@contextmanager
def rest_server(engine: HostEngine, folder: Path, *options: str, port: int = 8000) -> Iterator[RestServer]:
    """`rclone serve restic` for the repositories in `folder`."""
    folder.mkdir(parents=True, exist_ok=True)
    with rclone_serve(engine, port, "restic", "--cache-objects=false", *options, str(folder)) as pid:
        yield RestServer(f"rest:http://{NAME_SERVER}:{port}", folder, pid)


@contextmanager
def loopback_rest_server(repository: Path) -> Iterator[str]:
    """restic's own server with one repository. Yields its URL."""
    name = "restic-rest-server"
    with reserved_port() as port:
        serve = [debian.programs(name) / name, "--no-auth", f"--path={repository}", f"--listen=127.0.0.1:{port}"]
        with subprocess.Popen(serve) as process:
            try:
                eventually(lambda: listens(port), True)
                yield f"http://127.0.0.1:{port}"
            finally:
                process.kill()


@contextmanager
def rclone_serve(engine: HostEngine, port: int, *arguments: str, rclone: Path | None = None) -> Iterator[int]:
    """Listen in the engine's network, where its containers and those of its machines reach it. Yields the PID."""
    address = f"{NAME_SERVER}:{port}"
    serve = [rclone or programs() / "rclone", "--config=", "--quiet", "serve", *arguments, "--addr", address]
    with subprocess.Popen(["nsenter", "--net", f"--target={engine.pid}", *serve]) as process:
        try:
            eventually(lambda: address in engine.inside("ss", "-ltn").split(), True)
            yield process.pid
        finally:
            process.kill()
