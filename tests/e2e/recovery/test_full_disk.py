"""The disk of the state directory fills up while a container dies."""

import socket
import subprocess
from contextlib import suppress

import pytest

from tests.e2e.proxied import ProxiedSkep, workload
from tests.e2e.waiting import eventually
from tests.engines.host import host_engine
from tests.engines.receivers import webhook

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def readiness(skep: ProxiedSkep) -> str:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(skep.socket))
        connection.sendall(b"GET /readyz HTTP/1.0\r\n\r\n")
        return connection.makefile().read().partition("\n\n")[2]


def test_a_full_disk_is_reported_and_healing_continues_after_it() -> None:
    with host_engine() as engine, webhook() as hook, webhook() as alive:
        state = engine.folder / "state"  # the engine unmounts it when it ends
        state.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8m,mode=700", "tmpfs", state], check=True)
        skep = ProxiedSkep(engine, "10.32.0", state=state, clusters={"prod": [engine.endpoint]})
        receivers = f'[notify.hook]\nurl = "{hook.url}"\nwait_s = 40\n[notify.alive]\nheartbeat = "{alive.url}"\n'
        (state / "skep.toml").write_text(receivers)
        skep.start()
        try:
            skep.run("image", "example")
            skep.apply(workload("web", "prod", 2))
            with suppress(OSError):
                (state / "filler").write_bytes(bytes(8 * 2**20))
            engine.docker("kill", engine.docker("ps", "-q").split()[0])
            eventually(lambda: skep.workload("web")["ready"], 1)
            eventually(lambda: "disk is full" in readiness(skep), True)
            assert "disk is full" in skep.run("status", "-o", "wide")
            errors = [line for line in skep.log.read_text().splitlines() if "the store cannot be written" in line]
            assert "error" in errors[0].partition("the store")[0].lower()
            beats = len(alive.requests)
            eventually(lambda: bool(hook.requests), True)  # over a minute after the first failure
            told = {problem["kind"]: problem for problem in hook.accepted()[0]["problems"]}
            assert (told.keys(), told["server"]["reason"]) == ({"server", "workload"}, "StoreNotWritable")
            assert all("disk is full" in problem["error"] for problem in told.values())
            assert len(alive.requests) == beats > 0
            (state / "filler").unlink()
            eventually(lambda: len(alive.requests) > beats, True)
            eventually(lambda: (readiness(skep), skep.workload("web")["ready"]), ("ready\n", 2))
        finally:
            skep.stop()
