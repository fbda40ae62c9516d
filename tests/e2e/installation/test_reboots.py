"""A plain reboot, on both image stores: data outside volumes stays, and no interrupted task counts as completed."""

import json
import os
import re
import signal
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from skep.model.restic.restic import HELPER_IMAGE
from skep.model.suggest import NO_HEARTBEAT
from skep.system.ssh.host_control import HOOK_FILE, SHUTDOWN_LIST
from tests.e2e.installation.test_unsaved_data import APP, PORTS, Notes, build_app
from tests.e2e.laptop import laptop
from tests.e2e.waiting import eventually
from tests.engines import restic
from tests.engines.host import NAME_SERVER, HostEngine
from tests.engines.image_stores import CHOOSE_CONTAINERD, has_containerd_store
from tests.engines.receivers import webhook
from tests.engines.ssh_hosts import SshHost

pytestmark = [pytest.mark.docker, pytest.mark.slow]

MIGRATION = (
    "trap 'exit 0' TERM; echo began >>/log/runs; until [ -e /log/go ]; do sleep 0.2; done; echo ended >>/log/runs"
)
"""Like many programs, it exits with code 0 if it is stopped."""

IDLE = {"image": APP, "command": ["sleep", "9999"], "init": True}
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
DOCKER_PID = "systemctl show docker --value --property MainPID"


def placed(notes: Notes, **deploy: object) -> dict[str, object]:
    return {"endpoint_mode": "dnsrr", "placement": {"constraints": [f"node.hostname=={notes.host.name}"]}, **deploy}


def write_stack(notes: Notes) -> None:
    """`web` and `worker` have data. `web` exits with code 0 if it is stopped, and Swarm restarts it only on failure."""
    worker = {"image": APP, "command": ["python3", "notes.py"], "environment": {"DATABASE": "/app/db.sqlite3"}}
    web = {
        **worker,
        "ports": [{"target": 8000, "published": PORTS[notes.name], "mode": "host"}],
        "healthcheck": {"test": "wget -qO- 127.0.0.1:8000/sqlite", "interval": "3s", "start_period": "3m"},
        "configs": ["settings"],
        "networks": ["default", "back"],
        "deploy": placed(notes, restart_policy={"condition": "on-failure"}),
    }
    services = {"web": web, "worker": {**worker, "deploy": placed(notes)}, "idle": {**IDLE, "deploy": placed(notes)}}
    stack = {"services": services, "volumes": {}, "networks": {"back": {}}, "configs": {"settings": {"content": "1"}}}
    notes.laptop.write(f"stacks/{notes.name}/compose.yaml", json.dumps(stack))


def begin_migration(notes: Notes) -> str:
    """Deploy a stack up to the middle of its migration, and return its name."""
    name = f"{notes.name}-schema"
    app = {**IDLE, "user": "0", "volumes": ["log:/log"], "x-skep": {"release": ["sh", "-c", MIGRATION]}}
    stack = {"services": {"app": {**app, "deploy": placed(notes)}}, "volumes": {"log": {}}}
    notes.laptop.write(f"stacks/{name}/compose.yaml", json.dumps(stack))
    with notes.laptop.start("skep", "deploy", name, "--yes") as deploy:
        try:
            eventually(lambda: notes.host.call(f"cat {log_of(name)}/runs").stdout, "began\n")
        finally:
            os.killpg(deploy.pid, signal.SIGKILL)
            print(*deploy.communicate())
    return name


def log_of(stack: str) -> str:
    return f"/var/lib/docker/volumes/{stack}_log/_data"


def listed(host: SshHost) -> set[str]:
    """The short IDs of the containers that the host's hook would keep."""
    return {line[:12] for line in host.call(f"cat {SHUTDOWN_LIST}").stdout.splitlines()}


def kept(host: SshHost) -> set[str]:
    return {*host.call("docker ps --all --quiet --filter=name=skep-kept").stdout.split()}


@pytest.fixture(scope="module")
def stacks(host_engine: HostEngine, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Notes]]:
    """The first host has the only manager."""
    with laptop(host_engine) as computer, ExitStack() as later:
        classic, containerd = computer.boot(2)
        containerd.run(CHOOSE_CONTAINERD)
        computer.network.hub.publish(build_app(host_engine, tmp_path_factory.mktemp("profile")))
        computer.network.hub.publish(restic.build_restic(host_engine, HELPER_IMAGE))
        with host_engine.network():
            alerts = later.enter_context(webhook(NAME_SERVER))
        computer.init()
        computer.skep("secret", "set", "alerts", text=alerts.url)
        computer.write("skep.toml", '[notify.ops]\nurl_file = "secrets/alerts.age"\nupdate_s = 5\n')
        found = {name: Notes(computer, alerts, name, host) for name, host in zip(PORTS, computer.hosts, strict=True)}
        for notes in found.values():
            write_stack(notes)
        with computer.explaining_failures():
            computer.install()
        assert [has_containerd_store(host) for host in (classic, containerd)] == [False, True]
        yield found


def test_one_manager_without_a_heartbeat_is_told_so(stacks: dict[str, Notes]) -> None:
    computer = stacks["classic"].laptop
    assert NO_HEARTBEAT in " ".join(computer.screen.split())
    assert NO_HEARTBEAT in " ".join(computer.skep("status").split())


def test_an_install_adds_a_missing_hook_and_restarts_nothing(stacks: dict[str, Notes]) -> None:
    notes = stacks["containerd"]
    host = notes.host
    host.run(f"rm -rf {HOOK_FILE} {SHUTDOWN_LIST} /etc/systemd/system/docker.service.d; systemctl daemon-reload")
    before = host.run(f"{DOCKER_PID}; docker ps --quiet")
    eventually(lambda: "a plain reboot deletes it" in notes.advice("web"), True, poll_s=3)
    assert f"Host {host.address}:\n  add a hook to Docker" in notes.laptop.install()
    eventually(lambda: "reboot" in notes.advice("web"), False, poll_s=3)
    assert host.run(f"{DOCKER_PID}; docker ps --quiet") == before


@pytest.mark.parametrize("store", PORTS)
def test_a_reboot_loses_no_file_and_completes_no_task(stacks: dict[str, Notes], store: str) -> None:
    notes = stacks[store]
    computer, host = notes.laptop, notes.host
    first = {service: notes.container(service) for service in ("web", "worker")}
    eventually(lambda: listed(host), {*first.values()})
    schema = begin_migration(notes)
    boot_id = host.run(BOOT_ID)
    with notes.visitor("/sqlite") as rows, notes.visitor("/uploads") as uploads:
        host.call("reboot")
        eventually(lambda: host.call(BOOT_ID).stdout.strip() in ("", boot_id), False)
    with computer.explaining_failures():
        eventually(lambda: kept(host), {*first.values()})
        eventually(lambda: "(healthy)" in host.call(f"docker ps --filter=name=^{store}_web").stdout, True)
        eventually(lambda: f"{store}_web" in notes.alerted("ContainerKept"), True)
        assert not notes.alerted("FilesLost")

        eventually(lambda: "failed" in computer.skep("stack", "describe", schema, exits=None).lower(), True, poll_s=3)
        assert f"{schema}_app" not in computer.hosts[0].docker("service", "ls", "--format={{.Name}}").split()
        host.run(f"touch {log_of(schema)}/go")
        computer.skep("stack", "retry", schema, "--wait")
        assert host.run(f"cat {log_of(schema)}/runs").split() == ["began", "began", "ended"]

        # The uploads came just before the reboot, so only the kept container has any.
        eventually(lambda: len({*re.findall(r"`[\w-]+:/[^`]+`", notes.advice("web"))}), 2, poll_s=3)
        notes.add_mounts("web", notes.advice("web"))
        notes.deploy("--fill", f"{store}_web-database={first['web']}")
    assert (notes.rows("/sqlite") >= set(rows), notes.rows("/uploads") >= set(uploads)) == (True, True)
    eventually(lambda: kept(host), {first["worker"]})


def test_a_restart_of_docker_runs_the_hook_and_a_crash_does_not(stacks: dict[str, Notes]) -> None:
    notes = stacks["containerd"]
    host = notes.host

    def await_worker(*, but: str = "") -> str:
        with notes.laptop.explaining_failures():
            eventually(lambda: notes.container("worker") not in ("", but), True)
        worker = notes.container("worker")
        eventually(lambda: worker in listed(host), True)
        return worker

    restarted = await_worker()
    host.run("systemctl restart docker")
    assert restarted in kept(host)
    crashed = await_worker(but=restarted)
    host.run("systemctl kill --kill-whom=main --signal=KILL docker")
    eventually(
        lambda: host.call("docker ps --quiet --filter=name=containerd_worker").stdout.strip() in ("", crashed), False
    )
    journal = host.run("journalctl --boot --unit=docker --output=cat")
    assert [line[-12:] for line in journal.splitlines() if line.startswith("skep keeps container")] == [restarted]


def test_an_interface_that_docker_has_left_behind_keeps_no_service_down(stacks: dict[str, Notes]) -> None:
    """Docker leaves one if it exits while it takes a network down. The test does not leave that to chance."""
    notes = stacks["containerd"]
    host = notes.host
    [network] = json.loads(stacks["classic"].host.docker("network", "inspect", "containerd_default"))
    number = int(network["Options"]["com.docker.network.driver.overlay.vxlanid_list"])
    host.run("systemctl stop docker.socket docker")
    for vxlan_id, name in enumerate((f"vx-{number:06x}-{network['Id'][:5]}", "vx-own"), 1):
        host.run(f"test -e /sys/class/net/{name} || ip link add {name} type vxlan id {vxlan_id} dstport 4790")
    host.run("systemctl reset-failed docker; systemctl start docker")
    with notes.laptop.explaining_failures():
        eventually(lambda: bool(notes.container("worker")), True)
    assert "vx-own" in host.run("ls /sys/class/net")


def test_an_uninstall_removes_the_hook(stacks: dict[str, Notes]) -> None:
    computer = stacks["classic"].laptop
    assert "remove Docker's hook" in computer.skep("uninstall", "--yes", "--no-backup")
    for host in computer.hosts:
        assert "skep" not in host.run("systemctl cat docker; systemctl show docker --property ExecStop; ls /opt")
        assert not listed(host)
