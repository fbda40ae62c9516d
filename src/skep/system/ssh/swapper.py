"""Runs the actions of a restore's swap on hosts. `swap.sh` has the actions themselves."""

import shlex
from collections.abc import Sequence
from importlib.resources import files

from skep.model.errors import shortened
from skep.model.restic.restic import HELPER_LABEL
from skep.model.volume_backups.swaps import INCOMING_PREFIX, SwapAction, SwappedVolume, SwapReport, SwapState
from skep.specs.endpoints import ssh_target
from skep.system.ssh.connections import Ssh
from skep.system.ssh.host_control import run_as_root


class SshSwapper:
    """Renames the folders of volumes on hosts, as root. Implements `ports.Swapper`."""

    def __init__(self, ssh: Ssh) -> None:
        self._ssh = ssh

    async def run(self, endpoint: str, action: SwapAction, volumes: Sequence[SwappedVolume]) -> SwapReport:
        script = _settings(endpoint, action, volumes) + files(__package__).joinpath("swap.sh").read_text()
        output = await run_as_root(self._ssh, endpoint, "swap the volumes", script)
        state, *words = output.split() or [SwapState.PENDING]
        if state == SwapState.DONE:
            return SwapReport(SwapState.DONE, kept=tuple(words))
        return SwapReport(SwapState(state), shortened(" ".join(words), 600))


def _settings(endpoint: str, action: SwapAction, volumes: Sequence[SwappedVolume]) -> str:
    """The lines that give `swap.sh` its variables and arguments. The name of a volume has no colon and no space."""
    variables = {
        "action": action.value,
        "export DOCKER_HOST": f"unix://{ssh_target(endpoint).path or '/var/run/docker.sock'}",
        "INCOMING_PREFIX": INCOMING_PREFIX,
        "HELPER_LABEL": HELPER_LABEL,
    }
    entries = (f"{one.name}:{one.source}:{one.aside}:{'yes' if one.may_discard else 'no'}" for one in volumes)
    assignments = "".join(f"{name}={shlex.quote(value)}\n" for name, value in variables.items())
    return f"{assignments}set -- {shlex.join(entries)}\n"
