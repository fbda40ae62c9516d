"""The logs of two installed hosts, through releases, a reboot, a flood and a removal."""

import json
import re
from collections.abc import Iterator

import pytest

from tests.e2e.laptop import Laptop
from tests.e2e.laptop import laptop as new_laptop
from tests.e2e.waiting import eventually
from tests.engines.host import HostEngine
from tests.engines.ssh_hosts import SshHost

pytestmark = [pytest.mark.docker, pytest.mark.slow]

IMAGE = "skep/web:1"
CAP_BYTES = 2**30 // 20
FLOOD_BYTES = 8 * CAP_BYTES
KEPT = "/var/lib/docker/skep-logs"

COUNT = """
say() { n=$$(($$(wc -l </witness/lines) + 1)); echo "line $$NODE $$n" >>/witness/lines; echo "line $$NODE $$n" >&$$1; }
trap 'ends=1' TERM
while [ -z "$$ends" ]; do say $$((RANDOM % 2 + 1)); sleep 1; done
say 1
"""
"""Writes a numbered line each second, and one in its shutdown. A file of the host has them too."""

FLOOD = f"head -c {FLOOD_BYTES * 3 // 4} /dev/urandom | base64 -w 2000; echo 'the flood is over'; exec sleep 9999"
ON_WORKER = {"placement": {"constraints": ["node.role==worker"]}}


@pytest.fixture
def laptop(host_engine: HostEngine) -> Iterator[Laptop]:
    with new_laptop(host_engine, "1g") as computer:
        yield computer


def test_each_line_outlives_releases_a_reboot_a_flood_and_its_stack(laptop: Laptop) -> None:
    _, worker = laptop.boot(2)
    for host in laptop.hosts:
        host.run("touch /srv/lines")
    laptop.init()
    laptop.install()
    for version in range(11):
        _deploy(laptop, version)
    assert "the report" in laptop.skep("job", "run", "shop_report", "--wait")
    assert "a secret" in laptop.skep("run", "shop", "report", "--", "echo", "a secret")
    _reboot(laptop, worker)

    done = laptop.call("skep", "logs", "shop", "count", "--since", "14d")
    assert (done.returncode, done.stderr.count("skep: release of shop_count at ")) == (0, 10)
    assert len(laptop.skep("logs", "shop", "count").splitlines()) < len(done.stdout.splitlines())
    assert laptop.skep("logs", "shop", "count", "--grep", "line host2 3", "--no-prefix").startswith("line host2 3\n")
    report = next(run for run in _runs(laptop) if not run["program"])
    assert laptop.skep("job", "logs", "shop_report", report["name"], "--no-prefix") == "the report\n"
    assert worker.run(f"zgrep -l 'a secret' $(find {KEPT} -name '0*.json*' -type f) || true") == ""

    _check_following(laptop)
    _check_flood(laptop, worker)
    laptop.skep("stack", "rm", "shop", "--wait")
    eventually(lambda: [host.docker("ps", "-qf", "name=shop_") for host in laptop.hosts], ["", ""])
    lines = laptop.skep("logs", "shop", "count", "--since", "14d", "--no-prefix").splitlines()
    for host in laptop.hosts:
        assert [line for line in lines if host.name in line] == host.run("cat /srv/lines").splitlines()

    worker.stop()
    unread = laptop.skep("logs", "shop", "count", "--since", "1h", exits=1)
    assert re.search(r"from \S+Z on, because the kept logs of node host2 cannot be read", unread)
    assert "line host1 1\n" in unread


def test_the_keeper_comes_and_goes_without_a_restart_and_names_the_time_before_it(laptop: Laptop) -> None:
    (host,) = laptop.boot(1)
    host.run("touch /srv/lines")
    laptop.init()
    settings = (laptop.folder / "skep.toml").read_text()
    laptop.write("skep.toml", f"log_days = 0\n{settings}")
    laptop.install()
    _deploy(laptop, 0)
    assert "line host1 1\n" in laptop.skep("logs", "shop", "count", "--since", "1h")
    for version in range(1, 7):
        _deploy(laptop, version)
    missing = laptop.skep("logs", "shop", "count", "--since", "1h", exits=1)
    assert re.search(r"from \S+Z to \S+Z, because Docker has deleted the containers of that time", missing)
    _reboot(laptop, host)
    assert "Docker on node host1 has deleted a container" in laptop.skep(
        "logs", "shop", "count", "--since", "1h", exits=1
    )

    running = "docker ps -qf name=shop_; systemctl show docker skep --property InvocationID"
    before = host.run(running)
    laptop.write("skep.toml", settings)
    assert "keep the containers' logs for 14 days" in laptop.install()
    assert "did not keep logs then" in laptop.skep("logs", "shop", "count", "--since", "1h", exits=1)
    assert "line host1" in laptop.skep("logs", "shop", "count", "--since", "3s")
    assert "logs" not in laptop.install()
    host.run("echo '# an earlier version' >>/opt/skep/log-keeper.py")
    assert "update the keeper of logs" in laptop.install()
    assert host.run(running) == before

    assert "delete the kept logs" in laptop.skep("uninstall", "--yes", "--no-backup")
    assert host.run(f"ls -d {KEPT} /opt/skep /etc/systemd/system/skep* 2>/dev/null || true") == ""
    assert host.docker("ps", "-qf", "name=shop_") in before


def _deploy(laptop: Laptop, version: int, **others: object) -> None:
    count = {
        "image": IMAGE,
        "entrypoint": ["sh", "-c", COUNT],
        "environment": {"VERSION": str(version), "NODE": "{{.Node.Hostname}}"},
        "volumes": ["/srv:/witness"],
        "healthcheck": {"disable": True},
        "deploy": {"mode": "global", "update_config": {"parallelism": 0, "monitor": "1s"}},
    }
    report = {
        "image": IMAGE,
        "command": ["echo", "the report"],
        "x-skep": {"schedule": "0 0 1 7 *"},
        "deploy": {"replicas": 0, "restart_policy": {"condition": "none"}, **(ON_WORKER if laptop.hosts[1:] else {})},
    }
    stack = json.dumps({"services": {"count": count, "report": report, **others}})
    laptop.skep("stack", "deploy", "-c", "-", "shop", "--resolve-image", "never", "--wait", text=stack)


def _runs(laptop: Laptop) -> list[dict[str, str]]:
    runs: list[dict[str, str]] = json.loads(laptop.skep("job", "history", "shop_report", "-o", "json"))
    return runs


def _reboot(laptop: Laptop, host: SshHost) -> None:
    boot = "cat /proc/sys/kernel/random/boot_id"
    before = host.run(boot)
    host.call("systemctl reboot")
    eventually(
        lambda: host.call(f"docker ps -qf name=shop_count | grep -q . && {boot}").stdout.strip() in ("", before), False
    )
    laptop.skep("wait", "stack/shop")
    host.docker("container", "prune", "--force")  # Docker deletes them in most reboots


def _check_following(laptop: Laptop) -> None:
    """A follower gets the kept lines and then the new ones, also of a release, each once."""
    with laptop.start(
        "skep", "logs", "shop", "count", "--since", "1h", "-f", "--grep", "host2", "--no-prefix"
    ) as process:
        try:
            assert process.stdout
            lines = [process.stdout.readline()]
            _deploy(laptop, 11)
            count = int(laptop.hosts[1].run("wc -l </srv/lines")) + 2
            lines += [process.stdout.readline() for _ in range(count - 1)]
        finally:
            process.terminate()
        notices = process.communicate()[1]
    assert lines == [f"line host2 {number}\n" for number in range(1, count + 1)]
    assert (notices.count("skep: release of"), notices.count("\n")) == (11, 11)


def _check_flood(laptop: Laptop, worker: SshHost) -> None:
    logging = {"driver": "json-file", "options": {"max-size": "5m", "max-file": "3"}}
    flood = {"image": IMAGE, "entrypoint": ["sh", "-c", FLOOD], "healthcheck": {"disable": True}, "logging": logging}
    own_bytes = f"find {KEPT} -type f -links 1 -printf '%s\\n' 2>/dev/null | awk '{{sum += $1}} END {{print sum}}'"
    worker.run(f"(for _ in $(seq 1500); do {own_bytes}; sleep 0.2; done) >/tmp/sizes 2>&1 &")
    _deploy(laptop, 11, flood=flood | {"deploy": ON_WORKER, "stop_grace_period": "1s"})
    eventually(lambda: "the flood is over" in worker.run("docker logs -n1 $(docker ps -qf name=shop_flood)"), True)
    peak = max(map(int, worker.run("cat /tmp/sizes").split()))
    print(f"the kept files took at most {peak} bytes, with a cap of {CAP_BYTES}")
    assert CAP_BYTES / 2 < peak < CAP_BYTES + 3 * 5 * 2**20  # Docker may delete its three files between two scans
    found = laptop.skep("logs", "shop", "flood", "--since", "1h", "--grep", "is over", exits=1)
    assert "the flood is over" in found
    assert "the kept logs of node host2 have reached their cap" in found
