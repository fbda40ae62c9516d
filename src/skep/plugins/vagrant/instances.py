"""Instance plugin `vagrant`: Vagrant machines in InfraKit's folder layout (infrakit-compat.md 5.1).

A machine is recorded on disk before Vagrant creates it, and until Vagrant has destroyed it. A machine left half created
by a crash is destroyed, because its script's progress is unknown. A repeated request then creates it again. A failed
destroy is retried until it succeeds.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from itertools import chain, repeat
from pathlib import Path
from weakref import WeakValueDictionary

from skep.model.errors import RejectedError, SkepError, UnavailableError
from skep.model.json import RawJson
from skep.model.machine import ADDRESS_TAG, LOGIN_TAG, InstanceDescription, InstanceSpec
from skep.model.state import Life
from skep.plugins.registry import REQUEST_TAG
from skep.plugins.vagrant.layout import (
    BOOT,
    IP,
    LOG,
    TAGS,
    VAGRANTFILE,
    Folder,
    Folders,
    Machine,
    Stage,
    Template,
    encoded_tags,
    is_machine_name,
    machine_name,
    read_machine,
    vagrantfile,
)
from skep.plugins.vagrant.process import Vagrant, last_text, without_secrets
from skep.ports import Clock
from skep.system.logs import log

PAUSES_S = (5.0, 15.0, 60.0, 300.0)
"""Back-off between attempts to destroy a machine. The last delay repeats."""

LOG_BYTES = 1024 * 1024
"""How much of a failed machine's log to keep. The cause is at the end."""


class VagrantInstances:
    """Creates and destroys Vagrant machines, and lists them from their folders. Implements ports.InstancePlugin.

    It never queries a machine's status, which takes Vagrant seconds each time. `folder` is created with the first
    machine. InfraKit's machines in it are managed too.
    """

    def __init__(
        self, folder: Path, clock: Clock, template: Template | None = None, vagrant: Vagrant | None = None
    ) -> None:
        self._folders = Folders(folder.absolute())
        self._clock = clock
        self._template = template
        self._vagrant = vagrant or Vagrant()
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """Locks by machine name, kept while held or awaited."""
        self._booting: set[str] = set()
        self._failures: dict[str, str] = {}
        """The last destroy error of each machine."""
        self._removals: dict[str, asyncio.Task[None]] = {}

    async def stays_on_host(self) -> bool:
        return True

    async def validate(self, properties: RawJson) -> None:
        """Check the properties. The template is not checked, because the tags it uses are known only at creation."""
        read_machine(properties)

    async def provision(self, spec: InstanceSpec) -> str:
        machine = read_machine(spec.properties)
        files = self._files(spec, machine)
        name = machine_name(spec.tags.get(REQUEST_TAG, ""))
        async with self._locked(name):
            with self._disk_errors(f"create machine {name}"):
                await self._create(name, machine, files, spec)
        return name

    def _files(self, spec: InstanceSpec, machine: Machine) -> Mapping[str, str]:
        text = vagrantfile(machine, spec.logical_id, spec.tags, self._template)
        address = {IP: spec.logical_id} if spec.logical_id is not None else {}
        return {BOOT: spec.init, VAGRANTFILE: text, TAGS: encoded_tags(spec.tags)} | address

    async def _create(self, name: str, machine: Machine, files: Mapping[str, str], spec: InstanceSpec) -> None:
        """Create the machine unless it is complete. A half-created machine is destroyed first."""
        found = self._known(name)
        if found is not None and found.stage is Stage.DONE:
            return
        if found is not None:
            await self._destroy(name)
        self._folders.begin(name, files)
        path = self._folders.path(name)
        log.info("creating machine", machine=name, log=str(path / LOG))
        try:
            with self._folders.claimed(name):
                self._booting.add(name)
                await self._vagrant.up(path, machine.provider, files[BOOT])
                if LOGIN_TAG in spec.tags and spec.logical_id is None:
                    await self._note_address(name, spec)
        except SkepError as error:
            self._log_failure(name, error, files[BOOT])
            raise await self._clean_up(name, error) from error
        finally:
            self._booting.discard(name)
        self._folders.finish(name)
        log.info("machine created", machine=name)

    async def _note_address(self, name: str, spec: InstanceSpec) -> None:
        """Tag a machine with its address from DHCP. Its Swarm may see only the address of the host's NAT."""
        try:
            if address := await self._vagrant.address(self._folders.path(name)):
                self._folders.retag(name, {**spec.tags, ADDRESS_TAG: address})
        except SkepError as error:
            log.warning("could not ask a machine for its address", machine=name, error=str(error))

    def _known(self, name: str) -> Folder | None:
        """Find a machine. Raise RejectedError if it exists without readable tags."""
        try:
            return self._folders.find(name)
        except ValueError as error:
            raise RejectedError(
                f"machine {name} in {self._folders.folder} already exists, but {error}; destroy it first"
            ) from error

    def _log_failure(self, name: str, error: SkepError, script: str) -> None:
        """Log the failure, and save a redacted copy of Vagrant's log before the folder is removed."""
        first, *words = str(error).splitlines()
        try:
            text = without_secrets(last_text(self._folders.path(name) / LOG, LOG_BYTES), script, LOG_BYTES)
            kept = str(self._folders.keep_log(name, f"{text}\n"))
        except OSError as refusal:
            kept = f"not kept: {refusal.strerror}"
        log.warning(
            "could not create machine",
            machine=name,
            error=first.rstrip(":"),
            said="".join(words[-1:]).strip(),
            log=kept,
        )

    async def _clean_up(self, name: str, error: SkepError) -> SkepError:
        """Destroy a half-created machine. Return `error`, extended by any failure to do so."""
        try:
            await self._destroy(name)
        except SkepError as second:
            return type(error)(f"{error}\ncould not destroy the partly created machine {name}: {second}")
        return error

    async def destroy(self, instance: str) -> None:
        """Destroy a machine, even without readable tags. Invalid names are ignored, to protect other folders."""
        if not is_machine_name(instance):
            return
        async with self._locked(instance):
            with self._disk_errors(f"destroy machine {instance}"):
                if self._folders.stage(instance) is not None:
                    await self._destroy(instance)

    async def _destroy(self, name: str) -> None:
        """Destroy an existing machine. If Vagrant fails, keep the record and retry later."""
        with self._folders.claimed(name):
            self._folders.mark_leaving(name)
            self._folders.restore_vagrantfile(name, self._vagrant.notes(self._folders.path(name)))
            try:
                await self._vagrant.destroy(self._folders.path(name), self._folders.script(name))
            except SkepError as error:
                if self._vagrant.holds(self._folders.path(name)):
                    self._failures[name] = str(error)
                    self._remove_later(name, PAUSES_S)
                    raise
            self._folders.remove(name)
        self._failures.pop(name, None)
        log.info("machine destroyed", machine=name)

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        """List machines by name. Skip invalid folders, and booting machines, which InfraKit would take as ready."""
        with self._disk_errors("list the machines"):
            names = [name for name in self._folders.names(self._clock.wall_s()) if name not in self._booting]
            found = [folder for name in names if (folder := self._found(name))]
            for name in names:
                self._remove_if_abandoned(name)
        return [self._description(folder) for folder in found if tags.items() <= folder.tags.items()]

    def _found(self, name: str) -> Folder | None:
        try:
            return self._folders.find(name)
        except ValueError as error:
            log.warning("ignoring an invalid machine directory", folder=str(self._folders.path(name)), error=str(error))
        return None

    def _description(self, folder: Folder) -> InstanceDescription:
        life = Life.PENDING if folder.stage is Stage.BEGUN else Life.RUNNING
        detail = self._failures.get(folder.name, "being removed" if folder.stage is Stage.LEAVING else "")
        return InstanceDescription(folder.name, folder.logical_id, folder.tags, life, folder.created_s, detail)

    def _remove_if_abandoned(self, name: str) -> None:
        """Schedule the removal of a machine whose create or destroy was interrupted."""
        if name not in self._locks and self._folders.stage(name) not in {None, Stage.DONE}:
            self._remove_later(name, (0.0, *PAUSES_S))

    def _remove_later(self, name: str, pauses_s: Sequence[float]) -> None:
        if name not in self._removals:
            task = asyncio.create_task(self._retry_removal(name, pauses_s), name=f"remove {name}")
            self._removals[name] = task
            task.add_done_callback(lambda _: self._removals.pop(name, None))

    async def _retry_removal(self, name: str, pauses_s: Sequence[float]) -> None:
        for pause_s in chain(pauses_s, repeat(pauses_s[-1])):
            await self._clock.sleep(pause_s)
            async with self._locked(name):
                if self._folders.stage(name) in {None, Stage.DONE}:
                    return
                try:
                    with self._disk_errors(f"destroy machine {name}"):
                        await self._destroy(name)
                except SkepError as error:
                    log.warning("could not destroy machine", machine=name, error=str(error))

    @asynccontextmanager
    async def _locked(self, name: str) -> AsyncIterator[None]:
        """Serialise the operations on one machine."""
        lock = self._locks.get(name) or self._locks.setdefault(name, asyncio.Lock())
        async with lock:
            yield

    @contextmanager
    def _disk_errors(self, act: str) -> Iterator[None]:
        """Turn a disk error into an UnavailableError that names `act`."""
        try:
            yield
        except OSError as error:
            raise UnavailableError(f"could not {act} in {self._folders.folder}: {error.strerror}") from error

    async def close(self) -> None:
        """Cancel pending removals. The next process resumes them."""
        tasks = list(self._removals.values())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await self._vagrant.close()
