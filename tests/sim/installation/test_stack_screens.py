"""The commands for stacks and jobs on a terminal of 100 columns, for a simulated site with three applications."""

import asyncio
import io
import time
from collections.abc import Iterator
from contextlib import redirect_stderr, redirect_stdout
from hashlib import sha256

import pytest

from skep.cli import main
from skep.system.logs import log
from tests.cli.shell import exit_code
from tests.sim.installation.test_folder_stacks import Laptop
from tests.sim.installation.test_folder_stacks import laptop as laptop  # noqa: PLC0414 - a fixture

pytestmark = pytest.mark.slow

COLUMNS = 100
LINES = 24
NOTES = "registry.example.org/team/notes"
ONCE = {"restart_policy": {"condition": "none"}}


class _Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


class Site:
    """The stacks `blog`, `notes` and `shop`, of which the last two have had a second release."""

    def __init__(self, laptop: Laptop) -> None:
        self.laptop = laptop
        for image in ("postgres:17", "blog:1", "shop:1", "shop:2", f"{NOTES}:1.24.0", f"{NOTES}:1.25.1"):
            self.push(image)
        laptop.write("blog", web={"image": "blog:1", "deploy": {"replicas": 2}})
        for shop, notes in (("1", "1.24.0"), ("2", "1.25.1")):
            self.write_shop(f"shop:{shop}")
            laptop.write("notes", app={"image": f"{NOTES}:{notes}"})
            laptop.install()

    def push(self, image: str, content: str = "") -> None:
        digest = f"sha256:{sha256((image + content).encode()).hexdigest()}"
        self.laptop.project.sim.world.registry[image] = digest
        for node in self.laptop.project.swarm.nodes.values():
            node.host.images[image] = digest

    def write_shop(self, image: str) -> None:
        job = {"image": image, "command": ["exit 0"]}
        self.laptop.write(
            "shop",
            top={"volumes": {"db": {}}},
            web={"image": image, "depends_on": {"migrate": {"condition": "service_completed_successfully"}}},
            db={"image": "postgres:17", "volumes": ["db:/var/lib/postgresql/data"]},
            migrate={**job, "deploy": ONCE},
            report={**job, "deploy": {"replicas": 0, **ONCE}, "x-skep": {"schedule": "30 2 * * *"}},
        )

    def file(self, stack: str) -> str:
        return str(self.laptop.folder.stacks_path / stack / "compose.yaml")

    def screen(self, command: str) -> str:
        return _output(command, _Terminal())

    def piped(self, command: str) -> str:
        return _output(command, io.StringIO())


def _output(command: str, stream: io.StringIO) -> str:
    with redirect_stdout(stream), redirect_stderr(stream):
        code = exit_code(command.split())
    assert code == 0, stream.getvalue()
    return stream.getvalue()


@pytest.fixture
def site(laptop: Laptop, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    monkeypatch.setattr(log, "write", lambda _: None)  # the server's log shares stderr with the commands
    monkeypatch.setattr(main, "find_client", lambda _: laptop)
    monkeypatch.setenv("COLUMNS", str(COLUMNS))
    monkeypatch.setenv("NO_COLOR", "1")
    monkeypatch.setenv("TERM", "xterm")
    with monkeypatch.context() as zone:
        zone.setenv("TZ", "CET-1")  # times are widest with an offset
        time.tzset()
        yield Site(laptop)
    time.tzset()


def assert_fits(screen: str) -> None:
    lines = screen.splitlines()
    assert len(lines) < LINES, screen
    assert max(map(len, lines)) <= COLUMNS, screen


def test_no_row_of_a_table_wraps(site: Site) -> None:
    site.piped("job run shop_report")
    site.laptop.run(asyncio.sleep(20))
    last_columns = {
        "stack ls": "STATE",
        "ps": "AGE",
        "stack services notes": "BUILD",
        "stack history shop": "WHO",
        "stack history notes": "WHO",
        "workload history notes_app": "WHO",
        "workload ls": "STATE",
        "job ls": "NEXT",
        "job history shop_report": "BY",
    }
    for command, column in last_columns.items():
        screen = site.screen(command)
        assert_fits(screen)
        assert column in screen.splitlines()[0].split(), screen
    assert_fits(site.screen("stack describe shop"))
    assert "\n  app.Image notes:1.24.0 -> notes:1.25.1\n" in site.screen("stack history notes")
    assert site.piped("stack history notes").split()[:6] == ["GENERATION", "WHEN", "RESULT", "CHANGE", "WHY", "WHO"]


def test_changed_image_takes_one_line_and_a_pipe_has_its_digests(site: Site) -> None:
    assert "\n    image: notes:1.25.1 -> notes:1.24.0\n" in site.screen("rollback notes --dry-run")
    assert site.piped("rollback notes --dry-run").count("@sha256:") == 2
    site.push("blog:1", "patched")
    moved = site.screen(f"stack deploy -c {site.file('blog')} blog --dry-run")
    assert "\n    image: blog:1, digest 4636287d6a04 -> " in moved
    assert "sha256" not in moved + site.screen("job run shop_report --dry-run")


def test_plans_and_reports_fit_one_screen(site: Site) -> None:
    for command in ("rollback shop", "restart shop", "stack stop shop", "stack start shop"):
        for screen in (site.screen(f"{command} --dry-run"), site.screen(command)):
            assert_fits(screen)
            assert "…" not in screen
        site.piped("wait shop")


def test_plan_of_a_restart_has_its_whole_warning(site: Site) -> None:
    assert "since both would write to the same data" in " ".join(site.screen("restart shop --dry-run").split())


def test_plan_names_the_zone_of_a_schedule(site: Site) -> None:
    assert "no restart; runs every day at 02:30 UTC\n" in site.screen("rollback shop --dry-run")
    assert " 03:30:00+01:00 (every day at 02:30 UTC)\n" in site.piped("rollback shop --dry-run")


def test_install_blocks_a_job_whose_tz_is_not_its_zone(site: Site) -> None:
    job = {"image": "blog:1", "environment": {"TZ": "Asia/Tokyo"}, "deploy": {"replicas": 0, **ONCE}}
    site.laptop.write("mail", digest={**job, "x-skep": {"schedule": "0 6 * * *"}})
    plan = site.laptop.plan()
    assert "stack/mail: blocked" in plan
    assert "add `timezone: Asia/Tokyo` to the service's x-skep" in plan
