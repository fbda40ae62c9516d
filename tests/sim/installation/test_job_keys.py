"""A repository gets a second key for its jobs, which has a password of its own and never hides a fault."""

from dataclasses import replace

import pytest

from skep.model.restic.restic import JobKey
from skep.planner.volume_backups.job_keys import KEYS_MAX, RETRY_S, USER, VERIFY_S
from tests.fakes.restic import REPOSITORY, SimKey
from tests.sim.installation.served_site import DB, ServedSite, served

SETTLE_S = 120
OTHER_KEYS = {"colleague": SimKey("hers"), "stranger": SimKey("theirs", USER, "staging/offsite/secret")}


async def backs_up_with_key(site: ServedSite) -> bool:
    """Whether a job key has let a backup in, which must succeed. The upkeep then has time to end."""
    site.restic.openings.clear()
    assert await site.back_up() == "succeeded"
    [has_key] = {has_key for command, has_key in site.restic.openings if command == "backup"}
    await site.clock.sleep(SETTLE_S)
    return has_key


async def skip(site: ServedSite, seconds: float) -> None:
    site.clock.step(seconds)
    await site.clock.sleep(2 * SETTLE_S)


async def add_policy(site: ServedSite) -> None:
    await site.deliver("hunter2")
    policy = {"To": REPOSITORY.name, "Schedule": "0 0 1 7 *"}
    await site.site.apply(DB | {"Mounts": [DB["Mounts"][0] | {"Backup": policy}]})


async def first_key(site: ServedSite) -> SimKey:
    await add_policy(site)
    assert not await backs_up_with_key(site)
    [key] = site.restic.repository.keys.values()
    return key


def test_the_key_comes_after_the_first_backup_and_outlives_the_leader():
    async def body(site: ServedSite) -> None:
        key = await first_key(site)
        assert len(bytes.fromhex(key.password)) == 32
        assert site.passwords() == sorted(["hunter2", key.password])
        assert [stored.key for stored in await site.disk.list("") if key.password.encode() in stored.value] == []
        assert key.password not in repr(site.restic.calls)
        await site.restart()
        assert await backs_up_with_key(site)
        assert await site.deliver("hunter2") == []
        assert [words[1] for _, words in site.restic.calls if words[0] == "key"] == ["list", "add", "list"]

    served(body)


def test_a_new_password_replaces_the_key_and_spares_all_others():
    async def body(site: ServedSite) -> None:
        repository, old = site.restic.repository, await first_key(site)
        repository.keys |= OTHER_KEYS
        repository.password = "new"
        await site.deliver("new")
        await site.clock.sleep(SETTLE_S)
        *others, new = repository.keys.values()
        assert (others, new.password != old.password) == ([*OTHER_KEYS.values()], True)
        assert site.passwords() == sorted(["hunter2", "new", new.password])
        assert await backs_up_with_key(site)

    served(body)


def test_backups_fail_once_the_users_password_opens_nothing():
    async def body(site: ServedSite) -> None:
        await first_key(site)
        site.restic.repository.password = "unknown to skep"
        await skip(site, VERIFY_S)
        assert await site.back_up() == "failed"
        site.restic.repository.password = "hunter2"
        await skip(site, RETRY_S)
        assert await backs_up_with_key(site)

    served(body)


@pytest.mark.parametrize("loss", ["repository", "key", "secret"])
def test_backups_go_on_without_a_lost_key_until_it_is_replaced(loss):
    async def body(site: ServedSite) -> None:
        repository, objects = site.restic.repository, site.site.swarm.objects
        await first_key(site)
        if loss == "repository":
            repository.empty()
        elif loss == "key":
            repository.keys.clear()
        else:
            objects.remove("secret", next(secret.id for secret in objects.listed("secret") if "-key-" in secret.name))
        assert not await backs_up_with_key(site)
        await skip(site, 0 if loss == "repository" else VERIFY_S)
        assert (await backs_up_with_key(site), len(repository.keys)) == (True, 1)

    served(body)


def test_a_key_that_cannot_be_removed_is_announced_and_loses_its_password():
    async def body(site: ServedSite) -> None:
        repository, old = site.restic.repository, await first_key(site)
        [id] = repository.keys
        repository.append_only, repository.password = True, "new"
        await site.deliver("new")
        await site.clock.sleep(SETTLE_S)
        [event] = [event for event in site.core.event_log.since(0) if event.reason == "KeyNotRemoved"]
        assert f"restic key remove {id[:8]}" in event.message
        assert (old.password in site.passwords(), await backs_up_with_key(site)) == (False, True)

    served(body)


def test_a_read_only_repository_gets_its_key_later():
    async def body(site: ServedSite) -> None:
        repository, old = site.restic.repository, await first_key(site)
        repository.read_only, repository.password = True, "new"
        await site.deliver("new")
        await site.clock.sleep(SETTLE_S)
        assert [*repository.keys.values()] == [old]
        repository.read_only = False
        await skip(site, RETRY_S)
        assert (await backs_up_with_key(site), len(repository.keys)) == (True, 1)

    served(body)


def test_a_repository_with_many_keys_gets_no_more():
    async def body(site: ServedSite) -> None:
        await add_policy(site)
        keys = {str(number): SimKey("theirs") for number in range(KEYS_MAX - 1)}
        site.restic.repository.keys = dict(keys)
        assert [await backs_up_with_key(site), await backs_up_with_key(site)] == [False, False]
        assert site.restic.repository.keys == keys

    served(body)


def test_a_key_that_is_due_when_the_server_starts_waits_only_for_the_cluster():
    async def body(site: ServedSite) -> None:
        await first_key(site)
        site.restic.repository.keys.clear()
        for host in site.site.hosts.values():
            host.engine.cut_until_s = site.clock.monotonic_s() + SETTLE_S
        access = site.core.installation.repositories.repositories.access
        await access.change(REPOSITORY.name, lambda stored: replace(stored, job_key=JobKey()))  # as after an upgrade
        await site.restart()
        await site.clock.sleep(3 * SETTLE_S)
        assert await backs_up_with_key(site)

    served(body)
