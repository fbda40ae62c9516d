"""The state machine of backups, restores and moves. Service db has volume data on node a, and moves go to node b."""

from collections.abc import Iterator
from dataclasses import asdict, replace
from typing import Any

import pytest

from skep.model.restic import restic
from skep.model.restic.backup_sets import SetName
from skep.model.restic.restic import Cause, Done, JobFailure, JobState, Snapshot, SnapshotKind, Space
from skep.model.stack import Dependency
from skep.model.volume_backups.transfers import (
    Dependant,
    StoredJob,
    StoredTransfer,
    Transfer,
    TransferItem,
    TransferKind,
    TransferState,
    TransferStep,
)
from skep.planner.volume_backups import orders, safeguards, steps, transitions
from skep.planner.volume_backups.observation import TransferObservation, VolumeUser
from skep.planner.volume_backups.steps import advance
from skep.planner.volume_backups.transitions import TransferFacts, Wait

NOW_S = 10_000.0
DATA, LOG = TransferItem("data", "A", "a", snapshot="old"), TransferItem("log", "A", "a", snapshot="old")
STOPPED = VolumeUser("db", is_wanted=True)
UP = replace(STOPPED, is_active=True, is_up=True)
RELEASING = replace(UP, is_releasing=True)
STRANGER = VolumeUser("other", is_managed=False, is_active=True)
HALTED: dict[str, Any] = {"is_halted": True, "services": ("db",)}
B_DOWN = {"A": "", "B": "is down"}
FAILED = TransferState.FAILED


def at(kind: str, step: str, **fields: Any) -> StoredTransfer:
    """A transfer in this step. Each field goes to the stored transfer, its view or its volume."""
    target = fields.pop("target", {"backup": "", "restore": "a", "move": "b"}[kind])
    transfer = Transfer("t1", TransferKind(kind), "data", "prod", "offsite", step=TransferStep(step), message="working")
    transfer = replace(transfer, volumes=("data",), source="a", source_id="A", target=target, target_id=target.upper())
    order = transitions.steps_of(transfer.kind)
    rest = order[order.index(transfer.step) + 1 :] if step in order else order

    def edited(part: Any) -> Any:
        return replace(part, **{name: fields.pop(name) for name in list(fields) if hasattr(part, name)})

    stored = StoredTransfer(edited(transfer), (edited(DATA),), steps=rest, since_s=NOW_S, stop_s=600)
    return replace(stored, **fields)


def busy(kind: str, step: str, **fields: Any) -> StoredTransfer:
    """The same with a job."""
    return at(kind, step, jobs=(StoredJob("job", TransferStep(step), "data", "A"),), **fields)


def seen(*users: VolumeUser, **fields: Any) -> TransferFacts:
    """Each field goes to the facts or to their sight."""
    observed = TransferObservation(users, nodes={"A": "", "B": ""}, pins={"data": "A"}, labels={"data": "A"})
    observed = replace(observed, **{name: fields.pop(name) for name in list(fields) if hasattr(observed, name)})
    return TransferFacts(NOW_S, observed=observed, **fields)


def ended(outcome: restic.Outcome | Cause, *users: VolumeUser, **fields: Any) -> TransferFacts:
    outcome = JobFailure(outcome, "no luck") if isinstance(outcome, Cause) else outcome
    return seen(*users, jobs={"data": JobState(outcome, may_run=False)}, **fields)


def snapshot(id: str) -> Snapshot:
    return Snapshot(id, "data", SnapshotKind.DRAFT, 50, size_bytes=7)


def check(turn: transitions.Decision, expected: Wait | dict[str, Any]) -> None:
    """Compare a wait, or the named fields of the next state. `nodes` are those of its jobs."""
    if isinstance(expected, Wait) or isinstance(turn, Wait):
        assert turn == expected
        return
    fields = asdict(turn.items[0]) | asdict(turn.transfer) | asdict(turn) | {"nodes": [job.node for job in turn.jobs]}
    expected = {"error": ""} | expected
    assert {name: fields[name] for name in expected} == expected


def table(rows: dict[str, Any]) -> pytest.MarkDecorator:
    return pytest.mark.parametrize(("stored", "facts", "expected"), rows.values(), ids=rows)


# --- Transfers in which nothing fails


def states(stored: StoredTransfer) -> Iterator[StoredTransfer]:
    """Run a transfer in a cluster that obeys. Each snapshot is named after the step that made it."""
    labels = {"data": "A"}
    for second in range(50):
        step = stored.transfer.step
        outcome: restic.Outcome = Space(True, False, 1, 100) if step is TransferStep.MEASURE else Done()
        outcome = snapshot(step) if step in (*orders.BACKUPS, TransferStep.KEEP, TransferStep.CONFIRM) else outcome
        jobs = {job.volume: JobState(outcome, may_run=False) for job in stored.present_jobs}
        facts = seen(STOPPED if stored.is_halted else UP, jobs=jobs, labels=labels)
        facts = replace(
            facts, now_s=NOW_S + second, observed=facts.observed if steps.needs_observation(stored) else None
        )
        labels = labels | steps.due_pins(stored, facts)
        if isinstance(turn := advance(stored, facts), StoredTransfer):
            yield (stored := replace(turn, spent=()))


EARLIER_RESTORE = tuple(
    map(TransferStep, "lock read wait stop measure save read-back keep restore pin start tidy".split())  # noqa: SIM905
)
SUCCESSES = {
    "backup": (
        at("backup", "queued"),
        [
            ("running", "A", restic.Backup("data")),
            ("stopped", "A", restic.Backup("data", read_all=True)),
            ("running", "A", restic.Confirm("data", "backup", manual_on="1970-01-01")),
            ("running", "A", restic.Discard("data")),
        ],
        {"snapshot": "confirm", "snapshot_s": 50, "size_bytes": 7, "is_confirmed": True, "fill": ""},
    ),
    "scheduled backup while running": (
        at(
            "backup",
            "queued",
            due_s=1,
            steps=transitions.steps_of(TransferKind.BACKUP, item=TransferItem("", is_running=True)),
        ),
        [
            ("running", "A", restic.Backup("data", read_all=True)),
            ("running", "A", restic.Confirm("data", "backup")),
            ("running", "A", restic.Discard("data")),
        ],
        {"services": (), "outage_s": 0},
    ),
    "move over an old copy": (
        at("move", "queued"),
        [
            ("running", "B", restic.Measure("data")),
            ("running", "B", restic.Backup("data", read_all=True, is_replaced=True)),
            ("running", "B", restic.Read("save")),
            ("running", "A", restic.Backup("data")),
            ("running", "B", restic.Restore("data", "first-backup", "data")),
            ("stopped", "A", restic.Backup("data", read_all=True)),
            ("stopped", "B", restic.Restore("data", "backup", "data", read_all=True)),
            ("running", "A", restic.Confirm("data", "backup", manual_on="1970-01-01")),
            ("running", "A", restic.Discard("data")),
        ],
        {"fill": "pinned", "saved_snapshot": "save"},
    ),
    "restore without a way back": (
        at("restore", "queued", must_save=True, steps=transitions.steps_of(TransferKind.RESTORE, saves=False)),
        [
            ("running", "A", restic.Read("old")),
            ("stopped", "A", restic.Restore("data", "old", "data", read_all=True)),
        ],
        {"fill": "pinned", "saved_snapshot": ""},
    ),
    "restore in place": (
        at("restore", "queued", must_save=True),
        [
            ("running", "A", restic.Lock()),
            ("running", "A", restic.Read("old")),
            ("running", "A", restic.Backup("data", ignores_ctime=True)),
            ("running", "A", restic.Read("first-save", base="old")),
            ("stopped", "A", restic.Backup("data", read_all=True, is_replaced=True)),
            ("stopped", "A", restic.Read("save", base="first-save")),
            ("stopped", "A", restic.Restore("data", "old", "data", read_all=True)),
        ],
        {"fill": "pinned", "saved_snapshot": "save"},
    ),
    "restore that an earlier release has stored": (
        at("restore", "queued", must_save=True, steps=EARLIER_RESTORE),
        [
            ("running", "A", restic.Lock()),
            ("running", "A", restic.Read("old")),
            ("stopped", "A", restic.Backup("data", read_all=True)),
            ("stopped", "A", restic.Read("save")),
            ("stopped", "A", restic.Confirm("data", "save", SnapshotKind.REPLACED)),
            ("stopped", "A", restic.Restore("data", "old", "data", read_all=True)),
            ("running", "A", restic.Discard("data")),
        ],
        {"fill": "pinned", "saved_snapshot": "keep"},
    ),
}


@pytest.mark.parametrize(("stored", "jobs", "result"), SUCCESSES.values(), ids=SUCCESSES)
def test_jobs_run_in_order_on_their_nodes(stored, jobs, result) -> None:
    history = list(states(stored))
    sent = [(state.is_halted, orders.order_of(state, job)) for state in history for job in state.present_jobs]
    assert [("stopped" if is_halted else "running", order.node, order.action) for is_halted, order in sent] == jobs
    assert len({(order.name, order.place) for _, order in sent}) == len(jobs)
    check(history[-1], {"state": "succeeded", "warning": "", **result})


@pytest.mark.parametrize(
    ("step", "repository", "action"),
    [
        (TransferStep.READ, "nearby", restic.Read("s1")),
        (TransferStep.READ_BACK, "offsite", restic.Read("s1")),
        (TransferStep.INIT, "offsite", restic.Init()),
        (TransferStep.RESTORE, "nearby", restic.Restore("copy", "s1", "data", read_all=True, labels={"team": "blue"})),
        (TransferStep.UNDO, "offsite", restic.Restore("copy", "s1", "copy", read_all=True, labels={"team": "blue"})),
    ],
)
def test_only_the_restore_reads_another_volume_and_repository(step, repository, action) -> None:
    cargo = TransferItem("copy", labels=(("team", "blue"),), repository="nearby")
    order = orders.order_of(
        at("restore", step, as_name="copy", cargo=(cargo,)), StoredJob("job", step, "copy", "A", "s1")
    )
    assert order == restic.Order("job", "prod", "A", repository, action, lane="copy")


@pytest.mark.parametrize(
    ("stored", "read"),
    [
        (at("restore", "queued", must_save=True, steps=EARLIER_RESTORE), ["old", "keep"]),
        (at("restore", "keep", must_save=True, saved="save", steps=EARLIER_RESTORE[-4:], **HALTED), ["old", "keep"]),
        (at("restore", "restore", must_save=True, saved="keep", fill="partial", **HALTED), []),
        (at("move", "first-backup", must_save=True, saved="keep"), ["keep"]),
    ],
)
def test_a_transfer_of_an_earlier_release_reads_before_its_first_write(stored, read) -> None:
    stored = replace(
        stored, steps=tuple(step for step in stored.steps if step not in (TransferStep.READ, TransferStep.READ_BACK))
    )
    history = list(states(stored))
    actions = [orders.order_of(state, job).action for state in history for job in state.jobs if not state.items[0].fill]
    assert [action.snapshot for action in actions if isinstance(action, restic.Read)] == read
    assert history[-1].transfer.state is TransferState.SUCCEEDED


# --- Single steps

OBSTACLES = {
    "node b is down": seen(nodes=B_DOWN),
    "node a has left the Swarm": seen(nodes={"B": ""}),
    "volume data was pinned to another node meanwhile": seen(pins={"data": "C"}),
    "a service of volume data has started on node c meanwhile, without its data": seen(strays={"data": "c"}),
    "db does not fit": seen(placement_fault="db does not fit"),
    "skep does not manage other, and cannot stop it for the copy. Stop it, or adopt it": seen(STRANGER),
}


@pytest.mark.parametrize("step", ["constrain", "wait", "stop"])
@pytest.mark.parametrize("error", OBSTACLES)
def test_an_obstacle_fails_a_move(step: str, error: str) -> None:
    check(advance(at("move", step), OBSTACLES[error]), {"error": error, "failed_step": step, "outcome": "failed"})


QUEUE = Wait("waiting for the backup of volume data in repository offsite")
STOPS = {
    "a loose service is pinned first": (
        at("move", "constrain"),
        seen(unconstrained=["db"]),
        Wait("pinning db to a, after any release", 1800),
    ),
    "a pinned service may move": (at("move", "constrain"), seen(), {"step": "measure"}),
    "a job ends first": (
        at("backup", "wait"),
        seen(VolumeUser("dump", is_busy=True)),
        Wait("waiting until dump has ended", 1800),
    ),
    "a release ends first": (
        at("backup", "wait"),
        seen(RELEASING),
        Wait("waiting until the release of db has succeeded or is rolled back", 1800),
    ),
    "a restore waits for a release that began after its plan": (
        at("restore", "wait"),
        seen(RELEASING),
        Wait("waiting until the release of db has succeeded or is rolled back", 1800),
    ),
    "a restore does not need the old node": (
        at("restore", "wait", target="b"),
        seen(replace(RELEASING, is_releasing=False), nodes={"B": ""}, strays={"data": "c"}),
        {"step": "stop", "deadline_s": 0},
    ),
    "a locked repository delays the stop": (at("backup", "wait"), seen(others=[busy("backup", "tidy")]), QUEUE),
    "a restore shares the repository with backups": (
        at("restore", "wait", must_save=True),
        seen(others=[busy("backup", "backup")]),
        {"is_halted": True},
    ),
    "an earlier release's restore waits for backups": (
        at("restore", "wait", must_save=True, steps=EARLIER_RESTORE[3:]),
        seen(others=[busy("backup", "backup")]),
        QUEUE,
    ),
    "a backup has a deadline": (at("backup", "wait"), seen(UP), {"deadline_s": 10_600, **HALTED}),
    "a backup awaits no service that was down": (at("backup", "wait"), seen(STOPPED), {"services": ()}),
    "a move awaits it": (at("move", "wait"), seen(STOPPED), HALTED),
    "a container still runs": (at("backup", "stop"), seen(UP), Wait("waiting for db to stop", 600)),
    "a service is not blamed for the slow stop of its dependant": (
        at("backup", "stop", since_s=NOW_S - 10, dependants=(Dependant("web", (Dependency("db"),)),)),
        seen(UP),
        Wait("waiting for db to stop", 600),
    ),
    "a slow stop gets advice": (
        at("backup", "stop", since_s=NOW_S - 10),
        seen(UP),
        Wait(
            "waiting for db to stop. Docker kills a program that ignores SIGTERM, which can leave files half written. "
            "Handle SIGTERM in it, or set `init: true` to end it sooner",
            600,
        ),
    ),
    "a workload has not noticed": (
        at("backup", "stop"),
        seen(VolumeUser("db", is_unsettled=True)),
        Wait("waiting for db to stop", 600),
    ),
    "the stopped tasks are stored": (
        at("backup", "stop"),
        seen(STOPPED, task_ids=["t2", "t1"], term=3),
        {"step": "backup", "marks": ("t1", "t2"), "term": 3},
    ),
    "the deadline ends the stop": (
        busy("backup", "backup", deadline_s=NOW_S, **HALTED),
        seen(),
        {"step": "start", "is_halted": False, "error": "the stop reached its deadline of 10m while working"},
    ),
    "a silent cluster is awaited": (at("move", "stop"), seen(error="silent", idle_s=599), Wait("silent", 600)),
    "a silent cluster is given up": (
        at("move", "stop"),
        seen(error="silent", idle_s=600),
        {"error": "gave up after 10m: silent"},
    ),
}


@table(STOPS)
def test_services_stop_only_when_the_copy_can_begin(stored, facts, expected) -> None:
    check(advance(stored, facts), expected)


WROTE = "was started during the copy, and may have written to the volume"
COPYING, NEW = busy("backup", "backup", marks=("t1",), **HALTED), snapshot("new")
BREACHES = {
    "nothing ran": (COPYING, ended(NEW, task_ids=["t1"]), {"steps": ("confirm", "tidy")}),
    "a service runs": (COPYING, ended(NEW, UP), {"steps": ("tidy",), "error": f"db {WROTE}"}),
    "a task came and went": (COPYING, ended(NEW, task_ids=["t1", "t2"]), {"error": f"a service {WROTE}"}),
    "the pin moved": (
        COPYING,
        ended(NEW, pins={"data": "B"}),
        {"error": "volume data was pinned to another node meanwhile"},
    ),
    "a Swarm remembers across terms": (COPYING, ended(NEW, term=2), {"steps": ("confirm", "tidy")}),
    "a plain Engine does not": (
        replace(COPYING, on_swarm=False),
        ended(NEW, term=2),
        {"error": "the server restarted during the copy, so skep has not seen its containers stay stopped"},
    ),
    "a restore is not undone over new writes": (
        busy("restore", "restore", fill="partial", saved="s1", **HALTED),
        ended(Done(), UP),
        {"step": "pin", "fill": "partial", "error": f"db {WROTE}"},
    ),
}


@table(BREACHES)
def test_a_copy_counts_only_if_the_services_stayed_stopped(stored, facts, expected) -> None:
    check(advance(stored, facts), expected)


WRITER = StoredJob("late", TransferStep.RESTORE, "data", "B")
HARMLESS = (
    replace(WRITER, is_sealed=True),
    replace(WRITER, node="A"),
    replace(WRITER, volume="log"),
    replace(WRITER, step=TransferStep.SAVE),
)
WRITING = Wait("waiting until job late on b has certainly ended", 180)
TROUBLED = seen(jobs={"data": JobState(has_started=True, detail="timeout")})
JOBS = {
    "a copy is partial before the first write": (at("move", "first-restore"), seen(), {"fill": "partial"}),
    "volumes are copied together": (at("move", "backup", cargo=(DATA, LOG)), seen(), {"nodes": ["A", "A"]}),
    "volumes are confirmed in turn": (at("move", "confirm", cargo=(DATA, LOG)), seen(), {"nodes": ["A"]}),
    "a step needs all volumes": (busy("move", "restore", cargo=(DATA, LOG)), ended(Done()), {"step": "restore"}),
    "a step without work ends": (at("backup", "first-backup", is_done=True), seen(), {"step": "wait"}),
    "a complete copy has no deadline": (
        busy("move", "restore", deadline_s=10_001),
        ended(Done()),
        {"step": "pin", "deadline_s": 0},
    ),
    "an empty target is not saved": (busy("move", "measure"), ended(Space(True, True, 0, 9)), {"step": "first-backup"}),
    "an empty target needs no read": (busy("restore", "measure"), ended(Space(True, True, 0, 9)), {"step": "restore"}),
    "data since the plan needs it": (busy("restore", "measure"), ended(Space(True, False, 1, 9)), {"step": "read"}),
    "the remains of a move are not saved": (
        at("move", "queued", was_partial=True, must_save=True),
        seen(),
        {"step": "first-backup"},
    ),
    "an undone copy is marked": (
        busy("restore", "undo", fill="partial", saved="s1"),
        ended(Done()),
        {"fill": "undone"},
    ),
    "an earlier writer ends first": (
        at("move", "restore"),
        seen(others=[at("move", "done", spent=(WRITER,))]),
        WRITING,
    ),
    "a restore that stops nothing takes no draft": (
        at("restore", "first-save", must_save=True),
        seen(),
        {"step": "wait"},
    ),
    "a restore goes on without an incomplete draft": (
        busy("restore", "first-save", must_save=True),
        ended(Cause.INCOMPLETE, UP),
        {"is_done": True, "first_saved": ""},
    ),
    "a save waits for it too": (at("move", "save", must_save=True, spent=(WRITER,)), seen(), WRITING),
    "other earlier jobs do not matter": (at("move", "restore", spent=HARMLESS), seen(), {"nodes": ["B"]}),
    "backups share a repository": (at("backup", "backup"), seen(others=[COPYING]), {"nodes": ["A"]}),
    "a lock waits for a backup": (at("backup", "confirm"), seen(others=[COPYING]), QUEUE),
    "a lock waits for an outage": (at("backup", "confirm"), seen(others=[at("backup", "stop", deadline_s=1)]), QUEUE),
    "other repositories do not matter": (
        at("backup", "confirm", repository="nearby"),
        seen(others=[COPYING]),
        {"nodes": ["A"]},
    ),
    "a restore's outage reserves the repository": (
        at("backup", "confirm"),
        seen(others=[at("restore", "stop", must_save=True, **HALTED)]),
        Wait("waiting for the restore of volume data in repository offsite"),
    ),
    "a retry waits": (at("backup", "confirm", retry_s=10_010), seen(), Wait("working: about to try again")),
    "a clock that was set back delays no retry": (at("backup", "confirm", retry_s=20_000), seen(), {"nodes": ["A"]}),
    "any node can confirm": (at("backup", "confirm", is_anywhere=True), seen(), {"nodes": [""]}),
    "only its node can read a volume": (at("backup", "backup", is_anywhere=True), seen(), {"nodes": ["A"]}),
    "a job is awaited": (COPYING, seen(), Wait("working", 600)),
    "errors are tolerated": (busy("backup", "first-backup"), TROUBLED, Wait("working: timeout", 600)),
    "errors in an outage are not": (replace(COPYING, deadline_s=10_600), TROUBLED, Wait("working: timeout", 60)),
}


@table(JOBS)
def test_jobs_start_when_their_volume_and_repository_are_free(stored, facts, expected) -> None:
    check(advance(stored, facts), expected)


@pytest.mark.parametrize(
    "stored",
    [*(at(kind, "wait") for kind in TransferKind), replace(at("move", "queued"), steps=(TransferStep.CONSTRAIN,))],
    ids=[*TransferKind, "pin"],
)
def test_no_container_is_replaced_before_a_look_at_its_files(stored) -> None:
    assert steps.advance(stored, seen(stop_check=None)) is steps.PREPARE_STOP
    check(steps.advance(stored, seen(stop_check=transitions.StopCheck("no"))), {"error": "no", "is_halted": False})
    warned = steps.advance(stored, seen(stop_check=transitions.StopCheck(warning="unseen")))
    check(warned, {"step": stored.steps[0], "warning": "unseen"})


@pytest.mark.parametrize("size", [0, 1, None])
def test_an_empty_snapshot_is_remarked_on(size) -> None:
    turn = steps.advance(at("backup", "done", cargo=(replace(DATA, size_bytes=size),)), seen())
    assert isinstance(turn, StoredTransfer)
    assert (turn.transfer.state, "snapshot is empty" in turn.transfer.warning) == ("succeeded", size == 0)


def test_an_undo_restores_the_saved_snapshot() -> None:
    turn = advance(at("restore", "undo", fill="partial", saved="saved"), seen())
    assert isinstance(turn, StoredTransfer)
    assert [(job.node, job.snapshot) for job in turn.jobs] == [("A", "saved")]


ERROR, WARNING = {"error": "no luck", "outcome": "failed"}, {"warning": "working: no luck"}
FAILURES = {
    "a missing repository is created": (
        busy("backup", "backup"),
        ended(Cause.NO_REPOSITORY),
        {"step": "init", "steps": ("backup", "start", "confirm", "tidy")},
    ),
    "it is created only once": (busy("backup", "backup", has_repository=True), ended(Cause.NO_REPOSITORY), ERROR),
    "the first pass may miss files": (busy("backup", "first-backup"), ended(Cause.INCOMPLETE), {"is_done": True}),
    "the last pass may not": (COPYING, ended(Cause.INCOMPLETE), ERROR),
    "another node confirms": (busy("backup", "confirm"), ended(Cause.NODE_DOWN), {"is_anywhere": True}),
    "another plain Engine cannot": (busy("backup", "confirm", on_swarm=False), ended(Cause.NODE_DOWN), ERROR),
    "a lock is awaited": (busy("backup", "confirm"), ended(Cause.LOCKED), {"retry_s": 10_010}),
    "a lock is given up": (busy("backup", "confirm", since_s=7600), ended(Cause.LOCKED), ERROR),
    "no outage waits for a lock": (COPYING, ended(Cause.LOCKED), ERROR),
    "a move needs no confirmation": (busy("move", "confirm"), ended(Cause.LOCKED), WARNING),
    "a backup needs no tidying": (busy("backup", "tidy"), ended(Cause.LOCKED), WARNING),
    "a wrong password cannot tidy": (
        busy("backup", "backup", has_drafts=True),
        ended(Cause.WRONG_PASSWORD),
        ERROR | {"step": "done"},
    ),
    "unsaved data is not overwritten": (
        busy("restore", "save", **HALTED),
        ended(Cause.OTHER),
        ERROR | {"step": "start"},
    ),
    "a move returns to its source": (
        busy("move", "restore", fill="partial", **HALTED),
        ended(Cause.DISK_FULL),
        ERROR | {"step": "start"},
    ),
    "a restore in place is undone": (
        busy("restore", "restore", fill="partial", saved="s1", **HALTED),
        ended(Cause.DISK_FULL),
        ERROR | {"step": "undo", "steps": ("pin", "start", "tidy"), "is_halted": True},
    ),
    "an undo is repeated": (busy("restore", "undo", outcome=FAILED), ended(Cause.OTHER), {"retry_s": 10_010}),
    "an undo is given up": (busy("restore", "undo", outcome=FAILED, since_s=9400), ended(Cause.OTHER), WARNING),
}


@table(FAILURES)
def test_a_failed_job_is_repeated_skipped_or_undone(stored, facts, expected) -> None:
    check(advance(stored, facts), expected)


PINS = {
    "the label is awaited": (at("move", "pin"), seen(), Wait()),
    "the label has moved": (at("move", "pin"), seen(labels={"data": "B"}), {"step": "start", "fill": "pinned"}),
    "a job may still write": (at("move", "pin", spent=(WRITER,)), seen(labels={"data": "B"}), WRITING),
    "a pin is never given up": (at("move", "pin"), seen(error="silent", idle_s=9999), Wait("silent")),
    "the target is down": (at("move", "pin"), seen(nodes=B_DOWN), {"step": "pin", "error": "node b is down"}),
    "the way back leaves the copy partial": (
        at("move", "pin", outcome=FAILED, fill="partial", spent=(WRITER,)),
        seen(nodes=B_DOWN),
        {"step": "start", "fill": "partial"},
    ),
    "a restore in place has no way back": (at("restore", "pin"), seen(nodes={"A": "is down"}), {"fill": "pinned"}),
}


@table(PINS)
def test_services_start_only_after_the_pin(stored, facts, expected) -> None:
    check(advance(stored, facts), expected)


DUE_PINS = {
    "a loose volume": (at("move", "constrain"), seen(labels={}), {"data": "A"}),
    "a labelled volume": (at("move", "constrain"), seen(), {}),
    "an incomplete copy": (at("move", "restore"), seen(), {}),
    "a complete copy": (at("move", "pin"), seen(), {"data": "B"}),
    "a copy that a job may write": (at("move", "pin", spent=(WRITER,)), seen(), {}),
    "a failed move": (at("move", "pin", outcome=FAILED), seen(labels={"data": "B"}), {"data": "A"}),
    "a node that has left": (at("move", "pin"), seen(nodes={"A": ""}), {}),
    "a plain Engine": (at("restore", "pin", on_swarm=False), seen(labels={}), {}),
}


@table(DUE_PINS)
def test_a_pin_names_only_a_complete_copy(stored, facts, expected) -> None:
    assert steps.due_pins(stored, facts) == expected


def starting(kind: str, outage_s: float = 0) -> StoredTransfer:
    """Its stop began 20 s ago."""
    return at(kind, "start", services=("db",), halted_s=9980, outage_s=outage_s)


STARTS = {
    "the service is awaited": (
        starting("move"),
        seen(STOPPED),
        Wait("waiting for db to run on b, which has its data", 600),
    ),
    "a removed service is not": (starting("move"), seen(), {"step": "confirm"}),
    "the outage is measured": (starting("move"), seen(UP), {"step": "start", "outage_s": 20}),
    "2 s are too short": (starting("move", 18), seen(UP), Wait("checking that db stays up", 603)),
    "3 s are enough": (starting("move", 17), seen(UP), {"step": "confirm"}),
    "a backup needs no trial": (starting("backup", 20), seen(UP), {"step": "confirm"}),
    "a crash continues the outage": (starting("move", 17), seen(STOPPED), {"outage_s": 0}),
    "a new task repeats the trial": (starting("move", 17), seen(UP, task_ids=["t2"]), {"outage_s": 20}),
    "a crash loop fails": (
        starting("move", 17),
        seen(UP, task_ids=["t2"], idle_s=600),
        {"error": "gave up after 10m: db keeps restarting"},
    ),
    "a move does not return by itself": (
        starting("move"),
        seen(STOPPED, nodes=B_DOWN),
        {
            "step": "confirm",
            "error": "db waits for its data, because node b is down. To return to the old copy, without what it may "
            "have written since, run `skep volume pin data a --accept-loss data`",
        },
    ),
    "a backup counts without the start": (
        starting("backup"),
        seen(STOPPED, nodes={"A": "is down"}),
        {"step": "confirm", "warning": "working: db waits for its data, because node a is down"},
    ),
}


@table(STARTS)
def test_services_must_stay_up_on_a_new_copy(stored, facts, expected) -> None:
    check(advance(stored, facts), expected)


# --- Early ends


@pytest.mark.parametrize(
    ("kind", "step", "why"),
    [
        ("backup", "confirm", ""),
        ("backup", "tidy", "its snapshot is confirmed"),
        ("move", "restore", ""),
        ("move", "pin", "the copy on b is complete, and its services start there"),
        ("restore", "start", "the copy on a is complete, and its services start there"),
    ],
)
def test_a_complete_copy_cannot_be_cancelled(kind: str, step: str, why: str) -> None:
    assert transitions.why_not_cancellable(at(kind, step)) == why


def test_a_cancelled_backup_is_not_confirmed() -> None:
    cancelled = transitions.failed(starting("backup"), "by ann", NOW_S, TransferState.CANCELLED)
    check(advance(cancelled, seen()), {"state": "cancelled", "error": "by ann", "is_confirmed": False})


def test_an_abandoned_transfer_only_gives_up_its_jobs_and_its_stop() -> None:
    stored = transitions.abandoned(COPYING, "no luck", NOW_S)
    check(stored, ERROR | {"step": "done", "failed_step": "backup", "is_halted": False, "ended_s": 10_000})
    assert (stored.jobs, stored.spent) == ((), COPYING.jobs)


def test_only_own_drafts_of_idle_volumes_are_abandoned() -> None:
    draft = replace(snapshot("left"), cluster="prod", origin="swarm")
    other = replace(draft, id="other")
    others = (
        replace(other, kind=SnapshotKind.REPLACED),
        replace(other, kind=SnapshotKind.BACKUP),
        replace(other, part_of=SetName("shop", "unsealed")),
        replace(other, volume="log"),
        replace(other, cluster="test"),
        replace(other, origin="lost swarm"),
    )
    listing = restic.Listing((draft, *others), "swarm")
    assert safeguards.abandoned_drafts(listing, "prod", ["data"], []) == ["left"]
    assert safeguards.abandoned_drafts(listing, "prod", ["data"], [busy("backup", "backup")]) == []
