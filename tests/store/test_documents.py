"""Documents in the store: there and back, and none of a newer skep."""

from dataclasses import replace

import msgspec
import pytest

from skep.model.errors import RefusedError
from skep.model.plan import ActionKind
from skep.model.spec import GroupSpec, WorkloadSpec
from skep.model.state import (
    ActionFailure,
    ClusterManager,
    ClusterState,
    Event,
    Ledger,
    RecentFailures,
    Record,
    Revision,
)
from skep.planner.placement import SOURCES_MAX
from skep.planner.restarts import COUNTS_MAX
from skep.specs.canonical import to_json
from skep.store.documents import (
    RECORD_BYTES_MAX,
    UNKNOWN,
    SpecDocument,
    decode,
    decode_record,
    decode_spec,
    encode,
    encode_record,
    salvaged_record,
    spec_of,
)
from tests.controller.values import WEB, WORKERS, creation, failure, ledger

WORKLOAD = WorkloadSpec("web", "web:1", 2)

DOCUMENTS = (
    SpecDocument(WEB, "u1", 2, False, b'{"Name":"web"}', (Revision(2, "uid 0", 1.5, b"{}"),), adopt=True),
    ClusterState("managers", "id", "10.0.0.1", (ClusterManager("10.0.0.1", "unix:///x"),)),
    Event(7, 1.5, "workload/web", "Created", "generation 1"),
)


@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda d: type(d).__name__)
def test_a_document_comes_back_as_it_was(document: SpecDocument | ClusterState | Event) -> None:
    assert decode(type(document), encode(document)) == document


def test_a_record_comes_back_as_it_was() -> None:
    ended = ActionFailure("2", ActionKind.START, 3, 40.0, "exited with code 137", counted="c0ffee")
    books = replace(ledger(creation("r1", "a", source="box"), failures=(failure(), ended)), applied="f1", streak=7)
    books = replace(books, setbacks=(RecentFailures("box", (3.0, 9.5)),))
    record = Record(WORKERS, 3, (), books, "i@sha256:1", "i", "engine")
    assert decode_record(encode_record(record, 10.0, 1000.0), 10.0, 1000.0, 300.0) == record


@pytest.mark.parametrize(
    ("away_s", "at_s"), [(10.0, (-19.0, -12.5)), (-12.0, (3.0, 7.0))], ids=["ten seconds passed", "it was set back"]
)
def test_w34_when_members_failed_survives_the_end_of_skep(away_s: float, at_s: tuple[float, float]) -> None:
    """Whatever the wall clock did meanwhile, none fails in the future."""
    record = Record(WEB, ledger=replace(ledger(), setbacks=(RecentFailures("box", (4.0, 10.5)),)))
    again = decode_record(encode_record(record, 20.0, 5000.0), 7.0, 5000.0 + away_s, 300.0)
    assert again.ledger.setbacks == (RecentFailures("box", at_s),)


def test_the_largest_record_of_a_workload_fits() -> None:
    """All containers ended at once, and as many as may be are being made anew."""
    ends = tuple(
        ActionFailure(str(n), ActionKind.START, 17, 1234567.123456, "exited with code 137", f"{n:064x}")
        for n in range(COUNTS_MAX)
    )
    entries = tuple(creation(f"{n:016x}", str(n), f"{n:064x}", source="10.20.0.10:2376") for n in range(100))
    setbacks = tuple(RecentFailures(f"10.20.10.{n}:2376", (1234567.123456,) * 5) for n in range(SOURCES_MAX))
    books = replace(ledger(*entries, failures=ends), streak=7, setbacks=setbacks)
    assert len(encode_record(Record(WEB, 3, (), books, "i@sha256:1", "i", "engine"), 10.0, 1000.0)) < RECORD_BYTES_MAX


def test_a_revision_that_was_stored_before_reasons_were_kept_has_none() -> None:
    """The format is the same: what is not there is empty."""
    kept = encode(DOCUMENTS[0])
    older = kept.replace(b',"why":""', b"")
    assert older != kept
    assert decode(SpecDocument, older) == DOCUMENTS[0]


def test_a_document_of_a_newer_skep_is_refused() -> None:
    newer = msgspec.json.encode({"format": 2, "body": {"whatever": True}})
    with pytest.raises(RefusedError, match="format 2, but this skep supports format 1"):
        decode(ClusterState, newer)


# --- documents that can't be read -------------------------------------------------------------------------------

GOOD = SpecDocument(
    WORKLOAD.key, "u1", 3, False, to_json(WORKLOAD), (Revision(3, "ann", 1.0, to_json(WORKLOAD)),), lives=("u0",)
)


def stored(**changes: object) -> bytes:
    """The document with some fields as a later or a broken skep may have written them."""
    whole = msgspec.json.decode(encode(GOOD))
    return msgspec.json.encode({**whole, "body": {**whole["body"], **changes}})


def test_a_spec_that_can_be_read_has_no_fault() -> None:
    assert decode_spec(WORKLOAD.key, encode(GOOD)) == GOOD


@pytest.mark.parametrize(
    ("value", "why", "uid"),
    [
        (stored(spec=b'{"Name":"web","Image":"web:1","Count":-1}'), "Count", "u1"),
        (stored(spec=b'{"Name":"web","Image":"web:1","Count":1,"Colour":"red"}'), "Colour", "u1"),
        (stored(spec=b"\x00"), "spec", "u1"),
        (stored(adopt="perhaps"), "adopt", "u1"),
        (stored(uid=7), "uid", ""),
        (encode(GOOD).replace(b'"format":1', b'"format":9'), "format 9", "u1"),
        (encode(GOOD)[:-40], "truncated", ""),
        (b"\xff\xfe", "can't be read", ""),
        (b"", "truncated", ""),
    ],
)
def test_of_a_spec_that_can_not_be_read_the_rest_is_known(value: bytes, why: str, uid: str) -> None:
    """The newest revision that can be read stands for it."""
    found = decode_spec(WORKLOAD.key, value)
    assert why in found.fault
    assert "apply a corrected spec, or delete the workload" in found.fault
    assert (found.key, found.uid) == (WORKLOAD.key, uid)
    spec = spec_of(found.spec)
    assert isinstance(spec, WorkloadSpec)
    assert spec.image == ("web:1" if uid or "uid" in why else UNKNOWN)


def test_of_a_group_nothing_but_the_name_may_be_known() -> None:
    found = decode_spec(WORKERS, b"{}")
    spec = spec_of(found.spec)
    assert isinstance(spec, GroupSpec)
    assert (spec.id, spec.allocation.count, spec.instance.plugin) == (WORKERS.name, 0, UNKNOWN)


def test_of_a_broken_record_each_field_that_can_be_read_is_kept() -> None:
    record = Record(WEB, 3, (), ledger(creation("r1", "a")), "i@sha256:1", "i", "engine", made_in="lab")
    whole = msgspec.json.decode(encode_record(record, 10.0, 1000.0))
    whole["body"]["ledger"]["entries"][0]["kind"] = "juggle"
    broken = msgspec.json.encode(whole)
    with pytest.raises(RefusedError, match="can't be read"):
        decode_record(broken, 10.0, 1000.0, 300.0)
    assert salvaged_record(WEB, broken, 10.0, 1000.0, 300.0) == replace(record, ledger=Ledger())
