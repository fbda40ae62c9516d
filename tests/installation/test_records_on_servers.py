"""Build records on the servers, through the real API, on a simulated Swarm. A build only puts an image on the nodes."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import pytest

from skep.cli.inputs.stack_reader import load_stack
from skep.cli.install.builds import builds_of
from skep.cli.install.records import RecordExchange
from skep.cli.install.stacks.deploys import deliver_stacks
from skep.cli.install.stacks.options import StackOptions
from skep.cli.terminal.errors import CommandError
from skep.controller.stacks.deliveries import Deliveries
from skep.installation.builds.builder import keys_digest
from skep.installation.builds.records import FolderRecords
from skep.installation.server_settings import has_records_on_servers, read_settings
from skep.installation.stack_files import read_records, stack_reader
from skep.installation.surroundings import Preview
from skep.model.builds.build_record import BuildRecord, image_of
from skep.model.errors import InvalidError, RefusedError
from skep.model.spec import Key, Kind
from skep.model.views.views import Caller
from skep.planner.installation.build_records import Purpose
from tests.engines.git import commit, git
from tests.installation.folders import contents, make_folder, record_builds_in
from tests.sim.installation.test_folder_stacks import DEPLOYED, Laptop, laptop

__all__ = ["laptop"]


class Command:
    """One command, after it has asked the servers."""

    def __init__(self, laptop: Laptop, purpose: Purpose = Purpose.INSTALL, *, checks_commits: bool = False) -> None:
        self._laptop = laptop
        self.records = FolderRecords(laptop.folder, on_servers=has_records_on_servers(laptop.folder))
        read = stack_reader(laptop.folder, laptop.secrets)
        self.exchange = RecordExchange(laptop.secrets, read, self.records, purpose, checks_commits=checks_commits)
        self.exchange.fetch(laptop)
        self.preview = self.exchange.completed(Preview())

    def build(self, tag: str, commit: str = "") -> "Command":
        laptop = self._laptop
        [build] = builds_of(self.exchange.stacks())
        keys = keys_digest(laptop.folder, build, laptop.secrets.key.digest)
        self.records.add({build.name: BuildRecord(tag, commit, False, keys, "", "2026-01-01T00:00:00Z", ("a",), True)})
        for node in laptop.project.swarm.nodes.values():
            node.host.images[image_of(build.name, tag)] = f"sha256:{tag}"
            node.host.kernel.checked_images.add(f"sha256:{tag}")
        return self

    def deliver(self, *, adopt: bool = False) -> list[str]:
        self._laptop.steps = []
        self.exchange.send(self._laptop)
        deliver_stacks(self._laptop, self.exchange.stacks(), StackOptions(timeout_s=300, adopt=adopt))
        return self._laptop.steps

    @property
    def record(self) -> BuildRecord:
        return self.records.current()["shop/web"]


def edit(laptop: Laptop, variable: str = "good", argument: str = "1") -> None:
    build = {"context": "../../../shop", "args": {"A": argument}}
    laptop.write("shop", web={"build": build, "environment": {"V": variable}})


def release(laptop: Laptop, tag: str, commit: str = "") -> Command:
    command = Command(laptop, Purpose.BUILD).build(tag, commit)
    command.deliver()
    return command


def supply(laptop: Laptop, tag: str) -> None:
    Command(laptop, Purpose.BUILD).build(tag).exchange.supply(laptop)


def image_by_hand(laptop: Laptop) -> str:
    laptop.folder.save_marker(laptop.folder.marker)
    [build] = load_stack([str(laptop.folder.stacks_path / "shop")], "shop", client=laptop).builds
    return build.image.rpartition("/")[2]


def test_code_writes_nothing_and_build_arguments_count_as_files(laptop: Laptop) -> None:
    edit(laptop)
    before = contents(laptop.folder.path)
    assert not release(laptop, "one").preview.is_code_only
    second = release(laptop, "two")
    assert second.preview.is_code_only
    assert Command(laptop).record == second.record
    assert laptop.image() == "web:two"
    assert contents(laptop.folder.path) == before
    for change in ({"argument": "2"}, {"variable": "other"}):
        edit(laptop, **change)
        preview = Command(laptop, Purpose.BUILD).preview
        assert not preview.is_code_only
        assert preview.stacks == {"shop"}


@pytest.mark.guard
def test_an_install_brings_back_no_part_of_a_rolled_back_release(laptop: Laptop) -> None:
    edit(laptop)
    first = release(laptop, "one").record
    edit(laptop, "bad")
    release(laptop, "two")
    laptop.roll_back()
    assert b"builds.json" not in laptop.responses
    assert Command(laptop).deliver() == []
    assert Command(laptop, Purpose.BUILD).preview.is_code_only
    assert Command(laptop, Purpose.RUNNING).record == first
    assert image_by_hand(laptop) == "web:one"
    edit(laptop, "corrected")
    assert Command(laptop).deliver() == DEPLOYED
    assert laptop.image() == "web:one"


@pytest.mark.slow
def test_a_deploy_that_dies_before_its_apply_changes_nothing(laptop: Laptop) -> None:
    edit(laptop)
    release(laptop, "one")
    for tag in ("two", "three"):
        Command(laptop, Purpose.BUILD).build(tag).exchange.send(laptop)
    assert Command(laptop).deliver() == []
    assert release(laptop, "four").preview.is_code_only


@pytest.mark.slow
def test_a_supplied_build_is_installed_once_and_never_over_a_later_one(laptop: Laptop) -> None:
    edit(laptop)
    with pytest.raises(CommandError, match="the site records no build"):
        image_by_hand(laptop)
    supply(laptop, "one")
    Command(laptop).deliver()
    supply(laptop, "two")
    assert image_by_hand(laptop) == "web:two"
    Command(laptop).deliver()
    assert laptop.image() == "web:two"
    laptop.roll_back()
    assert image_by_hand(laptop) == "web:one"
    for _ in ("a new image", "an unchanged image"):
        supply(laptop, "three")
        release(laptop, "four")
        assert Command(laptop).deliver() == []


@pytest.mark.guard
def test_both_switches_keep_the_code_and_a_stale_file_is_no_cache(laptop: Laptop) -> None:
    record_builds_in("folder", laptop.folder.path)
    edit(laptop)
    first = Command(laptop, Purpose.BUILD).build("one").record
    laptop.install()  # like an older skep, this sends no records
    record_builds_in("servers", laptop.folder.path)
    switch = Command(laptop)
    assert switch.preview.content_differs
    assert not switch.preview.is_code_only
    assert switch.deliver() == []
    assert Command(laptop).record == first
    second = release(laptop, "two").record
    assert read_records(laptop.folder) == {"shop/web": first}
    assert Command(laptop).deliver() == []

    record_builds_in("folder", laptop.folder.path)
    back = Command(laptop)
    assert back.preview.content_differs
    assert read_records(laptop.folder) == {"shop/web": first}, "a dry run writes nothing"
    back.preview.write_records()
    assert read_records(laptop.folder) == {"shop/web": second}
    assert back.deliver() == []
    assert not Command(laptop).preview.content_differs
    record_builds_in("servers", laptop.folder.path)
    assert not Command(laptop, Purpose.BUILD).preview.is_code_only, "a clone from before the way back"


@pytest.mark.guard
def test_an_adoption_without_records_keeps_the_running_build(laptop: Laptop) -> None:
    edit(laptop)
    record = release(laptop, "b20260304-050607-abc").record
    FolderRecords(laptop.folder).write({"shop/web": replace(record, tag="stale")})
    core = laptop.project.core
    laptop.run(core.commands.free(Key(Kind.STACK, "shop"), Caller("ann")))
    laptop.run(core.builds.records.documents.put("shop", None))
    adoption = Command(laptop)
    assert adoption.record == BuildRecord(record.tag, "", False, "", "", "2026-03-04T05:06:07Z", healthcheck=True)
    assert adoption.deliver(adopt=True) == DEPLOYED
    assert laptop.image() == f"web:{record.tag}"


@pytest.mark.guard
def test_a_restored_store_does_not_bring_its_older_build_back(laptop: Laptop) -> None:
    edit(laptop)
    release(laptop, "one")
    release(laptop, "two")
    container = laptop.project.swarm.services.named("shop_web").spec["TaskTemplate"]["ContainerSpec"]
    container["Image"] = image_of("shop/web", "later")
    assert Command(laptop).record.tag == "later", "even before a reconcile has seen it"
    container["Image"] = image_of("shop/web", "one")
    with patch.object(Deliveries, "_awaits_files", return_value=True):
        install = Command(laptop)
    assert install.record.tag == "one", "a rollback after the backup"
    assert not install.preview.is_code_only


@pytest.mark.guard
def test_an_unattended_release_refuses_older_and_unknown_commits(laptop: Laptop, tmp_path: Path) -> None:
    source = tmp_path / "shop"
    source.mkdir()

    def change(text: str) -> str:
        (source / "Dockerfile").write_text(text)
        commit(source)
        return git(source, "rev-parse", "HEAD").strip()

    def check() -> None:
        Command(laptop, Purpose.BUILD, checks_commits=True)

    edit(laptop)
    older = change("one")
    release(laptop, "two", change("two"))
    check()
    change("three")
    check()
    git(source, "checkout", "-q", older)
    with pytest.raises(RefusedError, match=r"(?s)HEAD is older than the running commit.*--any-commit"):
        check()
    change("another branch")
    check()
    building = Command(laptop, Purpose.BUILD, checks_commits=True).build("slow")
    release(laptop, "unpushed", "a" * 40)
    with pytest.raises(RefusedError, match="cannot compare HEAD with the running commit"):
        building.exchange.supply(laptop)
    with pytest.raises(RefusedError, match=r"the running commit a{12}.*lacks that commit"):
        check()


def test_a_source_overrides_the_setting_which_no_server_gets(tmp_path: Path) -> None:
    secrets = make_folder(tmp_path)
    folder = secrets.folder
    settings = read_settings(folder, secrets)
    assert settings.records_on_servers
    assert "build_record" not in settings.document
    folder.settings_path.write_text('build_record = "servers"\n[source]\nurl = "https://example.org/a.git"\n')
    assert not read_settings(folder, secrets).records_on_servers
    folder.settings_path.write_text("")
    assert not read_settings(folder, secrets).records_on_servers
    folder.settings_path.write_text('build_record = "server"\n')
    with pytest.raises(InvalidError, match='must be "servers" or "folder"'):
        read_settings(folder, secrets)


@pytest.mark.slow
def test_a_rollback_names_the_entries_of_a_folders_own_record(laptop: Laptop) -> None:
    record_builds_in("folder", laptop.folder.path)
    edit(laptop)
    release(laptop, "one")
    assert not release(laptop, "two").preview.is_code_only
    laptop.roll_back()
    assert b"builds.json. Before that, revert its entries for web" in laptop.responses


def test_an_uncommitted_context_in_the_folder_needs_the_serial(laptop: Laptop) -> None:
    laptop.write("shop", web={"build": "."})
    commit(laptop.folder.path)
    release(laptop, "one", git(laptop.folder.path, "rev-parse", "HEAD").strip())
    assert Command(laptop, Purpose.BUILD).preview.is_code_only
    file = laptop.folder.stacks_path / "shop/nginx.conf"
    file.write_text("edited")
    colleague = Command(laptop, Purpose.BUILD)
    assert not colleague.preview.is_code_only
    colleague.records.add({"shop/web": replace(colleague.record, dirty=True)})
    colleague.deliver()
    file.unlink()
    assert not Command(laptop, Purpose.BUILD).preview.is_code_only
