"""The routes, snapshots, refusals and plans of transfers. Unless a row says otherwise, db has volume data on node a."""

from collections import defaultdict
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from skep.model.backup_policy import BackupPolicy
from skep.model.docker.engine import Compute, Node, Service, Task
from skep.model.errors import NotFoundError, RefusedError
from skep.model.restic.restic import Cause, JobFailure, Listing, Repository, Snapshot, SnapshotKind, Space
from skep.model.spec import Mount, WorkloadSpec
from skep.model.volume_backups.transfers import (
    OldCopy,
    StoredTransfer,
    TransferItem,
    TransferKind,
    TransferRecord,
    TransferRequest,
    TransferState,
    TransferStep,
    VolumesRequest,
)
from skep.model.volumes.volumes import Pin, without_pins
from skep.planner.volume_backups import plan_views, plans, routes, snapshots
from skep.planner.volume_backups.observation import TransferObservation, VolumeUser
from skep.planner.volume_backups.routes import EngineVolumes
from skep.planner.volumes.changes import VolumeSurvey, survey_of
from skep.planner.volumes.pins import VolumePresence
from skep.planner.volumes.sites import SwarmData, sites
from tests.planner.volume_backups.swarms import node, service

BACKUP, RESTORE, MOVE = (TransferRequest(TransferKind(kind), "data", "ann") for kind in ("backup", "restore", "move"))
HOT_BACKUP, AS_COPY = replace(BACKUP, during="running"), replace(RESTORE, as_name="copy")
MOVE_TO_B, RESTORE_ON_B = replace(MOVE, node="b"), replace(RESTORE, node="b")
DATA, LOG = TransferItem("data", "a", "a"), TransferItem("log", "a", "a")
RECORD, POLICY = TransferRecord("prod", "data"), BackupPolicy("offsite")
A, B, DB = node("a", "data"), node("b"), service("db", "data")
UP = VolumeUser("db", is_active=True, is_up=True, is_wanted=True)


def result(function: Callable[..., Any], *arguments: Any) -> Any:
    """The function's value, or the kind and text of its error."""
    try:
        return function(*arguments)
    except NotFoundError as error:
        return f"not found: {error}"
    except RefusedError as error:
        return f"refused: {error}"


def single(asked: TransferRequest, policy: BackupPolicy | None = None) -> VolumesRequest:
    return plans.volume_request(asked, "prod", "offsite", policy, RECORD)


def planned(
    asked: TransferRequest, *cargo: TransferItem, policy: BackupPolicy | None = None, **record: Any
) -> StoredTransfer:
    request = single(asked, policy)
    target = "" if asked.kind == "backup" else asked.node or "a"
    is_running = request.items[0].is_running
    items = [replace(item, target_id=target, target=target, is_running=is_running) for item in cargo or (DATA,)]
    records = {item.volume: replace(RECORD, **record) for item in items}
    return plans.new_transfer(request.with_items(items), records, 0)


def declared(*volumes: str, constraints: tuple[str, ...] = (), **mount: Any) -> WorkloadSpec:
    mounts = tuple(Mount("volume", f"/{volume}", volume, **mount) for volume in volumes)
    return WorkloadSpec(name="db", image="db:1", count=1, mounts=mounts, constraints=constraints)


def swarm(*parts: Node | Service | Task | Pin | WorkloadSpec) -> VolumeSurvey:
    def only(kind: type) -> list[Any]:
        return [part for part in parts if isinstance(part, kind)]

    data = SwarmData(only(Node), only(Service), only(Task), {pin.volume: pin for pin in only(Pin)})
    return survey_of(data, only(WorkloadSpec), sites(data))


# --- Repositories


@pytest.mark.parametrize(
    ("asked", "policy", "known", "expected"),
    [
        (BACKUP, None, ["nas"], "nas"),
        (BACKUP, POLICY, ["nas", "offsite"], "offsite"),
        (replace(BACKUP, repository="nas"), POLICY, ["nas", "offsite"], "nas"),
        (BACKUP, POLICY, ["nas"], "not found: the settings have no [repositories.offsite]"),
        (MOVE, None, [], "refused: a move needs a repository. Add [repositories.NAME] to the server's settings"),
        (BACKUP, None, ["s3", "nas"], "refused: volume data has no backup policy. Add --to with nas or s3"),
        (RESTORE, None, ["s3", "nas"], "refused: volume data has no backup policy. Add --from with nas or s3"),
    ],
)
def test_a_repository_is_never_guessed(asked, policy, known, expected) -> None:
    assert result(plans.repository_for, asked, policy, known) == expected


@pytest.mark.parametrize(
    ("named", "volume", "known", "expected"),
    [
        ("", "data", ["nas", "offsite"], ["offsite", "nas"]),
        ("", "data", ["nas"], ["nas"]),
        ("s3", "data", ["nas"], []),
        ("s3", "log", ["nas"], ["nas"]),
    ],
)
def test_a_restore_also_looks_where_the_last_backup_went(named, volume, known, expected) -> None:
    record = TransferRecord("prod", volume, last_good=replace(planned(BACKUP).transfer, repository="nas"))
    assert snapshots.repositories_with(replace(RESTORE, repository=named), POLICY, record, known) == expected


# --- Routes


def routed(asked: TransferRequest, survey: VolumeSurvey) -> tuple[TransferItem, ...]:
    presence = defaultdict(VolumePresence)
    return routes.on_swarm(single(asked), survey, survey.data.node(asked.node), presence)


def route(asked: TransferRequest, survey: VolumeSurvey) -> str:
    items = routed(asked, survey)
    [target] = {item.target for item in items}
    return ", ".join(f"{item.volume}@{item.home}" for item in items) + (target and f" -> {target}")


USUAL, PAIR = swarm(A, B, DB), swarm(node("a", "data", "log"), B, service("db", "data", "log"))
A_DOWN = swarm(replace(A, state="down"), B, DB)
STRAYED = swarm(A, B, DB, Pin("data", "a", "a", strayed_to="b", strayed_by="db"))
LOOSE = replace(DB, spec=without_pins(DB.spec))
SPREAD = replace(DB, spec={**LOOSE.spec, "Mode": {"Replicated": {"Replicas": 2}}})
ONLY_ON_A = service("db", "data", constraints=("node.hostname==a",))
TASK = Task("t1", "db", "a", 1, "running", "running", "", "", "", 1, reserved=Compute(0, 60))
ROUTES = {
    "a backup takes one volume": (BACKUP, PAIR, "data@a"),
    "a move takes all of a service": (MOVE_TO_B, PAIR, "data@a, log@a -> b"),
    "a restore in place takes one": (RESTORE, PAIR, "data@a -> a"),
    "a restore elsewhere takes all": (RESTORE_ON_B, PAIR, "data@a, log@a -> b"),
    "a restore needs no source": (RESTORE_ON_B, A_DOWN, "data@a -> b"),
    "a running service fits": (MOVE_TO_B, swarm(A, B, service("db", "data", memory=60), TASK), "data@a -> b"),
    "a new copy lies beside its original": (AS_COPY, USUAL, "copy@ -> a"),
    "an existing copy keeps its node": (AS_COPY, swarm(A, node("b", "copy"), DB), "copy@b -> b"),
    "a lost volume joins its companion": (
        RESTORE,
        swarm(B, node("c", "log"), service("db", "data", "log")),
        "data@ -> c",
    ),
    "a lost volume prefers a node without volumes": (
        RESTORE,
        swarm(node("a", "log"), node("c", state="down"), node("d"), DB),
        "data@ -> d",
    ),
}


@pytest.mark.parametrize(("asked", "survey", "expected"), ROUTES.values(), ids=ROUTES)
def test_a_route_has_the_volumes_that_must_stay_together(asked, survey, expected) -> None:
    assert route(asked, survey) == expected


@pytest.mark.parametrize(
    ("asked", "survey", "start"),
    [
        (BACKUP, swarm(B), "not found: skep keeps no volume named data: see `skep volume ls`"),
        (BACKUP, swarm(B, DB), "the node of volume data has left the Swarm"),
        (BACKUP, swarm(B, LOOSE), "the node of volume data is unknown"),
        (BACKUP, swarm(B, Pin("data", "b", "b", exempt="remote")), "volume data is not on a node's disk"),
        (BACKUP, swarm(A, node("b", "data"), DB), "several nodes each have their own volume data"),
        (
            BACKUP,
            swarm(replace(A, availability="drain")),
            "volume data is on node a, which is drained, and takes no job",
        ),
        (BACKUP, STRAYED, "volume data has its earlier data on node a, and a newer copy on node b"),
        (MOVE, USUAL, "a move needs a node"),
        (replace(MOVE, node="a"), USUAL, "volume data is on node a already"),
        (MOVE_TO_B, A_DOWN, "volume data is on node a, which is down"),
        (MOVE_TO_B, swarm(A, replace(B, availability="pause"), DB), "node b is paused"),
        (MOVE_TO_B, swarm(A, B, SPREAD), "db writes volume data with several replicas and no pin"),
        (MOVE_TO_B, swarm(A, B, ONLY_ON_A), "node b does not meet node.hostname==a of db"),
        (MOVE_TO_B, swarm(A, B, service("db", "data", memory=200), TASK), "db does not fit on node b"),
        (
            MOVE_TO_B,
            swarm(A, B, node("c", "log"), service("db", "data", "log")),
            "the volumes data, log share their services, but are on different nodes",
        ),
        (RESTORE, swarm(B, declared("data", disposable=True)), "skep cannot restore into volume data"),
        (RESTORE, A_DOWN, "volume data is on node a, which is down. Add --node"),
        (AS_COPY, swarm(A, node("b", "copy", state="down"), DB), "volume copy is on node b, which is down. Add --node"),
        (RESTORE, STRAYED, "volume data has its earlier data on node a, and a newer copy on node b"),
        (RESTORE, swarm(B, ONLY_ON_A), "no node fits volume data: no active node satisfies node.hostname==a"),
        (RESTORE, swarm(B, node("c")), "no service mounts volume data yet"),
        (RESTORE_ON_B, swarm(B, SPREAD), "several nodes each have their own volume data"),
        (
            replace(RESTORE, as_name="log"),
            PAIR,
            "the restore would replace the live data of db, in volume log. Choose another name for --as",
        ),
    ],
)
def test_a_route_needs_one_source_and_a_fitting_target(asked, survey, start) -> None:
    assert result(route, asked, survey).removeprefix("refused: ").startswith(start)


def test_a_restored_volume_gets_its_declared_and_live_labels() -> None:
    mount = {"Type": "volume", "Source": "data", "VolumeOptions": {"Labels": {"stack": "shop"}}}
    live = replace(DB, spec={"TaskTemplate": {"ContainerSpec": {"Mounts": [mount]}}})
    [cargo] = routed(RESTORE, swarm(A, live, declared("data", labels=(("team", "blue"),))))
    assert cargo.labels == (("stack", "shop"), ("team", "blue"))


@pytest.mark.parametrize(
    ("spec", "why"),
    [
        (declared("data", "new"), ""),
        (declared("log", constraints=("node.hostname==a",)), ""),
        (declared("data", disposable=True), "volume data can no longer be pinned: it is marked as disposable"),
        (declared("data", constraints=("node.hostname==a",)), "node b no longer meets node.hostname==a of db"),
        (declared("data", "log"), "db now also mounts volume log, which would stay on node a"),
    ],
)
def test_a_later_deploy_can_rule_out_the_target(spec, why) -> None:
    assert routes.late_placement_fault(planned(MOVE_TO_B).transfer, PAIR.data, [spec]) == why


@pytest.mark.parametrize(
    ("stored", "expected"),
    [
        (planned(MOVE_TO_B), True),
        (planned(RESTORE), False),
        (planned(BACKUP), False),
        (replace(planned(MOVE_TO_B), steps=(TransferStep.START,)), False),
        (replace(planned(MOVE_TO_B), outcome=TransferState.FAILED), False),
    ],
)
def test_only_a_coming_pin_changes_the_node(stored, expected) -> None:
    assert bool(routes.node_changes(stored)) is expected


HOLDER, BARE, SILENT = EngineVolumes("a", "a", ["data"]), EngineVolumes("b", "b"), EngineVolumes("c", "c", error="down")


@pytest.mark.parametrize(
    ("asked", "engines", "expected"),
    [
        (BACKUP, [BARE, HOLDER], DATA),
        (RESTORE, [BARE, HOLDER], replace(DATA, target_id="a", target="a")),
        (RESTORE_ON_B, [BARE, HOLDER, SILENT], TransferItem("data", "b", "b", target_id="b", target="b", is_new=True)),
        (MOVE, [HOLDER], "refused: only a Swarm's volumes can move. On plain Engines, back up and restore"),
        (
            AS_COPY,
            [HOLDER],
            "refused: the restore would replace the live data of db, in volume copy. Choose another name for --as",
        ),
        (BACKUP, [BARE], "not found: engine b has no volume data"),
        (replace(RESTORE, node="far"), [BARE], "not found: there is no engine far"),
        (BACKUP, [HOLDER, SILENT], "refused: cannot look for volume data on engine c: down"),
        (BACKUP, [HOLDER, replace(HOLDER, name="b")], "refused: the engines a, b each have a volume data. Add --node"),
        (RESTORE, [BARE, replace(BARE, name="c")], "refused: the engines b, c have no volume data. Add --node"),
    ],
)
def test_a_plain_engine_is_never_guessed(asked, engines, expected) -> None:
    assert result(routes.on_engines, single(asked), engines, [declared("copy")]) == expected


# --- The transfer


@pytest.mark.parametrize(
    ("asked", "expected"),
    [
        (BACKUP, "backup-19700101-000100"),
        (replace(BACKUP, due_s=30), "backup-19700101-000030"),
        (MOVE, "move-19700101-000100-2"),
        (replace(MOVE, id="mine"), "mine"),
    ],
)
def test_an_id_has_the_kind_and_time(asked, expected) -> None:
    assert plans.new_id(asked, ["move-19700101-000100"], 60) == expected


HOT_POLICY = replace(POLICY, while_="running", stop_deadline_s=90)


@pytest.mark.parametrize(
    ("asked", "policy", "stops", "stop_s"),
    [
        (BACKUP, None, True, 600),
        (HOT_BACKUP, None, False, 600),
        (BACKUP, HOT_POLICY, False, 90),
        (replace(BACKUP, during="stopped"), HOT_POLICY, True, 90),
        (MOVE_TO_B, HOT_POLICY, True, 90),
    ],
)
def test_only_a_backup_may_leave_its_services_running(asked, policy, stops, stop_s) -> None:
    stored = planned(asked, policy=policy)
    assert (TransferStep.STOP in stored.steps, stored.stop_s) == (stops, stop_s)


@pytest.mark.parametrize(
    ("asked", "record", "expected"),
    [
        (RESTORE, {"damage": "half-restored"}, True),
        (RESTORE_ON_B, {"damage": "half-restored"}, False),
        (MOVE_TO_B, {"old_copies": (OldCopy("b", "b", is_whole=False),)}, True),
        (MOVE_TO_B, {"old_copies": (OldCopy("b", "b"), OldCopy("c", "c", is_whole=False))}, False),
    ],
)
def test_a_transfer_knows_whether_the_target_was_partial(asked, record, expected) -> None:
    assert planned(asked, **record).items[0].was_partial is expected


STRANGER = replace(UP, is_managed=False)
UNMANAGED = "skep does not manage db, and cannot stop it for the copy. Stop it, or adopt it"
RELEASING = replace(UP, is_releasing=True)
RELEASE = (
    "the release of db has not succeeded, and the start after the restore would repeat it. Wait for it, or run "
    "`skep {}`. To restore the data for that release, run `skep {} --wait` first"
)
SERVER = "shop_rest serves repository offsite, and would be stopped for the copy. Use another repository"


@pytest.mark.parametrize(
    ("asked", "user", "damage", "expected"),
    [
        (BACKUP, UP, "half-restored", ["half-restored"]),
        (MOVE_TO_B, UP, "half-restored", ["half-restored"]),
        (RESTORE, UP, "half-restored", []),
        (RESTORE, STRANGER, "", [UNMANAGED]),
        (BACKUP, STRANGER, "", [f"{UNMANAGED}, or add `--while running`"]),
        (HOT_BACKUP, STRANGER, "", []),
        (BACKUP, VolumeUser("shop_rest"), "", [SERVER]),
        (RESTORE, replace(RELEASING, stack="shop"), "", [RELEASE.format("rollback shop", "stack stop shop")]),
        (RESTORE, RELEASING, "", [RELEASE.format("workload rollback db", "workload stop db")]),
        (MOVE_TO_B, RELEASING, "", []),
    ],
)
def test_damaged_data_and_impossible_stops_are_refused(asked, user, damage, expected) -> None:
    repository = Repository("offsite", "rest:http://ann@tasks.rest:8000/", network="backups")
    records = {"data": replace(RECORD, damage=damage)}
    assert list(plans.refusals(planned(asked), TransferObservation([user]), records, repository)) == expected


def test_a_busy_volume_names_both_ways_out() -> None:
    refusal = plans.busy_refusal(planned(BACKUP).transfer)
    assert refusal.endswith("is running. Run `skep volume wait data` or `skep volume cancel data` first")


# --- Snapshots and space


def snapshot(id: str, time_s: float, **fields: Any) -> Snapshot:
    return replace(Snapshot(id, "data", SnapshotKind.BACKUP, time_s, "prod", "ours", 10), **fields)


def listed(*found: Snapshot) -> dict[str, Listing]:
    return {"offsite": Listing(found, "ours")}


OLD, NEW = snapshot("b1", 60.5), snapshot("b2", 120)
WAIVER = (
    "Free some space. The need is an estimate: to try anyway, and risk a full disk, run `skep volume move data` with "
    "--ignore-space"
)
DRAFT, SAVED = snapshot("d1", 180, kind=SnapshotKind.DRAFT), snapshot("s1", 180, kind=SnapshotKind.REPLACED)
NAMESAKE, FOREIGN = snapshot("n1", 180, origin="theirs"), snapshot("f1", 180, cluster="test", origin="theirs")
BY_HAND = snapshot("m1", 180, manual_on="1970-01-01")
LAST_SCHEDULED = "For the last scheduled one, of 1970-01-01T00:02:00Z, add --at b2"
ALL = listed(OLD, NEW, DRAFT, SAVED, NAMESAKE, FOREIGN)
REBUILT = "another cluster named prod took the snapshot, or this one before it was rebuilt"
PASSED = (
    "this skips the backups of data from before cluster prod was rebuilt, or from a namesake. Their last is of "
    "1970-01-01T00:03:00Z and has 10B, against 10B. To take it, run `skep volume restore data --at n1`"
)
NONE = "not found: repository offsite has no"


@pytest.mark.parametrize(
    ("wish", "listings", "expected"),
    [
        ({}, listed(OLD, NEW, DRAFT, SAVED, FOREIGN), ["b2"]),
        ({}, ALL, ["b2", PASSED]),
        ({"at_s": 60}, ALL, ["b1", PASSED]),
        ({}, listed(NAMESAKE, snapshot("e1", 240, origin="second")), ["e1", REBUILT, PASSED]),
        ({"snapshot": "s"}, ALL, ["s1"]),
        ({}, listed(OLD, NEW, BY_HAND), ["m1", f"this backup was taken by hand. {LAST_SCHEDULED}"]),
        ({"snapshot": "m1"}, listed(NEW, BY_HAND), ["m1"]),
        ({}, listed(BY_HAND), ["m1"]),
        ({}, listed(NAMESAKE), ["n1", REBUILT]),
        ({"snapshot": "b"}, ALL, "refused: 2 snapshots start with b. Give more of the ID"),
        ({"snapshot": "d1"}, ALL, f"{NONE} snapshot d1 of volume data: see `skep volume history data`"),
        (
            {"at_s": 59},
            ALL,
            f"{NONE} backup of volume data up to 1970-01-01T00:00:59Z. The oldest is of 1970-01-01T00:01:00Z",
        ),
        (
            {},
            listed(FOREIGN),
            f"{NONE} backup of volume data of cluster prod. For the newest of cluster test, add --at f1",
        ),
        ({}, listed(DRAFT, SAVED), f"{NONE} backup of volume data"),
    ],
)
def test_a_restore_takes_the_newest_confirmed_backup_of_its_cluster(wish, listings, expected) -> None:
    def choose() -> list[str]:
        stored, notes = snapshots.with_snapshots(planned(RESTORE), replace(RESTORE, **wish), [listings])
        return [stored.transfer.snapshot, *notes]

    assert result(choose) == expected


def test_a_backup_from_the_future_is_restored_only_by_its_id() -> None:
    listings = [listed(NEW, snapshot("f1", 86_400))]
    with pytest.raises(RefusedError, match="Add --at f1 for that one, or --at b2"):
        snapshots.with_snapshots(planned(RESTORE), RESTORE, listings)
    stored, _ = snapshots.with_snapshots(planned(RESTORE), replace(RESTORE, snapshot="f1"), listings)
    assert stored.transfer.snapshot == "f1"


def test_companions_get_their_nearest_backups_from_any_repository() -> None:
    data = listed(OLD) | {"nas": Listing((NEW,), "ours"), "unused": Listing(())}
    log = listed(snapshot("l1", 60), snapshot("l2", 130), snapshot("l3", 300))
    stored, notes = snapshots.with_snapshots(
        planned(RESTORE_ON_B, DATA, LOG, TransferItem("tmp")), RESTORE, [data, log, listed()]
    )
    assert [(cargo.snapshot, cargo.repository) for cargo in stored.items] == [
        ("b2", "nas"),
        ("l2", "offsite"),
        ("", ""),
    ]
    assert (stored.transfer.repository, stored.transfer.size_bytes) == ("nas", 20)
    assert notes == ["the volumes were backed up one by one, so their snapshots may not match"]


FULL, ABSENT, UNKNOWN = Space(True, False, 50, 0), Space(False, False, 0, 50), JobFailure(Cause.OTHER, "no luck")


@pytest.mark.parametrize(
    ("source", "target", "expected"),
    [
        (FULL, ABSENT, (False, "the data takes 50B, and b has 50B free")),
        (FULL, Space(True, True, 0, 50), (False, "the data takes 50B, and b has 50B free")),
        (FULL, Space(True, False, 30, 20), (True, "the data takes 50B, and b has 20B free")),
        (FULL, Space(True, False, 30, 19), f"refused: b has 19B free, and the data needs 20B\n{WAIVER}"),
        (FULL, UNKNOWN, (True, "skep has not checked the space on b: no luck")),
        (UNKNOWN, ABSENT, (False, "skep has not checked the space on b: no luck")),
        (ABSENT, FULL, "refused: node a has no volume data: no service has run yet"),
    ],
)
def test_a_target_needs_room_and_is_saved_unless_seen_empty(source, target, expected) -> None:
    def measure() -> tuple[bool, str]:
        stored, _, [note] = plans.with_space(planned(MOVE_TO_B), {"data": target}, {"data": source})
        return stored.items[0].must_save, note

    assert result(measure) == expected


def test_a_follower_without_data_is_not_new_and_so_gets_its_pin() -> None:
    stored = planned(RESTORE_ON_B, replace(DATA, snapshot="b1"), LOG)
    stored, _, _ = plans.with_space(stored, {"data": ABSENT, "log": ABSENT}, {})
    assert [item.is_new for item in stored.items] == [True, False]


def test_a_user_can_accept_a_lack_of_room() -> None:
    targets = {"data": Space(True, False, 30, 19)}
    _, _, [note] = plans.with_space(planned(MOVE_TO_B), targets, {"data": FULL}, ignore_space=True)
    assert note.startswith("the disk may fill up")


@pytest.mark.parametrize("remedy", [{"snapshot": "b1"}, {"was_partial": False}, {"must_save": False}])
def test_a_partial_copy_without_a_backup_is_refused(remedy) -> None:
    stored, partial = planned(RESTORE_ON_B), replace(LOG, was_partial=True, must_save=True)
    with pytest.raises(RefusedError, match="volume log has no backup, and its copy on b is incomplete"):
        plans.require_whole(replace(stored, cargo=(partial,)))
    plans.require_whole(replace(stored, cargo=(replace(partial, **remedy),)))


# --- The plan

BACKED_UP = replace(DATA, snapshot="b1", snapshot_s=60, repository="nas")
THEN = "1970-01-01T00:01:00Z"
PLANS = {
    "backup": (
        planned(BACKUP),
        TransferObservation(
            [replace(UP, is_releasing=True), VolumeUser("down", is_wanted=True), VolumeUser("dump", is_busy=True)],
            unconstrained=["db"],
        ),
        600,
        [
            "copy volume data from a to repository offsite before the stop",
            "stop db for at most 10m",
            "read every file again, and copy the changes",
            "start db",
            "note: it first waits until dump has ended",
            "note: it first waits for the release of db",
        ],
    ),
    "backup while running": (
        planned(HOT_BACKUP),
        TransferObservation([UP]),
        0,
        [
            "copy volume data from a to repository offsite while its services run",
            "note: db goes on writing, so the snapshot of a database's files may be useless",
        ],
    ),
    "move of a loose volume over an old copy": (
        planned(MOVE_TO_B, replace(DATA, must_save=True)),
        TransferObservation([UP], nodes={"a": ""}, unconstrained=["db"]),
        600,
        [
            "pin volume data to node a first, which may restart its services",
            "save the current data of data on b, and read it back",
            "copy volume data from a to b through repository offsite before the stop",
            "stop db for at most 10m",
            "read every file again, and copy the changes",
            "pin volume data to node b",
            "start db",
            "note: b may have an old copy of volume data. It is saved, and then replaced",
            "note: the old copy stays until `skep volume rm data --node a`",
            "note: skep never erases your own hosts. If it has created the old machine, its group may remove that once "
            "the services have run for 5m",
        ],
    ),
    "restore over data": (
        planned(RESTORE, replace(BACKED_UP, must_save=True)),
        TransferObservation([VolumeUser("db", is_wanted=True)], nodes={"a": ""}),
        0,
        [
            "check that the snapshot of data can be read",
            "save the current data of data on a, and read it back",
            "stop db",
            "save that data again, and read back the changes",
            f"restore snapshot b1 of {THEN} from repository nas into volume data on a",
            "start db",
            f"loss: the data of volume data on a is replaced by that of {THEN}",
        ],
    ),
    "restore into an empty volume": (
        planned(RESTORE, BACKED_UP),
        TransferObservation(),
        0,
        [f"restore snapshot b1 of {THEN} from repository nas into volume data on a"],
    ),
    "restore after the loss of a node": (
        planned(RESTORE_ON_B, BACKED_UP, LOG, TransferItem("tmp", "a", "a", must_save=True)),
        TransferObservation(),
        0,
        [
            "save the current data of tmp on b, and read it back",
            f"restore snapshot b1 of {THEN} from repository nas into volume data on b",
            *(f"pin volume {volume} to node b" for volume in ("data", "log", "tmp")),
            f"loss: volume data returns to its state of {THEN}, without the newer data on a",
            "loss: volume log has no backup, and its services will run on an empty volume on b",
            "loss: volume tmp has no backup, and its services will run on its old copy on b",
        ],
    ),
}


@pytest.mark.parametrize(("stored", "observed", "stop_s", "lines"), PLANS.values(), ids=PLANS)
def test_a_plan_names_each_step_outage_and_loss(stored, observed, stop_s, lines) -> None:
    plan = plan_views.plan_view(plans.with_constraints_first(stored, observed), observed, ())
    losses, notes = [f"loss: {loss}" for loss in plan.losses], [f"note: {note}" for note in plan.notes]
    assert (plan.stop_s, [*plan.steps, *losses, *notes]) == (stop_s, lines)


def test_a_restore_warns_that_it_replaces_late_writes() -> None:
    stored = planned(RESTORE, replace(BACKED_UP, must_save=True))
    (note,) = plan_views.plan_view(stored, TransferObservation([UP], nodes={"a": ""}), ()).notes
    assert note.endswith("it replaces these writes too. To accept none, first stop db")
