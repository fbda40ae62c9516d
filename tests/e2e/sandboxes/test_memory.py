"""A sandbox beside production on a machine with Engine 28, which takes the score for lack of memory."""

import json
from pathlib import Path

import pytest

from tests.e2e.conftest import MakeSkep
from tests.e2e.machine import docker
from tests.e2e.specs import changed, document, quickstart
from tests.e2e.stacks.test_outside_swarm import WAIT
from tests.e2e.world import World
from tests.engines.host import HostEngine
from tests.engines.newer import containerd_node_tar
from tests.installation.folders import make_folder

pytestmark = [pytest.mark.docker, pytest.mark.slow]

NODE = "skep/node-sid:1"


def test_the_kernel_ranks_a_sandbox_first(host_engine: HostEngine, make_skep: MakeSkep, tmp_path: Path) -> None:
    host_engine.docker("import", str(containerd_node_tar()), NODE)
    skep = make_skep()
    managers = document(quickstart(skep), "ID: managers")
    skep.apply(changed(managers, "Memory: 1GiB", f"Memory: 1GiB\n      Image: {NODE}", 1))
    engine = World(skep).manager()
    database = {"image": "skep/web:1", "entrypoint": ["sleep", "9999"], "healthcheck": {"disable": True}}
    files = {
        "shop": {"services": {"db": {**database, "deploy": {"endpoint_mode": "dnsrr"}}}},
        "staging": {"x-skep": {"sandbox_of": "shop"}},
    }
    stacks = make_folder(tmp_path).folder.stacks_path
    containers = {}
    for name, content in files.items():
        (stacks / name).mkdir(parents=True)
        (stacks / name / "compose.yaml").write_text(json.dumps(content))
        deploy = ("stack", "deploy", "-c", str(stacks / name / "compose.yaml"), "--resolve-image", "never", *WAIT, name)
        skep.run(*deploy)
        containers[name] = docker(engine, "ps", "-qf", f"name={name}_db").strip()
    assert "unchanged" in skep.run(*deploy)
    scores = {name: docker(engine, "exec", id, "cat", "/proc/1/oom_score_adj") for name, id in containers.items()}
    assert scores == {"shop": "0", "staging": "900"}
