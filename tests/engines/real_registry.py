"""Debian's docker-registry on the loopback address of an engine's network, and images of a chosen size and age."""

import io
import json
import random
import shutil
import subprocess
import tarfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from skep.docker.node_image import example_entries, write_tar
from tests.e2e.waiting import eventually
from tests.engines.host import EngineMissingError
from tests.engines.registry import digest_of

ADDRESS = "127.0.0.1:5000"


@contextmanager
def real_registry(pid: int, folder: Path) -> Iterator[None]:
    """Serve in the network of a process. Registries with the same `folder` have the same images."""
    if shutil.which("docker-registry") is None:
        raise EngineMissingError("docker-registry is missing: run scripts/setup --dev")
    storage = {"filesystem": {"rootdirectory": str(folder / "storage")}, "delete": {"enabled": True}}
    settings = folder / "registry.yml"
    settings.write_text(json.dumps({"version": "0.1", "storage": storage, "http": {"addr": ADDRESS}}))
    command = ["nsenter", "--net", f"--target={pid}", "docker-registry", "serve", str(settings)]
    quiet = {"OTEL_TRACES_EXPORTER": "none", "PATH": "/usr/bin:/bin"}
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=quiet) as server:
        try:
            eventually(lambda: request(pid, "GET", ""), True)
            yield
        finally:
            server.terminate()


def request(pid: int, method: str, path: str) -> bool:
    """Whether the registry has accepted the request."""
    curl = ["curl", "-sf", "--noproxy", "*", "-m", "30", "-X", method, f"http://{ADDRESS}/v2/{path}"]
    done = subprocess.run(["nsenter", "--net", f"--target={pid}", *curl], capture_output=True, check=False)
    return done.returncode == 0


def image_archive(sizes: Mapping[str, int]) -> bytes:
    """An archive for `docker load`, oldest image first. Each has a shared layer with busybox, and one of that size."""
    base = io.BytesIO()
    write_tar(example_entries(), base)
    files, manifest = {"base.tar": base.getvalue()}, []
    for number, (name, size) in enumerate(sizes.items(), 1):
        layers = ["base.tar", f"{number}.tar"]
        files[layers[1]] = _tar({"payload": random.Random(name).randbytes(size)})
        settings = {
            "architecture": "amd64",
            "os": "linux",
            "created": f"2020-01-{number:02}T00:00:00Z",
            "config": {"Cmd": ["sh", "-c", "trap exit TERM; sleep 3600 & wait"], "Env": ["PATH=/bin"]},
            "rootfs": {"type": "layers", "diff_ids": [digest_of(files[layer]) for layer in layers]},
        }
        files[f"{number}.json"] = json.dumps(settings).encode()
        manifest.append({"Config": f"{number}.json", "RepoTags": [name], "Layers": layers})
    return _tar(files | {"manifest.json": json.dumps(manifest).encode()})


def _tar(files: Mapping[str, bytes]) -> bytes:
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return data.getvalue()
