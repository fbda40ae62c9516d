"""Implements `skep store copy`, `skep backup` and `skep restore` for the stores of the settings, without a server."""

import asyncio
import secrets
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from skep.controller.leadership.election import POLL_S, Election
from skep.controller.leadership.term import Term, TermStore
from skep.model.errors import Fault, InvalidError, NotFoundError, RefusedError, SkepError, UnavailableError
from skep.model.leadership import ON_ONE_HOST, Candidate, Home, Host
from skep.model.spec import GroupSpec, Key, Kind
from skep.model.swarm.nodes import GROUP_LABEL
from skep.ports import Fence, SharedStore, Store
from skep.server.stores import lock_state_dir, open_shared, store_managers
from skep.settings import Settings
from skep.settings.store import StoreLocation, store_location, swarm_fault
from skep.store import backup, copy
from skep.store.documents import (
    CLOSED_PATH,
    Closed,
    SpecDocument,
    decode,
    home_path,
    homes_of_copied_groups,
    spec_of,
    spec_path,
)
from skep.store.sqlite import SqliteStore
from skep.store.state_dir import KEY_FILE, StoredSecrets, holder_of, host_id
from skep.system.clock import BootClock
from skep.system.logs import configure

LEASE_S = 15.0
"""The lease of a command. If the command is killed, servers wait this long."""


# --- The lease


@asynccontextmanager
async def leading(store: SharedStore, location: StoreLocation, command: str) -> AsyncIterator[Term]:
    """Hold the lease of a shared store, so that no server acts. Waits for the lease of a crashed server to expire.

    Raises RefusedError if a server leads.
    """
    clock = BootClock()
    election = Election(store, clock, Candidate(command, process=secrets.token_hex(8)), LEASE_S)
    await election.refresh()
    first = election.lease
    terms: list[Term] = []
    if first.holder is not None:
        name = first.holder.name
        sys.stderr.write(f"waiting up to {first.duration_s:g} s for the lease of {name} on {location} to expire\n")

    async def lead(term: Term) -> None:
        terms.append(term)
        await term.ended.wait()

    running = asyncio.create_task(election.run(lead), name="election")
    try:
        while not terms:
            await asyncio.wait([running], timeout=POLL_S / 10)
            holder = election.lease.holder
            if running.done():
                running.result()  # raises the election's error
            if election.error:
                raise UnavailableError(election.error)
            # A lease that has changed since the start has a live holder.
            if holder is not None and holder != election.me and election.lease != first:
                raise RefusedError(f"the store {location} is in use by {holder.name}: stop all of its servers first")
        yield terms[0]
    finally:
        running.cancel()
        await asyncio.wait([running])


async def _open_exclusively(settings: Settings, stack: AsyncExitStack, command: str) -> copy.NamedStore:
    """Open the store of the settings, and keep servers away from it until `stack` closes."""
    location = settings.store
    store: Store
    if location.kind == "sqlite":
        path = Path(location.name)
        if holder := holder_of(path.parent):
            raise RefusedError(f"{path.parent} is in use by {holder}: stop it first")
        store = SqliteStore(path, "--state-dir")
        stack.push_async_callback(store.close)
    else:
        shared = open_shared(settings, stack)
        store = TermStore(shared, await stack.enter_async_context(leading(shared, location, command)))
    return copy.NamedStore(str(location), store, partial(_read, settings))


async def _read(settings: Settings) -> copy.Documents:
    """One consistent state of the store, over a new connection. Servers may be running."""
    if settings.store.kind == "sqlite":
        return await asyncio.to_thread(backup.read_store, Path(settings.store.name))
    async with AsyncExitStack() as stack:
        store = open_shared(settings, stack)
        await store.refresh()
        return await copy.documents_of(store)


# --- skep store copy


@dataclass(frozen=True, slots=True)
class MoveResult:
    """The result of a copy. `homes` maps the names of servers to the groups that live on their hosts."""

    source: str
    target: str
    specs: int
    documents: int
    is_shared: bool
    homes: dict[str, list[str]]


def copy_store(settings: Settings, source: str, target: str, *, force: bool = False) -> MoveResult:
    """Move the state to another store. `settings` supply the TLS files, the key and the clusters."""
    configure("error", settings.log_format)
    source_settings = _with_store(settings, source, "FROM")
    target_settings = _with_store(settings, target, "TO")
    return asyncio.run(_copy_store(source_settings, target_settings, _home_of(settings, source_settings.store), force))


def move_local_store(settings: Settings) -> None:
    """Move the state directory's SQLite store to the store of the settings, unless that move is complete."""
    configure("error", settings.log_format)
    source = settings.state_dir / backup.STORE
    target = str(settings.store)
    closed = backup.read_store(source).get(CLOSED_PATH)
    if closed and decode(Closed, closed).moved_to == target:
        target_documents = asyncio.run(_read(settings))
        if target_documents and CLOSED_PATH not in target_documents:
            return
    copy_store(settings, str(source), target)


def _with_store(settings: Settings, text: str, argument: str) -> Settings:
    """The settings with another store."""
    try:
        location = store_location(text)
    except ValueError as error:
        raise InvalidError([Fault(str(error), argument)]) from error
    if message := swarm_fault(location, settings.clusters, settings.installation):
        raise InvalidError([Fault(message, argument)])
    return replace(settings, store=location)


def _home_of(settings: Settings, source: StoreLocation) -> Path:
    """The state directory of the server that has used a SQLite store."""
    path = Path(source.name)
    return path.parent if path.name == backup.STORE and source != settings.store else settings.state_dir


async def _copy_store(source: Settings, target: Settings, home: Path, force: bool) -> MoveResult:
    is_from_file = source.store.kind == "sqlite"
    is_shared = target.store.kind != "sqlite"
    _check_target(source.store, target.store)
    copy.require_state(str(source.store), await _read(source))
    async with AsyncExitStack() as stack:
        origin = await _open_exclusively(source, stack, "skep store copy")
        destination = await _open_exclusively(target, stack, "skep store copy")
        if is_from_file and (home / KEY_FILE).exists():
            await StoredSecrets.of(origin.store, home / KEY_FILE)
        # The copy records on which host the groups of a single server live.
        needs_homes = is_from_file and (is_shared or _has_groups(await _read(source)))
        host = _host(source, home) if needs_homes else None
        documents = await copy.move(
            origin, destination, lambda paths: homes_of_copied_groups(paths, host) if host else {}, force=force
        )
    homes = _groups_by_home(documents, source.server_name if is_from_file else "")
    return MoveResult(origin.name, destination.name, copy.count_specs(documents), len(documents), is_shared, homes)


def _has_groups(documents: copy.Documents) -> bool:
    return any(path.startswith(f"spec/{Kind.GROUP}/") for path in documents)


def _groups_by_home(documents: copy.Documents, single_server: str) -> dict[str, list[str]]:
    """The groups that live on one host, by server. Those of a SQLite store belong to `single_server`."""
    homes: dict[str, list[str]] = {}
    for path in sorted(path for path in documents if path.startswith(f"spec/{Kind.GROUP}/")):
        with suppress(SkepError):  # an unreadable document must not fail a finished copy
            key = Key.parse(path.removeprefix("spec/"))
            stored = documents.get(home_path(key))
            home = decode(Home, stored) if stored else Home(Host("", single_server), is_presumed=True)
            spec = spec_of(decode(SpecDocument, documents[path]).spec)
            stays = not home.is_presumed or (isinstance(spec, GroupSpec) and spec.instance.plugin in ON_ONE_HOST)
            if stays and home.host.name:
                homes.setdefault(home.host.name, []).append(key.name)
    return homes


def _check_target(source: StoreLocation, target: StoreLocation) -> None:
    """Raise RefusedError if the target is the source, shares its directory, or is another kind of file."""
    if source.kind == target.kind == "sqlite":
        if Path(source.name).parent.resolve() == Path(target.name).parent.resolve():
            raise RefusedError(f"{source} and {target} are in one directory: each store needs its own")
    elif source == target:
        raise RefusedError(f"cannot copy {source} to itself")
    if target.kind == "sqlite" and (path := Path(target.name)).is_file() and path.stat().st_size:
        backup.read_store(path)  # refuses other databases, before opening would add tables to them


def _host(settings: Settings, home: Path) -> Host:
    if not home.is_dir():
        raise NotFoundError(f"there is no state directory {home}: name the server's with --state-dir")
    return Host(host_id(home), settings.server_name)


# --- skep backup and skep restore


def back_up(settings: Settings, target: Path, named: Sequence[Path] = ()) -> backup.BackupResult:
    """Back up the store, the files of this server's state directory, and the `named` ones. Servers may be running."""
    configure("error", settings.log_format)
    if settings.store.kind == "sqlite":
        return backup.back_up(settings.state_dir, target, Path(settings.store.name), named)
    documents = asyncio.run(_read(settings))
    copy.require_state(str(settings.store), documents)
    return backup.back_up(settings.state_dir, target, documents, named)


def restore(settings: Settings, source: Path, *, force: bool = False) -> backup.BackupResult:
    """Restore a backup into the store, and its files into this server's state directory."""
    configure("error", settings.log_format)
    if settings.store.kind == "sqlite":
        return backup.restore(source, settings.state_dir, Path(settings.store.name), force=force)
    return asyncio.run(_restore_shared(settings, source, force))


async def _restore_shared(settings: Settings, source: Path, force: bool) -> backup.BackupResult:
    async with AsyncExitStack() as stack:
        lock_state_dir(settings, stack)
        documents, files = backup.unpack(source, settings.state_dir)
        documents |= homes_of_copied_groups(documents.keys(), _host(settings, settings.state_dir))
        target = await _open_exclusively(settings, stack, "skep restore")
        await copy.fill(target, documents, str(source), force=force)
        if settings.config.exists():  # it may name this store, and the backup's settings another one
            files = [
                (path, mode, content) for path, mode, content in files if settings.state_dir / path != settings.config
            ]
        written = backup.write_files(settings.state_dir, files, overwrite=force)
        await target.store.delete(CLOSED_PATH)
    return backup.BackupResult(settings.state_dir, copy.count_specs(documents), written)


# --- skep down


async def lease_for_teardown(settings: Settings, stack: AsyncExitStack) -> tuple[Store, Fence]:
    """Take the lease of a shared store. Raises RefusedError if it is in use, or lives on machines that would go."""
    lock_state_dir(settings, stack)
    store = open_shared(settings, stack)
    term = await stack.enter_async_context(leading(store, settings.store, "skep down"))
    if settings.store.kind == "swarm":
        for manager in store_managers(settings, stack):
            group = (await manager.info()).labels.get(GROUP_LABEL)
            if group and await store.get(spec_path(Key(Kind.GROUP, group))):
                raise RefusedError(
                    f"the store {settings.store} lives on machines of group {group}, which would be removed. Move it "
                    f"first, with `skep store copy {settings.store} {settings.state_dir}`"
                )
    return TermStore(store, term), term.check
