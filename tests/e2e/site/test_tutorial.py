"""docs/tutorial.md, with the commands and files of the page, on hosts without Docker and Python."""

import base64
import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.laptop import Laptop
from tests.e2e.site.internet import S3_KEY, S3_URL, S3_USER, SECRET_PREFIX, Internet, internet
from tests.e2e.waiting import WITHIN_S, eventually, phase
from tests.engines import debian, restic
from tests.engines.host import program_entries
from tests.engines.host_systems import BARE_SYSTEMD

PAGE = (Path(__file__).parents[3] / "docs" / "tutorial.md").read_text()
BLOCK = re.compile(r"^```\w+ ?(\S*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
SETUP, BACKUP, REHEARSAL = map(BLOCK.findall, re.split(r"## 7\. |## Rehearse ", PAGE))
"""The path and text of each file. Commands have no path."""
DAILY_WORK = re.findall(r"\| `(skep .*)` \|$", PAGE, re.MULTILINE)
IN_TERMINAL = ("env", "TERM=dumb", "script", "--quiet", "--return", "--log-out=/dev/null", "--command")
DOMAIN, PASSWORD = "feeds.example.test", f"{SECRET_PREFIX}login"
LOGIN = "Basic " + base64.b64encode(f"admin:{PASSWORD}".encode()).decode()
DEPLOY_TOLD_S = 300
"""As the page says. If the deploy misses the message about the proxy, it waits for the next one."""
OWN_AUTHORITIES = "/usr/local/share/ca-certificates"
"""A host trusts these once skep has installed the package ca-certificates."""


def test_the_tutorial_needs_only_skep_and_nine_commands() -> None:
    commands = [part for path, text in SETUP + BACKUP if not path for part in re.split(r"[\n;|&]+", text.strip())]
    assert len(commands) == 9
    assert {command.split()[0] for command in commands} == {"skep", "cd"}


@pytest.fixture
def outside(laptop: Laptop) -> Iterator[Internet]:
    with internet(laptop.network) as outside:
        publish_miniflux(outside)
        laptop.variables["no_proxy"] = DOMAIN
        for host in laptop.boot(4, BARE_SYSTEMD):
            host.run(f"mkdir -p {OWN_AUTHORITIES}; echo {shlex.quote(outside.root)} >{OWN_AUTHORITIES}/pebble.crt")
        outside.point(DOMAIN, laptop.hosts[0].address)
        yield outside


@pytest.mark.docker
@pytest.mark.alone
@pytest.mark.timeout(1800)
def test_the_tutorial_leads_to_a_site_and_its_rehearsal(laptop: Laptop, outside: Internet) -> None:
    with laptop.explaining_failures():
        with phase("tutorial"):
            follow(SETUP, laptop, outside)
            eventually(lambda: categories(outside), {"All"})
            assert outside.ask(DOMAIN, "POST", "/v1/categories", b'{"title": "Bees"}', Authorization=LOGIN)[0] == 201
            follow(BACKUP, laptop, outside)
        assert DOMAIN in laptop.skep("status")
        assert DAILY_WORK
        for command in DAILY_WORK:
            run(command, laptop, outside)
        eventually(lambda: told_of_feeds(outside), ["Deployed"], within_s=DEPLOY_TOLD_S + WITHIN_S)
        with phase("tutorial: the rehearsal"):
            rehearse(laptop, outside)
    told = {(m["rehearsal"], problem["reason"]) for m in outside.alerts.accepted() for problem in m["problems"]}
    assert told == {(True, "SitePaused")}
    committed = b"".join(file.read_bytes() for file in laptop.folder.rglob("*") if file.is_file())
    assert SECRET_PREFIX not in laptop.screen + laptop.server_logs() + committed.decode(errors="replace")


def rehearse(laptop: Laptop, outside: Internet) -> None:
    """The spare host gets the data, and the real site stays as it is."""
    follow(REHEARSAL, laptop, outside)
    assert categories(outside) == {"All", "Bees"}
    to_spare_host = ("--insecure", "--resolve", f"{DOMAIN}:443:{laptop.hosts[-1].address}")
    restored = laptop.call("curl", *to_spare_host, "-H", f"Authorization: {LOGIN}", f"https://{DOMAIN}/v1/categories")
    assert {category["title"] for category in json.loads(restored.stdout)} == {"All", "Bees"}
    eventually(outside.open_problems, {("skep", "SitePaused")})
    run("cd ../prod", laptop, outside)
    assert "No changes" in laptop.install()
    assert "not paused" in laptop.skep("resume", "--dry-run")


def told_of_feeds(outside: Internet) -> list[str]:
    return [event["reason"] for event in outside.told("events") if event["key"] == "stack/feeds"]


def publish_miniflux(outside: Internet) -> None:
    """Debian's program, with the settings of its makers' image."""
    entries = program_entries(debian.programs("miniflux") / "miniflux")
    settings = ("ENV PATH=/usr/bin:/bin LISTEN_ADDR=0.0.0.0:8080", "USER 65534", 'CMD ["/usr/bin/miniflux"]')
    outside.publish(outside.network.engine.import_image("miniflux/miniflux:2.2.6", entries, *settings))


def follow(blocks: list[tuple[str, str]], laptop: Laptop, outside: Internet) -> None:
    for path, example in blocks:
        text = with_own_values(example, laptop)
        if path.startswith("~/"):
            (laptop.network.home / path[2:]).write_text(text)
        elif path:
            laptop.write(path, text, append=(laptop.folder / path).exists())
        else:
            for command in text.splitlines():
                run(command, laptop, outside)


def with_own_values(text: str, laptop: Laptop) -> str:
    values = {
        "192.0.2.21": laptop.hosts[-1].address,
        "192.0.2": laptop.network.subnet,
        "https://s3.example.org": S3_URL,
        "example.org": "example.test",
        "YOUR_EMAIL": "ops@example.test",
        "KEY_ID": S3_USER,
        "SECRET_KEY": S3_KEY,
        "FIRST_PASSWORD": f"{SECRET_PREFIX}database",
        "SECOND_PASSWORD": PASSWORD,
    }
    for example, value in values.items():
        text = text.replace(example, value)
    return text


def run(command: str, laptop: Laptop, outside: Internet) -> None:
    """Type the command, and answer its question."""
    if command.startswith("cd "):
        laptop.folder_name = Path(command.split()[1]).name
        return
    answers = {"skep secret set alerts": outside.alerts.url, "skep secret set backup-password": restic.PASSWORD}
    if questions := {"skep install": 1, "skep install --restore": 2}.get(command):
        done = laptop.call(*IN_TERMINAL, command, text="yes\n" * questions)
    else:
        done = laptop.call("sh", "-c", command, text=answers.get(command, ""))
    assert done.returncode == 0, done


def categories(outside: Internet) -> set[str]:
    """Their titles as Miniflux has them in its database, or the error."""
    status, text = outside.ask(DOMAIN, "GET", "/v1/categories", Authorization=LOGIN)
    return {category["title"] for category in json.loads(text)} if status == 200 else {text}
