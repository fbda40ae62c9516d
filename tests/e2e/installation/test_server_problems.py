"""Three installed servers: the leader notices an edited and a stopped one, and `skep install` fixes both."""

import json

import pytest

from skep.model.restic.restic import HELPER_IMAGE
from tests.e2e.guides import S3
from tests.e2e.laptop import Laptop
from tests.e2e.waiting import eventually
from tests.engines import restic

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def server_problems(laptop: Laptop) -> dict[str, str]:
    problems = json.loads(laptop.call("skep", "status", "-o", "json").stdout)["problems"]
    return {problem["subject"]: problem["reason"] for problem in problems if problem["kind"] == "server"}


def processes(laptop: Laptop) -> list[str]:
    return [host.run("systemctl show --property=MainPID skep") for host in laptop.hosts]


def test_an_install_fixes_servers_and_restarts_no_other(laptop: Laptop, tmp_path) -> None:
    engine, hosts = laptop.network.engine, laptop.boot(3)
    laptop.network.hub.publish(restic.build_restic(engine, HELPER_IMAGE))
    laptop.init()
    with restic.rest_server(engine, tmp_path) as storage:
        laptop.skep("init", "--backup", S3, text="id\nkey\n")
        settings = (laptop.folder / "skep.toml").read_text()
        laptop.write("skep.toml", settings.replace(S3, f"{storage.url}/backups"))
        assert "repository offsite: created" in laptop.install()
    for host in hosts:
        assert host.run("ss -Hltn sport = 7538").split()[3::5] == [f"{host.address}:7538"]
    assert [cluster["name"] for cluster in json.loads(laptop.skep("cluster", "ls", "-o", "json"))] == ["prod"]

    leading = json.loads(hosts[0].run("/usr/local/bin/skep leader -o json"))[0]["address"]
    edited, stopped = (host for host in hosts if leading != f"{host.address}:7538")
    stopped.run("systemctl stop skep")
    eventually(lambda: server_problems(laptop), {stopped.address: "ServerMissing"})
    edited.run("echo 'history = 3' >>/opt/skep/current/settings/skep.toml && systemctl restart skep")
    eventually(lambda: server_problems(laptop), {stopped.address: "ServerMissing", edited.address: "ServerDiffers"})

    laptop.write("skep.toml", "# a comment\n", append=True)
    laptop.skep("secret", "set", "database", text="a stack's secret")
    before = processes(laptop)
    assert "repository" not in laptop.install()
    assert [host for host, old, new in zip(hosts, before, processes(laptop), strict=True) if old != new] == [
        edited,
        stopped,
    ]
    eventually(lambda: server_problems(laptop), {})
