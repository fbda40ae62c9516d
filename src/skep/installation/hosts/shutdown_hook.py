"""The scripts that examine, install and remove a host's shutdown hook, and the reader of their output.

In a clean stop, Docker deletes the containers of all tasks by their names. The hook runs before that, and renames the
containers in which the leader has found data. `controller/unsaved/shutdown_lists.py` keeps their list on the host.
"""

import shlex
from collections.abc import Mapping

from skep.system.ssh.host_control import HOOK_FILE, SHUTDOWN_LIST

LIMIT_S = 20
"""The longest time for which the hook delays Docker's stop."""

_DROP_INS = "/etc/systemd/system/docker.service.d"
_DROP_IN = f"{_DROP_INS}/skep.conf"

_DROP_IN_TEXT = f"""\
# Written by `skep install`.
[Service]
ExecStartPre=-/bin/sh -c 'ls /sys/class/net | grep -x vx-......-..... | xargs -rn1 ip link delete'
ExecStop=-/usr/bin/timeout --kill-after=2 {LIMIT_S} /bin/sh {HOOK_FILE}"""
"""Docker moves an overlay network's interface to the host before it deletes it, and may exit in between.

No container could then join that network on the host until a reboot. So the drop-in deletes those before each start.
"""

HOOK = rf"""# Written by `skep install`. Renames the containers with data outside volumes, so that Docker keeps them.
# After a crash of Docker, a request to its socket would wait for its next start.
[ -n "${{MAINPID-}}" ] && [ -s {SHUTDOWN_LIST} ] || exit 0
export DOCKER_HOST=unix:///var/run/docker.sock
keep() {{
    networks=$(docker container inspect --format '{{{{range $name, $_ := .NetworkSettings.Networks}}}}{{{{$name}}}}
{{{{end}}}}' "$1") || return
    for network in $networks; do docker network disconnect "$network" "$1"; done
    docker container rename "$1" "$2" && echo "skep keeps container $2"
}}
while read -r id name; do keep "$id" "$name" </dev/null & done <{SHUTDOWN_LIST}
wait"""
"""Docker refuses to rename a running container that is on an overlay network.

The hook must stop no container. Swarm would see exit code 0, and take a server or a migration for completed.
"""

EXAMINE = f"""
tell hook_script cat {HOOK_FILE}
tell hook_drop_in cat {_DROP_IN}
"""
"""Continues `scripts.EXAMINE`."""

INSTALL = rf"""
install -d -m 755 $top {_DROP_INS}
printf '%s\n' {shlex.quote(_DROP_IN_TEXT)} | put {_DROP_IN} 644
systemctl daemon-reload
printf '%s\n' {shlex.quote(HOOK)} | put {HOOK_FILE} 644
"""
"""The script comes last, so that a host with both files has loaded the drop-in."""

REMOVE = f"""
rm -f {HOOK_FILE} {SHUTDOWN_LIST}
if [ -e {_DROP_IN} ]; then
    rm {_DROP_IN}
    rmdir {_DROP_INS} 2>/dev/null || true
    systemctl daemon-reload
fi
"""


def has_shutdown_hook(root: Mapping[str, str]) -> bool:
    """Whether the facts of `EXAMINE` show this release's hook."""
    return root["hook_script"] == HOOK and root["hook_drop_in"] == _DROP_IN_TEXT
