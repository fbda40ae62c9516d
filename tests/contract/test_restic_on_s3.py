"""The messages that skep makes of a real restic's failures on S3. All servers are on loopback."""

import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from skep.model.logs.logs import LogLine
from skep.model.restic.restic import JobFailure, ListSnapshots, Order, Repository
from skep.model.runs.runs import RunState, Verdict
from skep.planner.volume_backups import restic_output
from tests.engines.restic import PASSWORD, programs
from tests.engines.s3 import KEY_ID, REFUSALS, SECRET_KEY, refusing_server, s3_server

pytestmark = pytest.mark.slow

ORDER = Order("job", "prod", "A", "offsite", ListSnapshots("-"))
LOGIN = {"RESTIC_PASSWORD": PASSWORD, "AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
NO_HOST = f"s3.{'x' * 64}.invalid"
"""Too long a label for DNS, so Go's resolver fails without a query."""

NOT_OPENED = "a cannot open repository offsite: "
NO_KEY = "the password does not open repository offsite: wrong password or no key found"
FORM = "Its form is s3:https://ENDPOINT/BUCKET"
EXPECTED = {
    "wrong secret key": (NOT_OPENED, "Check your key and signing method."),
    "wrong key ID": (NOT_OPENED, "The Access Key Id you provided does not exist in our records."),
    "missing bucket": (NOT_OPENED, "The specified bucket does not exist"),
    "wrong password": (NO_KEY, NO_KEY),
    "unknown host": ("a cannot reach repository offsite: ", "no such host"),
    "no bucket": ("restic failed on a: parsing repository location failed: s3: bucket name not found", FORM),
    "bucket in the host": ("restic failed on a: List(key) failed: The specified key does not exist. restic also", FORM),
    "skewed": (NOT_OPENED, "The difference between the request time and the current time is too large."),
    "elsewhere": (NOT_OPENED, "400 Bad Request"),
    "forbidden": (NOT_OPENED, "2,500 listings a day, and then refuses restores too"),
    "backblaze": (NOT_OPENED, "The key '…' is not valid"),
}
"""The start and the end of each case's message."""


def message_of(url: str, variables: dict[str, str], command: str = "snapshots") -> str:
    """Run restic until it ends or skep gives it up. Returns the failure's message, or ""."""
    repository = Repository("offsite", f"s3:{url}")
    env = {**LOGIN, "RESTIC_REPOSITORY": repository.url, "GODEBUG": "netdns=go", **variables}
    arguments = [programs() / "restic", "--json", "--no-cache", "--no-lock", command]
    log = []
    with subprocess.Popen(arguments, env=env, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as restic:
        assert restic.stderr
        for line in restic.stderr:
            log.append(LogLine(0, True, line.rstrip("\n")))
            if isinstance(outcome := restic_output.progress(ORDER, repository, "a", log).outcome, JobFailure):
                restic.kill()
                return outcome.message
    end = Verdict(RunState.FAILED, exit_code=restic.returncode)
    return restic_output.failure(ORDER, repository, "a", end, log).message if restic.returncode else ""


@pytest.fixture(scope="module")
def messages(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """The message of each case. They run at once, because restic retries most of them for a while."""
    folder = tmp_path_factory.mktemp("s3")
    (folder / "backups").mkdir()
    with ExitStack() as stack:
        server = stack.enter_context(s3_server(folder))
        refuser = stack.enter_context(refusing_server())
        # As a proxy, this server gets the requests for a host that DNS lacks.
        by_host = {"HTTP_PROXY": stack.enter_context(s3_server(folder, "--force-path-style=false"))}
        cases = {
            "wrong secret key": (f"{server}/backups", {"AWS_SECRET_ACCESS_KEY": "Zq7Xother"}),
            "wrong key ID": (f"{server}/backups", {"AWS_ACCESS_KEY_ID": "Zq7Xother"}),
            "missing bucket": (f"{server}/missing", {}),
            "wrong password": (f"{server}/backups", {"RESTIC_PASSWORD": "Zq7Xother"}),
            "unknown host": (f"https://{NO_HOST}/backups", {}),
            "no bucket": (server, {}),
            "bucket in the host": ("http://backups.s3.invalid/restic", by_host | {"AWS_DEFAULT_REGION": "eu"}),
            **{bucket: (f"{refuser}/{bucket}", {}) for bucket in REFUSALS},
        }
        # A provider lets restic create the second one through the bucket's host too. rclone does not.
        assert [message_of(f"{server}/{path}", {}, "init") for path in ("backups", "backups/restic")] == ["", ""]
        with ThreadPoolExecutor(len(cases)) as threads:
            yield dict(zip(cases, threads.map(lambda case: message_of(*case), cases.values()), strict=True))


@pytest.mark.parametrize("case", EXPECTED)
def test_a_failure_has_restics_last_error_and_no_secret(messages: dict[str, str], case: str) -> None:
    message = messages[case]
    start, end = EXPECTED[case]
    assert (message.startswith(start), message.endswith(end), "Zq7X" in message) == (True, True, False), message
