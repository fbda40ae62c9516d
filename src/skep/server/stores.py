"""Opens the store that the settings name. Each function leaves the closing to its `stack`."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

from skep.docker.decode import UnreachableError
from skep.docker.tls import RenewingContext
from skep.model.docker.engine import TlsFiles
from skep.model.errors import RefusedError, UnavailableError
from skep.ports import Engine, SharedStore
from skep.server.assembly import engines_of
from skep.settings import Settings
from skep.store.documents import CLOSED_PATH, Closed, encode
from skep.store.etcd import EtcdDriver
from skep.store.replicated import ReplicatedStore, StoreDriver
from skep.store.sqlite import SqliteStore
from skep.store.state_dir import KEY_DOCUMENT, StateLock, make_private
from skep.store.swarm import SwarmDriver
from skep.system.files import unreadable


def open_sqlite(settings: Settings, stack: AsyncExitStack, state_dir_with: str = "--state-dir") -> SqliteStore:
    """Open the SQLite store.

    Locks the file's directory and the state directory. For `state_dir_with`, see StateLock.
    """
    path = Path(settings.store.name)
    is_apart = path.parent.resolve() != settings.state_dir.resolve()
    if is_apart:
        lock_state_dir(settings, stack, state_dir_with)
    store = SqliteStore(path, "--store" if is_apart else state_dir_with)
    stack.push_async_callback(store.close)
    return store


def lock_state_dir(settings: Settings, stack: AsyncExitStack, state_dir_with: str = "--state-dir") -> None:
    """Lock the state directory against other servers.

    Creates the state directory if needed. Raises RefusedError if another server uses it.
    """
    try:
        settings.state_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        make_private(settings.state_dir / "skep.db", state_dir_with)
        stack.callback(StateLock(settings.state_dir, state_dir_with).release)
    except OSError as error:
        raise UnavailableError(f"cannot use the state directory {settings.state_dir}: {error.strerror}") from error


async def close_local_store(settings: Settings, state_dir_with: str = "--state-dir") -> None:
    """Mark the state directory's own store as moved, so that a command without `--store` does not act on it.

    Raises RefusedError if that store still manages objects.
    """
    folder = settings.state_dir
    shared = str(settings.store)
    local = SqliteStore(folder / "skep.db", state_dir_with)
    try:
        if not await local.list("spec/"):
            await local.put(CLOSED_PATH, encode(Closed(moved_to=shared)))
            await local.delete(KEY_DOCUMENT)  # a copy back into this directory must not mistake it for other state
        elif not await local.get(CLOSED_PATH):
            raise RefusedError(
                f"{folder} has a store of its own, whose objects nobody would manage. Move them with `skep store copy "
                f"{folder} {shared}`, or choose another state directory with {state_dir_with}"
            )
    finally:
        await local.close()


def open_shared(settings: Settings, stack: AsyncExitStack) -> SharedStore:
    """Create the client of a store in etcd or a Swarm.

    Does not connect yet. Raises RefusedError if the key or the TLS files are unusable.
    """
    store = ReplicatedStore(_etcd(settings) if settings.store.kind == "etcd" else _swarm(settings, stack))
    stack.push_async_callback(store.close)
    return store


def check_shared(settings: Settings) -> None:
    """Check the settings of a shared store: raises the errors of `open_shared`, and connects to nothing."""

    async def check() -> None:
        async with AsyncExitStack() as stack:
            open_shared(settings, stack)

    asyncio.run(check())


def _etcd(settings: Settings) -> StoreDriver[Any]:
    if not settings.store_tls:
        return EtcdDriver(settings.store.endpoints, settings.store.name, None)
    paths = (Path(settings.store_tls, name) for name in ("ca.pem", "cert.pem", "key.pem"))
    ca, cert, key = (str(path) if path.exists() else "" for path in paths)
    try:
        context = RenewingContext(TlsFiles(ca, cert, key))
    except UnreachableError as error:
        raise RefusedError(f"cannot use the TLS files of the store: {error}") from error
    return EtcdDriver(settings.store.endpoints, settings.store.name, lambda: context)


def _swarm(settings: Settings, stack: AsyncExitStack) -> StoreDriver[Any]:
    try:
        key = Path(settings.store_key).read_bytes()
    except OSError as error:
        raise RefusedError(
            f"{unreadable('key of the store', settings.store_key, error)}. Every server needs the same key: name its "
            "file with --store-key. For a new store, create one with `head -c 32 /dev/urandom`"
        ) from error
    return SwarmDriver(store_managers(settings, stack), settings.controller, key)


def store_managers(settings: Settings, stack: AsyncExitStack) -> list[Engine]:
    """The engines of a store in a Swarm. Their connections are separate, so they never queue behind other calls."""
    engines = engines_of(settings)
    stack.push_async_callback(engines.close)
    declared = {cluster.name: cluster.endpoints for cluster in settings.clusters}
    endpoints = declared.get(settings.store.name, (settings.engine,))  # an installed server runs on a manager
    return [engines.engine(endpoint) for endpoint in endpoints]
