"""On a real Swarm of one node, a deploy reports a killed container, and a health check that lacks its program."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.proxied import ProxiedSkep
from tests.e2e.stacks.test_engine_restarts import WORK, service
from tests.e2e.stacks.test_engine_restarts import skep as skep  # noqa: PLC0414 - a fixture
from tests.e2e.stacks.test_outside_swarm import WAIT
from tests.installation.folders import make_folder

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def test_a_deploy_names_kills_and_missing_programs(skep: ProxiedSkep, tmp_path: Path) -> None:
    stacks = make_folder(tmp_path).folder.stacks_path

    def deploy(stack: str, *flags: str, **services: Any) -> str:
        file = stacks / stack / "compose.yaml"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps({"x-skep": {"compose": True}, "services": services}))
        done = skep.call("stack", "deploy", "-c", str(file), "--resolve-image", "never", *flags, stack)
        assert done.returncode == 0, done.stderr
        return done.stderr

    checks = {"shell": "curl localhost || exit 1", "name": ["CMD", "curl"], "path": ["CMD", "/bin/curl"]}
    for stack, test in checks.items():
        deploy(stack, "--detach", web=service(WORK.format(0)) | {"healthcheck": {"test": test, "interval": "5s"}})

    deaf = service("trap '' TERM; sleep 9999 & wait") | {"stop_grace_period": "1s"}
    clean = service(WORK.format(0))
    deploy("shop", *WAIT, deaf=deaf, clean=clean)
    newer = {"environment": {"VERSION": "2"}}
    progress = deploy("shop", *WAIT, deaf=deaf | newer, clean=clean | newer)
    [line] = (line for line in progress.splitlines() if "stop_grace_period" in line)
    assert "shop_deaf" in line

    for stack in checks:
        failure = skep.call("wait", f"stack/{stack}", "--timeout", "2m").stderr
        assert "[DeployFailed]" in failure
        assert "the health check of a new container still fails" in failure
