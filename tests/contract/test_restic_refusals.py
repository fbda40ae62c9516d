"""Damage and refusals, as a real restic reports them. Its servers are on loopback."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from skep.model.logs.logs import LogLine
from skep.model.restic.restic import Cause, Check, Done, ListSnapshots, Order, Outcome, Read, Repository, Restore
from skep.model.runs.runs import RunState, Verdict
from skep.planner.volume_backups import restic_output
from tests.e2e.waiting import WITHIN_S
from tests.engines.restic import PASSWORD, loopback_rest_server, programs, read
from tests.engines.s3 import CAP_EXCEEDED, KEY_ID, SECRET_KEY, faulty_server

pytestmark = pytest.mark.slow

ENV = {
    "RESTIC_PASSWORD": PASSWORD,
    "AWS_ACCESS_KEY_ID": KEY_ID,
    "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
    "AWS_DEFAULT_REGION": "eu",
}
JOBS = {
    "check": (Check(100), ["check", "--read-data"]),
    "read": (Read("latest"), ["dump", "latest", "/"]),
    "restore": (Restore("data", "latest", "data"), ["restore", "latest", "--target=restored"]),
    "list": (ListSnapshots(), ["snapshots"]),
}


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The URL of a `faulty_server`. Its repository has one snapshot, a pack of `trees`, and a larger one of `data`."""
    folder = tmp_path_factory.mktemp("refusals")
    (folder / "upload").write_bytes(os.urandom(50_000))
    repository = folder / "repository"
    read(repository, "init")
    read(repository, "backup", str(folder / "upload"))
    trees, data = sorted(repository.glob("data/*/*"), key=lambda pack: pack.stat().st_size)
    with faulty_server(repository, lambda file: {trees: "trees", data: "data"}.get(file, file.parent.name)) as url:
        yield url


def outcome_of(job: str, url: str, folder: Path, protocol: str = "s3") -> Outcome:
    action, arguments = JOBS[job]
    order = Order("job", "prod", "A", "offsite", action)
    repository = Repository("offsite", f"{protocol}:{url}")
    command = [programs() / "restic", "--json", "--no-cache", "--no-lock", f"--repo={repository.url}", *arguments]
    done = subprocess.run(command, env=ENV, cwd=folder, capture_output=True, check=False, timeout=WITHIN_S)
    log = [LogLine(0, True, text) for text in done.stderr.decode().splitlines()]
    if done.returncode:
        return restic_output.failure(order, repository, "a", Verdict(RunState.FAILED, exit_code=done.returncode), log)
    log += (LogLine(0, False, text) for text in done.stdout.decode().splitlines())
    return restic_output.result(order, repository, "origin", "a", log)


def test_the_repository_without_faults_passes_its_check(server: str, tmp_path: Path) -> None:
    assert outcome_of("check", f"{server}/whole", tmp_path) == Done()


@pytest.mark.parametrize(
    ("job", "faults"),
    [
        *(("check", f"capped-{kind}") for kind in ("data", "trees", "index", "snapshots", "keys")),
        *(("check", f"unlisted-{folder}") for folder in ("data", "index", "snapshots")),
        ("read", "capped-data"),
        ("read", "capped-snapshots"),
        ("restore", "capped-data"),
        ("restore", "capped-trees"),
        ("list", "capped-snapshots"),
    ],
)
def test_a_refusal_is_no_damage_and_has_its_reason(server: str, tmp_path: Path, job: str, faults: str) -> None:
    failure = outcome_of(job, f"{server}/{faults}", tmp_path)
    assert failure.cause is Cause.READ_FAILED
    assert failure.message.startswith(f"a cannot download from repository offsite: {CAP_EXCEEDED} Check the key's")


@pytest.mark.parametrize(
    ("job", "faults"),
    [
        *(("check", f"missing-{kind}") for kind in ("data", "trees", "index")),
        *(("check", f"flipped-{kind}") for kind in ("data", "trees", "index", "snapshots")),
        ("check", "truncated-data"),
        ("check", "missing-data.capped-snapshots"),
        ("check", "missing-data.capped-data"),
        ("check", "truncated-data.capped-data"),
        ("check", "flipped-trees.unlisted-data"),
        ("check", "truncated-trees"),
        ("read", "truncated-data"),
        ("read", "truncated-trees"),
        ("restore", "truncated-data"),
        ("read", "missing-data"),
        ("restore", "missing-data"),
        ("restore", "flipped-data"),
    ],
)
def test_a_missing_or_corrupt_file_is_damage(server: str, tmp_path: Path, job: str, faults: str) -> None:
    assert outcome_of(job, f"{server}/{faults}", tmp_path).cause is Cause.DAMAGED


@pytest.mark.parametrize("job", ["read", "restore"])
@pytest.mark.parametrize("kept_bytes", [0, 50])
def test_a_truncated_pack_on_a_rest_server_is_damage(tmp_path: Path, job: str, kept_bytes: int) -> None:
    (tmp_path / "upload").write_bytes(os.urandom(9_000_000))  # several blobs, so that some begin beyond the cut
    repository = tmp_path / "repository"
    read(repository, "init")
    read(repository, "backup", str(tmp_path / "upload"))
    os.truncate(max(repository.glob("data/*/*"), key=lambda pack: pack.stat().st_size), kept_bytes)
    with loopback_rest_server(repository) as url:
        assert outcome_of(job, url, tmp_path, "rest").cause is Cause.DAMAGED
