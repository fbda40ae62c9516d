"""Unused images leave a real disk that fills up, and nothing else does."""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.e2e.conftest import MakeSkep
from tests.e2e.machine import ask
from tests.e2e.proxied import ProxiedSkep
from tests.e2e.skep import Skep
from tests.e2e.specs import quickstart
from tests.e2e.waiting import eventually
from tests.engines.debian import engine_programs
from tests.engines.host import HostEngine, host_engine
from tests.engines.real_registry import ADDRESS, image_archive, real_registry, request

pytestmark = pytest.mark.docker

MIB = 2**20
DISK_MIB, IMAGE_MIB = 400, 10
APP = f"{ADDRESS}/app"
REVISION, DELETED, BUILT, OLDEST, OLDER, OLD, NEWER, NEWEST, RUNNING = range(1, 10)
"""The tags of APP, oldest first."""
UNUSED = [OLDEST, OLDER, OLD, NEWER, NEWEST]


def publish(engine: HostEngine, sizes: dict[int, int]) -> dict[int, str]:
    """Push these tags, and pull them again by digest, as a Swarm does. BUILT is only loaded. Returns the IDs."""
    archive = image_archive({f"{APP}:{tag}": size for tag, size in sizes.items()})
    subprocess.run(["docker", "-H", engine.endpoint, "load", "-q"], input=archive, check=True, capture_output=True)
    names = {tag: f"{APP}:{tag}" for tag in sizes}
    for tag in sizes.keys() - {BUILT}:
        digest = engine.docker("push", names[tag]).partition("digest: ")[2].split()[0]
        engine.docker("rmi", names[tag])
        names[tag] = f"{APP}@{digest}"
        engine.docker("pull", names[tag])
        if tag == DELETED:
            assert request(engine.pid, "DELETE", f"app/manifests/{digest}")
    return dict(zip(names, engine.docker("inspect", "-f", "{{.Id}}", *names.values()).split(), strict=True))


@dataclass
class Node:
    """One engine on a small disk, with a workload at RUNNING that was at REVISION before."""

    skep: Skep
    disk: Path
    ids: dict[int, str]
    registry: ExitStack

    def serve(self, *, automatic: bool, check_s: int = 1) -> None:
        if self.skep.server:
            self.skep.stop()
        (self.skep.state / "skep.toml").write_text(
            f'backup_image = "skep/web:1"\n[clusters.prod]\nclean_images = {json.dumps(automatic)}\n'
        )
        self.skep.disk_check_s = check_s
        self.skep.start()

    def tags(self) -> list[int]:
        held = self.skep.engine.docker("images", "-aq", "--no-trunc").split()
        return [tag for tag, id in self.ids.items() if id in held]

    def used(self) -> float:
        disk = os.statvfs(self.disk)
        return 100 - 100 * disk.f_bavail / disk.f_blocks

    def fill(self, percent: float) -> None:
        with (self.disk / "filler").open("ab", buffering=0) as filler, suppress(OSError):
            filler.write(bytes(int((percent - self.used()) / 100 * DISK_MIB * MIB)))

    def causes(self) -> list[str]:
        status = ask(self.skep.socket, "/v1/status")
        return [one["cause"] for one in status["problems"] if one["reason"] == "DiskNearlyFull"]

    def outcome(self, *options: str) -> dict[int, str | None]:
        """The reason for which each tag is kept."""
        [node] = self.skep.read("cluster", "clean", "prod", *options)["nodes"]
        reasons = {one["id"]: one["reason"] for one in (*node["removed"], *node["kept"])}
        return {tag: reasons[id] for tag, id in self.ids.items() if id in reasons}


@contextmanager
def small_node(folder: Path, kind: str) -> Iterator[Node]:
    disk, programs = folder / "disk", engine_programs(folder) if "containerd" in kind else None
    disk.mkdir()
    with ExitStack() as stack:
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "tmpfs", disk], check=True)
        stack.callback(subprocess.run, ["umount", "-l", disk], check=True)
        engine = stack.enter_context(host_engine(["--data-root", str(disk / "d")], containerd_store=programs))
        registry = stack.enter_context(ExitStack())
        registry.enter_context(real_registry(engine.pid, folder))
        if "swarm" in kind:
            engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1", "--task-history-limit", "1")
        size = IMAGE_MIB * MIB // (2 if programs else 1)  # containerd also keeps the compressed layers
        ids = publish(engine, {tag: size if tag in UNUSED else 1 for tag in range(1, RUNNING + 1)})
        skep = ProxiedSkep(engine, "10.31.0", clusters={"prod": [engine.endpoint]})
        stack.callback(skep.remove)
        node = Node(skep, disk, ids, registry)
        node.serve(automatic=False, check_s=0)
        skep.run("image", "example")
        for tag, count in ((REVISION, 0), (RUNNING, 0), (RUNNING, 1)):
            skep.apply(json.dumps({"Name": "web", "Image": f"{APP}:{tag}", "Count": count}))
        yield node


KINDS = ["overlay2-swarm", "overlay2-engine", "containerd-swarm", "containerd-engine"]
KEPT = {REVISION: "revision", DELETED: "no-registry", BUILT: "no-registry", RUNNING: "in-use"}


@pytest.mark.parametrize("kind", [KINDS[0], *(pytest.param(one, marks=pytest.mark.slow) for one in KINDS[1:])])
def test_a_nearly_full_disk_is_reported_and_cleaned_down_to_the_lower_level(tmp_path: Path, kind: str) -> None:
    with small_node(tmp_path, kind) as node:
        skep, engine = node.skep, node.skep.engine
        engine.docker("volume", "create", "unused")
        running = engine.docker("ps", "-q")
        node.fill(86)
        node.serve(automatic=False)
        eventually(lambda: len(node.causes()), 1)
        assert "skep cluster clean prod" in skep.run("status")
        assert node.outcome("--dry-run") == KEPT | dict.fromkeys(UNUSED)
        assert node.tags() == list(node.ids)

        node.serve(automatic=True)
        eventually(lambda: "Cleaned" in [one["reason"] for one in skep.read("events")], True)
        assert node.tags() == [REVISION, DELETED, BUILT, NEWER, NEWEST, RUNNING]
        assert node.used() <= 80
        eventually(node.causes, [])

        node.fill(95)
        eventually(lambda: ["cannot bring it down to 80%" in cause for cause in node.causes()], [True])
        assert node.outcome() == KEPT
        skep.stop()
        assert running in engine.docker("ps", "-q").split()
        eventually(lambda: engine.docker("volume", "ls", "-q", "--filter=dangling=true"), "unused")


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_nothing_goes_without_the_registry_and_a_full_disk_is_cleaned_with_it(tmp_path: Path, kind: str) -> None:
    with small_node(tmp_path, kind) as node:
        node.registry.close()
        assert {node.outcome()[tag] for tag in UNUSED} == {"unknown"}
        assert node.tags() == list(node.ids)
        node.registry.enter_context(real_registry(node.skep.engine.pid, tmp_path))
        node.fill(101)
        assert node.used() == 100
        assert "removed 5 of 10 images" in node.skep.run("cluster", "clean", "prod")
        assert node.tags() == list(KEPT)
        assert node.used() < 90


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["overlay2-swarm", "overlay2-engine"])
def test_the_setting_cleans_a_disk_on_which_no_container_starts(tmp_path: Path, kind: str) -> None:
    with small_node(tmp_path, kind) as node:
        node.fill(101)
        node.serve(automatic=True)
        eventually(node.tags, list(KEPT))
        eventually(lambda: ["cannot bring it down to 80%" in cause for cause in node.causes()], [True])


@pytest.mark.slow
def test_each_machine_is_cleaned_and_keeps_the_images_of_its_group(make_skep: MakeSkep, tmp_path: Path) -> None:
    skep = make_skep()
    skep.apply(quickstart(skep))
    ids = skep.engine.docker("ps", "-q", "--filter", f"label=skep.controller={skep.controller}").split()
    pids = skep.engine.docker("inspect", "-f", "{{.State.Pid}}", *ids).split()
    with ExitStack() as stack:
        for pid, id in zip(pids, ids, strict=True):
            stack.enter_context(real_registry(int(pid), tmp_path))
            inside = ("exec", "-i", id, "docker")
            command = ["docker", "-H", skep.engine.endpoint, *inside, "load"]
            subprocess.run(command, input=image_archive({f"{APP}:1": MIB}), check=True, capture_output=True)
            skep.engine.docker(*inside, "push", f"{APP}:1")
        nodes = skep.read("cluster", "clean", "managers")["nodes"]
    names = [[one["name"] for one in node[part]] for node in nodes for part in ("removed", "kept")]
    assert names == [[f"{APP}:1"], ["skep/web:1"]] * len(ids)
    assert [node["diskError"] for node in nodes] == [""] * len(ids)
    assert not any(APP in skep.engine.docker("exec", id, "docker", "images") for id in ids)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["overlay2-engine", "containerd-engine"])
def test_a_tag_that_a_pull_would_not_bring_back_keeps_its_image(tmp_path: Path, kind: str) -> None:
    with small_node(tmp_path, kind) as node:
        node.skep.engine.docker("tag", node.ids[OLDEST], f"{APP}:before-upgrade")
        node.skep.engine.docker("tag", node.ids[OLDER], f"{APP}:{NEWEST}")
        node.skep.engine.docker("pull", f"{APP}:{OLD}")
        assert node.outcome() == KEPT | dict.fromkeys(UNUSED) | dict.fromkeys((OLDEST, OLDER), "no-registry")
        assert node.tags() == sorted([*KEPT, OLDEST, OLDER])


@pytest.mark.slow
def test_a_checkup_lists_a_running_digest_that_its_registry_has_deleted(tmp_path: Path) -> None:
    with small_node(tmp_path, "overlay2-swarm") as node:
        engine = node.skep.engine

        def is_lost() -> bool:
            command = ["curl", "-sSf", "--unix-socket", str(node.skep.socket), "-X", "POST"]
            checkup = json.loads(subprocess.check_output([*command, "http://localhost/v1/clusters/prod/doctor"]))
            return any("running digest" in gap["detail"] for gap in checkup["gaps"])

        assert not is_lost()
        image = engine.docker("service", "inspect", "-f", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", "web")
        assert request(engine.pid, "DELETE", f"app/manifests/{image.partition('@')[2]}")
        assert is_lost()
        node.registry.close()
        assert not is_lost()
