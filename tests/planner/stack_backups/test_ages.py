"""The ages of a stack's backups, and the dumps that the advice for a lost node adds to its last set."""

import re
from dataclasses import replace

import pytest

from skep.model.formats.durations import age_limit_text
from skep.model.restic.backup_sets import BackupSet, Part
from skep.model.restic.restic import Listing
from skep.model.spec import Mount, WorkloadSpec
from skep.model.stack import StackOrigin
from skep.model.stack_backups.stack_transfers import SavedDump, StackPartView, StackTransfer, StackTransferKind
from skep.model.views.overview import Attention, ProblemView
from skep.planner.stack_backups.ages import backup_ages
from skep.planner.stack_backups.choice import refusal_without_at
from skep.planner.volume_backups.lost_nodes import part_backups, with_backups
from skep.planner.volume_backups.members import ExcludedMount, Exclusion, Member, Membership

NOW_S = 1000
DATA = Membership(
    (Member("data", dumped_by="db"), Member("uploads")),
    (ExcludedMount("log", Exclusion.OWN_POLICY, "db"), ExcludedMount("cache", Exclusion.DISPOSABLE, "db")),
)
PARTS = (StackPartView("data", "n", "db"), StackPartView("uploads", "n"))
SET = StackTransfer("t", StackTransferKind.BACKUP, "shop", "prod", "offsite", set_id="5e7", set_s=100, parts=PARTS)
GOOD = {backup.volume: backup for backup in part_backups(SET)}
DUMP = SavedDump("shop", "db", "data", "prod", "n", "offsite", "d0", 900)
DOWN = ProblemView("node/n", Attention.NEEDS_YOU, "node", "n", "n", "NodeDown", "down")


@pytest.mark.parametrize(
    ("age_s", "text"), [(0.1, "1 s"), (60, "1 min"), (61, "2 min"), (7201, "3 h"), (172_801, "3 days")]
)
def test_an_age_is_rounded_up(age_s, text) -> None:
    assert age_limit_text(age_s) == text


@pytest.mark.parametrize(
    ("of_stack", "of_volumes", "files_age_s", "unsaved"),
    [
        ({"uploads": 800}, {"log": 700}, 300, ()),
        ({"uploads": 800}, {"log": 950, "uploads": 990}, 200, ()),
        ({"uploads": 800}, {}, 200, ("log",)),
        ({}, {"log": 700}, 300, ("uploads",)),
        ({"uploads": 2000}, {"log": 700}, None, ()),
    ],
)
def test_the_worst_volume_decides_the_age(of_stack, of_volumes, files_age_s, unsaved) -> None:
    ages = backup_ages("shop", DATA, (), of_stack | {"data": 900}, of_volumes, NOW_S)
    assert (ages.dump.age_s, ages.files.age_s, ages.unsaved) == (100, files_age_s, unsaved)


def test_a_path_of_a_node_is_lost_and_network_storage_is_not() -> None:
    outside = (ExcludedMount("/srv", Exclusion.BIND, "db"), ExcludedMount("nfs", Exclusion.DRIVER, "db"))
    assert backup_ages("shop", Membership((), outside), {"/srv"}, {}, {}, NOW_S).unsaved == ("/srv",)


OF_SET = "stack restore shop --from offsite --node NODE --at 5e7"
OF_DUMP = "stack restore shop db --from offsite --at d0"
UP_TO_DUMP = "stack restore shop --from offsite --node NODE --at d0"
ELSEWHERE = {volume: replace(backup, repository="local") for volume, backup in GOOD.items()}
ALONE = replace(GOOD["data"], stack="", snapshot="a1", created_s=950)


@pytest.mark.parametrize(
    ("lost", "good", "commands"),
    [
        ("data", GOOD, [UP_TO_DUMP]),
        ("uploads", GOOD, [OF_SET]),
        ("data", ELSEWHERE, [OF_SET.replace("offsite", "local"), OF_DUMP]),
        ("data", {}, ["stack restore shop db --from offsite --node NODE --at d0"]),
        ("uploads", {}, []),
        ("data", GOOD | {"data": ALONE}, ["volume restore data --from offsite --node NODE --at a1"]),
        ("other", GOOD | {"other": ALONE}, ["volume restore other --from offsite --node NODE --at a1"]),
    ],
)
def test_one_command_takes_a_set_and_its_newer_dump(lost, good, commands) -> None:
    advice = with_backups(DOWN, [lost], good, NOW_S, newer_dumps=[DUMP]).advice
    assert re.findall("`skep (.*?) --wait`", advice) == commands


def service(name: str, *volumes: str) -> WorkloadSpec:
    """A service of the stack. It only reads a volume that ends in `:ro`."""
    mounts = (Mount(source=v.removesuffix(":ro"), target=f"/{v}", type="volume", read_only=":" in v) for v in volumes)
    return WorkloadSpec(f"shop_{name}", "app", 1, mounts=tuple(mounts), stack=StackOrigin("shop", name, {}))


DB, WEB = service("db", "data"), service("web", "uploads")
OF_UPLOADS = "volume restore uploads --from offsite --node NODE"


@pytest.mark.parametrize(
    ("lost", "specs", "command"),
    [
        (["data"], [DB, WEB], UP_TO_DUMP.replace("shop", "shop db")),
        (["uploads"], [DB, WEB], OF_SET.replace("shop", "shop web")),
        (["uploads"], [DB, WEB, service("cdn", "uploads:ro")], OF_SET.replace("shop", "shop web")),
        (["data", "uploads"], [DB, WEB], UP_TO_DUMP),
        (["data", "uploads"], [DB, WEB, service("mail", "spool")], UP_TO_DUMP.replace("shop", "shop db web")),
        (["uploads"], [DB, service("web", "uploads:ro")], OF_UPLOADS),
        (["uploads"], [service("all", "data", "uploads")], OF_UPLOADS),
    ],
)
def test_the_advice_spares_the_volumes_that_are_not_lost(lost, specs, command) -> None:
    advice = with_backups(DOWN, lost, GOOD, NOW_S, newer_dumps=[DUMP], specs=specs).advice
    assert re.findall("`skep (.*?) --wait`", advice) == [command]


def test_the_choices_include_each_dump_since_the_last_set() -> None:
    whole = BackupSet("5e7", "shop", 100, (Part("data", "s", dumped_by="shop_db"),))
    dumps = tuple(replace(whole, id=f"d{time_s}", time_s=time_s, dumps_only=True) for time_s in (50, 400, 700))
    refusal = refusal_without_at(Listing((), sets=(whole,), dumps=dumps), whole, NOW_S)
    assert re.findall(r"shop db --at (\w+)", str(refusal)) == ["d700", "d400"]
