"""Runs the actions of frozen backups on hosts, detached and only once. `freeze.sh` has the actions themselves.

Each backup has a folder there. An action locks it for as long as it lives, and leaves a file with its output.
"""

import re
import shlex
from dataclasses import replace
from functools import cache
from importlib.resources import files

from skep.model.errors import shortened
from skep.model.volume_backups.freezes import (
    FreezeAction,
    FreezeOrder,
    FreezeReport,
    FreezeState,
    LongFreeze,
    freeze_max_s,
    staged_name,
    staging_max_s,
)
from skep.specs.endpoints import ssh_target
from skep.system.ssh.connections import Ssh
from skep.system.ssh.host_control import run_as_root

FREEZES = "/var/lib/skep-host/freezes"

WAIT_S = 2
"""How long a call waits for the end of its action."""

_REPORT = re.compile(rf"({'|'.join(FreezeState)}) (\d+) ?(.*)")
_CHANGES = re.compile(r"(\S+)=(\d+)")
_ESTIMATE = re.compile(
    r"estimate (?P<ms>\d+) (?P<volume>\S+) (?P<copies>\d+) (?P<copied>\d+) (?P<files>\d+) (?P<folders>\d+) "
    r"(?P<size>\d+) ?(?P<file>.*)"
)

# `nice` also lowers the priority on the disk. For the CPU, it counts only within a cgroup.
# The unit of the freeze itself is a child of systemd, and inherits neither.
_AT_LOW_PRIORITY = "systemd-run --quiet --scope --collect --property CPUWeight=20 nice -n 15"

_OBSTACLE = """\
if [ ! -d /run/systemd/system ]; then echo "it has no systemd"; exit; fi
for program in bash docker flock systemd-run; do
    command -v $program >/dev/null || { echo "it lacks the program $program"; exit; }
done
"""

# Starts an action unless it has an output, and prints its report once it has ended. The action inherits the lock.
_RUN = f"""\
await() {{ exec 9<. && flock -w {WAIT_S} 9 || {{ echo {FreezeState.RUNNING} 0; exit; }}; }}
require_folder() {{ [ -d "$folder" ] || {{ echo "$without_folder"; exit; }}; }}
[ $1 != {FreezeAction.WATCH} ] || mkdir -p "$folder"
require_folder
cd "$folder"
await
require_folder
output=$2.$1
if [ ! -e $output ]; then
    [ -e freeze.sh ] || printf %s "$records" >records.sh
    [ -e freeze.sh ] || printf %s "$thawed" >thawed.sh
    [ -e freeze.sh ] || {{ printf %s "$script" >script.new; mv script.new freeze.sh; }}
    setsid $launcher bash freeze.sh "$@" </dev/null >$output 2>&1 &
    await
    require_folder
fi
sed -n '$p; $d; /^estimate /p' $output
[ $1 != {FreezeAction.CLEAN} ] || rm $output
"""


class SshFreezer:
    """Freezes containers and stages their volumes on hosts, as root. Implements `ports.Freezer`."""

    def __init__(self, ssh: Ssh) -> None:
        self._ssh = ssh

    async def obstacle(self, endpoint: str) -> str:
        return (await run_as_root(self._ssh, endpoint, "look for systemd", _OBSTACLE)).strip()

    async def run(self, endpoint: str, order: FreezeOrder) -> FreezeReport:
        output = await run_as_root(self._ssh, endpoint, "run the freeze", _settings(endpoint, order) + _RUN)
        lines = ["".join(filter(str.isprintable, line)) for line in output.strip().split("\n")]
        return replace(_report(lines[-1]), long_freeze=_long_freeze(lines))


@cache
def _script(name: str) -> str:
    return files(__package__).joinpath(name).read_text()


def _settings(endpoint: str, order: FreezeOrder) -> str:
    """The lines that give `_RUN` and `freeze.sh` their variables and arguments."""
    is_clean = order.action is FreezeAction.CLEAN
    variables = {
        "folder": f"{FREEZES}/{order.owner}",
        "script": _script("freeze.sh"),
        "records": _script("records.sh"),
        "thawed": _script("thawed.sh"),
        "launcher": _AT_LOW_PRIORITY if order.is_frequent and not is_clean else "",
        "without_folder": f"{FreezeState.DONE} 0" if is_clean else f"{FreezeState.DISTURBED} 0 its files are gone",
        "export DOCKER_HOST": f"unix://{ssh_target(endpoint).path or '/var/run/docker.sock'}",
        "export STAGED_PREFIX": staged_name(order.owner, ""),
        "export REPOSITORY": order.repository,
        "export PARENTS": " ".join(f"{volume}={owner}" for volume, owner in order.parents.items()),
        "export STAGES_ALL": "yes" if order.stages_all else "no",
        "export LIMIT_S": str(freeze_max_s(is_frequent=order.is_frequent)),
        "export STAGING_MS": str(round(1000 * staging_max_s(is_frequent=order.is_frequent))),
        "export IS_LAST": "yes" if order.is_last else "no",
    }
    assignments = "".join(f"{name}={shlex.quote(value)}\n" for name, value in variables.items())
    return f"{assignments}set -- {shlex.join((order.action, str(order.attempt), *order.volumes))}\n"


def _long_freeze(lines: list[str]) -> LongFreeze | None:
    """Read the estimates of a freeze. None if any backup could afford it."""
    estimates = [found for line in lines if (found := _ESTIMATE.fullmatch(line))]
    seconds = sum(int(found["ms"]) for found in estimates) / 1000
    if seconds <= staging_max_s(is_frequent=True):
        return None
    longest = max(estimates, key=lambda found: int(found["ms"]))
    return LongFreeze(
        seconds,
        longest["volume"],
        file=shortened(longest["file"], 200),
        size_bytes=int(longest["size"]) * 1024,
        file_count=int(longest["files"]),
        copied_bytes=int(longest["copied"]) * 1024,
        folder_count=int(longest["folders"]),
        copied_count=int(longest["copies"]),
    )


def _report(line: str) -> FreezeReport:
    """Read the last line of an action. If that is no report, the action has broken off, and the line is its error."""
    if (found := _REPORT.fullmatch(line)) is None:
        return FreezeReport(FreezeState.DISTURBED, shortened(line, 600) or "its script was killed")
    state = FreezeState(found[1])
    frozen_s = int(found[2]) / 1000
    if state is not FreezeState.DONE:
        return FreezeReport(state, shortened(found[3], 600), frozen_s=frozen_s)
    names = [word for word in found[3].split() if "=" not in word]
    staged = tuple(name for name in names if not name.startswith("+"))
    busy = tuple(name.removeprefix("+") for name in names if name.startswith("+"))
    changed_bytes = {volume: int(size) for volume, size in _CHANGES.findall(found[3])}
    return FreezeReport(state, staged=staged, frozen_s=frozen_s, changed_bytes=changed_bytes, busy=busy)
