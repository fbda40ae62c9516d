"""The tables `[notify.NAME]`."""

from pathlib import Path

import pytest

from skep.model.alerts import Receiver, ReceiverKind, Topic
from skep.model.errors import InvalidError
from skep.settings import Settings, load

URL = "https://example.org/Zq7X"
HOOK = f'[notify.ops]\nurl = "{URL}"\n'


def loaded(folder: Path, text: str) -> Settings:
    (folder / "skep.toml").write_text(text)
    return load({"config": str(folder / "skep.toml")}, {}, uid=0)


def test_receivers_are_read_from_values_and_files(tmp_path: Path) -> None:
    (tmp_path / "url").write_text("ntfys://Zq7X\n")
    settings = loaded(
        tmp_path,
        f"""{HOOK}secret = "whsec_WnE3WFpxN1hacTdYWnE3WA=="
        [notify.phone]
        url_file = "url"
        on = ["jobs", "needs-you"]
        wait_s = 5
        [notify.alive]
        heartbeat = "{URL}"
        """,
    )
    assert settings.notify == (
        Receiver("ops", ReceiverKind.WEBHOOK, URL, b"Zq7X" * 4, (Topic.NEEDS_YOU, Topic.RESOLVED), 30, 300, 14_400),
        Receiver("phone", ReceiverKind.APPRISE, "ntfys://Zq7X", on=(Topic.NEEDS_YOU, Topic.JOBS), wait_s=5),
        Receiver("alive", ReceiverKind.HEARTBEAT, URL, on=()),
    )
    assert "Zq7X" not in repr(settings) + " ".join(map(str, settings.notify))


@pytest.mark.parametrize(
    ("text", "faults"),
    [
        (f'notify = "{URL}"', ["notify: must be tables"]),
        (f'[notify]\nurl = "{URL}"', ["notify: must be tables"]),
        (f'[notify."a/b"]\nurl = "{URL}"', ["notify.a/b: the name must have only"]),
        (f'[notify.ops]\nuri = "{URL}"', ["notify.ops.uri: unknown setting; did you mean url?", "notify.ops: needs"]),
        (f'{HOOK}heartbeat = "{URL}"', ["notify.ops: needs exactly one"]),
        ("[notify.ops]\nurl = 5", ["notify.ops.url: must be text"]),
        ('[notify.ops]\nurl = "example.org/Zq7X"', ["notify.ops.url: must be one URL"]),
        (f'[notify.ops]\nurl = "{URL}\\n{URL}"', ["notify.ops.url: must be one URL"]),
        ('[notify.ops]\nurl = "https://example.org:Zq7X"', ["notify.ops.url: must be an http"]),
        (f'[notify.ops]\nurl_file = "{URL}"', ["notify.ops.url_file: the file cannot be read: No such file"]),
        ('[notify.ops]\nurl_file = "\\u0000"', ["notify.ops.url_file: the file cannot be read"]),
        ('[notify.ops]\nurl_file = "/dev/null"', ["notify.ops.url_file: the file is empty"]),
        ('[notify.ops]\nheartbeat = "ntfy://Zq7X"', ["notify.ops.heartbeat: must be an http"]),
        (f'[notify.ops]\nheartbeat = "{URL}"\non = ["jobs"]', ["notify.ops.on: does not apply to a heartbeat"]),
        (f'{HOOK}secret = "Zq7X"', ["notify.ops.secret: must have at least 16 bytes"]),
        (f'{HOOK}secret = "whsec_Zq7X!"', ["notify.ops.secret: must be Base64"]),
        (f'[notify.ops]\nurl = "ntfy://a"\nsecret = "{URL}"', ["notify.ops.secret: only http"]),
        (f'{HOOK}on = [["jobs"]]\nwait_s = true', ["notify.ops.on: must be a list", "notify.ops.wait_s: must be a"]),
        (f"{HOOK}on = []\nrepeat_s = nan", ["notify.ops.on: must be a list", "notify.ops.repeat_s: must be a"]),
        (f'{HOOK}on = ["resolved"]', ['notify.ops.on: "resolved" needs "needs-you"']),
        (f'events_kept = 0\n{HOOK}on = ["jobs"]', ["notify.ops.on: deploys and jobs are read from the events"]),
    ],
)
def test_every_fault_is_told_without_its_value(tmp_path: Path, text: str, faults: list[str]) -> None:
    with pytest.raises(InvalidError) as caught:
        loaded(tmp_path, text)
    told = [f"{fault.path}: {fault.message}" for fault in caught.value.faults]
    assert [line[: len(start)] for line, start in zip(told, faults, strict=True)] == faults
    assert "Zq7X" not in "".join(told).replace(str(tmp_path), "")
