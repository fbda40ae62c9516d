"""Reads the progress and the outcome of a restic job from its exit code and its log.

restic exits with 1 for many causes, and its JSON has only a message for them. No other module knows their wording.

A *refusal* is a download or listing that the storage has denied or broken off. `restic check` calls the repository
damaged after one. Its exit code and its summary are the same for a refused pack as for a missing one, and a refused
index even sets `suggest_repair_index`. Only restic's line about the failed request tells them apart.

An *origin* is the ID of a Swarm or plain Engine. It tells apart clusters of the same name, as after a rebuild.
"""

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from skep.model.docker.engine import KILLED_CODE
from skep.model.docker.swarm_errors import NODE_DIED_CODE, STOPPED_CODE, is_missing_volume
from skep.model.errors import shortened
from skep.model.json import Json, JsonObject, list_at, number_at, object_at, value_at
from skep.model.logs.logs import LogLine
from skep.model.restic import restic
from skep.model.restic.backup_sets import BackupSet, SetName
from skep.model.restic.restic import (
    Cause,
    Done,
    JobFailure,
    JobState,
    Order,
    Outcome,
    Repository,
    Snapshot,
    SnapshotKind,
)
from skep.model.restic.s3_addresses import S3_FORM, may_have_bucket_as_server, may_have_bucket_in_server
from skep.model.runs.runs import RunFailure, RunState, Verdict
from skep.planner.volume_backups.restic_batches import INCOMPLETE_CODE
from skep.planner.volume_backups.restic_requests import (
    DISK_FULL_CODE,
    NO_VOLUME_CODE,
    SILENCE_S,
    SILENT_CODE,
    WRONG_PASSWORD_CODE,
)
from skep.planner.volume_backups.restic_tags import listing_of, sizes_of, snapshot_of, time_of

MESSAGE_MAX = 600
"""The most characters of restic's errors that a message quotes."""

TAIL = 40
"""The number of lines at the end of a log that hold the last progress, or the last errors."""

FAILED_RESTORE_TAIL = 10_000
"""TAIL for a failed restore. restic goes on after damage, and ends with an error for each file that it lacks."""

OPENINGS_MAX = 5
"""A job is given up after this many failed attempts to open or lock its repository, which take about 15 s.

restic itself would go on for 15 minutes.
"""

_CODES = {
    10: Cause.NO_REPOSITORY,
    11: Cause.LOCKED,
    WRONG_PASSWORD_CODE: Cause.WRONG_PASSWORD,
    NO_VOLUME_CODE: Cause.NO_VOLUME,
    DISK_FULL_CODE: Cause.DISK_FULL,
    130: Cause.INTERRUPTED,
    STOPPED_CODE: Cause.INTERRUPTED,
    NODE_DIED_CODE: Cause.INTERRUPTED,
    KILLED_CODE: Cause.INTERRUPTED,
}
_NO_CONNECTION = re.compile(r"dial tcp|connection (refused|reset|lost)|i/o timeout|request timeout")
_WORDS = {
    Cause.DISK_FULL: re.compile(r"no space left|quota exceeded|insufficient storage", re.IGNORECASE),
    Cause.UNREACHABLE: re.compile(rf"unable to open (config file|repository)|{_NO_CONNECTION.pattern}"),
    Cause.NO_SNAPSHOT: re.compile(r"failed to find snapshot"),
    Cause.READ_ONLY: re.compile(r"unable to create lock in backend"),
    Cause.UNDELETED: re.compile(r"unable to remove .* from the repository|^Remove\(<(data|index)/\w+>\) failed"),
}
_BROKEN_FILE = (
    r"(?i:no such file|(key|file|object|blob|>) (does not|doesn't) exist|(key|object) not found|too.short"
    r"|b2_download_file_by_name: 404"
    r"|\(416\)|(error|code|by_name):? 416\b|InvalidRange|range.* (not satisfiable|cannot be satisfied))"
)
"""The errors of storages for a missing or truncated file. "The Access Key Id you provided does not exist" is none.

restic asks for the bytes that its index names. So the status 416, for a range beyond a file's end, shows a cut file.
"""
_NO_REFUSAL = re.compile(f"{_BROKEN_FILE}|input/output error")
_FAILED_READ = re.compile(r"(?P<request>Load\(<\w+/\w*>, \d+, \d+\)|List\(\w+\)) failed: (?P<reason>.*)")
"""restic's line for a download or listing that it has given up."""
_DAMAGE = re.compile(
    r"packs from index missing|ciphertext verification failed|invalid data returned|nonce is invalid"
    rf"|not found in (repository|index)|unexpected (file size|pack id)|<data/\w+.*{_BROKEN_FILE}"
)
"""The errors that prove damage, even beside a refusal."""
_UNLISTED_PACK = re.compile(r"pack \w+: does not exist")
"""A check says so of a missing pack, but also of each pack after a refused listing."""
_CHECK_FAILED = "repository contains errors"
"""The last error of a check that has met any fault."""
_DELETED = re.compile(r"(lstat|open|incomplete metadata for .*: xattr\.\w+) .*: no such file or directory")
"""The error for a file that was deleted during a backup.

The error for a symlink that could not be read does not match, because the snapshot may have that link without a target.
"""
_FAILED_OPENING = re.compile(r"Stat\(<config/\w*>\) returned error")
_REFUSED_KEY = re.compile(r"request signature we calculated does not match|Access Key Id you provided does not exist")
"""S3's errors for a wrong secret key, and for a wrong key ID. restic retries both."""
_FAILED_LOCK = re.compile(r"Save\(<(lock|key)/\w*>\) returned error")
"""The error of a job's first write. That is a lock, or the key of a new repository."""
_PACKS_DELETED = re.compile(r"removing [1-9]\d* old packs|deleting unreferenced packs")
_HOLDER = re.compile(
    r"by PID (\d+) on (.*?) by (.*?) \(UID .*?lock was created at [^(]*\((-?[\dhm]*?\d+)(?:\.\d+)?(\w+) ago"
)
_SFTP_NOISE = re.compile(r"unable to start the sftp session.*packet too long")
_SFTP_ADVICE = (
    ". The SFTP login prints a text, as from ~/.bashrc. Remove that, or set `Subsystem sftp internal-sftp` in the "
    "server's sshd_config"
)
_DENIED = re.compile(r"access denied|cap.exceeded", re.IGNORECASE)
"""S3 has the same status for a cap as for a missing right, and the answer to restic's first request has no text."""
_CAP_ADVICE = (
    "Check the key's rights, and the provider's daily caps on requests and downloads. A free Backblaze account "
    "allows 2,500 reads and 2,500 listings a day, and then refuses restores too"
)
_UNLISTED_KEYS = "List(key) failed"
_ID = re.compile(r'\s*"id": "(\w+)"')
_RETRY = re.compile(r"returned error, retrying after \S+ ")
_GUESS = re.compile(r"Is there a repository at the following location\?.*", re.DOTALL)
"""restic asks this after any failure to open a repository, even after a refused login."""

_HEADLINES = {
    Cause.WRONG_PASSWORD: "the password does not open repository {repository}",
    Cause.NO_REPOSITORY: "repository {repository} does not exist",
    Cause.UNREACHABLE: "{node} cannot reach repository {repository}",
    Cause.READ_FAILED: "{node} cannot download from repository {repository}",
    Cause.LOCKED: "repository {repository} is locked by another job",
    Cause.READ_ONLY: "repository {repository} accepts no writes",
    Cause.UNDELETED: "repository {repository} has refused to delete files. If it is append-only, remove `keep` from "
    "its policies, and run `restic forget --prune` with credentials that may delete",
    Cause.DISK_FULL: "the disk of {node} or of repository {repository} is full",
    Cause.INCOMPLETE: "some files on {node} could not be read",
    Cause.DAMAGED: "repository {repository} is damaged",
    Cause.NO_VOLUME: "the volume does not exist on {node}",
    Cause.NO_SNAPSHOT: "the snapshot is not in repository {repository}",
    Cause.NOT_STARTED: "restic could not start on {node}",
    Cause.INTERRUPTED: "restic was interrupted on {node}",
    Cause.OTHER: "restic failed on {node}",
}
_LOCAL_HEADLINES = {Cause.DISK_FULL: "the disk of {node} is full", Cause.OTHER: "the copy failed on {node}"}
_NOT_OPENED = "{node} cannot open repository {repository}"
"""The headline of UNREACHABLE if restic's error is not about the network, as after a refused login."""
_SELF_EVIDENT = (Cause.NO_REPOSITORY, Cause.NO_VOLUME, Cause.UNDELETED)
"""The causes whose headline needs no detail from restic."""


def has_result(action: restic.Action) -> bool:
    """Whether the outcome of a job that has succeeded is in its log."""
    return _is_listing(action) or isinstance(action, restic.Backup | restic.SaveBuild | restic.Measure | restic.Prune)


def lines_needed(action: restic.Action, end: Verdict) -> int | None:
    """How much of the end of its log tells a job's outcome. None for all of it."""
    if end.state is RunState.SUCCEEDED:
        return None if _is_listing(action) or isinstance(action, restic.Prune) else TAIL
    if _is_incomplete(action, end) or isinstance(action, restic.Check):
        return None
    return FAILED_RESTORE_TAIL if isinstance(action, restic.Restore | restic.FetchBuild) else TAIL


def lacks_only_deleted_files(action: restic.Action, end: Verdict, log: Sequence[LogLine]) -> bool:
    """Whether a backup that restic calls incomplete is good. A running service deletes its temporary files."""
    if not _is_incomplete(action, end):
        return False
    records = (_record(line) for line in log if line.stderr)
    errors = [str(value_at(record, "error", "message")) for record in records if record.get("message_type") == "error"]
    return bool(errors) and all(map(_DELETED.fullmatch, errors))


def _is_incomplete(action: restic.Action, end: Verdict) -> bool:
    return isinstance(action, restic.Backup) and end.exit_code == INCOMPLETE_CODE


def _is_listing(action: restic.Action) -> bool:
    """Whether the result is the whole output, and not just its last line."""
    lists = restic.ListSnapshots | restic.ListSets | restic.ListKeys
    return isinstance(action, lists | restic.Confirm | restic.Seal | restic.SaveRelease)


# --- Progress


def is_stuck_check(action: restic.Action, log: Sequence[LogLine]) -> bool:
    """Whether a running job is a check that has given up one download, and retries others."""
    is_retrying = any(line.stderr and _RETRY.search(line.text) for line in log)
    return isinstance(action, restic.Check) and is_retrying and bool(_refusals(log))


def progress(order: Order, repository: Repository | None, node: str, log: Sequence[LogLine]) -> JobState:
    """The state of a running job, from the end of its log."""
    status = _last(log, "status")
    done = sum(number_at(status, name) for name in ("bytes_done", "bytes_restored", "bytes_skipped"))
    total = number_at(status, "total_bytes") + number_at(status, "bytes_skipped")  # restic leaves unchanged files out
    retries = [line.text for line in log if line.stderr and _RETRY.search(line.text)]
    detail = _redacted(_RETRY.split(retries[-1])[-1], repository) if retries else ""
    cause = None if done or total else _why_hopeless(order, retries)
    if isinstance(order.action, restic.Backup) and "seconds_remaining" not in status:
        total = 0  # it grows until restic has scanned all files, and only then does restic estimate the time
    if is_stuck_check(order.action, log):
        # restic would retry each further pack for 15 minutes too, and the check's lock holds up all backups.
        damage = _damage(log)
        cause = Cause.DAMAGED if damage else Cause.READ_FAILED
        detail = _redacted(damage[-1] if damage else _refusals(log)[-1]["reason"], repository)
    outcome = _with_advice(_failure(cause, order, node, detail), repository) if cause else None
    return JobState(outcome, may_run=True, has_started=True, done_bytes=done, total_bytes=total, detail=detail)


def _why_hopeless(order: Order, retries: Sequence[str]) -> Cause | None:
    """Why a job that restic keeps retrying should be given up, or None. `retries` are its lines about that."""
    openings = [text for text in retries if _FAILED_OPENING.match(text)]
    # A user waits for the test of new secrets. A key that has worked before gets all attempts.
    is_new_key_refused = order.candidate is not None and any(map(_REFUSED_KEY.search, openings))
    if is_new_key_refused or len(openings) >= OPENINGS_MAX:
        return Cause.UNREACHABLE
    # A long job renews its lock under new names, so only the failures of a single lock count.
    lock = _FAILED_LOCK.match(retries[-1]) if retries else None
    if lock and sum(text.startswith(lock[0]) for text in retries) >= OPENINGS_MAX:
        return _cause_by_wording(retries[-1:]) or Cause.READ_ONLY
    return None


# --- Failures


def failure(order: Order, repository: Repository | None, node: str, end: Verdict, log: Sequence[LogLine]) -> JobFailure:
    """Why a job has failed. `log` is empty if it cannot be read."""
    if end.failure is RunFailure.NODE_DOWN:
        return JobFailure(Cause.NODE_DOWN, end.message)
    if end.failure is RunFailure.NOT_STARTED:
        cause = Cause.NO_VOLUME if is_missing_volume(end.message) else Cause.NOT_STARTED
        return _failure(cause, order, node, _redacted(end.message, repository))
    if end.exit_code is None:
        return _failure(Cause.INTERRUPTED, order, node, end.message)
    if end.exit_code == SILENT_CODE:
        silence = f"repository {order.repository} has not responded to {node or 'the cluster'} for {SILENCE_S} s"
        return JobFailure(Cause.UNREACHABLE, silence)
    log = _without_fallbacks(log, end.exit_code)
    errors = list(_errors(log[-TAIL:]))
    damage = _damage(log)
    refusals = _refusals(log)
    codes = {**_CODES, INCOMPLETE_CODE: Cause.INCOMPLETE} if isinstance(order.action, restic.Backup) else _CODES
    cause_in_log = Cause.DAMAGED if damage else _cause_by_wording(errors)
    if refusals and not damage:
        cause_in_log = Cause.READ_FAILED
    cause = codes.get(end.exit_code) or cause_in_log or Cause.OTHER
    if cause is Cause.LOCKED and (holders := [*filter(None, map(_HOLDER.search, errors))]):
        return JobFailure(cause, _lock_text(order.repository, holders[-1]))
    if cause is Cause.DAMAGED:
        errors = damage[-1:]
    elif cause is Cause.READ_FAILED:
        errors = [refusals[-1]["reason"]]
    if len(errors) > 1 and errors[-2].endswith(errors[-1]):
        errors = errors[:-1]  # restic's last word only repeats the end of the error before it
    quoted = errors[-2:] if errors and cause is not Cause.INTERRUPTED else [end.message]
    advice = _SFTP_ADVICE if any(map(_SFTP_NOISE.search, errors)) else ""
    found = _failure(cause, order, node, _redacted("; ".join(quoted), repository) + advice)
    return _with_advice(found, repository)


def _without_fallbacks(log: Sequence[LogLine], exit_code: int) -> list[LogLine]:
    """The log without the error about a missing job key, after which the job has gone on with the user's password."""
    refused = [index for index, line in enumerate(log) if _record(line).get("code") == WRONG_PASSWORD_CODE]
    fallbacks = refused[:-1] if exit_code == WRONG_PASSWORD_CODE else refused
    return [line for index, line in enumerate(log) if index not in fallbacks]


def _refusals(log: Sequence[LogLine]) -> list[re.Match[str]]:
    """The downloads and listings that have failed, although nothing says that their files are missing or broken."""
    failed = filter(None, map(_FAILED_READ.fullmatch, _errors(log)))
    return [read for read in failed if not _NO_REFUSAL.search(read["reason"])]


def _damage(log: Sequence[LogLine]) -> list[str]:
    """The errors that show damage. Without a refusal, any failed check does, whatever it has found."""
    errors = list(_errors(log))
    refused = {refusal["request"] for refusal in _refusals(log)}
    missing = [] if "List(data)" in refused else list(filter(_UNLISTED_PACK.match, errors))
    proofs = [*filter(_DAMAGE.search, errors), *missing]
    return proofs if proofs or refused else [error for error in errors if _CHECK_FAILED in error]


def _with_advice(found: JobFailure, repository: Repository | None) -> JobFailure:
    """Add advice to a failure that a provider's cap, or a misplaced bucket in an S3 address, would explain."""
    if _DENIED.search(found.message):
        return replace(found, message=f"{found.message.removesuffix('.')}. {_CAP_ADVICE}")
    url = repository.url if repository else ""
    lacks_keys = found.cause is Cause.WRONG_PASSWORD or _UNLISTED_KEYS in found.message
    if lacks_keys and may_have_bucket_in_server(url):
        advice = "restic also says so if the address has its bucket in the server's name"
    elif found.cause in (Cause.UNREACHABLE, Cause.OTHER) and may_have_bucket_as_server(url):
        advice = "restic takes the first part of the address for the server, and the second for the bucket"
    else:
        return found
    return replace(found, message=f"{found.message.removesuffix('.')}. {advice}. Its form is {S3_FORM}")


def _lock_text(repository: str, holder: re.Match[str]) -> str:
    """Name the holder of a lock, its age, and the way past it."""
    pid, host, user, age, unit = holder.groups()
    who = shortened(f"{user}@{host}", MESSAGE_MAX)
    return (
        f"repository {repository} is locked by {who} (PID {pid}), whose lock is {age}{unit} old. A dead process's lock "
        "ends after 30m. If no restic uses the repository, `restic unlock --remove-all` ends it now"
    )


def undeleted(order: Order) -> JobFailure:
    """The failure of a job whose deletions the repository has refused."""
    return _failure(Cause.UNDELETED, order, "", "")


def _cause_by_wording(errors: Sequence[str]) -> Cause | None:
    return next((cause for cause, words in _WORDS.items() if any(map(words.search, errors))), None)


def _failure(cause: Cause, order: Order, node: str, detail: str) -> JobFailure:
    headlines = _HEADLINES | _LOCAL_HEADLINES if isinstance(order.action, restic.CopyVolume) else _HEADLINES
    is_refused = cause is Cause.UNREACHABLE and not _NO_CONNECTION.search(detail)
    template = _NOT_OPENED if is_refused else headlines[cause]
    headline = template.format(repository=order.repository, node=node or "the cluster")
    return JobFailure(cause, f"{headline}: {detail}" if detail and cause not in _SELF_EVIDENT else headline)


def _errors(log: Sequence[LogLine]) -> Iterator[str]:
    """The messages on a job's stderr, each as one line, whether restic has printed them as JSON or as text."""
    for line in (line for line in log if line.stderr):
        record = _record(line)
        text = (value_at(record, "error", "message") or record.get("message")) if record else line.text
        if words := _GUESS.sub("", str(text or "")).removeprefix("Fatal: ").split():
            yield " ".join(words)


def _redacted(text: str, repository: Repository | None) -> str:
    """The text without the repository's address and variables, because viewers and receivers of alerts get it."""
    text = re.sub(r"(\w+:)?\w+://[^\s\"]+", "…", text)
    text = re.sub(r"\b(dial tcp:?|lookup|read tcp|write tcp) (?!lookup)\S*[^\s:]", r"\1 …", text)
    text = re.sub(r"\bkey '[^']*'", "key '…'", text)  # Backblaze quotes the key's ID, which may be a misplaced secret
    if repository:
        parts = (repository.url, *re.split(r"[/:@]+", repository.url)[1:], *repository.env.values())
        for part in sorted((part for part in parts if len(part) > len("https")), key=len, reverse=True):
            text = text.replace(part, "…")
    return shortened(text, MESSAGE_MAX)


# --- Results


def result(order: Order, repository: Repository | None, origin: str, node: str, log: Sequence[LogLine]) -> Outcome:
    """The outcome of a job that has exited with 0. That alone does not prove that a draft was confirmed.

    restic leaves refused snapshots out of a listing. If none remains, that must not pass for "there is no backup".
    """
    try:
        outcome = _result(order, origin, node, log)
    except (ValueError, KeyError):
        outcome = _failure(Cause.OTHER, order, node, "its log does not have its result, as happens on a full disk")
    if not (isinstance(outcome, JobFailure | restic.Listing) and (refusals := _refusals(log))):
        return outcome
    reason = _redacted(refusals[-1]["reason"], repository)
    if isinstance(outcome, restic.Listing) and (list_at(_output(log)) or not outcome.unread):
        return replace(outcome, refusal=reason)
    return _with_advice(_failure(Cause.READ_FAILED, order, node, reason), repository)


def repository_id(log: Sequence[LogLine]) -> str:
    """The ID in the repository's config, or "" if the job has not printed that."""
    return next((found[1] for line in log if line.stderr and (found := _ID.match(line.text))), "")


def backups_s(order: Order, outcome: Outcome, log: Sequence[LogLine]) -> tuple[float, ...]:
    """The times of the volume's backups from this cluster and origin, which a job lists after confirming a draft."""
    if not (isinstance(order.action, restic.Confirm) and isinstance(outcome, Snapshot)):
        return ()
    own = (SnapshotKind.BACKUP, outcome.cluster, outcome.origin)
    listed = _listing(log).snapshots
    return tuple(found.time_s for found in listed if (found.kind, found.cluster, found.origin) == own)


def listing_after_seal(outcome: Outcome, log: Sequence[LogLine]) -> restic.Listing | None:
    """The stack's snapshots, which a job lists after sealing a set. None for any other outcome."""
    return _listing(log, outcome.origin) if isinstance(outcome, BackupSet) else None


def _result(order: Order, origin: str, node: str, log: Sequence[LogLine]) -> Outcome:  # noqa: PLR0911
    """Read the outcome from the log. Raises ValueError or KeyError if the log lacks it."""
    match order.action:
        case restic.Backup(volume, _, part_of, dump_of):
            summary = _last(log, "summary")
            return Snapshot(
                str(summary["snapshot_id"]),
                dump_of or volume,
                SnapshotKind.REPLACED if order.action.is_replaced else SnapshotKind.DRAFT,
                time_of(summary["backup_start"]),
                order.cluster,
                origin,
                *sizes_of(summary),
                part_of=part_of,
            )
        case restic.SaveBuild(_, build):
            return replace(build, id=str(_last(log, "summary")["snapshot_id"]))
        case restic.SaveRelease(release):
            listed = {(saved.origin, saved.number, saved.builds): saved for saved in _listing(log).releases}
            return listed[origin, release.number, release.builds]
        case restic.Measure():
            return _space(object_at(_output(log)))
        case restic.Confirm(_, draft, kind):
            # The confirmed snapshot has a new ID, and names the draft as its original.
            entries = (entry for entry in list_at(_output(log)) if value_at(entry, "original") == draft)
            made = (snapshot_of(object_at(entry)) for entry in entries)
            found = next((snapshot for snapshot in made if snapshot and snapshot.kind is kind), None)
            return found or _failure(Cause.NO_SNAPSHOT, order, node, "")
        case restic.ListSnapshots() | restic.ListSets():
            return _visible(order.action, _listing(log, origin))
        case restic.Seal(backup):
            return _sealed(backup.name, _listing(log, origin), order, node)
        case restic.Prune():
            return _pruned(order, log)
        case restic.ListKeys():
            return restic.KeyListing(tuple(_listed_key(object_at(entry)) for entry in list_at(_output(log))))
    return Done()


def _listed_key(entry: JsonObject) -> restic.ListedKey:
    return restic.ListedKey(str(entry["id"]), str(entry["userName"]), str(entry["hostName"]), bool(entry["current"]))


def _pruned(order: Order, log: Sequence[LogLine]) -> Outcome:
    """The outcome of a prune, which has no JSON. restic exits with 0 even if it could not delete its packs."""
    if not log:
        raise ValueError("no log")
    if any(map(_WORDS[Cause.UNDELETED].search, _errors(log))):
        return undeleted(order)
    return restic.Pruned(has_deleted=any(_PACKS_DELETED.match(line.text) for line in log))


def _listing(log: Sequence[LogLine], origin: str = "") -> restic.Listing:
    unread = sum(line.stderr and line.text.startswith("Ignoring ") for line in log)
    return replace(listing_of(list_at(_output(log)), origin), unread=unread)


def _visible(action: restic.Action, listing: restic.Listing) -> restic.Listing:
    """Drop the readable sets from the listing of one volume. Without their other parts they would look incomplete."""
    if isinstance(action, restic.ListSnapshots) and action.volume:
        return replace(listing, sets=tuple(backup for backup in listing.sets if not backup.is_readable))
    return listing


def _sealed(name: SetName, listing: restic.Listing, order: Order, node: str) -> Outcome:
    """The set that a job has sealed, or a failure if the repository lacks any of its parts."""
    found = {backup.name: backup for backup in listing.sets if backup.origin == listing.origin}[name]
    detail = f"{node} finds none of {' and '.join(found.missing) or 'any volume'}"
    return found if found.is_whole else _failure(Cause.NO_SNAPSHOT, order, node, detail)


def _space(found: JsonObject) -> restic.Space:
    """Read the output of the script's `measure`. It has `entries` only if the volume exists."""
    free_bytes = number_at(found, "blocks") * number_at(found, "block")
    is_empty = not number_at(found, "entries")
    size_bytes = 0 if is_empty else number_at(found, "kib") * 1024
    return restic.Space("entries" in found, is_empty, size_bytes, free_bytes, number_at(found, "files"))


def _output(log: Sequence[LogLine]) -> Json:
    """The one JSON value that the job has printed. Its lines are joined, because a log splits a long one."""
    value: Json = json.loads("".join(line.text for line in log if not line.stderr))
    return value


def _last(log: Sequence[LogLine], message_type: str) -> JsonObject:
    """restic's last JSON message of this type, or an empty one."""
    records = (_record(line) for line in reversed(log))
    return next((record for record in records if record.get("message_type") == message_type), {})


def _record(line: LogLine) -> JsonObject:
    """The line as a JSON object, or an empty one if it is plain text."""
    with suppress(ValueError):
        return object_at(json.loads(line.text))
    return {}
