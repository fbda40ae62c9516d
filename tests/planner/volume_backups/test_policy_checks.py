"""The faults of new backup policies, and their notes in a plan."""

from dataclasses import replace

import pytest

from skep.model.backup_policy import BackupPolicy, Keep
from skep.model.restic.restic import Repository
from skep.model.spec import Mount, Restart, WorkloadSpec
from skep.model.volumes.volumes import Pin, VolumeSite, VolumeState
from skep.planner.volume_backups.policy_checks import ClusterFacts, access_note, policy_faults, policy_notes

POLICY = BackupPolicy("offsite", "0 3 * * *")
DATA = Mount("volume", "/data", "data", backup=POLICY)
DB = WorkloadSpec("db", "db", 1, mounts=(DATA,))
PIN = Pin("data", "n1", "a", labelled=True)


def mounting(**fields) -> WorkloadSpec:
    return replace(DB, mounts=(replace(DATA, **fields),))


def faults(spec: WorkloadSpec, *others: WorkloadSpec, engines: int = 0, pin: Pin | None = None) -> str:
    sites = {"data": VolumeSite("data", VolumeState.PINNED, pin)}
    return "\n".join(map(str, policy_faults(spec, ClusterFacts((spec, *others), engines, sites), ["offsite"])))


@pytest.mark.parametrize(
    ("found", "part"),
    [
        (
            faults(mounting(backup=BackupPolicy("ofsite"))),
            ".To: the server's settings have no [repositories.ofsite]; did",
        ),
        (faults(mounting(backup=BackupPolicy("offsite", timezone="UTC"))), ".Timezone: is used only with Schedule"),
        (faults(mounting(disposable=True)), "marked as disposable"),
        (faults(mounting(source="")), "has no name"),
        (faults(mounting(source="data-{{.Task.Slot}}")), "is a template"),
        (faults(mounting(options=(("type", "nfs"),))), "driver options"),
        (faults(replace(DB, count=2, max_per_node=1)), "db has several replicas"),
        (faults(replace(DB, mode="global"), pin=PIN), "db has several replicas"),
        (faults(replace(DB, count=2), engines=2), "db has several replicas"),
        (faults(DB, pin=replace(PIN, exempt="split")), "several nodes have their own copy"),
        (faults(DB, pin=replace(PIN, exempt="remote")), "not on a node's disk"),
        (faults(DB, replace(mounting(backup=BackupPolicy("offsite")), name="b")), "another policy in workload b"),
    ],
)
def test_a_policy_that_cannot_work_is_refused(found: str, part: str) -> None:
    assert found.startswith("Mounts[0].Backup")
    assert part in found
    assert "\n" not in found


def test_a_volume_with_one_copy_is_accepted() -> None:
    readers = replace(mounting(read_only=True, backup=None), name="web", count=3)
    assert faults(DB, readers, replace(DB, name="twin")) == ""
    assert faults(replace(DB, count=2), pin=PIN) == faults(replace(DB, count=2), engines=1) == ""


def notes(before: list[WorkloadSpec], after: list[WorkloadSpec]) -> list[str]:
    return list(map(str, policy_notes({"data"}, before, after, 0)))


def test_a_plan_names_the_next_backup_and_its_outage() -> None:
    job = replace(DB, name="migrate", restart=Restart(policy="never"))
    assert notes([], [DB, job]) == [
        "volume data is backed up to offsite every day at 03:00 UTC. Each backup stops db while it reads the "
        "volume again, for at most 10m. All backups are kept"
    ]
    note, risk = notes([DB], [mounting(backup=BackupPolicy("offsite", keep=Keep(daily=7), while_="running"))])
    assert "SQLite" in risk
    assert all(part in note for part in ("only by `skep volume backup data`", "No service stops", "kept: daily 7"))


def test_a_plan_is_silent_unless_the_policy_or_the_outage_changes() -> None:
    assert notes([DB], [replace(DB, image="db:2")]) == []
    assert "stops db, second while" in notes([DB], [DB, replace(mounting(backup=None), name="second")])[0]
    assert notes([DB], [mounting(backup=None)])[0].startswith("volume data is no longer backed up")


@pytest.mark.parametrize(
    ("is_installed", "secrets", "networks", "note"),
    [
        (True, ["key"], ["far"], ""),
        (True, [], ["far"], "backups begin only after `skep install` has opened repository offsite with its secrets"),
        (True, [], [], "backups cannot work yet: repository offsite needs network far, which cluster c does not have"),
        (
            False,
            [],
            ["far"],
            "backups cannot work yet: repository offsite needs secret key, which cluster c does not have. "
            "Run `docker secret create key FILE` on a manager",
        ),
    ],
)
def test_a_plan_expects_the_secrets_that_an_install_delivers(
    is_installed: bool, secrets: list[str], networks: list[str], note: str
) -> None:
    repository = Repository("offsite", "/a", secrets={"A": "key"}, network="far", is_installed=is_installed)
    assert access_note(repository, "c", secrets, networks) == note
