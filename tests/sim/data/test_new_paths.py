"""skep creates a volume writable for all if its service may need that, but never where it could hide data."""

from collections.abc import Mapping
from functools import partial
from unittest.mock import Mock

import pytest

from skep.model.docker.engine import Image
from skep.model.errors import RejectedError, SkepError, UnavailableError
from skep.model.runs.runs import RunRequest
from skep.model.volume_backups.transfers import TransferKind, TransferState
from skep.planner.volumes.new_paths import may_create
from skep.planner.volumes.pins import VolumePresence
from skep.specs.compose.host import StackFolder
from tests.fakes import engine_local
from tests.fakes.data_volumes import FakeDataVolumes
from tests.sim.data.backed_up import BackedUp, with_repository
from tests.sim.data.test_first_use import inherit
from tests.sim.database import VOLUME


def mount_path(shop: BackedUp) -> None:
    """Let `./data` stand for the database's volume."""
    shop.folder = StackFolder("/p", lambda _: ())
    shop.db["volumes"] = ["./data:/data"]
    shop.file["volumes"] = {"path.data": shop.file["volumes"]["data"] | {"name": VOLUME}}


def created_on(shop: BackedUp) -> list[str]:
    return [machine.host.name for machine in shop.sim.world.machines.values() if machine.host.writable]


def warnings(shop: BackedUp) -> list[str]:
    return [event.message for event in shop.core.event_log.since(0) if event.reason == "VolumeNotWritable"]


@pytest.mark.parametrize("is_pinned", [False, True])
def test_for_root_only_a_paths_volume_is_created_writable(is_pinned: bool) -> None:
    async def test(shop: BackedUp) -> None:
        shop.set_policy()
        mount_path(shop)
        shop.db["volumes"].append("log:/log")
        shop.file["volumes"]["log"] = {}
        if is_pinned:
            await shop.pin_apart(VOLUME)
        await shop.deploy()
        assert created_on(shop) == shop.runs_on()
        [volume] = shop.node().host.writable.values()
        assert volume.labels == {"com.docker.stack.namespace": "shop", "skep.path": "./data"}

    with_repository(test)()


@pytest.mark.parametrize(
    ("user", "image_user", "is_created"),
    [("", "node", True), ("1000:1000", "", True), ("", "", False), ("", "root", False), ("0:1000", "node", False)],
)
def test_a_named_volume_is_created_writable_unless_its_service_is_root(
    user: str, image_user: str, is_created: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test(shop: BackedUp) -> None:
        shop.db |= {"user": user} if user else {}
        await shop.deploy()
        assert created_on(shop) == (shop.runs_on() if is_created else [])
        assert shop.node().host.volumes[VOLUME].labels == {"com.docker.stack.namespace": "shop"}
        assert warnings(shop) == []

    monkeypatch.setattr(engine_local, "Image", partial(Image, user=image_user))
    with_repository(test)()


@pytest.mark.parametrize("is_in_registry", [True, False])
def test_a_missing_image_is_pulled_for_its_user_or_else_counts_as_not_root(is_in_registry: bool) -> None:
    async def test(shop: BackedUp) -> None:
        shop.db["image"] = "other:1"
        if is_in_registry:
            shop.sim.world.registry["other:1"] = f"sha256:{'a' * 64}"
        await shop.send()
        await shop.sim.clock.sleep(60)
        assert bool(created_on(shop)) != is_in_registry

    with_repository(test)()


@pytest.mark.parametrize(("mount", "is_created"), [("data:/data", True), ("data:/data:ro", False)])
def test_a_writer_that_starts_later_counts(mount: str, is_created: bool) -> None:
    async def test(shop: BackedUp) -> None:
        shop.file["services"]["web"] = {"image": "web:1", "user": "1000", "volumes": [mount], "deploy": {"replicas": 0}}
        await shop.deploy()
        assert bool(created_on(shop)) == is_created

    with_repository(test)()


@with_repository
async def test_a_new_user_changes_no_existing_volume(shop: BackedUp) -> None:
    await shop.deploy()
    shop.db["user"] = "1000"
    await shop.deploy()
    assert created_on(shop) == []


@with_repository
async def test_no_named_volume_is_created_while_a_backup_must_fill_it(shop: BackedUp) -> None:
    inherit(shop)
    shop.db["user"] = "1000"
    await shop.send()
    assert "WaitingForVolume" in await shop.problems()
    assert await shop.transfer(TransferKind.RESTORE) is TransferState.SUCCEEDED
    await shop.sim.clock.sleep(40)
    assert shop.restic.content(shop.node().host, VOLUME).rows == ("row",)
    assert created_on(shop) == []


@with_repository
async def test_no_volume_is_created_while_a_backup_must_fill_one(shop: BackedUp) -> None:
    inherit(shop)
    mount_path(shop)
    shop.db["volumes"].insert(0, "./log:/log")
    await shop.send()
    assert "WaitingForVolume" in await shop.problems()
    assert created_on(shop) == []
    assert await shop.transfer(TransferKind.RESTORE) is TransferState.SUCCEEDED
    await shop.sim.clock.sleep(40)
    assert shop.restic.content(shop.node().host, VOLUME).rows == ("row",)
    assert [*shop.node().host.writable] == ["shop_path.log"]


@with_repository
async def test_no_volume_is_created_beside_a_node_that_is_down(shop: BackedUp) -> None:
    mount_path(shop)
    await shop.let_machines_stay_dead()
    away = shop.workers[0].host
    shop.restic.write(away, VOLUME, "row")
    shop.sim.world.stop(next(machine for machine in shop.sim.world.machines.values() if machine.host is away))
    await shop.until(lambda: len(shop.workers) == 1, 60)
    await shop.send()
    await shop.sim.clock.sleep(60)
    assert created_on(shop) == []
    [warning] = warnings(shop)
    assert f"may be on {away.name}" in warning


@with_repository
async def test_a_scheduled_jobs_volume_is_created_for_its_first_run(shop: BackedUp) -> None:
    mount_path(shop)
    shop.db["x-skep"] = {"schedule": "@yearly"}
    shop.db["deploy"] |= {"replicas": 0, "restart_policy": {"condition": "none"}}
    await shop.deploy()
    assert shop.copies() == []
    await shop.core.runs.start(RunRequest("shop_db", "ann"))
    await shop.until(shop.copies, 60)
    assert created_on(shop) == shop.labelled()


@pytest.mark.parametrize(("error", "is_repeated"), [(UnavailableError("reset"), True), (RejectedError("no"), False)])
def test_a_failed_creation_is_repeated_or_reported(
    error: SkepError, is_repeated: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail_once(self: FakeDataVolumes, name: str, labels: Mapping[str, str]) -> None:
        patch.undo()
        raise error

    async def test(shop: BackedUp) -> None:
        mount_path(shop)
        await shop.deploy()
        assert bool(created_on(shop)) == is_repeated
        assert bool(warnings(shop)) != is_repeated

    with monkeypatch.context() as patch:
        patch.setattr(FakeDataVolumes, "create_writable", fail_once)
        with_repository(test)()


def test_a_volume_is_left_to_its_restore() -> None:
    missing = VolumePresence(lacks=frozenset("a"))
    restored = Mock(active=None, damage="", transfers=[Mock()])
    assert may_create(restored, missing)
    assert not may_create(restored, VolumePresence(has=frozenset("a")))
    assert not may_create(restored, VolumePresence())
    assert not may_create(Mock(active=Mock(), damage=""), missing)
    assert not may_create(Mock(active=None, damage="half restored"), missing)
