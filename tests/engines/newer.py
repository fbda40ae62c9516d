"""Node images of newer Debians, so that suites run on several generations of engine."""

import shlex
import shutil
import subprocess
from pathlib import Path

from tests.engines.cache import cached

RELEASE, PYTHON = "trixie", "3.13"
PACKAGES = "docker.io,docker-cli,iptables,iproute2,busybox-static"
IMAGE = f"skep/node-{RELEASE}:1"
BUILD_WITHIN_S = 1200


def can_be_built() -> bool:
    return shutil.which("mmdebstrap") is not None


def node_tar(folder: Path) -> Path:
    """The file system of a node, built once into `folder`; CalledProcessError where Debian's archive can't be had."""
    tar = folder / f"node-{RELEASE}.tar"
    if not tar.exists():
        fresh = folder / f"new-{RELEASE}.tar"
        command = ["mmdebstrap", "--variant=minbase", f"--include={PACKAGES}", RELEASE, str(fresh)]
        subprocess.run(command, check=True, capture_output=True, timeout=BUILD_WITHIN_S)
        fresh.rename(tar)
    return tar


# A machine asks its engine for overlay2, which the containerd image store calls overlayfs.
_DOCKERD = """#!/bin/bash
exec /usr/sbin/dockerd.real --feature containerd-snapshotter=true "${@/#overlay2/overlayfs}"
"""


def containerd_node_tar() -> Path:
    """The file system of a node with the Engine of Debian's unstable release, and the containerd image store."""
    wrap = (
        f'cd "$1/usr/sbin" && mv dockerd dockerd.real && printf %s {shlex.quote(_DOCKERD)} >dockerd && chmod +x dockerd'
    )
    options = ["--variant=minbase", f"--include={PACKAGES}", f"--customize-hook={wrap}"]
    options += ['--aptopt=Acquire::Check-Valid-Until "false"']  # a mirror may lag by more than unstable allows

    def build(folder: Path) -> None:
        subprocess.run(["mmdebstrap", *options, "sid", folder / "node.tar"], check=True, timeout=BUILD_WITHIN_S)

    return cached("node-sid", options, build) / "node.tar"
