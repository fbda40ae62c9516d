"""The causes in restic's errors, as restic 0.18 words them for a folder, a REST server and S3."""

import json

import pytest

from skep.model.logs.logs import LogLine
from skep.model.restic.restic import (
    Backup,
    Cause,
    Check,
    JobFailure,
    ListSnapshots,
    Order,
    Prune,
    Pruned,
    Repository,
    Restore,
)
from skep.model.runs.runs import RunState, Verdict
from skep.planner.volume_backups.restic_output import (
    failure,
    lacks_only_deleted_files,
    lines_needed,
    progress,
    result,
    undeleted,
)

ORDER = Order("job", "prod", "A", "offsite", Restore("data", "s1", "data"))
MISSING = "ReadFull(<data/13aeb08ad4>): The specified key does not exist."


def cause_of(*errors: str) -> Cause:
    log = [LogLine(0, True, text) for text in errors]
    return failure(ORDER, None, "a", Verdict(RunState.FAILED, message="exit 1", exit_code=1), log).cause


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        (MISSING, Cause.DAMAGED),
        ("ReadFull(<data/525bfbdbe6>): open /repository/data/52/525b: no such file or directory", Cause.DAMAGED),
        ("ReadFull(<data/525bfbdbe6>): file is too short", Cause.DAMAGED),
        ("decrypting blob <data/b143c903> from 525bfbdb failed: ciphertext verification failed", Cause.DAMAGED),
        ("id 33ed2478 not found in repository", Cause.DAMAGED),
        ("LoadRaw(<index/580cd7cec3>): invalid data returned", Cause.DAMAGED),
        ("Fatal: packs from index missing in repo", Cause.DAMAGED),
        ("ReadFull(<data/525bfbdbe6>): Key not found", Cause.DAMAGED),
        ("ReadFull(<data/525bfbdbe6>): <data/525bfbdbe6> does not exist", Cause.DAMAGED),
        ("Load(<data/525bfbdbe6>, 9, 0) failed: b2_download_file_by_name: 404: ", Cause.DAMAGED),
        ("Load(<data/525bfbdbe6>, 9, 0) failed: conn.ObjectOpen: Object Not Found", Cause.DAMAGED),
        ("Load(<data/525bfbdbe6>, 9, 0) failed: b2_download_file_by_name: 403: cap exceeded", Cause.READ_FAILED),
        ("Load(<data/52>, 9, 0) failed: unexpected HTTP response (416): partial out of bounds read", Cause.DAMAGED),
        ("Load(<data/525bfbdbe6>, 9, 0) failed: The requested range is not satisfiable", Cause.DAMAGED),
        ("Load(<data/525bfbdbe6>, 9, 0) failed: Error response code InvalidRange.", Cause.DAMAGED),
        ("Load(<data/525bfbdbe6>, 9, 0) failed: googleapi: got HTTP response code 416 with body", Cause.DAMAGED),
        ("Load(<data/525bfbdbe6>, 416, 416) failed: unexpected HTTP response (403): 403 Forbidden", Cause.READ_FAILED),
        ("ReadFull(<data/525bfbdbe6>): connection refused", Cause.UNREACHABLE),
        ("Load(<data/525bfbdbe6>, 9, 0) failed: The Access Key Id you provided does not exist", Cause.READ_FAILED),
        ("Load(<data/525bfbdbe6>, 9, 0) failed: The specified bucket does not exist", Cause.READ_FAILED),
        ("Load(<data/525bfbdbe6>, 9, 0) failed: googleapi: Error 403: Quota exceeded", Cause.READ_FAILED),
        ("Load(<lock/525bfbdbe6>, 0, 0) failed: <lock/525bfbdbe6> does not exist", Cause.OTHER),
        ("unable to create lock in backend: client.PutObject: Access Denied", Cause.READ_ONLY),
        ("unable to create lock in backend: connection refused", Cause.UNREACHABLE),
    ],
)
def test_an_error_has_its_cause(error: str, cause: Cause) -> None:
    assert cause_of(error) is cause


@pytest.mark.parametrize(
    ("errors", "cause"),
    [
        (["Load(<data/8f9b914546>, 9, 0) failed: readFull: unexpected EOF"], Cause.READ_FAILED),
        (["List(data) failed: Access Denied", *["pack eae6f915: does not exist"] * 20_000], Cause.READ_FAILED),
        (["pack eae6f915: does not exist", *["Load(<data/8f>, 9, 0) failed: Access Denied"] * 100], Cause.DAMAGED),
        (["Load(<data/8f9b914546>, 9, 0) failed: read /repository/data/8f: input/output error"], Cause.DAMAGED),
        (["a fault that skep does not know"], Cause.DAMAGED),
    ],
)
def test_a_failed_check_is_damage_unless_only_a_refusal_explains_it(errors: list[str], cause: Cause) -> None:
    order = Order("job", "prod", "A", "offsite", Check())
    end = Verdict(RunState.FAILED, exit_code=1)
    log = [LogLine(0, True, text) for text in (*errors, "Fatal: repository contains errors")]
    assert failure(order, None, "a", end, log[-(lines_needed(order.action, end) or 0) :]).cause is cause


@pytest.mark.parametrize(
    ("last_line", "cause"),
    [
        ("Load(<data/8f9b914546>, 9, 0) failed: readFull: unexpected EOF", Cause.READ_FAILED),
        ("Load(<data/8f9b914546>, 9, 0) operation successful after 1 retries", None),
    ],
)
def test_a_check_is_given_up_with_its_first_download(last_line: str, cause: Cause | None) -> None:
    retry = "Load(<data/8f9b914546>, 9, 0) returned error, retrying after 58.8s: readFull: unexpected EOF"
    log = [LogLine(0, True, retry), LogLine(0, True, last_line)]
    outcome = progress(Order("job", "prod", "A", "offsite", Check()), None, "a", log).outcome
    assert (outcome.cause if isinstance(outcome, JobFailure) else None) is cause


def test_a_listing_names_the_refusal_of_the_snapshots_that_it_lacks() -> None:
    errors = ["Load(<snapshot/eab5769322>, 0, 0) failed: cap exceeded", 'Ignoring "eab57693": cap exceeded']
    log = [*(LogLine(0, True, text) for text in errors), LogLine(0, False, '[{"id": "0a", "tags": []}]')]
    listing = result(Order("job", "prod", "A", "offsite", ListSnapshots()), None, "", "a", log)
    assert listing.unread_text == "restic cannot read 1 of the repository's snapshots (cap exceeded)"


def test_an_sftp_login_that_prints_is_named() -> None:
    error = "unable to start the sftp session, error: error receiving version packet from server: packet too long"
    failed = failure(ORDER, None, "a", Verdict(RunState.FAILED, exit_code=1), [LogLine(0, True, error)])
    assert "packet too long. The SFTP login prints a text" in failed.message


@pytest.mark.parametrize(("age", "shown"), [("2.986414468s", "2s"), ("1h5m3.2s", "1h5m3s"), ("512.3ms", "512ms")])
def test_a_lock_is_named_with_its_holder_and_age(age: str, shown: str) -> None:
    message = (
        "unable to create lock in backend: repository is already locked exclusively by PID 3147 on laptop by ann (UID "
        f"0, GID 0)\nlock was created at 2026-12-31 11:14:24 ({age} ago)\nstorage ID b0c05f8e"
    )
    log = [LogLine(0, True, json.dumps({"message_type": "exit_error", "code": 11, "message": message}))]
    found = failure(ORDER, None, "a", Verdict(RunState.FAILED, exit_code=11), log)
    assert f"is locked by ann@laptop (PID 3147), whose lock is {shown} old" in found.message


def test_a_prune_that_could_not_delete_has_failed_whatever_its_code() -> None:
    log = [LogLine(0, False, "removing 2 old packs"), LogLine(0, True, "unable to remove data/0a from the repository")]
    order = Order("job", "prod", "A", "offsite", Prune())
    assert [result(order, None, "", "a", lines) for lines in (log[:1], log)] == [Pruned(True), undeleted(order)]


@pytest.mark.parametrize(("code", "last"), [(1, "out of memory"), (12, "wrong password or no key found")])
def test_a_failure_does_not_quote_the_fallback_from_the_job_key(code: int, last: str) -> None:
    errors = ((12, "the job key is gone"), (code, last))
    log = [LogLine(0, True, json.dumps({"message_type": "exit_error", "code": n, "message": m})) for n, m in errors]
    found = failure(ORDER, None, "a", Verdict(RunState.FAILED, exit_code=code), log)
    assert found.message.partition(": ")[2] == last


def test_the_errors_that_follow_from_damage_do_not_hide_it() -> None:
    assert cause_of(MISSING, *["lchown /volumes/data/a: no such file or directory"] * 1000) is Cause.DAMAGED


@pytest.mark.parametrize(
    ("locks", "error", "cause"),
    [
        ("aaaaa", "client.PutObject: Internal Error", Cause.READ_ONLY),
        ("aaaaa", "no space left on device", Cause.DISK_FULL),
        ("aaaa", "client.PutObject: Internal Error", None),
        ("aabbc", "client.PutObject: Internal Error", None),
    ],
)
def test_a_job_is_given_up_if_it_cannot_store_its_lock(locks: str, error: str, cause: Cause | None) -> None:
    log = [LogLine(0, True, f"Save(<lock/{lock}>) returned error, retrying after 1s: {error}") for lock in locks]
    outcome = progress(ORDER, None, "a", log).outcome
    assert (outcome.cause if isinstance(outcome, JobFailure) else None) is cause


@pytest.mark.parametrize(
    ("error", "is_new", "is_given_up"),
    [
        ("The request signature we calculated does not match the signature you provided.", True, True),
        ("The AWS Access Key Id you provided does not exist in our records.", True, True),
        ("The request signature we calculated does not match the signature you provided.", False, False),
        ("connection refused", True, False),
    ],
)
def test_only_a_refused_new_key_gets_no_second_attempt(error: str, is_new: bool, is_given_up: bool) -> None:
    order = Order("job", "prod", "A", "offsite", Prune(), candidate=Repository("offsite", "/a") if is_new else None)
    log = [LogLine(0, True, f"Stat(<config/>) returned error, retrying after 1s: Stat: {error}")]
    assert isinstance(progress(order, None, "a", log).outcome, JobFailure) is is_given_up


GONE = "/volumes/data/a: no such file or directory"


@pytest.mark.parametrize(
    ("code", "errors", "is_good"),
    [
        (3, [f"lstat {GONE}", f"open {GONE}", f"incomplete metadata for /volumes/data/a: xattr.list {GONE}"], True),
        (3, ["read /volumes/data/b: input/output error", *[f"open {GONE}"] * 100], False),
        (3, [f"incomplete metadata for /volumes/data/a: readlink {GONE}"], False),
        (3, [], False),
        (1, [f"open {GONE}"], False),
    ],
)
def test_only_deleted_files_may_be_missing_from_a_backup(code: int, errors: list[str], is_good: bool) -> None:
    action, end = Backup("data", read_all=True), Verdict(RunState.FAILED, exit_code=code)
    log = [LogLine(0, True, json.dumps({"message_type": "error", "error": {"message": text}})) for text in errors]
    assert lacks_only_deleted_files(action, end, log[-(lines_needed(action, end) or 0) :]) is is_good


@pytest.mark.parametrize(
    ("url", "code", "has_advice"),
    [
        ("s3:https://shop.s3.fr-par.scw.cloud/restic", 12, True),
        ("s3:https://s3.fr-par.scw.cloud/shop", 12, False),
        ("rest:https://backups.example.org/shop", 12, False),
        ("s3://shop.example/restic", 1, True),
        ("s3://s3.example.org/restic", 1, False),
    ],
)
def test_a_bucket_that_may_be_misplaced_gets_the_right_form(url: str, code: int, has_advice: bool) -> None:
    found = failure(ORDER, Repository("offsite", url), "a", Verdict(RunState.FAILED, exit_code=code), [])
    assert found.message.endswith("s3:https://ENDPOINT/BUCKET") is has_advice
