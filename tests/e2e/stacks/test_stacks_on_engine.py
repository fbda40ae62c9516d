"""Stacks on one plain Engine. It runs in a machine, so skep has no access to its files."""

import asyncio
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from skep.docker.data_volumes import ID_LABEL
from skep.docker.node_image import build_example_image
from skep.model.stack import NAMESPACE_LABEL
from tests.e2e.proxied import IMAGE, ProxiedSkep
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines.host import HostEngine
from tests.engines.machines import open_machines, spec

pytestmark = pytest.mark.docker

PASSWORD, NEW_PASSWORD = "correct-horse-1", "battery-staple-2"

SHOP = f"""
services:
  migrate:
    image: {IMAGE}
    command: [sh, -c, "echo migrated >> /data/log"]
    volumes: [data:/data]
    networks: [back]
  db:
    image: {IMAGE}
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
    healthcheck: {{test: [CMD, ls, /www/index.html], interval: 1s}}
    volumes: [data:/data]
    networks: {{back: {{aliases: [postgres]}}}}
    secrets: [password, admin]
    deploy:
      mode: global
      restart_policy: {{condition: on-failure}}
      placement: {{constraints: [node.role == manager]}}
  web:
    image: {IMAGE}
    depends_on: {{db: {{condition: service_healthy}}}}
    command: [httpd, -f, -p, "8080", -h, /srv]
    init: true
    read_only: true
    user: "70:71"
    ports: ["127.0.0.1:8080:8080"]
    networks: {{back: null, front: {{aliases: [www]}}}}
    configs: [{{source: page, target: /srv/index.html}}]
    secrets: [{{source: password, uid: "70", gid: "71", mode: 0440}}]
networks:
  back: {{driver: overlay, internal: true, driver_opts: {{encrypted: ""}}}}
  front:
volumes:
  data: {{driver: local, labels: {{backup: daily}}}}
configs:
  page: {{content: welcome}}
secrets:
  password: {{file: password}}
  admin: {{file: admin}}
"""


@dataclass(frozen=True)
class Site:
    """A skep, the machine of its only engine, and a folder for stack files."""

    skep: ProxiedSkep
    machine: str
    folder: Path

    def on_host(self, *command: str) -> str:
        return self.skep.engine.docker("exec", self.machine, *command)

    def docker(self, *arguments: str) -> str:
        command = ["docker", "-H", self.skep.clusters["box"][0], *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=WITHIN_S).stdout.strip()

    def container(self, service: str) -> str:
        return self.docker("ps", "-q", "--filter", f"label=skep.workload=shop_{service}")

    def run(self, service: str, script: str) -> str:
        return self.docker("exec", self.container(service), "sh", "-c", script)

    def deploy(self, text: str = SHOP, password: str = PASSWORD) -> None:
        for name, content in {"stack.yml": text, "password": password, "admin": "for-db-only"}.items():
            (self.folder / name).write_text(content)
        self.skep.run("stack", "deploy", "-c", str(self.folder / "stack.yml"), "--wait", "shop")


@contextmanager
def open_site(host_engine: HostEngine, node_image: str, folder: Path, *, swarm: bool = False) -> Iterator[Site]:
    with asyncio.Runner() as runner:
        context = open_machines(host_engine, node_image)
        machines = runner.run(context.__aenter__())
        skep = ProxiedSkep(host_engine, "10.30.0")
        try:
            machine = runner.run(machines.plugin.provision(spec("box")))
            runner.run(build_example_image(machines.inner(machine)))
            skep.clusters = {"box": [machines.inner(machine).endpoint]}
            site = Site(skep, machine, folder)
            if swarm:
                site.docker("swarm", "init")
            skep.start()
            yield site
        finally:
            skep.remove()
            runner.run(context.__aexit__(None, None, None))


@pytest.fixture
def site(host_engine: HostEngine, node_image: str, tmp_path: Path) -> Iterator[Site]:
    with open_site(host_engine, node_image, tmp_path) as site:
        yield site


def test_a_stack_is_deployed_rotated_and_removed(site: Site) -> None:
    site.deploy()
    assert site.skep.run("stack", "ps", "shop", "web").splitlines()[1].split()[2] == IMAGE
    build = site.docker("inspect", "--format={{.Image}}", site.container("web")).removeprefix("sha256:")[:12]
    assert site.skep.run("stack", "services", "shop", "web").split()[-2] == build
    for name in ("db", "postgres", "shop_db", "tasks.db"):
        assert site.run("web", f"wget -qO- http://{name}:8080").startswith("hello from")
    assert site.run("web", "wget -qO- http://www:8080") == "welcome"
    assert site.docker("port", site.container("web")) == "8080/tcp -> 127.0.0.1:8080"
    assert site.run("web", "stat -c '%n %u:%g %a' /run/secrets/*") == "/run/secrets/password 70:71 440"
    assert site.run("web", "ls /.skep/secrets") == "shop_password"
    assert site.run("db", "stat -c '%u:%g %a' /run/secrets/password") == "0:0 444"
    assert "Read-only" in site.run("db", "touch /run/secrets/password 2>&1; true")

    volume = site.docker("volume", "inspect", "-f", "{{.Mountpoint}}", "skep.secret.shop_password")
    assert site.on_host("sh", "-c", f"cd {volume} && stat -c '%n %u %a' *") == "private 0 700"
    assert PASSWORD not in site.docker("inspect", site.container("web"), "skep.secret.shop_password")
    for file in (site.skep.log, *filter(Path.is_file, site.skep.state.rglob("*"))):
        assert PASSWORD.encode() not in file.read_bytes()

    site.deploy(password=NEW_PASSWORD)
    assert site.run("web", "cat /run/secrets/password") == NEW_PASSWORD
    assert site.on_host("busybox", "wget", "-qO-", "http://127.0.0.1:8080") == "welcome"
    assert site.run("db", "cat /data/log") == "migrated"

    site.skep.run("stack", "rm", "--wait", "shop")
    assert site.docker("volume", "ls", "--format", '{{.Name}} {{.Label "backup"}}') == "shop_data daily"
    assert site.docker("network", "ls", "-q", "--filter", "type=custom") == ""
    assert site.docker("ps", "-aq") == ""


def test_a_stop_keeps_the_data_and_a_restart_the_build(site: Site) -> None:
    site.deploy(f"""
services:
  migrate: {{image: {IMAGE}, command: [sh, -c, "echo migrated >> /data/log"], volumes: [data:/data]}}
  web:
    image: {IMAGE}
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
    volumes: [/cache, data:/data]
    networks: [back, front]
    stop_grace_period: 1s
networks: {{back: null, front: null}}
volumes: {{data: null}}
""")
    site.run("web", "echo kept > /cache/file")
    first = site.container("web")
    site.skep.run("stack", "stop", "shop", "--wait")
    assert site.docker("ps", "-q") == ""
    site.skep.run("stack", "start", "shop", "--wait")
    assert site.container("web") == first

    build = site.docker("inspect", "-f", "{{.Image}}", first)
    site.docker("commit", first, IMAGE)
    site.skep.run("workload", "restart", "shop_web", "--wait")
    assert site.container("web") != first
    assert site.docker("inspect", "-f", "{{.Image}}", site.container("web")) == build
    assert (site.run("web", "cat /cache/file"), site.run("web", "cat /data/log")) == ("kept", "migrated")


@pytest.mark.slow
def test_a_stack_survives_a_prune_and_restarts(site: Site) -> None:
    site.deploy()
    site.docker("system", "prune", "--all", "--volumes", "--force")
    site.skep.kill()
    site.skep.start()
    before = site.docker("ps", "-q")
    site.deploy()
    assert site.docker("ps", "-q") == before

    site.docker("run", "-d", IMAGE, "sleep", "1000")  # prolongs the shutdown, so that skep sees db exit with code 0
    site.skep.engine.docker("restart", "-t", "60", site.machine)
    running = ("sh", "-c", "docker ps -q | wc -l")
    eventually(lambda: site.on_host(*running), "2")
    assert site.run("web", "cat /run/secrets/password") == PASSWORD
    assert site.run("db", "cat /data/log") == "migrated"


@pytest.mark.slow
def test_a_rollback_needs_no_secret_from_the_client(site: Site) -> None:
    site.deploy()
    site.deploy(password=NEW_PASSWORD)
    site.skep.kill()
    site.skep.start()
    site.skep.run("stack", "rollback", "--wait", "shop")
    assert site.run("web", "cat /run/secrets/password") == PASSWORD


@pytest.mark.slow
def test_keys_that_a_swarm_ignores_take_effect(site: Site) -> None:
    site.deploy(f"""
services:
  tool:
    image: {IMAGE}
    network_mode: none
    devices: ["/dev/zero:/dev/sensor"]
    tmpfs: ["/run:size=1m"]
    shm_size: 8m
    security_opt: ["no-new-privileges:true"]
    secrets: [password]
  gateway: {{image: "{IMAGE}", networks: [inner, outer]}}
networks:
  inner: {{name: app}}
  outer: {{name: bridge, external: true}}
secrets:
  password: {{file: password}}
""")
    assert "eth1" in site.run("gateway", "cat /proc/net/dev")
    assert "eth0" not in site.run("tool", "cat /proc/net/dev")
    assert site.run("tool", "test -c /dev/sensor && cat /run/secrets/password") == PASSWORD
    assert "size=1024k" in site.run("tool", "grep ' /run ' /proc/mounts")
    assert "size=8192k" in site.run("tool", "grep /dev/shm /proc/mounts")
    assert site.run("tool", "grep NoNewPrivs /proc/1/status").endswith("1")


@pytest.mark.slow
def test_a_lost_state_directory_restarts_nothing(site: Site) -> None:
    site.deploy()
    before = site.docker("ps", "-aq")
    site.skep.kill()
    shutil.rmtree(site.skep.state)
    site.skep.start()
    site.deploy()
    assert site.docker("ps", "-aq") == before


@pytest.mark.slow
def test_the_volumes_of_an_interrupted_deploy_are_not_used_or_left(site: Site) -> None:
    for volume in ("skep.secret.shop_password", "skep.secret.shop_abandoned"):
        site.docker("volume", "create", "--label", f"{ID_LABEL}=1", "--label", f"{NAMESPACE_LABEL}=shop", volume)
        site.docker("create", "--name", f"{volume}.writer", "-v", f"{volume}:/volume", IMAGE)
    site.deploy()
    assert site.run("web", "cat /run/secrets/password") == PASSWORD
    site.skep.run("stack", "rm", "--wait", "shop")
    assert site.docker("volume", "ls", "-q") == "shop_data"


@pytest.mark.slow
def test_anonymous_volumes_outlive_their_containers(site: Site) -> None:
    site.docker("commit", "--change", "VOLUME /image", site.docker("create", IMAGE), "skep/db:1")
    text = "services: {db: {image: 'skep/db:1', init: true, volumes: [/written], environment: [RELEASE=%d]}}"
    site.deploy(text % 1)
    site.run("db", "echo one > /image/row; echo two > /written/row")
    site.docker("kill", crashed := site.container("db"))
    eventually(lambda: site.container("db") not in ("", crashed), True)
    site.deploy(text % 2)
    assert site.run("db", "cat /image/row /written/row") == "one\ntwo"
    listed = [line.split()[3] for line in site.skep.run("stack", "rm", "--wait", "shop").splitlines() if "anon" in line]
    assert len(listed) == 2
    assert set(listed) <= set(site.docker("volume", "ls", "-q").split())
    site.deploy(text % 3)
    assert site.run("db", "cat /image/row /written/row") == "one\ntwo"
