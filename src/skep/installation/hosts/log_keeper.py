"""The scripts that examine, install and remove the keeper of a host's logs, and the reader of their output."""

import hashlib
import json
import shlex
from collections.abc import Mapping
from contextlib import suppress

from skep.model.logs.kept_logs import LogKeeper
from skep.system.kept_logs.programs import KEEPER_FILE, SETTINGS_FILE, program_text

_UNIT = "skep-logs.service"
_UNIT_FILE = f"/etc/systemd/system/{_UNIT}"

_UNIT_TEXT = f"""\
# Written by `skep install`.
[Unit]
Description=skep's keeper of the containers' logs
Before=docker.service
StartLimitIntervalSec=0

[Service]
ExecStart=/usr/bin/python3 -IS {KEEPER_FILE} {SETTINGS_FILE}
Restart=always
RestartSec=2

[Install]
WantedBy=multi-user.target"""
"""In a shutdown, it stops after Docker. Neither needs the other, so a start or stop of it restarts no container."""

_KEPT_ROOT = rf"""
kept_root() {{ sed -n 's/.*"root": "\([^"]*\)".*/\1/p' {SETTINGS_FILE} 2>/dev/null; }}
"""
_DOCKER_ROOT = """
docker_root() { ! has_docker || timeout 30 docker info --format '{{.DockerRootDir}}' 2>/dev/null | grep ^/; }
"""

EXAMINE = rf"""{_DOCKER_ROOT}
if [ -e {SETTINGS_FILE} ] || [ -e {_UNIT_FILE} ] || [ -e {KEEPER_FILE} ]; then
    tell keeper_state systemctl show {_UNIT} --property ActiveState,UnitFileState
    tell keeper_settings cat {SETTINGS_FILE}
    tell keeper_unit cat {_UNIT_FILE}
    tell keeper_program sha256sum {KEEPER_FILE}
    tell keeper_root docker_root
fi
"""
"""Continues `scripts.EXAMINE`."""

INSTALL = rf"""{_DOCKER_ROOT}{_KEPT_ROOT}
root=$(docker_root || true)
[ -n "$root" ] || root=$(kept_root || true)
[ -n "$root" ] || root=$(sed -n 's/.*"data-root" *: *"\([^"]*\)".*/\1/p' /etc/docker/daemon.json 2>/dev/null || true)
install -d -m 755 $top
printf %s "$program" | put {KEEPER_FILE} 644
$python -IS -c 'import json, sys; print(json.dumps({{"root": sys.argv[1], "days": int(sys.argv[2])}}))' \
    "${{root:-/var/lib/docker}}" "$days" >$run/keeper.json
put {SETTINGS_FILE} 644 <$run/keeper.json
printf '%s\n' {shlex.quote(_UNIT_TEXT)} | put {_UNIT_FILE} 644
systemctl daemon-reload
systemctl --quiet enable {_UNIT}
sync -d /etc/systemd/system /etc/systemd/system/*.wants
systemctl stop {_UNIT}
rm -f /run/skep-logs.alive
systemctl start {_UNIT}
[ -d "${{root:-/var/lib/docker}}/containers" ] || exit 0
for _ in $(seq 300); do [ ! -e /run/skep-logs.alive ] || exit 0; sleep 0.1; done
fail "it has not begun within 30 s: $(journalctl --quiet --no-pager --output cat --lines 1 --unit {_UNIT})"
"""
"""Installs `$program` for `$days`, and waits for its first scan. Before Docker is installed, it has nothing to scan."""

REMOVE = rf"""{_KEPT_ROOT}
if [ -e {_UNIT_FILE} ]; then
    systemctl --quiet disable --now {_UNIT}
    systemctl reset-failed {_UNIT} 2>/dev/null || true
    rm -f {_UNIT_FILE}
    systemctl daemon-reload
fi
root=$(kept_root || true)
[ -z "$root" ] || rm -rf "$root/skep-logs"
rm -f {KEEPER_FILE} {SETTINGS_FILE} /run/skep-logs.alive
"""
"""Removes the keeper, and the kept files, which nothing would delete later."""


def log_keeper(root: Mapping[str, str]) -> LogKeeper | None:
    """Read the host's keeper from the facts of `EXAMINE`. None if it has no trace of one."""
    if not any(root[name] for name in ("keeper_state", "keeper_settings", "keeper_unit", "keeper_program")):
        return None
    with suppress(ValueError, LookupError, TypeError):
        settings = json.loads(root["keeper_settings"])
        is_running = {"ActiveState=active", "UnitFileState=enabled"} <= set(root["keeper_state"].split())
        digest = hashlib.sha256(program_text("keeper").encode()).hexdigest()
        is_unedited = root["keeper_program"].startswith(digest) and root["keeper_unit"] == _UNIT_TEXT
        has_root = root["keeper_root"] in ("", settings["root"])
        return LogKeeper(int(settings["days"]), is_running and is_unedited and has_root)
    return LogKeeper(0, is_current=False)
