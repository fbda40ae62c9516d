"""The report of `skep deploy` through the real API, on a simulated Swarm."""

import re
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import replace
from functools import partial
from io import StringIO
from typing import Any
from unittest.mock import Mock

import pytest

from skep.cli.install.builds import builds_of
from skep.cli.install.release import ApiRelease
from skep.cli.install.stacks.options import StackOptions
from skep.cli.install.terminal import Terminal
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.progress import report_progress
from skep.cli.waits.failed_release import may_roll_back, ways_back
from skep.installation.builds.builder import is_outdated, keys_digest
from skep.installation.builds.origins import Source
from skep.model.builds.build_record import BuildRecord, image_of
from skep.model.defaults import NEW_DEFAULTS
from skep.model.spec import Key
from skep.model.state import Deploy
from tests.fakes.restic import REPOSITORY
from tests.git import commit
from tests.sim.domain_site import DOMAIN, HOLDING_PROXY
from tests.sim.installation.test_deploy import release_of
from tests.sim.installation.test_domain_releases import CHECKED, Site, site
from tests.sim.installation.test_failed_releases import ONCE
from tests.sim.installation.test_folder_stacks import laptop

__all__ = ["laptop", "site"]

BUILT = {"build": "../../../shop"}
ANSWERS = "shop.test answers through 1 of 1 proxy"
FIX = "  Fix the cause, and run `skep deploy shop`."
SERVER_LOG = re.compile(r"\d{4}-\S+Z ")


class Shop:
    """Three services from one source, and a database with a backup before each release."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.laptop = site.laptop
        self.commits: dict[str, str] = {}
        self.is_compose = False
        needs = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
        self.services: dict[str, dict[str, Any]] = {
            "migrate": {**BUILT, "command": ["exit 0"], "deploy": ONCE},
            "web": {**BUILT, **needs, **CHECKED, "x-skep": {"domain": DOMAIN, "port": 80}},
            "worker": {**BUILT, **needs},
            "db": {"image": "web:1", "volumes": ["data:/data"]},
        }
        site.sim.repositories[REPOSITORY.name] = REPOSITORY
        site.sim.world.restic.add_secret(site.swarm)

    def keep_only_web(self) -> None:
        """Without a job, skep rolls a failed release back."""
        del self.services["migrate"], self.services["worker"], self.services["web"]["depends_on"]

    def start(self) -> None:
        async def fill() -> None:
            [home] = [node.host for node in self.site.swarm.nodes.values() if "shop_data" in node.host.volumes]
            self.site.sim.world.restic.write(home, "shop_data", "row")

        assert "skep:" not in str(self.deploy("1"))
        self.laptop.run(fill())

    def plan(self, version: str, **flags: Any) -> list[str]:
        return [*self._command(version, **flags).preview([]).describe()["Stacks"]]

    def deploy(self, version: str, **flags: Any) -> list[str]:
        """Commit and release a version, and return the screen without its times and IDs."""
        release = self._command(version, **flags)
        with redirect_stdout(StringIO()) as screen, redirect_stderr(screen), report_progress(verbose=False):
            print(*release.preview([]).describe()["Stacks"], "Go ahead?", sep="\n")
            self._build(release, version)
            try:
                release.deliver(lambda: None)
            except CommandError as error:
                error.show()
            print(*release.domain_lines(), sep="\n")
        text = re.sub(r" +\d+ s(  |$)", ": ", screen.getvalue(), flags=re.MULTILINE)
        text = re.sub(r"\b[0-9a-f]{12,}\b", "ID", text)
        text = re.sub(r"[\d.]+KiB", "SIZE", text)
        text = re.sub(r"\b[0-9a-f]{7}\b", lambda found: self.commits[found[0]], text)
        return [line.rstrip() for line in text.splitlines() if line and not SERVER_LOG.match(line)]

    def _command(self, version: str, **flags: Any) -> ApiRelease:
        laptop = self.laptop
        source = laptop.folder.path.parent / "shop"
        source.mkdir(exist_ok=True)
        if not (source / version).exists():
            (source / version).touch()
            commit(source, f"Release {version}")
        policy = {"to": REPOSITORY.name, "before_release": True, "while": "running"}
        volumes: dict[str, Any] = {mount.partition(":")[0]: {} for mount in self.services["db"]["volumes"]}
        settings = {"backup": policy, "compose": self.is_compose}
        laptop.write("shop", top={"services": self.services, "volumes": volumes, "x-skep": settings})
        options = StackOptions(builds_again=True, is_outdated=partial(is_outdated, laptop.secrets))
        options = replace(options, **flags)

        return release_of(Mock(laptop=laptop), options)

    def _build(self, release: ApiRelease, version: str) -> None:
        """Put the images on one node."""
        folder = self.laptop.folder
        builder = next(iter(self.site.swarm.nodes.values())).host
        for build in builds_of(release.chosen):
            head = Source(folder.path, build).origin().commit
            self.commits[head[:7]] = f"v{version}"
            keys = keys_digest(folder, build, self.laptop.secrets.key.digest)
            record = BuildRecord(version, head, False, keys, "", "2026-01-01T00:00:00Z")
            if release.exchange.records.add({build.name: record}):
                builder.images[image_of(build.name, version)] = f"sha256:{build.service}{version}"
                release.new_images.add(image_of(build.name, version))


@pytest.fixture
def shop(site: Site, monkeypatch: pytest.MonkeyPatch) -> Shop:
    monkeypatch.setattr("skep.cli.install.short.steps.job_output", lambda _, name, __: [f"output of {name}"])
    monkeypatch.setattr("skep.cli.waits.wait.last_outputs", lambda _, names, *__, **___: [f"Output of {list(names)}"])
    for check in ("_require_installed", "_require_repositories"):  # no install has set this server up
        monkeypatch.setattr(ApiRelease, check, lambda _: None)
    return Shop(site)


def after(lines: list[str], line: str) -> list[str]:
    return lines[lines.index(line) + 1 :]


def test_the_plan_keeps_each_other_change_and_warning(shop: Shop) -> None:
    shop.keep_only_web()
    shop.start()
    shop.services["db"]["volumes"] = ["data:/dta"]
    shop.services["web"]["user"] = "7"
    short = shop.plan("2", no_backup=True, losses=["shop_data"])
    full = shop.plan("2", no_backup=True, losses=["shop_data"], verbose=True)
    assert short[1] == "  If the image changes: replace web"
    assert sum(line.startswith("  Warning:") for line in short) == 2
    assert [line for line in short if line not in full] == []
    assert [line for line in full if line not in short] == [
        "    image: build shop/web:1 -> a new build",
        "  2 services configured, 2 restart (2 replicas)",
    ]
    shop.services["db"]["volumes"] = ["other:/data"]
    assert any(line.startswith("  Blocked:") for line in shop.plan("2"))


@pytest.mark.slow
def test_both_plans_name_the_errors_of_a_stop_first_release(shop: Shop) -> None:
    def mentions(**flags: Any) -> int:
        return sum("visitors of shop.test get errors for some seconds" in line for line in shop.plan("2", **flags))

    shop.keep_only_web()
    shop.services["web"]["deploy"] = {"update_config": {"order": "stop-first"}}
    shop.start()
    assert (mentions(), mentions(verbose=True), mentions(builds_again=False)) == (1, 1, 0)
    shop.services["web"]["user"] = "7"
    assert (mentions(), mentions(verbose=True)) == (1, 1)
    shop.services["web"]["deploy"] = {"update_config": {"order": "start-first"}}
    assert mentions() == 0


@pytest.mark.slow
def test_no_plan_warns_of_a_release_whose_requests_wait(shop: Shop) -> None:
    shop.laptop.write("proxy", top=HOLDING_PROXY)
    shop.keep_only_web()
    shop.services["web"]["deploy"] = {"update_config": {"order": "stop-first"}}
    shop.laptop.install()
    shop.start()
    assert not [line for line in shop.plan("2") if "shop.test" in line]
    assert "  Note: requests to shop.test wait while shop_web is replaced" in shop.plan("2", verbose=True)


@pytest.mark.slow
def test_a_release_prints_only_the_steps_that_it_has_seen(shop: Shop) -> None:
    shop.start()
    assert shop.deploy("2") == [
        'shop: v1 -> v2 "Release 2"',
        "  If the image changes: back up, run migrate, replace web and worker",
        "Go ahead?",
        "  copied: SIZE to 1 host",
        "  backed up: ID",
        "  migrate:",
        "    | output of shop_migrate",
        "  serving: web, worker",
        f"  watched: {ANSWERS}",
    ]
    assert after(shop.deploy("2"), "Go ahead?")[0] == "Domains: 1 of 1 up"


@pytest.mark.slow
def test_the_course_has_the_services_that_share_a_build(shop: Shop) -> None:
    shop.laptop.folder.marker = shop.laptop.folder.marker.with_defaults(NEW_DEFAULTS)
    shop.is_compose = True
    shop.keep_only_web()
    shop.services["web"]["image"] = "shop"
    shop.services["web"]["x-skep"]["release"] = ["exit 0"]
    shop.services["worker"] = {"image": "shop"}
    shop.start()
    assert shop.deploy("2")[1:4] == [
        "  If the image changes: back up, run web-release, replace web and worker",
        "Go ahead?",
        "  copied: SIZE to 1 host",
    ]


@pytest.mark.slow
def test_a_failed_migration_leaves_the_old_version_serving(shop: Shop) -> None:
    shop.start()
    shop.services["migrate"]["command"] = ["exit 1"]
    failed, output, cause, *rest = after(shop.deploy("2"), "  backed up: ID")
    assert [failed, output] == ["  failed:", "Output of ['shop_migrate']"]
    assert cause == "skep: the release of shop failed: service migrate: task: non-zero exit (1)"
    assert rest == [
        f"  Visitors get the old version: {ANSWERS}.",
        "  The old version runs in worker.",
        "  skep does not roll back by itself, because the job migrate may have changed data.",
        "  The release may have migrated data. Backup ID has the data from before it.",
        "  To return to that data, run `skep rollback shop --wait`, which prints the restore.",
        FIX,
    ]
    shop.services["migrate"]["command"] = ["exit 0"]
    fix = str(shop.deploy("3"))
    assert "no backup comes first" in fix
    assert "backed up" not in fix


@pytest.mark.slow
def test_a_view_has_the_deploy_from_after_its_own_reconcile(shop: Shop) -> None:
    shop.start()
    shop.services["migrate"]["command"] = ["exit 1"]
    shop.deploy("2")
    core = shop.laptop.project.core
    stored = shop.laptop.run(core.catalog.require(Key.parse("stack/shop")))
    earlier = replace(stored, history=(replace(stored.history[0], deploy=Deploy()), *stored.history[1:]))
    [view] = shop.laptop.run(core.status.views_of([earlier]))
    assert view.deploy
    assert view.deploy.cannot_undo
    assert view.deploy.backup_note.startswith(f"Backup {view.deploy.backup_id} has")


@pytest.mark.slow
def test_a_dead_domain_is_never_serving_and_gets_the_rollback(shop: Shop) -> None:
    shop.start()
    failed, _, _, visitors, *_, advice = after(shop.deploy("deaf"), "    | output of shop_migrate")
    assert failed == "  failed:"
    assert visitors == "  Visitors get errors: shop.test does not answer: HTTP 502."
    assert advice.endswith("`skep rollback shop --wait`.")


@pytest.mark.slow
def test_the_fix_of_a_crash_gets_no_warning_of_the_failed_build(shop: Shop) -> None:
    shop.keep_only_web()
    shop.start()
    _, cause, visitors, data, advice = after(shop.deploy("crash8"), "  failed:")
    assert "failed, and was rolled back: service web: a new container has crashed" in cause
    assert visitors == f"  Visitors get the old version: {ANSWERS}."
    assert "the data was not rolled back" in data
    assert advice == FIX
    assert "may fail again" in str(shop.plan("crash8", named=["shop"]))
    for names in ([], ["shop"]):
        assert shop.plan("2", named=names)[1:] == ["  If the image changes: back up, replace web"]


def test_builds_share_a_warning_that_each_has(capsys: pytest.CaptureFixture[str]) -> None:
    warnings = ["Warning: shop/web: commit first", "Warning: shop/web: a key leaks", "Warning: shop/job: commit first"]
    Terminal(is_confirmed=True).show({"Stacks": ["shop"], "Builds": warnings, "Records": ["move"]}, ["A note"])
    assert capsys.readouterr().out.splitlines() == [
        "shop",
        "Warning: shop/web, shop/job: commit first",
        "Warning: shop/web: a key leaks",
        "Records:",
        "  move",
        "A note",
    ]


@pytest.mark.slow
def test_unread_copies_are_named_and_fail_no_release(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skep.cli.install.short.steps.copies_of", Mock(side_effect=CommandError("no response")))
    shop.keep_only_web()
    lines = shop.deploy("1")
    assert "  Note: the time and size of the copies of shop could not be read: no response" in lines
    assert "skep:" not in str(lines)


def test_an_unread_history_does_not_hide_the_rollback() -> None:
    client = Mock(get=Mock(side_effect=CommandError("no response")))
    assert may_roll_back(client, "shop")
    [advice] = ways_back(client, [{"name": "shop"}])
    assert "`skep rollback shop --dry-run`" in advice
