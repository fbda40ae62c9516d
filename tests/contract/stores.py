"""The stores that the contract runs on. To add one, add a line to STORES, and import its fixtures in test_store.py."""

from collections.abc import Callable
from dataclasses import dataclass

import pytest

from skep.ports import Store
from skep.store.memory import MemoryStore
from skep.store.replicated import ReplicatedStore
from skep.store.sqlite import SqliteStore
from tests.engines.etcd import new_prefix
from tests.fakes.store_driver import FakeReplicas
from tests.fakes.store_swarm import StoreSwarm

Connect = Callable[[], Store]
"""Returns a new handle on the same store at every call. It is called in the test's event loop."""


@dataclass(frozen=True)
class StoreKind:
    """`create` prepares an empty store for one test. It runs outside the event loop, and may request any fixture.

    `durable`: a new handle finds the writes of a closed one. `shared`: the handles implement ports.SharedStore.
    """

    name: str
    create: Callable[[pytest.FixtureRequest], Connect]
    durable: bool = True
    shared: bool = True
    marks: tuple[pytest.MarkDecorator, ...] = ()


def _sqlite(request: pytest.FixtureRequest) -> Connect:
    path = request.getfixturevalue("tmp_path") / "state" / "state.db"
    return lambda: SqliteStore(path)


def _replicated(request: pytest.FixtureRequest) -> Connect:
    replicas = FakeReplicas()
    return lambda: ReplicatedStore(replicas.driver())


def _etcd(request: pytest.FixtureRequest) -> Connect:
    etcd, prefix = request.getfixturevalue("etcd"), new_prefix()
    return lambda: ReplicatedStore(etcd.driver(prefix))


STORES = (
    StoreKind("memory", lambda request: MemoryStore, durable=False, shared=False),
    StoreKind("sqlite", _sqlite, shared=False),
    StoreKind("replicated", _replicated),
    StoreKind("swarm", lambda request: StoreSwarm().store),
    StoreKind("etcd", _etcd),
)


def kinds(wanted: Callable[[StoreKind], bool] = lambda kind: True) -> list[object]:
    """The wanted kinds as parameters of a test."""
    return [pytest.param(kind, id=kind.name, marks=kind.marks) for kind in STORES if wanted(kind)]
