"""Backups, restores and moves in a real browser: their plans, progress and history."""

import re
from dataclasses import replace

import pytest
from playwright.sync_api import Page, Route, expect

from skep.api.access import Role
from skep.model.spec import Key
from skep.model.views.views import Caller
from skep.model.views.volume_views import VolumeRequest
from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferRequest
from tests.fakes.restic import REPOSITORY, Content
from tests.sim import stack_files
from tests.web.browser import ConsoleErrors
from tests.web.looks import assert_usable_in_all_looks
from tests.web.site import Site
from tests.web.test_actions import button, confirm, plan_of
from tests.web.test_details import region
from tests.web.test_volumes import DATA

pytestmark = pytest.mark.slow

SCREEN = "#/volume/managers/shop_data"
FOR_EVER_S = 3600.0


def open_shop(site: Site) -> tuple[str, str]:
    """Give the database 1 GiB of data and a repository. Returns its node and another one."""
    restic = site.world.restic
    restic.open_s = restic.pass_s = restic.last_pass_s = 0.05
    site.sim.repositories[REPOSITORY.name] = REPOSITORY
    site.call(lambda: restic.add_secret(site.world.swarms()[0]))
    site.deploy(stack_files.shop(stack_files.service("api", replicas=2), stack_files.service("db", Mounts=[DATA])))
    site.settle()
    home = site.node_of("shop_db.1")
    site.call(restic.put, site.world.machines[home.machine].host, "shop_data", Content(("row",), 2**30))
    return home.name, next(node.name for node in site.overview().nodes if node.id != home.id)


def finish(site: Site) -> Transfer:
    site.skip(30)
    return site.call(site.core.transfers.get, "shop_data", wait_s=30)


def test_a_volume_is_backed_up_moved_and_restored(page: Page, site: Site) -> None:
    home, other = open_shop(site)
    shop = stack_files.shop(stack_files.service("api", replicas=2), stack_files.service("db", Mounts=[DATA]))
    site.deploy(replace(shop, contents=replace(shop.contents, backup_off=True)))
    site.settle()
    site.open(page, "#/service/shop_db")
    expect(region(page, "Volumes")).to_contain_text("no backup")
    confirm(plan_of(page, "Back up: shop_data", "Outageshop_db, for at most 10 min"), "Back up shop_data")
    expect(page).to_have_url(re.compile(SCREEN))
    snapshot = finish(site).snapshot[:8]
    expect(region(page, "Status")).to_contain_text("The last backup succeeded")
    expect(region(page, "Snapshots")).to_contain_text(f"{snapshot}1 GiBoffsite")

    dialog = plan_of(page, "Move: shop_data", "Choose a node")
    dialog.get_by_label("To node").select_option(label=other)
    expect(dialog).to_contain_text(f"Node{home} → {other}")
    confirm(dialog, "Move shop_data")
    assert (finish(site).state, site.node_of("shop_db.1").name) == ("succeeded", other)
    expect(region(page, "Old copies")).to_contain_text(home)
    expect(region(page, "Snapshots").get_by_role("button")).to_have_count(2)
    assert_usable_in_all_looks(page)

    dialog = plan_of(page, f"Restore snapshot {snapshot}", f"shop_data on {other} is replaced")
    expect(button(dialog, "Restore shop_data")).to_be_disabled()
    dialog.get_by_label("to confirm").fill("shop_data")
    assert_usable_in_all_looks(page)
    confirm(dialog, "Restore shop_data")
    assert finish(site).snapshot.startswith(snapshot)
    expect(region(page, "Snapshots")).to_contain_text("Saved before the data was replaced")

    dialog = plan_of(page, f"Delete the copy on {home}", f"old copy of volume shop_data on node {home}")
    dialog.get_by_label("to confirm").fill("shop_data")
    confirm(dialog, "Delete the old copy")
    expect(region(page, "Old copies")).to_have_count(0)


def test_an_old_copy_is_named_until_it_is_saved(page: Page, site: Site) -> None:
    home, other = open_shop(site)
    site.call(site.core.volumes.pin, VolumeRequest("shop_data", "ann", accepted_losses=("shop_data",)), other)
    site.settle()
    site.open(page, SCREEN)
    expect(region(page, "Status")).to_contain_text(f"skep volume backup shop_data --node {home}")
    expect(region(page, "Old copies")).to_contain_text("may have writes that no backup has")
    site.call(site.core.transfers.start, TransferRequest(TransferKind.BACKUP, "shop_data", "ann", node=home))
    expect(region(page, "Old copies")).to_contain_text(f"saved as {finish(site).snapshot[:8]}")
    expect(region(page, "Snapshots")).to_contain_text(f"The old copy on {home}")
    expect(region(page, "Status")).to_contain_text("This volume has no backup")


def test_the_typed_name_gives_up_an_old_copy_that_may_be_the_last(page: Page, site: Site) -> None:
    home, _ = open_shop(site)
    other = next(node.name for node in site.overview().nodes if node.role == "worker" and node.name != home)
    site.call(site.core.transfers.start, TransferRequest(TransferKind.MOVE, "shop_data", "ann", node=other))
    assert finish(site).state == "succeeded"
    machine = site.world.machines[site.node_of("shop_db.1").machine]
    site.call(site.core.commands.free, Key.parse("group/workers"), Caller("ann"))  # or the group would restart it
    site.call(site.world.stop, machine)
    site.skip(60)
    assert {node.name: node.state for node in site.overview().nodes}[other] == "down"
    site.open(page, SCREEN)
    dialog = plan_of(page, f"Delete the copy on {home}", "may be the last one")
    dialog.get_by_label("to accept the loss").fill("shop_data")
    confirm(dialog, "Delete the old copy")
    expect(region(page, "Old copies")).to_have_count(0)


def test_a_long_copy_shows_its_progress_and_only_an_admin_cancels_it(page: Page, site: Site) -> None:
    open_shop(site)
    site.world.restic.calls.clear()  # the deploy has looked for backups of the new volume
    site.world.restic.pass_s = FOR_EVER_S
    site.open(page, "#/stack/shop", Role.VIEWER)
    expect(region(page, "Volumes")).to_contain_text("no backup")
    site.call(site.core.transfers.start, TransferRequest(TransferKind.BACKUP, "shop_data", "ann"))
    site.skip(30)
    expect(region(page, "Volumes").get_by_role("progressbar", name="Backing up to offsite")).to_be_visible()
    expect(region(page, "Volumes").get_by_role("button")).to_have_count(0)
    assert_usable_in_all_looks(page)
    region(page, "Volumes").get_by_role("link", name="shop_data").click()
    expect(region(page, "Status")).to_contain_text(re.compile(r"\d+% · [\d.]+ MiB of 1 GiB"))
    expect(page.locator("main").get_by_role("button")).to_have_count(0)
    assert not any("snapshots" in words for _, words in site.world.restic.calls)

    page.goto("about:blank")
    site.open(page, SCREEN)
    confirm(plan_of(page, "Cancel the backup: shop_data", "copy is stopped"), "Stop the backup")
    assert finish(site).state == "cancelled"
    expect(region(page, "History")).to_contain_text("backupcancelled")

    site.world.restic.repository.wrong_password = True
    site.call(site.core.transfers.start, TransferRequest(TransferKind.BACKUP, "shop_data", "ann"))
    assert finish(site).state == "failed"
    expect(region(page, "Status")).to_contain_text("Its last backup failed")
    expect(region(page, "Status")).to_contain_text("Cannot read repository offsite")
    assert any("snapshots" in words for _, words in site.world.restic.calls)
    region(page, "Details").get_by_role("link", name="shop_db").click()
    expect(region(page, "Volumes")).to_contain_text("Its last backup failed")
    assert_usable_in_all_looks(page)


def test_a_drain_moves_the_data_first(page: Page, site: Site, console_errors: ConsoleErrors) -> None:
    home, _ = open_shop(site)
    site.world.restic.pass_s = FOR_EVER_S
    site.open(page, f"#/machine/{site.node_of('shop_db.1').id}")
    dialog = plan_of(page, "Drain…", "Unsafe for shop_db")
    dialog.get_by_label("Move its data").check()
    expect(dialog).to_contain_text(f"shop_data movedFields of shop_dataNode{home} → ")
    console_errors.allow("status of 409")
    dialog.get_by_label("Repository").fill("ofsite")
    expect(dialog).to_contain_text("no [repositories.ofsite]")
    dialog.get_by_label("Repository").fill("offsite")
    expect(dialog).to_contain_text("Repositoryoffsite")
    assert_usable_in_all_looks(page)
    confirm(dialog, f"Drain {home}")
    site.skip(30)
    assert site.call(site.core.transfers.get, "shop_data").is_active
    confirm(plan_of(page, "Activate…", "This cancels the drain"), f"Activate {home}")
    assert (finish(site).state, site.node_of("shop_db.1").name) == ("cancelled", home)


def test_a_backups_stop_has_its_own_age(page: Page, site: Site) -> None:
    open_shop(site)
    site.skip(1200)
    site.world.restic.last_pass_s = 120
    site.call(site.core.transfers.start, TransferRequest(TransferKind.BACKUP, "shop_data", "ann"))
    site.skip(20)
    site.open(page, "#/")
    stop = page.locator(".problem", has_text="Stopped for")
    expect(stop.locator(".problem-age")).to_have_text(re.compile(r"for \d+ s"))


def test_a_slow_repository_does_not_look_empty(page: Page, site: Site) -> None:
    open_shop(site)
    held: list[Route] = []
    page.route(re.compile(r"/history\?cluster=managers$"), lambda route: held.append(route))  # noqa: PLW0108
    site.open(page, SCREEN)
    expect(region(page, "Snapshots")).to_have_text("SnapshotsReading the repository…")
    held[0].continue_()
    expect(region(page, "Snapshots")).to_contain_text("skep knows no snapshot")
