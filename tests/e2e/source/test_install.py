"""`skep install` adds a source to one real host, hands the stacks over to it, and removes it again."""

import pytest

from tests.e2e.laptop import Laptop
from tests.e2e.waiting import eventually
from tests.engines.gitea import Gitea, gitea

pytestmark = [pytest.mark.docker, pytest.mark.timeout(1800)]

FIND_KEY = "grep -rlE 'AGE-SECRET-KEY-1[0-9A-Z]{58}' /opt/skep/setups /var/lib/skep /var/log /run/skep-install"


def edit(laptop: Laptop, version: int) -> None:
    web = f"image: 'skep/web:1', environment: [VERSION={version}], deploy: {{endpoint_mode: dnsrr}}"
    laptop.write("stacks/shop/compose.yaml", f"services: {{web: {{{web}}}}}\n")


def running_version(laptop: Laptop) -> int:
    return int(laptop.hosts[0].run("docker exec $(docker ps -q --filter=name=shop_web) sh -c 'echo $VERSION'"))


def test_a_source_is_added_takes_over_and_is_removed(laptop: Laptop) -> None:
    [host] = laptop.boot(1)
    laptop.init()
    with gitea(laptop.network.engine) as server:
        hand_over(laptop, server)
        assert host.run(f"{FIND_KEY} | xargs stat -c '%U %a'") == "root 600"

        edit(laptop, 2)
        laptop.skep("source", "status", "--wait-for", server.push(laptop.folder))
        laptop.write("skep.toml", "prune = true", append=True)
        server.push(laptop.folder)
        eventually(lambda: "skep install" in laptop.skep("source", "status"), True)
        edit(laptop, 1)
        assert "this install deploys none" in laptop.install()
        eventually(lambda: "skep install" in laptop.skep("source", "status"), False)
        assert "No changes: the machines and settings" in laptop.install("--dry-run")
        assert running_version(laptop) == 2

    laptop.write("skep.toml", "")
    assert "undoes each commit" in laptop.install()
    assert (running_version(laptop), host.call(f"{FIND_KEY}; ls -d /var/lib/skep/source*").stdout) == (1, "")
    told = laptop.screen + laptop.server_logs()
    assert "AGE-SECRET-KEY-1" not in told and server.ssh_key.splitlines()[3] not in told


def test_a_new_key_restarts_no_container_and_pushes_go_on(laptop: Laptop) -> None:
    [host] = laptop.boot(1)
    laptop.init()
    laptop.skep("secret", "set", "shop@env", text="UNUSED=1")
    with gitea(laptop.network.engine) as server:
        hand_over(laptop, server)
        containers = host.docker("ps", "-q", "--filter=name=shop_web")

        assert "before you push" in laptop.skep("secret", "rotate-key", "--yes")
        assert "is not deployed" not in laptop.install()
        laptop.skep("source", "status", "--wait-for", server.push(laptop.folder))

        laptop.skep("secret", "rotate-key", "--yes")
        early = server.push(laptop.folder)
        eventually(lambda: "a key that the servers lack" in laptop.skep("source", "status"), True)
        laptop.install()
        eventually(lambda: "a key that the servers lack" in laptop.skep("source", "status"), False)
        laptop.skep("source", "status", "--wait-for", early)
        assert "No changes" in laptop.install("--dry-run")
        assert host.docker("ps", "-q", "--filter=name=shop_web") == containers

        edit(laptop, 2)
        laptop.skep("source", "status", "--wait-for", server.push(laptop.folder))
        assert running_version(laptop) == 2
    assert "AGE-SECRET-KEY-1" not in laptop.screen + laptop.server_logs()


def hand_over(laptop: Laptop, server: Gitea) -> None:
    laptop.skep("secret", "set", "deploy-key", text=server.ssh_key)
    login = f'ssh_key_file = "secrets/deploy-key.age"\nhost_keys = ["{server.host_key}"]'
    laptop.write("skep.toml", f'[source]\nurl = "{server.ssh_url}"\ninterval = "5s"\n{login}')
    edit(laptop, 1)
    told = laptop.install(exits=1)
    for words in ("install git", "Managers get the installation's age key", "has root on all", "has no branch main"):
        assert words in told
    containers = laptop.hosts[0].docker("ps", "-q", "--filter=name=shop_web")
    commit = server.push(laptop.folder)
    laptop.install()
    laptop.skep("source", "status", "--wait-for", commit)
    assert laptop.hosts[0].docker("ps", "-q", "--filter=name=shop_web") == containers
