"""A repository's new secrets and address take effect only after they have opened it."""

import asyncio

import pytest

from skep.model.errors import RefusedError
from skep.model.restic.restic import Cause, JobFailure, Listing
from skep.model.volume_backups.transfers import TransferKind
from skep.planner.volume_backups.new_secrets import deciding_node
from skep.store.documents import REPOSITORY_ACCESS_PATH
from tests.fakes.restic import REPOSITORY, SECRET
from tests.sim.installation.served_site import ServedSite, served
from tests.sim.seeds import first_in_ci

ELSEWHERE = "rest:http://elsewhere.test/skep"


async def delivered(site: ServedSite, password: str) -> str:
    return "".join(" ".join((result.change, *result.errors)) for result in await site.deliver(password))


def test_a_new_repository_is_created_and_a_second_delivery_does_nothing():
    async def body(site: ServedSite) -> None:
        with pytest.raises(RefusedError, match="Run `skep install`"):
            await site.back_up()
        assert (await delivered(site, "hunter2"), site.restic.repository.password) == ("created", "hunter2")
        await site.restart()
        calls = len(site.restic.calls)
        assert await site.core.installation.repositories.plan(site.offers("hunter2")) == []
        assert (await delivered(site, "hunter2"), len(site.restic.calls)) == ("", calls)
        assert await site.back_up() == "succeeded"
        assert [stored.key for stored in await site.disk.list("") if b"hunter2" in stored.value] == []

    served(body)


@pytest.mark.parametrize("is_adopted", first_in_ci([False, True]))
@pytest.mark.parametrize(("fault", "words"), [("", "restic key add"), ("cut", "cannot reach"), ("unmounted", "mount")])
def test_untested_secrets_leave_the_previous_ones_in_effect(fault, words, is_adopted):
    async def body(site: ServedSite) -> None:
        repository = site.restic.repository
        if is_adopted:
            site.restic.add_secret(site.site.swarm)
        else:
            await site.deliver(SECRET)
        await site.back_up()
        repository.cut, repository.password = fault == "cut", None if fault == "unmounted" else SECRET
        result = await delivered(site, "new")
        assert (result.split()[0], words in result, site.passwords()) == ("failed", True, [SECRET])
        assert repository.password != "new"
        assert site.core.transfers.records.all()[0].last_good
        repository.cut, repository.password = False, SECRET
        assert (await site.back_up(), await site.needs_you()) == ("succeeded", [])

    served(body)


def test_a_created_repository_that_does_not_open_takes_no_effect():
    async def body(site: ServedSite) -> None:
        site.restic.repository.wrong_password = True
        result = await delivered(site, "hunter2")
        assert result.startswith("failed restic has created it, but cannot open it again: ")
        assert (result.endswith("wrong password or no key found"), site.passwords()) == (True, [])

    served(body)


def test_only_the_last_two_versions_and_the_users_secrets_stay():
    async def body(site: ServedSite) -> None:
        site.restic.add_secret(site.site.swarm)
        for password in (SECRET, "first", "second", "third"):
            site.restic.repository.password = password
            assert await delivered(site, password) == "opened"
        assert (site.passwords(), await site.back_up()) == ([SECRET, "second", "third"], "succeeded")
        offers, site.sim.repositories = site.offers("third"), {}
        await site.restart()
        with pytest.raises(RefusedError, match="other repositories than the folder"):
            await site.core.installation.repositories.deliver(offers, "ann")
        assert (await delivered(site, ""), site.passwords()) == ("remove", [SECRET])

    served(body)


def test_an_address_changes_with_its_password_and_between_transfers():
    async def body(site: ServedSite) -> None:
        old, new = site.restic.repository, site.restic.repositories[ELSEWHERE]
        await site.deliver("old")
        await site.set_url(ELSEWHERE)
        new.password, site.restic.delays_s["data"] = "new", 200
        assert "wrong password" in await delivered(site, "old")
        await site.transfer(TransferKind.BACKUP)
        assert "volume data is being copied" in await delivered(site, "new")
        assert await delivered(site, "new") == "opened"
        assert ((await site.ended()).state, await site.back_up()) == ("succeeded", "succeeded")
        assert (len(old.tagged()), len(new.tagged()), await site.needs_you()) == (1, 1, [])

    served(body)


def test_a_mistyped_address_gets_a_warning_and_can_be_corrected():
    async def body(site: ServedSite) -> None:
        await site.deliver("first")
        await site.back_up()
        await site.set_url(ELSEWHERE)
        assert "cannot restore the earlier backups of data" in await delivered(site, "first")
        await site.back_up()
        await site.set_url(REPOSITORY.url)
        assert (await delivered(site, "first"), len(site.restic.repository.tagged())) == ("opened", 1)
        assert (await site.back_up(), await site.needs_you()) == ("succeeded", [])

    served(body)


def test_a_restored_store_loses_no_working_secret_and_is_fixed():
    async def body(site: ServedSite) -> None:
        await site.deliver("first")
        older = await site.disk.get(REPOSITORY_ACCESS_PATH + REPOSITORY.name)
        for password in ("second", "third"):
            site.restic.repository.password = password
            await site.deliver(password)
        await site.disk.put(older.key, older.value)
        await site.restart()
        with pytest.raises(RefusedError, match="Run `skep install`"):
            await site.back_up()
        assert ("wrong password" in await delivered(site, "first"), site.passwords()) == (True, ["second", "third"])
        assert (await delivered(site, "third"), await site.back_up()) == ("opened", "succeeded")

    served(body)


def test_a_restored_store_that_matches_an_old_folder_removes_no_secret():
    async def body(site: ServedSite) -> None:
        await site.deliver("first")
        older = await site.disk.get(REPOSITORY_ACCESS_PATH + REPOSITORY.name)
        site.restic.repository.password = "second"
        await site.deliver("second")
        await site.disk.put(older.key, older.value)
        await site.restart()
        assert (await delivered(site, "first"), site.passwords()) == ("", ["first", "second"])

    served(body)


@pytest.mark.slow
@pytest.mark.guard
@pytest.mark.parametrize("verb", ["snapshots", "init"])
def test_a_delivery_that_a_crash_interrupts_can_be_repeated(verb):
    async def body(site: ServedSite) -> None:
        site.restic.open_s = 20
        delivery = asyncio.create_task(site.deliver("first"))
        while verb not in [words[0] for _, words in site.restic.calls]:
            await site.clock.sleep(0.1)
        delivery.cancel()
        await site.restart(1)
        assert await delivered(site, "first") in ("created", "opened")
        assert [words for _, words in site.restic.calls].count(["init"]) == 1
        assert await site.back_up() == "succeeded"

    served(body)


def test_a_wrong_password_on_one_node_outweighs_the_others():
    causes = {"cut": Cause.UNREACHABLE, "absent": Cause.NO_REPOSITORY, "open": None, "wrong": Cause.WRONG_PASSWORD}
    outcomes = {}
    for node, cause in causes.items():
        outcomes[node] = JobFailure(cause, "") if cause else Listing(())
        assert deciding_node(outcomes) == node
