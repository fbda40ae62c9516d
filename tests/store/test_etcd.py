"""The etcd driver on a real etcd: its history, its failures and their messages. See also the store contract."""

import asyncio
import random
import shutil
from base64 import b64encode
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from skep.controller.leadership.election import Election
from skep.controller.leadership.term import Term
from skep.docker.tls import tls_context
from skep.model.docker.engine import TlsFiles
from skep.model.errors import ConflictError, RefusedError, UnavailableError
from skep.model.leadership import Candidate
from skep.store.etcd import EtcdDriver
from skep.store.replicated import ReplicatedStore
from skep.system.clock import SystemClock
from tests.conditions import until
from tests.engines.certificates import Authority
from tests.engines.etcd import Etcd, etcd_cluster, new_prefix
from tests.engines.ports import reserved_port
from tests.engines.tcp_relay import TcpRelay

Open = Callable[[EtcdDriver], ReplicatedStore]
QUICK_ELECTION = ("--heartbeat-interval=10", "--election-timeout=100")
"""Only for a single member, which nobody can outvote."""


@pytest.fixture(scope="module")
def etcd() -> Iterator[Etcd]:
    with etcd_cluster(1, QUICK_ELECTION) as cluster:
        yield cluster


@pytest.fixture
async def open_store() -> AsyncIterator[Open]:
    async with AsyncExitStack() as stack:

        def opened(driver: EtcdDriver) -> ReplicatedStore:
            store = ReplicatedStore(driver)
            stack.push_async_callback(store.close)
            return store

        yield opened


async def keys(store: ReplicatedStore) -> list[str]:
    await store.refresh()
    return [document.key for document in await store.list("")]


def encoded(text: str) -> str:
    return b64encode(text.encode()).decode()


async def test_a_read_gets_only_the_changes_until_they_are_compacted(etcd: Etcd, open_store: Open) -> None:
    prefix = new_prefix()
    writer, reader = open_store(etcd.driver(prefix)), etcd.driver(prefix)
    open_store(reader)
    await asyncio.gather(*(writer.put(key, b"") for key in "abc"))
    first = await reader.read(None)
    await writer.put("a", b"new")
    await writer.delete("b")
    second = await reader.read(first.position)
    assert (second.is_complete, second.changes) == (False, {"a": await writer.get("a"), "b": None})

    await writer.acquire("one")
    await writer.acquire("two")
    etcd.compact()
    third = await reader.read(second.position)
    assert (third.is_complete, third.changes, third.head.lease.term) == (False, {}, 2)

    await writer.delete("c")
    etcd.compact()
    fourth = await reader.read(third.position)
    assert (fourth.is_complete, list(fourth.changes)) == (True, ["a"])


async def test_nested_prefixes_are_separate_stores(etcd: Etcd, open_store: Open) -> None:
    prefix = new_prefix()
    outer, reader, inner = (open_store(etcd.driver(name)) for name in (prefix, prefix, f"{prefix}/_inner"))
    await outer.put("a", b"")
    await reader.refresh()
    await inner.put("b", b"")
    await outer.put("c", b"")
    assert (await keys(reader), await keys(inner)) == (["a", "c"], ["b"])


async def test_an_emptied_prefix_is_noticed(etcd: Etcd, open_store: Open) -> None:
    prefix = new_prefix()
    one, two, three = (open_store(etcd.driver(prefix)) for _ in range(3))
    version = await one.put("old", b"")
    await three.refresh()
    assert etcd.call("kv/deleterange", {"key": encoded(f"/{prefix}/"), "range_end": encoded(f"/{prefix}0")})
    with pytest.raises(ConflictError):
        await one.put("old", b"", version=version)
    await two.put("new", b"")
    assert await keys(one) == await keys(three) == ["new"]


async def test_a_restored_etcd_is_noticed_though_its_revisions_repeat(open_store: Open, tmp_path: Path) -> None:
    with etcd_cluster(1, QUICK_ELECTION) as etcd:
        [member] = etcd.members
        one, two, three = (open_store(etcd.driver("skep")) for _ in range(3))
        await one.put("saved", b"")
        with member.paused():
            shutil.copytree(member.data, tmp_path / "backup")
        version = await one.put("lost", b"")
        await two.refresh()
        etcd.kill()
        shutil.rmtree(member.data)
        shutil.move(tmp_path / "backup", member.data)
        await asyncio.to_thread(etcd.start)

        await three.put("new", b"")
        with pytest.raises(ConflictError):
            await one.put("lost", b"", version=version)
        await three.put("newer", b"")
        assert await keys(one) == await keys(two) == ["new", "newer", "saved"]


async def test_a_foreign_value_is_named(etcd: Etcd, open_store: Open) -> None:
    prefix = new_prefix()
    assert etcd.call("kv/put", {"key": encoded(f"/{prefix}/_documents/a"), "value": encoded("1 zlib\n?")})
    with pytest.raises(RefusedError, match=f"/{prefix}/_documents/a holds no document"):
        await open_store(etcd.driver(prefix)).refresh()


@pytest.mark.parametrize("size", [1_700_000, 2_200_000], ids=["for raft", "for grpc"])
async def test_a_document_that_is_too_large_is_named(etcd: Etcd, open_store: Open, size: int) -> None:
    store = open_store(etcd.driver(new_prefix()))
    with pytest.raises(RefusedError, match=f"spec/a is too large for the store, with {size:,} bytes.*max-request"):
        await store.put("spec/a", random.Random(0).randbytes(size))
    await store.put("spec/a", bytes(size))


async def test_dead_and_silent_members_are_passed_over(etcd: Etcd, open_store: Open) -> None:
    with reserved_port() as dead, TcpRelay(etcd.endpoints[0]) as relay, relay.cut():
        store = open_store(etcd.driver(new_prefix(), [f"127.0.0.1:{dead}", relay.endpoint, *etcd.endpoints]))
        await store.put("a", b"")
        assert await keys(store) == ["a"]


async def test_wrong_tls_files_are_explained(etcd: Etcd, open_store: Open, tmp_path: Path) -> None:
    foreign = Authority(tmp_path / "foreign").issue("client", "skep")

    async def fails(files: TlsFiles | None, message: str) -> None:
        with pytest.raises((RefusedError, UnavailableError), match=f"etcd at {etcd.endpoints[0]}: .*{message}"):
            await open_store(EtcdDriver(etcd.endpoints, "skep", files and (lambda: tls_context(files)))).refresh()

    await fails(replace(etcd.client, ca=foreign.ca), "certificate is not accepted.*check ca.pem")
    await fails(replace(etcd.client, cert="", key=""), "client certificate")
    await fails(replace(foreign, ca=etcd.client.ca), "client certificate")
    await fails(None, "--store-tls")


@pytest.mark.slow
async def test_a_full_etcd_without_tls_is_explained(etcd: Etcd, open_store: Open) -> None:
    with etcd_cluster(1, [*QUICK_ELECTION, "--quota-backend-bytes=200000"], tls=False) as plain:
        with pytest.raises((RefusedError, UnavailableError), match=r"plain HTTP.* omit --store-tls"):
            await open_store(etcd.driver("skep", plain.endpoints)).refresh()

        store = open_store(plain.driver("skep"))
        await store.put("a", b"")
        with pytest.raises(UnavailableError, match=r"NOSPACE.*etcdctl alarm disarm"):
            await store.put("b", random.Random(0).randbytes(300_000))
        assert await keys(store) == ["a"]
        plain.disarm()
        await store.put("c", b"")


@pytest.mark.slow
async def test_a_lost_quorum_is_explained(open_store: Open) -> None:
    async def explains() -> bool:
        with pytest.raises(UnavailableError) as raised:
            await store.refresh()
        return "no quorum" in str(raised.value) and "connection refused" in str(raised.value)

    with etcd_cluster() as etcd:
        store = open_store(etcd.driver("skep"))
        for member in etcd.members[1:]:
            member.kill()
        await until(explains, True, within_s=60)


@pytest.mark.slow
@pytest.mark.parametrize("is_first", [True, False], ids=["in use", "next"])
@pytest.mark.parametrize("fault", ["killed", "paused"])
async def test_a_term_outlasts_the_loss_of_etcds_leader(open_store: Open, fault: str, is_first: bool) -> None:
    async def lead(term: Term) -> None:
        await term.ended.wait()

    async def has_renewed(times: int) -> bool:
        return election.lease.renewals >= times or election.lease.term > 1

    with etcd_cluster() as etcd:
        leader = etcd.leader()
        endpoints = [endpoint for endpoint in etcd.endpoints if endpoint != leader.endpoint]
        endpoints.insert(0 if is_first else 1, leader.endpoint)
        election = Election(open_store(etcd.driver("skep", endpoints)), SystemClock(), Candidate("one"), 10.0)
        running = asyncio.create_task(election.run(lead))
        await until(lambda: has_renewed(1), True)
        await asyncio.sleep(1.9)  # the next renewal meets the fault before etcd has noticed it
        with leader.paused():
            if fault == "killed":
                leader.kill()
            await until(lambda: has_renewed(5), True, within_s=60)
        assert election.lease.term == 1
        running.cancel()
        await asyncio.wait([running])
