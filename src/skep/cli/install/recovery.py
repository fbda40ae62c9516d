"""Runs and prints the recovery of an installation's own Swarm."""

import asyncio

from skep.cli.install.terminal import Terminal, interruptible, lock_holder
from skep.cli.terminal.output import emit, plain
from skep.installation.folder import Folder
from skep.installation.hosts.ssh_host import connected
from skep.installation.recovery import recover
from skep.installation.visit import HostVisit
from skep.planner.installation.recovery import Recovery


def recover_installation(manager: str, why: str, form: str, *, confirmed: bool) -> None:
    """Recover the Swarm of the installation around the working directory, or only preview that.

    The JSON has the fields of the API's response.
    """
    folder = Folder.open(None)
    holder = lock_holder("recover", folder.path)
    visit = HostVisit(folder, connected, holder, locks=confirmed)
    name = folder.marker.name
    note = f"{holder}: {why}" if why else holder
    with interruptible():
        plan = asyncio.run(recover(visit, Terminal(is_confirmed=confirmed), manager, note, is_confirmed=confirmed))
    view = {"cluster": name, "manager": plan.survivor, "managers": plan.managers, "group": f"group/{name}"}
    lines = _result(name, plan) if confirmed else _preview(name, plan)
    emit(view | {"recovered": confirmed}, form, lambda: list(map(plain, lines)))


def _preview(name: str, plan: Recovery) -> list[str]:
    return [
        f"The Swarm {name} has lost the majority of its {plan.managers} managers. Recovery from {plan.survivor}:",
        "- it becomes the only manager, and the containers of its services are replaced",
        "- if its Docker then cannot use overlay networks, skep restarts it, which stops all its containers",
        "- the last changes to the Swarm and to skep's state are lost if it did not receive them",
        "- workers, services, networks, secrets, configs and the address pool stay",
        f"- the hosts no longer accept the keys of {', '.join(plan.lost)}",
        "If a lost manager still has its disk, start it instead: the Swarm then recovers by itself.",
        f"Nothing was changed. To recover, run: skep recover --from {plan.survivor} --yes",
    ]


def _result(name: str, plan: Recovery) -> list[str]:
    return [
        f"The Swarm {name} was recovered from {plan.survivor}, and its server is up.",
        f"Rebuild {', '.join(plan.lost)}, or change machines.yaml. Then run `skep install`.",
        "Lost managers that return together with their old disks can run a second copy of the Swarm, with its jobs and "
        "backups. Start only one at a time, and run `docker swarm leave --force` on it.",
    ]
