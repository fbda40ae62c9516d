"""A node of a real Swarm is killed, and ntfy, a mailbox and a webhook hear of it.

The alerting servers have the Swarm in their settings, so for them no group replaces the node.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.e2e.failover_servers import etcd_route, leader_of, others, running_servers
from tests.e2e.machines.test_healing import await_healed
from tests.e2e.proxied import ProxiedSkep
from tests.e2e.waiting import eventually
from tests.e2e.world import World
from tests.engines.etcd import etcd_cluster
from tests.engines.receivers import TOKEN, ntfy_server, smtp_server, webhook

pytestmark = pytest.mark.docker


def settings(**urls: str) -> str:
    return "".join(f'[notify.{name}]\nurl = "{url}"\nwait_s = 2\nupdate_s = 2\n' for name, url in urls.items())


@contextmanager
def killed_worker(world: World) -> Iterator[list[str]]:
    """The node is down in the block, because its own skep is held. Yields the titles of its alert and resolution."""
    machine = world.machines("workers")[0].name
    hostname = world.skep.engine.docker("inspect", "--format={{.Config.Hostname}}", machine)
    with world.skep.held():
        world.skep.engine.docker("kill", machine)
        yield [f"{news}: node {hostname} in prod" for news in ("Needs you", "Resolved")]
    await_healed(world)


def test_a_killed_node_is_one_alert_and_one_resolution(world: World) -> None:
    with ExitStack() as stack:
        ntfy, mailbox, hook = (stack.enter_context(server()) for server in (ntfy_server, smtp_server, webhook))
        skep = ProxiedSkep(world.skep.engine, "", clusters={"prod": [f"unix://{world.manager()}"]}, has_engine=False)
        stack.callback(skep.remove)
        (skep.state / "skep.toml").write_text(settings(phone=ntfy.url, mail=mailbox.url, hook=hook.url))
        skep.start()

        def titles() -> list[list[str]]:
            """Without repeats, which have the same ID in their text."""
            phone = {one["message"]: one["title"] for one in ntfy.messages() or ()}
            mail = {one.get_content(): one["Subject"] for one in mailbox.mails}
            return [[*phone.values()], [*mail.values()], [one["title"] for one in hook.accepted()]]

        with killed_worker(world) as wanted:
            eventually(titles, [wanted[:1]] * 3)
        eventually(titles, [wanted] * 3)
        assert "Command: skep cluster describe prod" in mailbox.mails[0].get_content()
        assert TOKEN not in skep.log.read_text()


@pytest.mark.slow
def test_the_leader_is_killed_between_a_problem_and_its_delivery(world: World, tmp_path: Path) -> None:
    with ExitStack() as stack:
        hook, etcd = stack.enter_context(webhook()), stack.enter_context(etcd_cluster(1))
        routes = [stack.enter_context(etcd_route(etcd)) for _ in range(2)]
        (tmp_path / "skep.toml").write_text(settings(hook=hook.url))
        clusters, config = {"prod": [f"unix://{world.manager()}"]}, str(tmp_path / "skep.toml")
        servers = stack.enter_context(running_servers(world.skep.engine, routes, clusters, SKEP_CONFIG=config))
        leader, hook.status = leader_of(servers), 503
        [follower] = others(servers, leader)
        with killed_worker(world) as wanted:
            eventually(lambda: bool(hook.requests), True)
            leader.kill()
            hook.status = 200
            eventually(lambda: len(hook.accepted()), 1)
            assert {request.body for request in hook.requests} == {hook.requests[0].body}
        eventually(lambda: [one["title"] for one in hook.accepted()], wanted)
        leader.start()
        assert leader_of(servers) is follower
        assert leader.run("notify", "test", "hook") == "Receiver hook accepted the test: HTTP 200\n"
