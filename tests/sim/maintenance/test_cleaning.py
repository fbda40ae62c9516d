"""Cleanings and the watch over disks, on a simulated Swarm whose disks follow their images."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest

from skep.controller.workloads.swarm.stack_services import ClientLogins
from skep.model.alerts import Receiver, ReceiverKind
from skep.model.disks.cleaning import HeldImage, Keep, NodeCleaningView
from skep.model.disks.disks import DiskUse
from skep.model.docker.engine import StaticCluster, Volume
from skep.model.docker.lookups import LookupFailure
from skep.model.errors import NotFoundError, NotReadyError, RefusedError, SkepError, UnavailableError
from skep.model.restic.restic import HELPER_IMAGE
from skep.model.spec import Key, Kind
from skep.model.views.overview import ProblemView
from skep.model.views.views import Caller
from skep.planner.alerts.text import title_of
from skep.store.documents import spec_path
from tests.fakes.engine_local import LocalCalls
from tests.fakes.host import Host
from tests.fakes.kernel import Faults
from tests.fakes.probes import Condition
from tests.sim.controller import workers, workload
from tests.sim.core.test_world import swarm_of
from tests.sim.loop import run
from tests.sim.stack_project import Project

CHECK_S, HOUR_S = 600.0, 3600.0
ANN = Caller("ann")


class Disk(Condition):
    """A disk of 100 bytes. `other` of them are no images."""

    def __init__(self, host: Host) -> None:
        self.host, self.other, self.inodes = host, 0, 0

    @property
    def disk(self) -> DiskUse:  # type: ignore[override]
        used = self.other + self.host.build_cache_bytes + sum(one.size_bytes for one in self.host.held_images())
        return DiskUse(100, used, 100 - used, 100, 100 - self.inodes)


class Site(Project):
    """The Swarm `prod` of the settings, with a manager and two workers. `host` and `disk` are the last one's."""

    async def build(self, *, automatic: bool = False, check_s: float = CHECK_S) -> None:
        sim, self.world = self.sim, self.sim.world
        machines = await swarm_of(self.world, 1, 2)
        self.hosts = [machine.host for machine in machines]
        self.host, self.disk = self.hosts[-1], Disk(self.hosts[-1])
        self.world.probes.hosts[self.host.name] = self.disk
        self.world.registry[HELPER_IMAGE] = "sha256:helper"
        for host in self.hosts:
            host.images |= self.world.host_images
        sim.static = (StaticCluster("prod", tuple(self.world.engine(one).endpoint for one in machines[:1])),)
        sim.node_endpoints = {"prod": "sim://{hostname}"}
        sim.disk_check_s, sim.clean_images = check_s, frozenset({"prod"} if automatic else ())
        sim.receivers = (Receiver("ops", ReceiverKind.WEBHOOK, "https://example.org/ops"),)
        await self.restart()

    def pull(self, *names: str, size: int = 2) -> None:
        """Each is newer than those before it, and has no tag on the node."""
        for name in names:
            digest = self.world.registry[name] = f"sha256:{name.replace(':', '-')}"
            self.host.images[f"id of {name}"] = f"id of {name}"
            digests = (f"{name.partition(':')[0]}@{digest}",)
            self.host.builds[f"id of {name}"] = HeldImage(f"id of {name}", (), digests, len(self.host.images), size)

    def held(self) -> list[str]:
        return [id.removeprefix("id of ") for id in self.host.images if id.startswith("id of ")]

    async def clean(self, *, dry_run: bool = False) -> NodeCleaningView:
        view = await self.core.disks.clean("prod", ANN, dry_run=dry_run)
        assert len(view.nodes) == len(self.hosts)
        return next(node for node in view.nodes if node.node == self.host.name)

    async def problems(self, after_s: float = CHECK_S + 60) -> list[ProblemView]:
        await self.sim.clock.sleep(after_s)
        return [one for one in await self.core.status.monitor.problems() if one.reason.startswith("Disk")]

    def alerts(self) -> list[str]:
        return [title_of(one).partition(":")[0] for one in self.sim.senders.accepted("ops")]


def on_site(body: Callable[[Site], Awaitable[None]], seed: int = 1, **settings: float) -> None:
    async def main() -> None:
        site = Site(seed, overview=True)
        site.sim.resync_s = HOUR_S
        try:
            await site.build(**settings)  # type: ignore[arg-type]
            await body(site)
        finally:
            await site.life.kill()
        assert not site.world.violations

    run(main, 72 * HOUR_S)


def service(name: str, image: str) -> dict:
    return {"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": image}}, "Mode": {"Replicated": {"Replicas": 0}}}


# --- The command


def test_only_images_that_nothing_needs_are_removed_and_as_planned() -> None:
    async def body(site: Site) -> None:
        expected = {
            "app:0": None,
            "app:1": Keep.REVISION,
            "app:2": Keep.SERVICE,
            "app:3": Keep.WORKLOAD,
            "idle:1": Keep.STOPPED,
            "job:1": Keep.SCHEDULED,
            "shop:1": Keep.REVISION,
            "other:1": Keep.SERVICE,
            "other:2": Keep.SERVICE,
            "listed:1": Keep.LISTED,
            "once:1": Keep.IN_USE,
            "gone:1": Keep.NO_REGISTRY,
            "spare:1": None,
        }
        site.pull(*expected)
        site.world.registry["gone@sha256:gone-1"], site.world.host_images["listed:1"] = "", "sha256:listed"
        site.host.volumes["unused"] = Volume("unused", {}, 0.0)
        site.host.images[HELPER_IMAGE] = "helper"
        await site.world.engines.engine(f"sim://{site.host.name}").create_container("once", {"Image": "id of once:1"})
        site.swarm.services.create(service("other", "other:1"))
        site.swarm.services.update("other", site.swarm.services.named("other").version, service("other", "other:2"))
        group = workers(0)
        group["Properties"] |= {"Images": ["listed:1"], "Flavor": {"Plugin": "flavor-vanilla"}}  # type: ignore[operator]
        job = {"Name": "job", "Image": "job:1", "Count": 0, "Schedule": "@yearly"}
        await site.sim.apply(workload("app", 0, "app:1"), workload("idle", 0, "idle:1"), job, group)
        for image in ("shop:1", "web:1", "web:2"):
            site.file = {"services": {"web": {"image": image, "deploy": {"replicas": 0}}}}
            await site.send()
            await site.sim.clock.sleep(30)
        site.world.registry["shop:1"] = "sha256:moved"
        for image in ("app:2", "app:3"):
            await site.sim.apply(workload("app", 0, image))
            await site.sim.clock.sleep(30)
        await site.core.lifecycle.carry_out("stop", Key(Kind.WORKLOAD, "idle"), (), ANN)
        await site.sim.clock.sleep(30)
        acts = dict(site.world.acts)
        plan = await site.clean(dry_run=True)
        assert site.world.acts == acts
        reasons = {one.id.removeprefix("id of "): one.reason for one in (*plan.removed, *plan.kept)}
        assert reasons == expected | {"helper": Keep.HELPER, "sha256:1": Keep.REVISION, "sha256:2": Keep.WORKLOAD}
        done = await site.clean()
        assert (done.removed, done.kept, done.freed_max_bytes) == (plan.removed, plan.kept, 4)
        assert [disk and disk.used_bytes for disk in (done.disk_before, done.disk_after)] == [26, 22]
        assert site.held() == [name for name, reason in expected.items() if reason]
        assert (len(site.host.volumes), len(site.host.containers)) == (1, 1)

    on_site(body, check_s=0)


@pytest.mark.parametrize("failure", [LookupFailure.REFUSED, LookupFailure.FAILING, LookupFailure.SILENT])
def test_a_failed_lookup_keeps_the_image(failure: LookupFailure) -> None:
    async def body(site: Site) -> None:
        site.pull("app:1", "app:2")
        site.world.registry_failure = failure
        assert [one.reason for one in (await site.clean()).kept][-2:] == [Keep.UNKNOWN] * 2
        assert site.held() == ["app:1", "app:2"]

    on_site(body)


def test_a_clients_login_is_used_only_for_its_repository() -> None:
    logins = ClientLogins()
    logins.remember("shop", {"example.org/app:2": "login"})
    assert [logins.for_image(f"{host}/app@sha256:1") for host in ("example.org", "example.com")] == ["login", None]


def test_nodes_that_cannot_be_cleaned_are_named_and_stop_no_other() -> None:
    async def body(site: Site) -> None:
        site.pull("app:1")
        site.hosts[1].halt()
        await site.sim.clock.sleep(30)
        errors = [node.error for node in (await site.core.disks.clean("prod", ANN)).nodes]
        assert (errors, site.held()) == (["", f"node {site.hosts[1].name} is down", ""], [])
        site.sim.node_endpoints.clear()
        assert "Set node_endpoint" in (await site.clean()).error
        site.sim.node_endpoints["prod"] = f"sim://{site.hosts[0].name}"
        assert "is not the engine of node" in (await site.clean()).error

    on_site(body)


def test_nothing_is_removed_while_the_needs_are_unknown() -> None:
    async def body(site: Site) -> None:
        site.pull("app:1")
        with pytest.raises(NotFoundError, match="there is no cluster pord"):
            await site.core.disks.clean("pord", ANN)
        await site.sim.store.put(spec_path(Key(Kind.WORKLOAD, "app")), b"damaged")
        with pytest.raises(RefusedError, match="cannot tell which images workload/app needs"):
            await site.clean()
        await site.sim.store.delete(spec_path(Key(Kind.WORKLOAD, "app")))
        site.hosts[0].halt()
        await site.sim.clock.sleep(30)
        with pytest.raises(NotReadyError):
            await site.clean()
        assert site.held() == ["app:1"]

    on_site(body)


def test_a_deploy_during_a_cleaning_keeps_its_images() -> None:
    async def body(site: Site) -> None:
        site.pull(*(f"app:{number}" for number in range(40)))
        cleaning = asyncio.create_task(site.clean())
        while "app:0" in site.held():
            await site.sim.clock.sleep(0.01)
        await site.sim.apply(workload("app", 0, "app:38"))
        site.swarm.services.create(service("other", "app:39"))
        await cleaning
        assert site.held() == ["app:38", "app:39"]

    on_site(body)


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 20))])
def test_lost_calls_and_crashes_remove_no_needed_image_and_report_no_false_removal(seed: int) -> None:
    async def body(site: Site) -> None:
        site.pull(*(f"app:{number}" for number in range(20)))
        await site.sim.apply(workload("app", 0, "app:3"))
        site.swarm.services.create(service("other", "app:7"))
        site.world.kernel.faults = Faults(refuse=0.1, lose=0.1, silent=0.1)
        for _ in range(8):
            try:
                async with asyncio.timeout(site.sim.random.uniform(0, 30)):
                    done = await site.clean()
                assert not {one.id for one in done.removed} & site.host.images.keys()
                assert done.error or len(site.held()) == 2
            except (SkepError, TimeoutError):
                await site.restart()
        site.world.kernel.faults = Faults()
        await site.sim.clock.sleep(200)
        await site.clean()
        assert site.held() == ["app:3", "app:7"]
        assert {one.name for one in site.swarm.services.listed()} == {"app", "other"}

    on_site(body, seed)


def test_a_plain_engine_is_cleaned_even_if_its_disk_cannot_be_measured() -> None:
    async def body(site: Site) -> None:
        site.hosts = [site.world.add_engine("alone")]
        site.host, site.sim.static = site.hosts[0], (StaticCluster("prod", ("sim://alone",)),)
        await site.restart()
        site.pull("app:1")
        done = await site.clean()
        assert (len(done.removed), site.held(), site.host.containers) == (1, [], {})
        assert "did not end" in done.disk_error

    on_site(body, check_s=0)


# --- The watch


@pytest.mark.slow
def test_a_nearly_full_disk_alerts_once_until_it_is_down_to_the_lower_level() -> None:
    async def body(site: Site) -> None:
        site.pull("app:1", size=10)
        site.disk.other = 74
        assert await site.problems() == []
        site.disk.other = 75
        [problem] = await site.problems()
        assert (problem.name, problem.cause) == (site.host.name, "disk is 85% full (15B free)")
        assert (problem.command, site.held()) == ("skep cluster clean prod", ["app:1"])
        await site.restart()
        assert await site.problems(5) == [problem]
        site.disk.other, site.disk.error = 71, "it fails"
        [stale] = await site.problems()
        assert (replace(stale, error=""), "it fails" in stale.error) == (problem, True)
        site.disk.error = ""
        site.host.volume_bytes = {"shop_db": 9, "shop_uploads": 60, "small": 4}
        cause = "disk is 81% full (19B free); largest volumes: shop_uploads (60B), shop_db (9B)"
        assert await site.problems(HOUR_S) == [replace(problem, cause=cause)]
        await site.clean()
        assert await site.problems(1) == []
        await site.sim.clock.sleep(CHECK_S)
        assert site.alerts() == ["Needs you", "Resolved"]

    on_site(body)


@pytest.mark.parametrize("size", [100, 1000])
def test_a_full_data_disk_alerts_once_and_costs_no_image(size: int) -> None:
    async def body(site: Site) -> None:
        site.pull("app:1")
        site.disk.data_disk = DiskUse(size, size * 97 // 100, size * 3 // 100)
        [problem] = await site.problems()
        assert (problem.cause[:21], problem.command, site.held()) == ("data disk is 97% full", "", ["app:1"])
        site.disk.other = 85
        assert (await site.problems(), site.held()) == ([problem], [])
        site.disk.other, site.disk.data_disk = 0, DiskUse(size, 0, size)
        assert await site.problems(2 * CHECK_S) == []
        assert site.alerts() == ["Needs you", "Resolved"]

    on_site(body, automatic=True)


def test_the_setting_removes_the_oldest_images_until_the_lower_level_is_reached() -> None:
    async def body(site: Site) -> None:
        site.pull(*(f"app:{number}" for number in range(1, 7)))
        site.disk.other = 72
        assert (await site.problems(), len(site.held())) == ([], 6)
        site.disk.other = 74
        assert (await site.problems(), site.held(), site.alerts()) == ([], ["app:4", "app:5", "app:6"], [])
        [event] = [one for one in site.core.event_log.since(0) if one.reason == "Cleaned"]
        assert "removed 3 unused images" in event.message
        site.disk.other, site.world.registry_failure = 82, LookupFailure.REFUSED
        [problem] = await site.problems()
        assert (problem.cause, "refused" in problem.error) == (
            "disk is 88% full (12B free), and cleaning cannot bring it down to 80%",
            True,
        )
        site.world.registry_failure = None
        [problem] = await site.problems(HOUR_S + CHECK_S)
        assert (site.held(), problem.error, "Enlarge the disk" in problem.advice) == ([], "", True)

    on_site(body, automatic=True)


@pytest.mark.parametrize("lack", ["inodes", "space"])
def test_a_disk_without_inodes_or_room_for_the_job_is_cleaned_too(lack: str) -> None:
    async def body(site: Site) -> None:
        site.pull("app:1", "app:2")
        if lack == "inodes":
            site.disk.inodes = 90
        else:
            site.disk.error = "mkdir /var/lib/docker/overlay2/x: no space left on device"
        [problem] = await site.problems()
        assert ("90% of its inodes" if lack == "inodes" else "too full to start") in problem.cause
        assert site.held() == []

    on_site(body, automatic=True)


def test_a_full_node_that_cannot_be_reached_says_so() -> None:
    async def body(site: Site) -> None:
        site.sim.node_endpoints.clear()
        site.disk.other = 90
        [problem] = await site.problems()
        assert ("cleaning has failed" in problem.cause, "Set node_endpoint" in problem.error) == (True, True)

    on_site(body, automatic=True)


@pytest.mark.parametrize("automatic", [False, True])
def test_without_its_image_no_job_is_created_and_that_is_a_problem(automatic: bool) -> None:
    async def body(site: Site) -> None:
        del site.world.registry[HELPER_IMAGE]
        reasons = [one.reason for one in await site.problems(HOUR_S)]
        assert (reasons, site.world.acts["create service"]) == (["DiskNotMeasured"] * 3, 0)
        site.world.registry[HELPER_IMAGE] = "sha256:helper"
        assert await site.problems() == []

    on_site(body, automatic=automatic)


@pytest.mark.slow
def test_a_node_whose_job_fails_is_one_alert() -> None:
    async def body(site: Site) -> None:
        for host in site.hosts:
            site.world.probes.hosts[host.name].error = f"No such image: {HELPER_IMAGE}"
        assert {problem.reason for problem in await site.problems(HOUR_S)} == {"DiskNotMeasured"}
        assert len(site.alerts()) == 1

    on_site(body)


def test_the_overview_has_a_disk_only_while_it_can_be_measured() -> None:
    async def body(site: Site) -> None:
        async def disk(after_s: float = CHECK_S + 60) -> tuple[int, bool, int] | None:
            await site.sim.clock.sleep(after_s)
            found = next(one.disk for one in (await site.core.status.overview()).nodes if one.name == site.host.name)
            assert not found or 0 <= site.sim.clock.wall_s() - found.measured_s <= after_s
            return found and (found.percent, found.of_inodes, found.free_bytes)

        site.disk.other = 40 - site.disk.disk.used_bytes
        assert await disk(10) is None
        assert await disk() == (40, False, 60)
        site.disk.inodes = 70
        assert await disk() == (70, True, 60)
        swarm, id = site.world.swarms()[0], site.host.node_id
        swarm.update_node(id, swarm.nodes[id].version, "drain", None, None)
        assert await disk() is None

    on_site(body)


# --- The build cache


def test_the_command_prunes_the_build_cache_as_planned() -> None:
    async def body(site: Site) -> None:
        site.host.build_cache_bytes = 30
        assert (await site.clean(dry_run=True)).build_cache_bytes == 30
        done = await site.clean()
        assert done.build_cache_bytes == 30
        assert [disk and disk.used_bytes for disk in (done.disk_before, done.disk_after)] == [30, 0]

    on_site(body, check_s=0)


@pytest.mark.parametrize(("image", "cache", "left"), [(2, 82, 82), (20, 70, 70), (2, 88, 0)])
def test_a_full_disk_loses_its_build_cache_only_if_images_free_too_little(image: int, cache: int, left: int) -> None:
    async def body(site: Site) -> None:
        site.pull("app:1", size=image)
        site.host.build_cache_bytes = cache
        assert await site.problems() == []
        assert site.host.build_cache_bytes == left

    on_site(body, automatic=True)


def test_a_failed_prune_is_an_error_and_an_unknown_size_is_none(monkeypatch: pytest.MonkeyPatch) -> None:
    async def time_out(engine: LocalCalls) -> int:
        raise UnavailableError("timed out")

    async def body(site: Site) -> None:
        plan = await site.clean(dry_run=True)
        assert plan.build_cache_bytes is None
        assert plan.error == ""
        assert (await site.clean()).error == "timed out"

    monkeypatch.setattr(LocalCalls, "build_cache_bytes", time_out)
    monkeypatch.setattr(LocalCalls, "prune_build_cache", time_out)
    on_site(body, check_s=0)
