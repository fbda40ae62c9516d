"""Real programs without data answer requests. No way of searching them finds any, and one upload is found."""

import json
from collections.abc import Iterator

import pytest

from skep.docker.node_image import example_entries
from skep.model.restic.restic import HELPER_IMAGE
from tests.e2e.proxied import ProxiedSkep
from tests.e2e.stacks.test_outside_swarm import INIT, WAIT
from tests.e2e.waiting import eventually
from tests.engines.host import host_engine
from tests.engines.stateless import IMAGE, PROGRAMS, import_programs

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def answers(skep: ProxiedSkep, program: str, query: str = "") -> bool:
    curl = ("curl", "--fail", "--silent", "--max-time", "60", f"127.0.0.1:8000/{query}")
    return skep.call("exec", f"all_{program}", "--", *curl, text="").returncode == 0


@pytest.fixture(scope="module")
def skep(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ProxiedSkep]:
    file = tmp_path_factory.mktemp("all") / "stack.json"
    usual = {"image": IMAGE, "stop_signal": "SIGKILL", "deploy": {"endpoint_mode": "dnsrr"}}
    file.write_text(
        json.dumps({"services": {name: {**usual, "command": ["sh", "-c", run]} for name, run in PROGRAMS.items()}})
    )
    with host_engine() as engine:
        engine.docker(*INIT)
        import_programs(engine)
        skep = ProxiedSkep(engine, "", clusters={"prod": [engine.endpoint]})
        try:
            skep.start()
            skep.run("stack", "deploy", "-c", str(file), "--resolve-image", "never", *WAIT, "all")
            for program in [*PROGRAMS] * 3:
                eventually(lambda program=program: answers(skep, program), True, poll_s=2)
            yield skep
        finally:
            engine.docker("swarm", "leave", "--force")
            skep.remove()


@pytest.mark.parametrize("way", ["the script", "the Engine's lists"])
def test_only_an_upload_blocks_a_restart(skep: ProxiedSkep, way: str) -> None:
    docker = skep.engine.docker
    if way == "the script":
        skep.engine.import_image(HELPER_IMAGE, example_entries(), "ENV PATH=/usr/bin:/bin")
    else:
        docker("rmi", HELPER_IMAGE)
    names = [*PROGRAMS] if way == "the script" else [*PROGRAMS][:1]
    for services in (names, *([name] for name in PROGRAMS if name not in names)):
        [plan, *_] = json.loads(skep.run("stack", "restart", "all", *services, "--dry-run", "-o", "json"))
        assert plan["remarks"] == []
    assert answers(skep, "django", "?upload")
    refused = skep.call("stack", "restart", "all", "django")
    assert "all_django would delete the uploads in /app/django/media" in " ".join(refused.stderr.split())
    skep.run("exec", "all_django", "--", "rm", "-r", "/app/django/media", text="")
