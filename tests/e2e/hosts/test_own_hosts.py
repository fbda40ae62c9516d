"""Plain hosts with a real sshd become a Swarm, change, fail and are taken over (docs/hosts.md)."""

import json
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.e2e.failover_servers import Route, leader_of, others, running_servers
from tests.e2e.releases.test_rollout import traffic
from tests.e2e.skep import Skep
from tests.e2e.waiting import eventually, phase
from tests.engines.host_systems import WITH_DOCKER
from tests.engines.ssh_hosts import SshHost, SshHosts

pytestmark = pytest.mark.docker

EXAMPLES = Path(__file__).parents[3] / "examples"
WEB = "Name: web\nImage: skep/web:1\nCount: 4\nPorts: [{Target: 8080, Mode: host}]\n"


def groups(managers: list[SshHost], workers: list[SshHost], labels: str = "{}") -> str:
    def group(role: str, hosts: list[SshHost]) -> str:
        return (
            f"ID: {role}s\nProperties:\n  Allocation: {{LogicalIDs: [{', '.join(one.address for one in hosts)}]}}\n"
            "  Instance: {Plugin: instance-ssh, Properties: {User: admin}}\n"
            f"  Flavor: {{Plugin: flavor-swarm, Properties: {{Type: {role}, NodeLabels: {labels}}}}}\n"
        )

    return "---\n".join(group(role, hosts) for role, hosts in (("manager", managers), ("worker", workers)) if hosts)


def nodes(manager: SshHost) -> list[str]:
    """`host1 Ready manager` for each node, as Docker lists them."""
    told = manager.call("docker node ls --format '{{.Hostname}} {{.Status}} {{if .ManagerStatus}}manager{{end}}'")
    return sorted(line.strip() for line in told.stdout.splitlines())


def ready(managers: list[SshHost], workers: list[SshHost]) -> list[str]:
    return sorted([*(f"{one.name} Ready manager" for one in managers), *(f"{one.name} Ready" for one in workers)])


def containers(hosts: list[SshHost]) -> set[str]:
    """Each running container with the time of its start."""
    script = "docker ps -q | xargs -r docker inspect --format '{{.Id}} {{.State.StartedAt}}'"
    return {line for host in hosts for line in host.run(script).splitlines()}


def needs_you(skep: Skep) -> dict[str, str]:
    problems = skep.read("status")["problems"]
    return {one["reason"]: one["error"] for one in problems if one["attention"] == "needs-you"}


def test_five_hosts_without_docker_run_a_stack_after_one_apply(
    ssh_hosts: SshHosts, ssh_skep: Skep, tmp_path: Path
) -> None:
    skep, hosts, file = ssh_skep, ssh_hosts.create(5), tmp_path / "machines.yaml"
    file.write_text((EXAMPLES / "own-machines.yaml").read_text().replace("10.0.0.", f"{ssh_hosts.subnet}."))
    files = ("-f", str(file), "-f", str(EXAMPLES / "shop" / "compose.yaml"))
    with phase("five hosts without Docker to a running stack"):
        skep.run("apply", *files, "--wait", "--timeout", "340s")
    assert nodes(hosts[0]) == ready(hosts[:3], hosts[3:])
    assert hosts[0].docker("node", "inspect", "host2", "--format", "{{.Spec.Labels.zone}}") == "a"
    running = containers(hosts)
    assert len(running) == 3

    rotation = "docker ps -q | xargs -r docker inspect --format '{{json .HostConfig.LogConfig.Config}}'"
    assert {line for host in hosts for line in host.run(rotation).splitlines()} == {'{"max-file":"3","max-size":"10m"}'}
    assert 'Package-Blacklist:: "docker\\.io$";' in hosts[4].run("apt-config dump")
    assert hosts[4].run("apt-mark showhold") == ""
    assert "SWMTKN" not in skep.log.read_text() + skep.run("events")
    assert "Welcome to the shop" in skep.run("exec", "shop_visitor", "--", "wget", "-qO-", "http://web:8080/")
    eventually(lambda: "Welcome to the shop" in skep.run("workload", "logs", "shop_visitor"), True)

    assert skep.call("plan", *files).returncode == 0
    assert "unchanged" in skep.run("apply", *files, "--wait")
    skep.stop()
    assert "not its 3 hosts" in skep.run("down")
    assert (nodes(hosts[0]), containers(hosts)) == (ready(hosts[:3], hosts[3:]), running)


def test_a_plan_reports_the_faults_of_all_hosts(ssh_hosts: SshHosts, ssh_skep: Skep) -> None:
    unknown, changed, guest, alpine = ssh_hosts.create(4)
    unknown.distrust()
    changed.change_host_key()
    alpine.run("echo 'ID=alpine\nPRETTY_NAME=Alpine' >/etc/os-release; hostname host3")
    elsewhere = f"{ssh_hosts.subnet}.99"
    names = json.dumps({guest.address: f"guest@{guest.address}", elsewhere: alpine.address})
    text = groups([unknown, changed, guest, alpine], []).replace(f"{alpine.address}]", f"{elsewhere}]")
    done = ssh_skep.call("plan", "-f", "-", text=text.replace("{User: admin}", f"{{User: admin, Hosts: {names}}}"))
    assert done.returncode == 255
    for host in (unknown, changed):
        assert host.run("ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub").split()[1] in done.stderr
    for fault in ("cannot become root", "this is Alpine", f"it has {alpine.address}", "has the host name host3"):
        assert fault in done.stderr
    assert ssh_skep.views() == []


@pytest.mark.slow
def test_hosts_are_added_promoted_and_removed_under_requests(ssh_hosts: SshHosts, ssh_skep: Skep) -> None:
    skep, hosts = ssh_skep, ssh_hosts.create(5, WITH_DOCKER)
    a, b, c, d, e = hosts
    for host in hosts:
        (folder := skep.state / "hosts" / host.name).mkdir(parents=True)
        pid = ssh_hosts.engine.docker("inspect", "--format={{.State.Pid}}", host.container)
        (folder / "e.sock").symlink_to(f"/proc/{pid}/root/run/docker.sock")
    skep.apply(f"{groups([a], [b, c, d])}---\n{WEB}")
    d.run("docker run --rm -v data:/data --entrypoint sh skep/web:1 -c 'echo kept >/data/file'")
    with traffic(skep, "web", "hosts") as client:
        running = containers(hosts)
        skep.apply(groups([a, b, c], [d, e], "{zone: b}"))
        assert (nodes(a), containers(hosts)) == (ready([a, b, c], [d, e]), running)
        skep.apply(groups([e, b, c], [a], "{zone: b}"))
        assert nodes(b) == ready([e, b, c], [a])
    assert client["lost"] == 0 < client["sent"]
    assert d.docker("info", "--format", "{{.Swarm.LocalNodeState}}") == "inactive"
    assert d.run("docker run --rm --pull never -v data:/data --entrypoint cat skep/web:1 /data/file") == "kept"

    skep.run("group", "destroy", "managers", "--dissolve", "--cascade", "--wait")
    assert {host.docker("info", "--format", "{{.Swarm.LocalNodeState}}") for host in hosts} == {"inactive"}


@pytest.mark.slow
def test_hosts_that_are_off_rebuilt_or_have_a_new_key(ssh_hosts: SshHosts, ssh_skep: Skep) -> None:
    skep, (a, b, c, d) = ssh_skep, ssh_hosts.create(4, WITH_DOCKER)
    skep.apply(groups([a, b, c], [d]))
    swarm = a.docker("info", "--format", "{{.Swarm.Cluster.ID}}")

    d.stop()
    eventually(lambda: list(needs_you(skep)), ["HostDown"])
    assert f"Warning: {d.address}" in skep.run("apply", "-f", "-", text=groups([a, b, c], [d]))
    skep.run("group", "destroy", "workers", "--wait")
    assert nodes(a) == ready([a, b, c], [])

    a.rebuild(new_host_key=True)
    eventually(lambda: "SHA256:" in needs_you(skep).get("HostDown", ""), True)
    assert a.call("command -v docker").returncode != 0
    a.trust()
    eventually(lambda: nodes(a), ready([a, b, c], []))
    assert a.docker("info", "--format", "{{.Swarm.Cluster.ID}}") == swarm
    skep.await_converged()

    c.change_host_key()
    eventually(lambda: "SHA256:" in needs_you(skep).get("LoginFailed", ""), True)
    c.trust()
    eventually(lambda: needs_you(skep), {})


@pytest.mark.slow
def test_a_server_that_is_killed_during_the_set_up_finishes_it(ssh_hosts: SshHosts, ssh_skep: Skep) -> None:
    skep, hosts = ssh_skep, ssh_hosts.create(4)
    skep.changes(groups(hosts[:3], hosts[3:]))
    moments = (
        lambda: hosts[0].call("test -e /var/lib/skep-host/installing").returncode == 0,
        lambda: hosts[1].call("command -v dockerd").returncode == 0,
        lambda: any(nodes(host) for host in hosts[:3]),
    )
    for has_come in moments:
        eventually(has_come, True)
        skep.kill()
        skep.start()
    skep.await_converged()
    assert [nodes(host) for host in hosts[:3]] == [ready(hosts[:3], hosts[3:])] * 3


@pytest.mark.slow
def test_slow_logins_make_no_host_flap(ssh_hosts: SshHosts, ssh_skep: Skep) -> None:
    skep, hosts = ssh_skep, ssh_hosts.create(3, WITH_DOCKER)
    for host in hosts:
        host.slow_logins(10)
    skep.apply(groups(hosts, []))
    seen = max(event["seq"] for event in skep.read("events"))
    for host in hosts:
        host.drop_connections()
    skep.apply(groups(hosts, [], "{zone: b}"))
    assert [one for one in skep.read("events") if one["seq"] > seen and one["reason"] == "NeedsYou"] == []
    assert nodes(hosts[0]) == ready(hosts, [])


def test_a_swarm_made_by_hand_is_taken_over_and_given_back(ssh_hosts: SshHosts) -> None:
    manager, worker = hosts = ssh_hosts.create(2, WITH_DOCKER)
    manager.docker("swarm", "init", "--advertise-addr", manager.address)
    worker.docker("swarm", "join", "--token", manager.docker("swarm", "join-token", "-q", "worker"), manager.address)
    manager.docker("node", "update", "--label-add", "disk=ssd", worker.name)
    skep = Skep(ssh_hosts.engine, "10.30.0", enter=ssh_hosts.enter)
    (skep.state / "skep.toml").write_text(f'[clusters.prod]\nendpoints = ["ssh://root@{manager.address}"]\n')
    try:
        skep.start()
        skep.apply(WEB)
        running = containers(hosts)
        exported = skep.run("cluster", "export", "prod")
        assert "add --adopt" in skep.call("apply", "-f", "-", text=exported).stderr
        told = skep.run("apply", "-f", "-", "--adopt", "--wait", text=exported)
        assert told.endswith("Total: 2 created; 2 nodes adopted, 0 restart\n")
        skep.apply(exported.replace("Type: worker", "Type: worker, NodeLabels: {zone: a}"))
        labels = json.loads(manager.docker("node", "inspect", worker.name, "--format", "{{json .Spec.Labels}}"))
        assert labels.pop("skep.spec_time")
        assert labels == {"disk": "ssd", "zone": "a", "skep.labels": "zone"}
        assert skep.run("exec", f"web.{worker.name}", "--", "echo", "there") == "there\n"
        for group in ("prod-workers", "prod-managers"):
            skep.run("group", "free", group)
        skep.stop()
        skep.start()
        skep.await_converged()
        assert (nodes(manager), containers(hosts)) == (ready([manager], [worker]), running)
    finally:
        skep.remove()


@pytest.mark.slow
def test_another_server_continues_a_group_of_hosts(ssh_hosts: SshHosts, tmp_path: Path) -> None:
    (manager,), (first, second) = ssh_hosts.create(1, WITH_DOCKER), ssh_hosts.create(2)
    manager.docker("swarm", "init", "--advertise-addr", manager.address)
    (key := tmp_path / "store.key").touch(mode=0o600)
    key.write_bytes(bytes(range(32)))
    route = Route({"SKEP_STORE": "swarm://prod", "SKEP_STORE_KEY": str(key)}, ExitStack)
    clusters = {"prod": [f"ssh://root@{manager.address}"]}
    with running_servers(ssh_hosts.engine, [route, route], clusters, enter=ssh_hosts.enter) as servers:
        leader = leader_of(servers)
        (follower,) = others(servers, leader)
        follower.run("apply", "-f", "-", "--adopt", "--wait", text=follower.run("cluster", "export", "prod"))
        workers = groups([], [first, second])
        follower.changes(workers)
        eventually(lambda: first.call("test -e /var/lib/skep-host/lock").returncode, 0)
        leader.kill()
        leader_of([follower]).await_converged()
        assert nodes(manager) == ready([manager], [first, second])
        follower.apply(groups([], [second]))
        assert nodes(manager) == ready([manager], [second])
