"""Backups without a line, in each kind of stack, by each road, and after the loss of all hosts."""

import copy
import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from skep.cli.install.rebuild import Rebuilder
from skep.cli.install.repositories import deliver_repositories
from skep.cli.install.terminal import Terminal
from skep.cli.terminal.errors import CommandError
from skep.controller.state.stack_history import policy_of
from skep.installation.stack_files import read_stacks
from skep.model.backup_policy import StackPolicy
from skep.model.defaults import NEW_DEFAULTS, OLD_DEFAULTS, Defaults
from skep.model.folder import MARKER_FILE
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from skep.model.stacks.risks import Road
from tests.fakes.restic import REPOSITORY
from tests.sim.installation.roads import Roads, roads
from tests.sim.installation.test_folder_stacks import WEB, Laptop
from tests.sim.installation.test_rebuild import Admin, new_site
from tests.sim.installation.test_risks import DATA
from tests.sim.stack_files import SHOP

__all__ = ["roads"]

pytestmark = pytest.mark.slow

ROADS = (Road.INSTALL, Road.PUSH, Road.BY_HAND)
KINDS = {
    "by hand": (NEW_DEFAULTS, {}),
    "added": (NEW_DEFAULTS, {"compose": True, "unsaved": "block"}),
    "upgraded": (OLD_DEFAULTS, {}),
}


def shop(settings: dict[str, Any], *mounts: str, **web: Any) -> dict[str, dict[str, Any]]:
    file = {"services": {"web": {"image": "web:1", "volumes": ["data:/data", *mounts], **web}}, "volumes": {"data": {}}}
    return {"shop": file | ({"x-skep": settings} if settings else {})}


def policy(laptop: Laptop) -> StackPolicy | None:
    return policy_of(laptop.run(laptop.project.core.catalog.require(SHOP)))


def use_defaults(roads: Roads, defaults: Defaults) -> None:
    """`skep stack deploy` reads the marker's file."""
    folder = roads.laptop.folder
    folder.marker = replace(folder.marker, defaults=defaults)
    file = folder.path / MARKER_FILE
    file.write_text(json.dumps(json.loads(file.read_text()) | {"defaults": defaults.name}))


def image(roads: Roads) -> str:
    return roads.laptop.image()


@pytest.mark.guard
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("road", ROADS)
def test_each_road_implies_the_policy_and_refuses_a_host_folder(roads: Roads, road: Road, kind: str) -> None:
    defaults, settings = KINDS[kind]
    use_defaults(roads, defaults)
    roads.start(road, shop(settings | {"backup": False}))
    assert policy(roads.laptop) is None
    assert roads.send(road, shop(settings)).has_succeeded
    assert (policy(roads.laptop).to, policy(roads.laptop).while_) == ("offsite", "frozen")

    refused = roads.send(road, shop(settings, "/srv/wiki:/pages"))
    assert not refused.has_succeeded
    assert "`./wiki:/pages`" in refused.told
    assert "/srv/wiki" not in str(roads.site.swarm.services.named("shop_web").spec)
    listed = roads.send(road, shop(settings, "/srv/wiki:/pages", **{"x-skep": {"unsaved": ["/pages"]}}))
    assert listed.has_succeeded, listed.told


@pytest.mark.parametrize("cause", ["no login", "while: stopped"])
@pytest.mark.parametrize("road", ROADS)
def test_only_a_deploy_that_asks_stops_a_service_for_its_backup(roads: Roads, road: Road, cause: str) -> None:
    if cause == "no login":
        del roads.site.sim.node_endpoints["managers"]
    else:
        use_defaults(roads, OLD_DEFAULTS)
    settings = {"backup": "offsite"}
    roads.start(road, shop(settings))
    roads.write(shop(settings, image="web:2"))
    assert "the backup before this release stops shop_web" in roads.laptop.plan()
    result = roads.send(road, shop(settings, image="web:2"))
    if road is not Road.INSTALL:
        assert not result.has_succeeded
        assert "`skep stack retry shop --wait`" in result.told
        assert image(roads) == "web:1"
        roads.command("retry")
    assert roads.site.core.sets.records.of("shop").last_good.services == ("shop_web",)
    assert image(roads) == "web:2"


# --- Rebuilds


def write_plain_stacks(admin: Admin) -> None:
    admin.write("shop", top={"volumes": {"uploads": {}}}, web=WEB | {"volumes": ["uploads:/uploads"]})
    admin.write("wiki", top={"volumes": {"pages": {}}}, web=WEB | {"volumes": ["pages:/pages"]})


async def back_up_shop(admin: Admin) -> None:
    await admin.site.core.sets.start(StackTransferRequest(StackTransferKind.BACKUP, "shop", "ann"))
    assert (await admin.site.core.sets.get("shop", wait_s=600)).is_complete


@contextmanager
def after_loss(tmp_path: Path, *, has_second_repository: bool) -> Iterator[Admin]:
    """A new site, whose first repository has a backup of the shop. The wiki has never had one."""
    for name in ("lost", "new"):
        (tmp_path / name).mkdir()
    with new_site(tmp_path / "lost") as admin:
        write_plain_stacks(admin)
        assert not deliver_repositories(admin, admin.settings)
        admin.install()
        admin.add_row("first")
        admin.run(back_up_shop(admin))
        saved = replace(copy.deepcopy(admin.restic.repository), locks=[])

    with new_site(tmp_path / "new") as admin:
        admin.restic.repositories[REPOSITORY.url] = saved
        admin.restic.numbers = count(10**6)
        if has_second_repository:
            second = replace(admin.site.sim.repositories["offsite"], name="second", url="rest:http://second.test/")
            admin.site.sim.repositories["second"] = second
            admin.restic.repositories[second.url].password = saved.password
        write_plain_stacks(admin)
        yield admin


def rebuilder(admin: Admin, *empty: str) -> Rebuilder:
    stacks = read_stacks(admin.folder, admin.secrets, admin.settings.repositories)
    return Rebuilder(admin.settings, stacks, Terminal(is_confirmed=True), empty)


@pytest.mark.guard
@pytest.mark.parametrize("has_second_repository", [False, True])
def test_a_rebuild_finds_backups_that_no_file_names(tmp_path: Path, has_second_repository: bool) -> None:
    """Neither the wiki nor the shop's host folder stands in the way."""
    with after_loss(tmp_path, has_second_repository=has_second_repository) as admin:
        mounts = ["uploads:/uploads", "/srv/shop:/more"]
        admin.write("shop", top={"volumes": {"uploads": {}}}, web=WEB | {"volumes": mounts})
        rebuild = rebuilder(admin)
        assert "shop_uploads: restore from" in str(rebuild.preview([])["Data"])
        rebuild.deliver(admin, lambda: None)
        assert admin.rows() == {"shop_uploads": ("first",), "wiki_pages": ()}
        assert "shop_uploads" not in admin.started_empty
        assert (policy(admin).to, policy(admin).keep) == ("offsite", None)
        lost = "\n".join(rebuild.losses()).partition("Not brought back")[2]
        assert ("wiki_pages" in lost, "shop_uploads" in lost) == (True, False)


@pytest.mark.guard
@pytest.mark.parametrize("has_second_repository", [False, True])
def test_a_rebuild_starts_nothing_empty_beside_an_unreadable_repository(
    tmp_path: Path, has_second_repository: bool
) -> None:
    with after_loss(tmp_path, has_second_repository=has_second_repository) as admin:
        admin.restic.repository.wrong_password = True
        with pytest.raises(CommandError, match="--start-empty shop_uploads"):
            rebuilder(admin).deliver(admin, lambda: None)
        assert not admin.started_empty
        rebuilder(admin, "shop_uploads", "wiki_pages").deliver(admin, lambda: None)
        assert admin.rows() == {"shop_uploads": (), "wiki_pages": ()}


def test_a_push_waits_for_the_repository_of_an_implied_policy(roads: Roads) -> None:
    roads.laptop.run(roads.site.core.restic_jobs.repositories.access.put(REPOSITORY.name, None))
    pushed = roads.send(Road.PUSH, DATA)
    assert "its repository has not opened" in pushed.told
    assert (pushed.has_succeeded, roads.site.images()) == (False, {})
