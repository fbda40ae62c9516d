"""The plugins that `skep serve` includes. Add a new built-in plugin here."""

from pathlib import Path

from skep.plugins.file import FileInstances
from skep.plugins.flavors.swarm import SwarmFlavor
from skep.plugins.flavors.vanilla import VanillaFlavor
from skep.plugins.flavors.zookeeper import ZookeeperFlavor
from skep.plugins.simulator import SimulatorInstances
from skep.plugins.ssh.instances import SshInstances
from skep.ports import Clock, Clusters, Engines, Fetch, FlavorPlugin, InstancePlugin
from skep.system.ssh.connections import Ssh


def instances(
    docker: InstancePlugin, files: Path, ssh: Ssh, engines: Engines, clock: Clock, *, is_installed: bool = False
) -> dict[str, InstancePlugin]:
    """The instance plugins by name. The caller builds `docker`, which needs this host's engine."""
    return {
        "instance-docker": docker,
        "instance-file": FileInstances(files),
        "instance-simulator": SimulatorInstances(clock),
        "instance-ssh": SshInstances(ssh, engines, clock, is_installed=is_installed),
    }


def flavors(clusters: Clusters, engines: Engines, clock: Clock, fetch: Fetch) -> dict[str, FlavorPlugin]:
    """The flavors by name, except combo, which needs a registry of the others."""
    return {
        "flavor-swarm": SwarmFlavor(clusters, engines, clock, fetch=fetch),
        "flavor-vanilla": VanillaFlavor(fetch),
        "flavor-zookeeper": ZookeeperFlavor(),
    }
