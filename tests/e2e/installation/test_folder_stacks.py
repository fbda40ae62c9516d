"""A folder's stacks on a real Swarm of one node: their order, their secrets, a rollback by hand, and blocks."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from skep.cli.connection.client import Client
from skep.cli.install.deliveries import deliver_stacks
from skep.cli.install.stacks.options import StackOptions
from skep.cli.install.stacks.plan import plan_stacks
from skep.cli.terminal.errors import CommandError
from skep.installation.secrets import KEY_FILE_VARIABLE
from skep.installation.stack_files import read_stacks
from tests.cli.shell import Shell
from tests.e2e.proxied import ProxiedSkep
from tests.e2e.stacks.test_stacks import IMAGE, WAIT, service
from tests.e2e.waiting import WITHIN_S
from tests.engines.host import host_engine
from tests.installation.folders import make_folder

pytestmark = [pytest.mark.docker, pytest.mark.slow]

SERVER = service("sleep 9999") | {"stop_grace_period": "1s"}
STACKS = {
    "app": {
        "services": {"web": SERVER | {"secrets": ["key"], "env_file": "../../secrets/env.age"}},
        "networks": {"default": {"external": True, "name": "proxy_default"}},
        "secrets": {"key": {"file": "../../secrets/key.age"}},
    },
    "proxy": {"services": {"web": SERVER}},
}


@pytest.fixture
def server() -> Iterator[ProxiedSkep]:
    with host_engine() as engine:
        engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        skep = ProxiedSkep(engine, "10.30.0", clusters={"prod": [engine.endpoint]})
        try:
            skep.start()
            skep.run("image", "example")
            yield skep
        finally:
            skep.remove()


def test_secrets_arrive_and_rotate_and_a_rollback_stays(
    server: ProxiedSkep, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    secrets, client = make_folder(tmp_path), Client(server.socket)
    for name, file in STACKS.items():
        (secrets.folder.stacks_path / name).mkdir()
        (secrets.folder.stacks_path / name / "compose.yaml").write_text(json.dumps(file))

    def install() -> str:
        stacks = read_stacks(secrets.folder, secrets)
        lines = plan_stacks(client, stacks).lines
        deliver_stacks(client, stacks, StackOptions(timeout_s=WITHIN_S), told=lines)
        return "\n".join(lines)

    def values() -> list[str]:
        return server.run("exec", "app_web", "--", "sh", "-c", "echo $TOKEN; cat /run/secrets/key").split()

    secrets.put("env", b"TOKEN=hunter-env")
    for value in ("hunter-one", "hunter-two"):
        secrets.put("key", value.encode(), replace=True)
        assert "hunter" not in install()
        assert values() == ["hunter-env", value]

    server.run("stack", "rollback", "app", *WAIT)
    assert "stack/app: changed by hand" in install()
    assert values() == ["hunter-env", "hunter-one"]

    monkeypatch.setenv(KEY_FILE_VARIABLE, str(next(tmp_path.rglob("*.key"))))
    result = Shell(server.socket).skep("stack", "deploy", "-c", str(secrets.folder.stacks_path / "app"), "app", *WAIT)
    assert result.code == 0, result.err
    assert (install(), values()) == ("", ["hunter-env", "hunter-two"])
    assert "hunter" not in result.out + result.err + server.log.read_text() + server.run("events")


def test_a_block_keeps_the_data_until_its_command_is_run(
    server: ProxiedSkep, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    secrets = make_folder(tmp_path)
    monkeypatch.chdir(secrets.folder.path)
    (secrets.folder.stacks_path / "shop").mkdir()
    data = "/var/lib/postgresql/data"
    for major in (16, 17):
        server.engine.docker("tag", IMAGE, f"localhost:1/postgres:{major}")

    def install(major: int, key: str, *losses: str) -> None:
        db = SERVER | {"image": f"localhost:1/postgres:{major}", "volumes": [f"{key}:{data}"]}
        file = {"services": {"db": db}, "volumes": {key: {}}}
        (secrets.folder.stacks_path / "shop/compose.yaml").write_text(json.dumps(file))
        options = StackOptions(timeout_s=WITHIN_S, losses=losses)
        deliver_stacks(Client(server.socket), read_stacks(secrets.folder, secrets), options)

    def shell(script: str) -> list[str]:
        return server.run("exec", "shop_db", "--", "sh", "-c", script).split()

    install(16, "data")
    shell(f"echo 1 > {data}/row")
    renamed = "no longer have the data of volume shop_data .* but volume shop_new"
    for key, risk, files in (("data", "cannot read the files of 16", ["row"]), ("new", renamed, [])):
        [container] = shell("echo $HOSTNAME")
        with pytest.raises(CommandError, match=f"the deploy is blocked.*{risk}") as blocked:
            install(17, key)
        assert shell(f"echo $HOSTNAME; ls {data}") == [container, "row"]
        install(17, key, *re.findall(r"--accept-loss (\w+)", str(blocked.value)))
        [container] = shell("echo $HOSTNAME")
        install(17, key)
        assert shell(f"echo $HOSTNAME; ls {data}") == [container, *files]
