"""`skep install` is killed during the upload, the store's move and an upgrade. The next one finishes its work."""

import json
import shlex
from pathlib import Path

import pytest

from tests.e2e.laptop import COMMAND_S, Laptop
from tests.e2e.waiting import eventually
from tests.engines.ssh_hosts import SshHost
from tests.installation.builds import second_build

pytestmark = [pytest.mark.docker, pytest.mark.timeout(1800)]

STACK = "services: {web: {image: 'skep/web:1', deploy: {endpoint_mode: dnsrr, mode: global}}}\n"

# Each of these files holds a step at its worst moment, so the kill needs no luck.
HOLD = "touch /run/held; while [ -e /run/held ]; do sleep 0.2; done"
IN_THE_UPLOAD = f"""#!/bin/sh
case $(readlink /proc/$$/fd/1) in /opt/skep/upload-*) head -c 1000000; {HOLD} ;; esac
exec /bin/cat "$@"
"""
WHILE_BOTH_STORES_ARE_CLOSED = f"""
import os, sys
if "skep.server.store_move" in sys.orig_argv:
    from skep.controller.leadership.term import TermStore
    TermStore.delete = lambda *_: os.system({HOLD!r})
"""
WHILE_THE_SERVER_IS_STOPPED = f"""#!/bin/sh
[ "$1" != start ] || {{ {HOLD}; }}
exec /bin/systemctl "$@"
"""


def kill_install(laptop: Laptop, host: SshHost, file: str, content: str, **variables: str) -> None:
    """The step on the host stays held."""
    host.run(f"printf %s {shlex.quote(content)} >{file}; chmod 755 {file}")
    with laptop.start("skep", "install", "--yes", **variables) as install:
        try:
            eventually(lambda: is_held(host) or install.poll() is not None, True, within_s=COMMAND_S, poll_s=1)
        finally:
            install.kill()
            print(*install.communicate())
    assert is_held(host)
    host.run(f"rm {file}")


def is_held(host: SshHost) -> bool:
    return host.call("test -e /run/held").returncode == 0


def on_all(laptop: Laptop, script: str) -> list[str]:
    return [host.run(script) for host in laptop.hosts]


def test_an_install_continues_after_kills(laptop: Laptop, tmp_path: Path) -> None:
    first, _, _ = laptop.boot(3)
    laptop.init()
    laptop.write("stacks/shop/compose.yaml", STACK)

    kill_install(laptop, first, "/usr/local/bin/cat", IN_THE_UPLOAD)
    assert first.run("stat -c %s /opt/skep/upload-*; ls /opt/skep/builds; rm /run/held") == "1000000"

    kill_install(laptop, first, "/etc/python3.13/sitecustomize.py", WHILE_BOTH_STORES_ARE_CLOSED)
    swarms, killed_s = on_all(laptop, "docker info --format {{.Swarm.Cluster.ID}}"), int(first.run("date +%s"))
    first.stop()
    first.start()
    laptop.install()
    assert on_all(laptop, "docker info --format {{.Swarm.Cluster.ID}}") == swarms
    (revision,) = json.loads(laptop.skep("group", "history", "prod", "-o", "json"))
    assert revision["whenSeconds"] < killed_s

    kill_an_upgrade(laptop, PYTHONPATH=str(second_build(tmp_path)))
    assert on_all(laptop, "ls /opt/skep/builds | wc -l; find /opt/skep -maxdepth 1 -name 'upload-*'") == ["1"] * 3


def kill_an_upgrade(laptop: Laptop, **variables: str) -> None:
    before = json.loads(laptop.skep("leader", "-o", "json"))
    containers = on_all(laptop, "docker ps -q --filter name=shop_web")
    follower = [host for host in laptop.hosts if host.name != before[0]["leader"]][-1]

    kill_install(laptop, follower, "/usr/local/bin/systemctl", WHILE_THE_SERVER_IS_STOPPED, **variables)
    assert follower.run("systemctl show skep --value --property MainPID; rm /run/held") == "0"
    eventually(lambda: follower.call("systemctl is-active skep").returncode, 0)
    laptop.install(**variables)

    after = json.loads(laptop.skep("leader", "-o", "json"))
    assert [view["build"] != before[0]["build"] for view in after] == [True] * 3
    assert all(containers) and on_all(laptop, "docker ps -q --filter name=shop_web") == containers
    assert "No changes" in laptop.install(**variables)
