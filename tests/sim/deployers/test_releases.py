"""A deployer releases code, and no later command of an admin undoes that by accident."""

import pytest

from skep.cli.install import code_release
from skep.cli.terminal.errors import ConnectionLostError
from tests.git import git
from tests.sim.deployers.job import Job
from tests.sim.deployers.shop import Shop


def test_a_release_reaches_each_service_and_host_and_names_its_origin(shop: Shop) -> None:
    before = shop.builds()
    commit = shop.commit("Sell honey")
    told = shop.ci.skep("deploy shop --yes")
    assert f"shop runs commit {commit[:12]}" in told
    new = shop.builds() - before
    assert {shop.image(), shop.image("shop_worker")} == new
    assert all(new <= host.images.keys() for host in shop.site.admin.engines)
    assert shop.ci.docker.keys["web"]["platforms"] == ["linux/amd64"]
    newest = shop.site.skep("stack history shop").split(" 1 ")[0]
    assert all(text in newest for text in ("ci", "Sell honey", commit[:12]))
    assert "by hand" not in shop.site.attempt("status").told


def test_a_dry_run_builds_and_changes_nothing(shop: Shop) -> None:
    shop.commit("second")
    with shop.unchanged():
        assert "shop/web, shop/worker: build here" in shop.ci.skep("deploy shop --dry-run")
    assert not shop.ci.docker.keys


@pytest.mark.guard
def test_an_admin_keeps_the_released_code(shop: Shop) -> None:
    released = shop.release("second")
    with shop.unchanged():
        for command in ("install --yes", "deploy --no-build --yes", "deploy shop --no-build --yes", "deploy --yes"):
            assert "No changes" in shop.site.skep(command)
    shop.web["environment"]["V"] = "second"
    shop.write()
    shop.site.skep("install --yes")
    assert (shop.image(), "V=second" in shop.container()["Env"]) == (released, True)
    assert shop.release("third") != released
    assert "V=second" in shop.container()["Env"]


@pytest.mark.guard
def test_an_admins_deploy_compares_with_the_released_commit(shop: Shop) -> None:
    released = shop.release("second")
    git(shop.project, "checkout", "--quiet", "HEAD~")
    with shop.unchanged():
        assert "HEAD is older than the running commit" in shop.site.attempt("deploy --yes").told
    git(shop.project, "checkout", "--quiet", "main")
    shop.commit("third")
    shop.deliver()
    assert shop.image() != released


def test_new_build_keys_reach_deployers_without_a_deploy(shop: Shop) -> None:
    shop.release("second")
    shop.web["build"] = {**shop.web["build"], "target": "production"}
    with shop.unchanged():
        shop.deliver("--no-build")
        assert "No changes" in shop.site.skep("install --yes")
    shop.release("third")
    assert shop.ci.docker.keys["web"]["target"] == "production"


def test_a_release_keeps_the_count_that_an_admin_has_set(shop: Shop) -> None:
    shop.site.skep("workload scale shop_worker 2 --wait")
    shop.release("second")
    assert len(shop.site.containers("shop_worker")) == 2


@pytest.mark.guard
def test_a_crashing_release_is_rolled_back_and_the_next_one_works(shop: Shop) -> None:
    good = shop.release("second")
    bad = shop.site.swarm.services.bad_images
    shop.crash_next_build()
    shop.commit("crashes")
    assert "rolled back" in shop.ci.refusal("deploy shop --yes")
    assert shop.image() == good
    with shop.unchanged():
        shop.site.skep("install --yes")
    assert shop.release("mended") not in {good, *bad}


def test_a_release_after_a_rollback_waits_for_its_migration(shop: Shop) -> None:
    shop.web["x-skep"]["release"] = ["exit 0"]
    shop.deliver()
    first = shop.image()
    shop.release("second")
    shop.ci.skep("rollback shop --wait")
    assert shop.image() == first
    third = shop.release("third")
    assert shop.container("shop_web-release")["Image"] == third
    shop.crash_next_build()
    shop.commit("its migration fails")
    assert "web-release" in shop.ci.refusal("deploy shop --yes")
    started = shop.site.sim.world.probes.files.containers.values()
    assert not [one for one in started if one.image in shop.site.swarm.services.bad_images and "/worker:" in one.image]
    assert shop.image() == third


@pytest.mark.guard
def test_of_two_racing_jobs_the_older_commit_loses(shop: Shop) -> None:
    shop.commit("second")
    newer = shop.project.with_name("newer")
    git(shop.project, "clone", "--quiet", ".", str(newer))
    git(newer, "commit", "--quiet", "--allow-empty", "--message=third")
    git(shop.project, "fetch", "--quiet", str(newer), "main")
    shop.ci.after_build = lambda: Job(shop.site.admin, newer, "shop").skep("deploy shop --yes")
    assert "HEAD is older than the running commit" in shop.ci.refusal("deploy shop --yes")
    assert git(newer, "rev-parse", "HEAD")[:12] in shop.site.skep("stack services shop")


def test_a_job_waits_for_a_release_that_begins_just_before_its_own(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    shop.commit("second")
    older = shop.project.with_name("older")
    git(shop.project, "clone", "--quiet", ".", str(older))
    commit = shop.commit("third")
    await_release = code_release.await_release

    def lose_the_race(*arguments):
        monkeypatch.setattr(code_release, "await_release", await_release)
        await_release(*arguments)
        with monkeypatch.context() as patch:
            patch.setattr(code_release.CodeRelease, "finish", lambda *_, **__: None)
            Job(shop.site.admin, older, "shop").skep("deploy shop --yes")

    monkeypatch.setattr(code_release, "await_release", lose_the_race)
    assert "waiting for its last release to end" in shop.ci.skep("deploy shop --yes")
    assert commit[:12] in shop.site.skep("stack services shop")


def test_an_upload_starts_again_after_a_change_of_leader(shop: Shop) -> None:
    before = shop.builds()
    pieces = iter(range(100))

    def break_once(message: object) -> object:
        if next(pieces) == 2:
            raise ConnectionLostError("the server has closed the connection")
        return message

    shop.ci.tamper = break_once
    shop.release("second")
    assert shop.builds() - before == {shop.image(), shop.image("shop_worker")}


@pytest.mark.guard
def test_a_rebuild_brings_the_released_code_back(shop: Shop) -> None:
    shop.file["x-skep"] = {"backup": "offsite"}
    shop.deliver()
    released = shop.release("second")
    shop.site.sleep(600)
    shop.site.lose_all_hosts()
    shop.site.start_server()
    shop.site.skep("install --restore --yes")
    assert shop.image() == released


def test_a_deployer_can_release_a_stack_that_came_back_with_an_older_build(shop: Shop) -> None:
    shop.file["x-skep"] = {"backup": "offsite"}
    shop.web["volumes"] = ["uploads:/uploads"]
    shop.file["volumes"] = {"uploads": {}}
    shop.deliver()
    shop.site.skep("stack backup shop --wait")
    at_backup = shop.image()
    shop.release("second")
    shop.site.sleep(600)
    shop.site.lose_all_hosts()
    shop.site.start_server()
    assert "as at the backup" in shop.site.skep("install --restore --yes")
    assert shop.image() == at_backup
    shop.site.skep("resume --yes")
    shop.ci = Job(shop.site.admin, shop.project, "shop")
    third = shop.release("third")
    shop.site.skep("install --yes")
    assert shop.image() == third != at_backup
