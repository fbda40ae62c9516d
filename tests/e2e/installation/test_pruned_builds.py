"""On a single real node, builds get back the tags that Docker's prune takes, and a cleaning prunes their cache."""

import asyncio
import json
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from skep.docker.engine import DockerEngine
from skep.model.builds.build_record import image_of
from tests.e2e.installation.test_buildx import bake_of, make_context
from tests.e2e.proxied import ProxiedSkep
from tests.e2e.waiting import eventually
from tests.engines.debian import engine_programs
from tests.engines.host import host_engine

pytestmark = pytest.mark.docker

IMAGES = {name: image_of(f"shop/{name}", "b1") for name in ("job", "web", "worker")}


@pytest.mark.parametrize("store", ["overlay2", "containerd"])
def test_builds_outlive_prunes_without_a_restart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, store: str) -> None:
    with ExitStack() as stack:
        programs = engine_programs(tmp_path) if store == "containerd" else None
        engine = stack.enter_context(host_engine(containerd_store=programs))
        engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        bake = bake_of(make_context(tmp_path, monkeypatch), {}, *IMAGES)
        asyncio.run(bake.run(Path(engine.endpoint.removeprefix("unix://")), IMAGES))
        skep = ProxiedSkep(engine, "10.31.0", clusters={"prod": [engine.endpoint]})
        stack.callback(skep.remove)
        (skep.state / "skep.toml").write_text('backup_image = "localhost:9/none:1"\n')
        skep.start()
        for name, image in IMAGES.items():
            skep.apply(json.dumps({"Name": name, "Image": image, "Count": int(name != "job"), "StopGrace": "1s"}))

        def ids() -> dict[str, str]:
            lines = engine.docker("images", "--format={{.Repository}}:{{.Tag}} {{.ID}}").splitlines()
            return {name: id for name, id in map(str.split, lines) if name in IMAGES.values()}

        def pruned_bytes(*options: str) -> int:
            return int(skep.read("cluster", "clean", "prod", *options)["nodes"][0]["buildCacheBytes"])

        built = ids()
        running = engine.docker("ps", "--quiet")
        assert pruned_bytes("--dry-run") == pruned_bytes() > 0
        assert pruned_bytes("--dry-run") == 0
        assert ids() == built

        assert "untagged" in engine.docker("system", "prune", "--all", "--force")
        eventually(ids, built)

        skep.stop()
        engine.docker("rmi", "--force", IMAGES["web"], IMAGES["worker"])
        skep.start()
        eventually(ids, built)
        assert engine.docker("ps", "--quiet") == running


@pytest.mark.parametrize("store", ["overlay2", "containerd"])
async def test_a_removed_build_and_a_prune_leave_none_of_its_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, store: str
) -> None:
    layer_bytes = 8 * 2**20
    context = make_context(tmp_path, monkeypatch)
    (context / "busybox").write_bytes(os.urandom(layer_bytes))
    with host_engine(containerd_store=engine_programs(tmp_path) if store == "containerd" else None) as host:

        def large_files() -> list[str]:
            find = [
                "find",
                str(host.folder),
                "-type",
                "f",
                "-size",
                f"+{layer_bytes - 1}c",
                "-size",
                f"-{layer_bytes + 2**16}c",
            ]
            return subprocess.run(find, capture_output=True, text=True, check=False).stdout.split()

        await bake_of(context, {}, "web").run(Path(host.endpoint.removeprefix("unix://")), {"web": IMAGES["web"]})
        engine = DockerEngine(host.endpoint)
        try:
            [build] = [image for image in await engine.images() if IMAGES["web"] in image.tags]
            await engine.remove_image(build)
            assert large_files()
            await engine.prune_build_cache()
        finally:
            await engine.close()
        assert large_files() == []
