"""Gives an SSH host with systemd the containerd image store, on its own Engine or on a newer one."""

import subprocess
import tempfile

from tests.engines.newer import containerd_node_tar
from tests.engines.ssh_hosts import SshHost

CHOOSE_CONTAINERD = """
[ ! -e /usr/bin/containerd ] || systemctl stop docker.socket docker containerd
rm -rf /var/lib/containerd
mkdir -p /etc/docker /var/lib/docker/store
ln -s /var/lib/docker/store /var/lib/containerd
echo '{"features": {"containerd-snapshotter": true}}' >/etc/docker/daemon.json
[ ! -e /usr/bin/containerd ] || systemctl start docker
"""
"""The store goes on Docker's disk, because layers cannot be mounted from the host's root, which is an overlay."""


def has_containerd_store(host: SshHost) -> bool:
    return "io.containerd.snapshotter" in host.docker("info", "--format={{.DriverStatus}}")


def choose_newest_store(host: SshHost) -> None:
    """Run the dockerd of Debian's unstable release with that store. It has API 1.48 or later."""
    host.run("systemctl stop docker.socket docker")
    with tempfile.TemporaryDirectory() as folder:
        for path in ("./usr/sbin/dockerd.real", "./usr/sbin/docker-proxy"):
            subprocess.run(["tar", "-xf", containerd_node_tar(), "-C", folder, path], check=True)
            host.network.engine.docker("cp", f"{folder}/{path}", f"{host.container}:/{path.removesuffix('.real')}")
    host.run(CHOOSE_CONTAINERD)
    assert host.docker("version", "--format={{.Server.APIVersion}}") >= "1.48"
    assert has_containerd_store(host)
