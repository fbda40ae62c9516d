"""Plans in English: each closed word has its sentence."""

import pytest

from skep.model.plan import Action, ActionKind, Note, NoteKind, Plan, Reason
from skep.model.spec import Key, Kind
from skep.model.state import Entry, Phase
from skep.planner.explain.messages import explain, explain_action, explain_entry, explain_note
from skep.planner.render.service_spec import DOUBLED, RENEWED

R, A = Reason, ActionKind


@pytest.mark.parametrize(
    ("kind", "action", "sentence"),
    [
        (Kind.GROUP, Action(A.CREATE, R.MISSING), "create a machine: the group is below its desired size"),
        (
            Kind.GROUP,
            Action(A.CREATE, R.MISSING, "10.20.0.10"),
            "create machine 10.20.0.10: required by the spec, but missing",
        ),
        (Kind.GROUP, Action(A.CREATE, R.OUTDATED), "create a machine: the spec has changed"),
        (Kind.GROUP, Action(A.START, R.STOPPED, None, "m1"), "start machine m1: not running"),
        (
            Kind.GROUP,
            Action(A.DRAIN, R.SURPLUS, "a", "m1"),
            "drain and remove machine a (m1): more than the desired count",
        ),
        (Kind.GROUP, Action(A.DESTROY, R.DEAD, "a", "m1"), "remove machine a (m1): gone, or cannot be started"),
        (
            Kind.GROUP,
            Action(A.UPDATE, R.DRIFTED, None, "m1", ("image web:2",)),
            "update machine m1: an image listed in Images is missing or outdated (image web:2)",
        ),
        (Kind.GROUP, Action(A.ADOPT, R.DRIFTED, None, "m1"), "adopt machine m1: already exists"),
        (
            Kind.WORKLOAD,
            Action(A.UPDATE, R.OUTDATED, "s", "s1", ("Image", "Count")),
            "update service: the spec has changed (Image, Count)",
        ),
        (
            Kind.WORKLOAD,
            Action(A.UPDATE, R.DRIFTED, "service", "s1", (DOUBLED,)),
            "update service: repair needed (a replica has more than one running task)",
        ),
        (
            Kind.WORKLOAD,
            Action(A.UPDATE, R.DRIFTED, "service", "s1", ("Labels", DOUBLED)),
            "update service: changed outside skep (Labels, a replica has more than one running task)",
        ),
        (
            Kind.WORKLOAD,
            Action(A.UPDATE, R.DRIFTED, "service", "s1", (RENEWED,)),
            "update service: this host's credentials have changed (a newer login for the image's registry)",
        ),
        (Kind.WORKLOAD, Action(A.DRAIN, R.REMOVED, None, "s1"), "drain and remove service: the spec was deleted"),
        (
            Kind.WORKLOAD,
            Action(A.CREATE, R.MISSING, "3", source="box", fingerprint="f1"),
            "create container 3 on box: required by the spec, but missing "
            "(from the previous template: no new replica is available yet)",
        ),
        (
            Kind.WORKLOAD,
            Action(A.CREATE, R.MISSING, "3", source="box"),
            "create container 3 on box: required by the spec, but missing",
        ),
        (
            Kind.WORKLOAD,
            Action(A.DESTROY, R.DEAD, "3", "c0ffee" * 10, source="box"),
            "remove container 3 (c0ffeec0ffee) on box: exited, no longer needed for its logs",
        ),
        (
            Kind.WORKLOAD,
            Action(A.STOP, R.UNHEALTHY, "3", "c0ffee" * 10, source="box"),
            "stop container 3 (c0ffeec0ffee) on box: unhealthy for too long",
        ),
    ],
)
def test_an_action_is_one_sentence(kind: Kind, action: Action, sentence: str) -> None:
    assert explain_action(kind, action) == sentence


@pytest.mark.parametrize(
    ("note", "sentence"),
    [
        (Note(NoteKind.HELD, "", "no manager yet"), "waiting: no manager yet"),
        (Note(NoteKind.BACKING_OFF, "m1", "no space left"), "m1: will be retried: no space left"),
        (Note(NoteKind.WAITING_FOR_QUORUM, "m2", "only 1 of 3"), "m2: waiting for the managers' quorum: only 1 of 3"),
    ],
)
def test_a_note_names_its_subject_and_the_reason(note: Note, sentence: str) -> None:
    assert explain_note(note) == sentence


def test_a_container_is_told_by_its_whole_name_and_what_helps() -> None:
    note = Note(NoteKind.JOB_FAILED, "1", "exited with code 3")
    told = "the job failed (change the spec, or use skep workload retry): exited with code 3"
    assert explain_note(note, "batch") == f"batch.1: {told}"
    assert explain_note(Note(NoteKind.JOB_FAILED, "", "exited with code 3"), "batch") == told


def test_an_image_that_could_not_be_had_is_told_with_its_engine_once() -> None:
    socket = "unix:///tmp/e1.sock"
    note = Note(NoteKind.IMAGE_PULL_FAILED, socket, f"could not pull image web:9 on {socket}: manifest unknown")
    assert explain_note(note) == f"{socket}: could not pull image web:9: manifest unknown"


def test_a_build_that_a_node_lacks_is_no_failed_pull() -> None:
    error = "No such image: 127.0.0.2:0/shop/web:one"
    assert explain_note(Note(NoteKind.IMAGE_PULL_FAILED, "", error)) == f"a node has no copy of the build yet: {error}"


@pytest.mark.parametrize("phase", Phase)
def test_every_phase_of_an_entry_has_words(phase: Phase) -> None:
    text = explain_entry(Kind.GROUP, Entry("r", A.DRAIN, R.SURPLUS, 1, None, "m1", phase=phase))
    assert text.startswith("drain and remove machine m1: ")
    assert not text.endswith(": ")


def test_every_word_of_the_closed_lists_can_be_said() -> None:
    actions = tuple(Action(kind, reason, None, "m1") for kind in A for reason in R)
    notes = tuple(Note(kind) for kind in NoteKind)
    sentences = explain(Plan(Key(Kind.GROUP, "g"), 1, actions, notes))
    assert len(set(sentences)) == len(actions) + len(notes)
