"""`skep store copy`, and `backup`, `restore` and `down` on other stores than the state directory's."""

import asyncio
import json
import subprocess
from collections.abc import Mapping
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from skep.model.errors import RefusedError, UnavailableError
from skep.model.leadership import Candidate, Home, Host, Lease
from skep.model.spec import Allocation, GroupSpec, PluginRef
from skep.ports import SharedStore, Store
from skep.server import store_commands
from skep.settings import Settings
from skep.specs.canonical import to_json
from skep.store import copy
from skep.store.backup import read_store
from skep.store.documents import SpecDocument, decode, encode, require_open, spec_path
from skep.store.memory import MemoryStore
from skep.store.replicated import ReplicatedStore
from skep.store.sqlite import SqliteStore
from skep.store.state_dir import PEERS_DOCUMENT, host_id
from tests.cli.shell import PROGRAM, Result, run_skep
from tests.engines.etcd import etcd_cluster
from tests.fakes.store_driver import Call, FakeReplicas

STATE = {"secret/key": bytes(range(32)), "spec/workload/web": b"\x00\xff", "record/workload/web": b"record"}
ETCD = "etcd://127.0.0.1:1/skep"


async def _fill(store: Store, documents: Mapping[str, bytes]) -> None:
    await copy.write_all(store, documents)
    await store.close()


def sqlite_with(path: Path, documents: Mapping[str, bytes] = STATE) -> Path:
    asyncio.run(_fill(SqliteStore(path), documents))
    return path


class Shared:
    """The store that every etcd location names in these tests."""

    def __init__(self) -> None:
        self.replicas = FakeReplicas()
        self.is_renewed = False

    def open(self, settings: Settings, stack: AsyncExitStack) -> SharedStore:
        driver = self.replicas.driver()
        driver.choose = self._renew
        stack.push_async_callback((store := ReplicatedStore(driver)).close)
        return store

    def _renew(self, call: Call) -> None:
        if self.is_renewed:
            self.lease(replace(self.replicas.head.lease, renewals=self.replicas.head.lease.renewals + 1))

    def lease(self, lease: Lease) -> None:
        head = self.replicas.head
        self.replicas.commit(self.replicas.position, replace(head, commits=head.commits + 1, lease=lease), {})

    def lead(self) -> None:
        self.lease(Lease(1, Candidate("alpha"), 10.0))
        self.is_renewed = True

    def put(self, documents: Mapping[str, bytes]) -> None:
        asyncio.run(_fill(ReplicatedStore(self.replicas.driver()), documents))

    def documents(self) -> dict[str, bytes]:
        return {key: one.value for key, one in self.replicas.documents.items()}


@pytest.fixture(autouse=True)
def state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The state directory of the settings. No command finds an engine."""
    monkeypatch.setenv("SKEP_STATE_DIR", str(tmp_path / "s"))
    monkeypatch.setenv("SKEP_ENGINE", f"unix://{tmp_path}/none.sock")
    monkeypatch.setattr(store_commands, "configure", lambda level, format: None)
    monkeypatch.setattr("skep.server.daemon.configure", lambda level, format: None)
    return tmp_path / "s"


@pytest.fixture
def shared(monkeypatch: pytest.MonkeyPatch) -> Shared:
    shared = Shared()
    monkeypatch.setattr(store_commands, "open_shared", shared.open)
    return shared


def skep(*words: object) -> Result:
    return run_skep(*map(str, words))


def refusal(*words: object) -> str:
    result = skep(*words)
    assert result.code == 1, result
    return result.err


# --- Interruptions


class Fragile(MemoryStore):
    """Fails every write once the shared `budget` is used up."""

    def __init__(self, budget: list[int]) -> None:
        super().__init__()
        self._budget = budget

    def _check(self, key: str, version: int | None, term: int | None) -> None:
        self._budget[0] -= 1
        if self._budget[0] < 0:
            raise UnavailableError("interrupted")


def end(name: str, store: Store) -> copy.NamedStore:
    return copy.NamedStore(name, store, lambda: copy.documents_of(store))


async def is_open(store: Store) -> bool:
    try:
        await require_open(store)
    except RefusedError:
        return False
    return True


async def test_going_back_from_a_store_that_was_emptied_needs_force() -> None:
    old, new = MemoryStore(), MemoryStore()
    await copy.write_all(old, STATE)
    await copy.move(end("old", old), end("new", new), lambda paths: {})
    await copy.write_all(new, dict.fromkeys(STATE) | {"secret/key": b"the next leader's"})
    with pytest.raises(RefusedError, match="old is not empty"):
        await copy.move(end("new", new), end("old", old), lambda paths: {})
    assert STATE.items() <= (await copy.documents_of(old)).items()


def test_a_forced_restore_keeps_the_settings_that_name_the_store(state: Path, shared: Shared, tmp_path: Path) -> None:
    sqlite_with(state / "skep.db")
    (state / "skep.toml").write_text("history = 3")
    assert skep("backup", tmp_path / "backup").code == 0
    (state / "skep.toml").write_text(f'store = "{ETCD}"')
    assert skep("restore", tmp_path / "backup", "--force").code == 0
    assert STATE.items() <= shared.documents().items()
    assert ETCD in (state / "skep.toml").read_text()


@pytest.mark.parametrize("writes", range(1, 7))
async def test_an_interrupted_copy_stays_closed_and_can_be_repeated(writes: int) -> None:
    budget = [100]
    source, target = Fragile(budget), Fragile(budget)
    await copy.write_all(source, STATE)
    await target.put("spec/workload/old", b"old")
    budget[0] = writes
    with pytest.raises(UnavailableError):
        await copy.move(end("a", source), end("b", target), lambda paths: {}, force=True)
    assert not await is_open(target)
    budget[0] = 100
    await copy.move(end("a", source), end("b", target), lambda paths: {})
    assert await copy.documents_of(target) == STATE
    assert not await is_open(source)


async def test_a_target_that_differs_stays_closed() -> None:
    source, target = MemoryStore(), MemoryStore()
    await copy.write_all(source, STATE)

    async def damaged() -> copy.Documents:
        return await copy.documents_of(target) | {"secret/key": b""}

    with pytest.raises(UnavailableError, match="secret/key in b differs"):
        await copy.move(end("a", source), copy.NamedStore("b", target, damaged), lambda paths: {})
    assert (await is_open(source), await is_open(target)) == (True, False)
    with pytest.raises(RefusedError, match="unfinished copy of a"):
        await copy.move(end("b", target), end("c", MemoryStore()), lambda paths: {}, force=True)


# --- skep store copy


def test_a_copy_ties_groups_to_their_host_and_frees_the_lease(state: Path, shared: Shared) -> None:
    sqlite_with(state / "skep.db", STATE | {"spec/group/g": b"g"})
    shared.put({PEERS_DOCUMENT: b"theirs", "secret/key": b"of a server that was started too early"})
    result = skep("store", "copy", state, ETCD, "-o", "json")
    assert json.loads(result.out) == {"from": str(state / "skep.db"), "to": ETCD, "specs": 2, "documents": 5}
    copied = shared.documents()
    assert decode(Home, copied.pop("home/group/g")).host.id == host_id(state)
    assert copied == STATE | {"spec/group/g": b"g", PEERS_DOCUMENT: b"theirs"}
    assert shared.replicas.head.lease.holder is None


def groups_of(**plugins: str) -> dict[str, bytes]:
    specs = (
        GroupSpec(name, Allocation(1), PluginRef(one), PluginRef("flavor-vanilla")) for name, one in plugins.items()
    )
    return {spec_path(spec.key): encode(SpecDocument(spec.key, "uid", 1, False, to_json(spec), ())) for spec in specs}


def test_a_copy_to_a_file_names_the_groups_on_one_host(shared: Shared, tmp_path: Path) -> None:
    homes = {"one": "a", "two": "a", "own": "b", "freed": "c"}
    shared.put(groups_of(one="instance-file", two="instance-docker", own="foreign", cloud="instance-libcloud"))
    shared.put({f"home/group/{group}": encode(Home(Host(f"id-{name}", name))) for group, name in homes.items()})
    assert skep("store", "copy", ETCD, f"{tmp_path}/new/").err.splitlines()[-3:] == [
        "The machines of groups one, two live on server a.",
        "The machines of group own live on server b.",
        f"Run `skep serve --store {tmp_path}/new/skep.db --state-dir DIR` on that server's host, with its state "
        "directory as DIR. Otherwise these groups are blocked.",
    ]


@pytest.mark.parametrize(("target", "advice"), [("new/", "are blocked"), (ETCD, "until it has led")])
def test_a_copy_of_a_file_names_the_server_of_its_groups(
    state: Path, shared: Shared, monkeypatch: pytest.MonkeyPatch, target: str, advice: str
) -> None:
    monkeypatch.chdir(state.parent)
    sqlite_with(state / "skep.db", groups_of(here="instance-file", cloud="instance-libcloud"))
    *_, where, what = skep("store", "copy", state, target, "--server-name", "a", "-o", "json").err.splitlines()
    assert (where, advice in what) == ("The machines of group here live on server a.", True)


def test_commands_refuse_a_store_that_has_moved(state: Path, shared: Shared, tmp_path: Path) -> None:
    sqlite_with(state / "skep.db")
    assert skep("store", "copy", state, ETCD).code == 0
    for words in (("down",), ("backup", tmp_path / "b"), ("store", "copy", state, f"{tmp_path}/other/")):
        assert f"the state has moved to {ETCD}" in refusal(*words)
    assert skep("store", "copy", state, f"{tmp_path}/other/", "--force").code == 0
    assert read_store(tmp_path / "other/skep.db") == STATE


def test_a_copy_refuses_stores_that_are_in_use(state: Path, shared: Shared) -> None:
    sqlite_with(state / "skep.db")
    running = SqliteStore(state / "skep.db")
    error = refusal("store", "copy", state, ETCD)
    assert ("is in use by process" in error, error.endswith(": stop it first\n")) == (True, True)
    asyncio.run(running.close())
    shared.put(STATE)
    shared.lead()
    for ends in ((state, ETCD), (ETCD, state)):
        assert "is in use by alpha" in refusal("store", "copy", *ends, "--force")
    assert shared.documents() == read_store(state / "skep.db") == STATE


def test_a_copy_waits_out_the_lease_of_a_crashed_server(state: Path, shared: Shared) -> None:
    shared.put(STATE | {PEERS_DOCUMENT: b"theirs"})
    shared.lease(Lease(1, Candidate("alpha"), 0.1))
    result = skep("store", "copy", ETCD, f"{state}/")
    assert (result.code, f"waiting up to 0.1 s for the lease of alpha on {ETCD}" in result.err) == (0, True)
    running = SqliteStore(state / "skep.db")
    assert {one.key: one.value for one in asyncio.run(running.list(""))} == STATE
    asyncio.run(running.close())


def test_a_copy_refuses_wrong_locations(state: Path, shared: Shared, tmp_path: Path) -> None:
    source, other = sqlite_with(state / "skep.db"), sqlite_with(tmp_path / "other/skep.db", {"spec/group/g": b"g"})
    (text := tmp_path / "text").write_text("not a database, but long enough to have a header" * 10)
    skep("backup", tmp_path / "b")
    for ends, error in {
        (source, other): "is not empty: use --force",
        (source, state / "b.db"): "are in one directory",
        (source, text): "is not a skep store",
        (source, "swarm://main"): "TO: there is no cluster main",
        ("ftp://x", other): "FROM: must be a file",
        (tmp_path / "missing", other): "there is no store",
        (tmp_path / "b", other): "is a backup, not a store",
        (ETCD, other): "is empty",
        (ETCD, ETCD): "to itself",
    }.items():
        assert error in refusal("store", "copy", *ends)
    assert (read_store(source), read_store(other), shared.replicas.log) == (STATE, {"spec/group/g": b"g"}, [])


@pytest.mark.slow
def test_state_moves_through_a_real_etcd_and_back(state: Path) -> None:
    large = STATE | {f"spec/workload/w{number}": bytes([number]) * 10_000 for number in range(200)}
    sqlite_with(state / "skep.db", large)
    with etcd_cluster(size=1) as etcd:
        location, tls = f"etcd://{etcd.endpoints[0]}/moved", ("--store-tls", etcd.tls_dir)
        assert skep("store", "copy", state, location, *tls).code == 0
        served = subprocess.run([*PROGRAM, "serve"], capture_output=True, text=True, timeout=120, check=False)
        assert (served.returncode, f"has moved to {location}" in served.stderr) == (1, True), served
        assert skep("store", "copy", location, state, *tls).code == 0
        assert f"has moved to {state}" in refusal("down", "--store", location, *tls)
    assert read_store(state / "skep.db") == large


# --- backup, restore and down


def test_a_shared_store_is_backed_up_while_a_server_leads(state: Path, shared: Shared, tmp_path: Path) -> None:
    shared.put(STATE | {PEERS_DOCUMENT: b"the secret of the peers"})
    shared.lead()
    state.mkdir()
    (state / "skep.toml").write_text(f'store = "{ETCD}"\n')
    assert skep("backup", tmp_path / "b").out == f"backed up {ETCD} to {tmp_path / 'b'}: 1 spec\n"
    assert b"the secret of the peers" not in (tmp_path / "b").read_bytes()
    assert "is in use by alpha" in refusal("restore", tmp_path / "b", "--force")
    shared.is_renewed = False
    shared.lease(Lease(2))
    shared.put({"spec/workload/late": b"late"})
    assert "is not empty" in refusal("restore", tmp_path / "b")
    assert skep("restore", tmp_path / "b", "--force").code == 0
    assert shared.documents() == STATE | {"restored": b"1", PEERS_DOCUMENT: b"the secret of the peers"}
    elsewhere = skep("restore", tmp_path / "b", "--state-dir", tmp_path / "new")
    assert (elsewhere.code, "names another store" in elsewhere.err) == (0, True)


def test_backup_and_restore_use_the_file_of_the_setting(state: Path, tmp_path: Path) -> None:
    file, other = sqlite_with(tmp_path / "db/a.db"), tmp_path / "db/b.db"
    assert skep("backup", tmp_path / "b", "--store", file).code == 0
    assert "exists: use --force" in refusal("restore", tmp_path / "b", "--store", file)
    assert skep("restore", tmp_path / "b", "--store", other).code == 0
    assert read_store(other) == STATE | {"restored": b"1"}
    assert not (state / "skep.db").exists()


def test_a_restore_needs_no_valid_settings(state: Path, tmp_path: Path) -> None:
    sqlite_with(state / "skep.db")
    (state / "skep.toml").write_text("resync_s = -1\n")
    assert (skep("backup", tmp_path / "b").code, skep("restore", tmp_path / "b", "--force").code) == (0, 0)


def test_down_empties_a_shared_store_unless_a_server_leads(shared: Shared, monkeypatch: pytest.MonkeyPatch) -> None:
    async def no_machines(settings: Settings) -> None:
        return None

    monkeypatch.setattr("skep.server.daemon._host_with_machines", no_machines)
    shared.put(STATE)
    shared.lead()
    assert "is in use by alpha" in refusal("down", "--store", ETCD)
    assert shared.documents() == STATE
    shared.is_renewed = False
    shared.lease(Lease(2))
    assert skep("down", "--store", ETCD).code == 0
    assert shared.documents() == {}
