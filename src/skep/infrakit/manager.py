"""The manager: a proxy for a group plugin that stores committed groups and acts only on the leader.

The *backend* is the group plugin behind the proxy. It *watches* the groups that were committed to it. To *free* a
group makes it stop watching, and leaves the machines. A group is *settled* once the backend has it as it is stored.

On the leader, the backend plugin watches exactly the stored groups, and destroys those marked for it. On other
managers, or if the leader is unknown, it watches none. Every poll enforces this, so nothing depends on an earlier poll
or process (infrakit-compat.md 3.9).
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from weakref import WeakValueDictionary

from skep.infrakit.group_size import allocation_of, check_size, resized
from skep.infrakit.ports import GroupDocument, GroupPlugin, GroupStore, Leadership, LeaderStatus, StoredGroup
from skep.model.errors import (
    BugError,
    InvalidError,
    NotFoundError,
    RefusedError,
    RejectedError,
    SkepError,
    UnavailableError,
)
from skep.model.json import RawJson
from skep.model.machine import CommittedGroup, GroupDescription
from skep.model.phrases import NOT_WATCHED
from skep.ports import Clock
from skep.specs.go_json import written
from skep.system.logs import log


def emptied(group: CommittedGroup) -> CommittedGroup | None:
    """The group with size 0, so that a backend can destroy it without first creating machines.

    None if the group is malformed, or has logical IDs: dropping those would change its hash or identity.
    """
    try:
        return resized(group, 0)
    except RefusedError:
        return None


STATUS_TIMEOUT_S = 10.0
"""Timeout of a leader check.

An engine takes up to 20 s to report a lost quorum. Another manager may be the leader long before that.
"""
DESTROY_RETRY_MAX_S = 300.0
"""The longest back-off for a rejected destroy. The delay starts at one poll and doubles, because each call makes the
group plugin retry all machines at once."""
WHO = "infrakit-manager"
"""The author of the manager's own changes, in the group plugin's history."""


@dataclass(frozen=True, slots=True)
class _AcceptedGroup:
    """A group that the backend accepted: as committed, and as the backend reported it at the last poll."""

    committed: RawJson
    shown: RawJson | None = None

    def is_stored(self, stored: StoredGroup | None) -> bool:
        """Whether the store still has the group as it was committed."""
        return stored is not None and written(stored.group.properties) == self.committed

    def is_shown(self, shown: RawJson) -> bool:
        """Whether the backend reports the group unchanged.

        The backend reformats groups, so its report is compared with its previous report.
        """
        return self.shown in (None, shown)


class Manager:
    """A group plugin that stores each change, and then forwards it to the backend. Implements ports.GroupPlugin.

    `run` does the polling. A follower's errors begin with InfraKit's `not-a-leader`, and name the leader if it is
    known.
    `plugin` is the name of `backend` in the stored document.
    """

    def __init__(
        self,
        backend: GroupPlugin,
        plugin: str,
        leadership: Leadership,
        store: GroupStore,
        clock: Clock,
        poll_interval_s: float,
    ) -> None:
        self._backend = backend
        self._plugin = plugin
        self._leadership = leadership
        self._store = store
        self._clock = clock
        self._poll_interval_s = poll_interval_s
        self._leads: bool | None = None
        self._reconcile_task: asyncio.Task[None] | None = None
        self._reconcile_failure = ""
        self._settling: dict[str, asyncio.Task[SkepError | None]] = {}
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._settled: dict[str, _AcceptedGroup] = {}  # by group, since this manager became the leader
        self._failures: dict[str, str] = {}  # last error, by group
        self._gone: set[str] = set()  # destroyed, and their mark in the document could not be removed yet
        self._refused: dict[str, tuple[int, float]] = {}  # rejected destroys: count and last time

    async def run(self) -> None:
        """Polls leadership and reconciles until cancelled. The backend keeps its groups afterwards."""
        try:
            while True:
                await self._poll_leader()
                if self._reconcile_task is None or self._reconcile_task.done():
                    self._reconcile_task = asyncio.create_task(self._reconcile(), name="turn of the manager")
                await self._clock.sleep(self._poll_interval_s)
        finally:
            self._cancel_work()

    # --- The Group interface

    async def commit(self, group: CommittedGroup, *, pretend: bool, who: str = "") -> str:
        """Stores a group only if the backend accepts a dry run. A stored group is retried until it is committed."""
        what = f"commit group '{group.id}'"
        await self._require_lead(what)
        _refuse_if_destroying(await self._store.load(), group.id)
        if pretend:
            return await self._backend.commit(group, pretend=True, who=who)
        async with self._lock(group.id):
            return await self._store_and_commit(group, what, who)

    async def _store_and_commit(self, group: CommittedGroup, what: str, who: str) -> str:
        await self._backend.commit(group, pretend=True, who=who)
        await self._require_lead(what)  # asking the plugins may have taken minutes
        await self._store.change(lambda document: self._committed(document, group))
        try:
            return await self._commit_stored(group, who)
        except SkepError as error:
            self._record_failure(group.id, error)
            raise UnavailableError(
                f"group '{group.id}' is stored, but the commit failed and will be retried: {error}"
            ) from error

    async def size(self, group: str) -> int:
        await self._require_lead(f"read the size of group '{group}'")
        return allocation_of(await self._stored(group)).count

    async def set_size(self, group: str, size: int, who: str = "") -> None:
        """Commits the stored group with this size, so that any backend can follow."""
        what = f"scale group '{group}'"
        await self._require_lead(what)
        async with self._lock(group):
            await self._store_and_commit(resized(await self._stored(group), size), what, who)

    async def destroy_instances(self, group: str, instances: Sequence[str], who: str = "") -> None:
        """Destroys machines in the backend, and lowers the stored size by as much as the backend's has fallen.

        Otherwise the next poll would replace the machines.
        """
        what = f"destroy instances of group '{group}'"
        await self._require_lead(what)
        async with self._lock(group):
            stored = await self._stored(group)
            check_size(allocation_of(stored), 0)
            before = await self._backend.size(group)
            try:
                await self._backend.destroy_instances(group, instances, who)
            finally:
                if lost := before - await self._backend.size(group):
                    await self._require_lead(what)
                    smaller = resized(stored, max(0, allocation_of(stored).count - lost))
                    await self._store.change(lambda document: self._committed(document, smaller))

    async def _stored(self, group: str) -> CommittedGroup:
        """The stored group. Raises NotFoundError if there is none, and RefusedError if it is being destroyed."""
        document = await self._store.load()
        _refuse_if_destroying(document, group)
        if group not in document.groups:
            raise NotFoundError(NOT_WATCHED(group=group))
        return document.groups[group].group

    async def free(self, group: str, who: str = "") -> None:
        """Forgets the group, even if it is being destroyed or the backend never accepted it."""
        await self._require_lead(f"free group '{group}'")
        self._stop_settling(group)
        async with self._lock(group):
            document = await self._store.load()
            known = group in document.groups or group in document.destroying
            if known:
                await self._store.change(lambda document: document.without(group))
            self._forget(group)
            await self._release(group, who, known=known)

    async def describe(self, group: str) -> GroupDescription:
        await self._require_lead(f"describe group '{group}'")
        try:
            return await self._backend.describe(group)
        except SkepError as error:
            if _is_unwatched(error) and group in self._failures:
                raise NotFoundError(f"{error}: {self._failures[group]}") from error
            raise

    async def destroy(self, group: str, who: str = "") -> None:
        """Marks the group in the store as being destroyed, and waits until it is gone.

        The destroy continues even if the leader changes or the caller disconnects.
        """
        await self._require_lead(f"destroy group '{group}'")
        if group not in (await self._store.load()).destroying:
            async with self._lock(group):
                document = await self._store.change(lambda document: document.doomed(group))
            if group not in document.destroying:
                raise NotFoundError(NOT_WATCHED(group=group))
        task = self._settle_soon(group, who)
        await asyncio.wait({task})
        if task.cancelled():
            raise UnavailableError(f"stopped destroying group '{group}': it was freed, or a new leader took over")
        if error := task.result():
            raise error

    async def inspect(self) -> Sequence[CommittedGroup]:
        """The backend's groups, plus stored groups that it does not have yet."""
        await self._require_lead("list the groups")
        watched = await self._backend.inspect()
        known = {group.id for group in watched}
        stored = (await self._store.load()).groups
        return [*watched, *(stored[id].group for id in stored if id not in known)]

    # --- Leadership

    async def _require_lead(self, what: str) -> None:
        """Raises unless this manager leads right now. `what` names the operation in the error."""
        try:
            status = await self._check_leader()
        except SkepError as error:
            raise UnavailableError(f"not-a-leader: can't {what} while the leader is unknown: {error}") from error
        if not status.leads:
            leader = f"use the leader, {status.leader}" if status.leader else "there is no leader: try again later"
            raise RefusedError(f"not-a-leader: can't {what} here; {leader}")

    async def _poll_leader(self) -> None:
        try:
            await self._check_leader()
        except SkepError:
            return  # logged when leadership is lost, and reported to each caller
        except Exception:
            log.exception("leader check failed with an unexpected error")

    async def _check_leader(self) -> LeaderStatus:
        """Reads and applies the leader status. If it is unknown, gives up leadership and raises."""
        try:
            async with asyncio.timeout(STATUS_TIMEOUT_S):
                status = await self._leadership.status()
        except TimeoutError as error:
            why = f"no response within {STATUS_TIMEOUT_S:.0f} s"
            self._set_leading(False, why)
            raise UnavailableError(why) from error
        except Exception as error:
            self._set_leading(False, str(error))
            raise
        self._set_leading(status.leads, status.leader)
        return status

    def _set_leading(self, leads: bool, reason: str) -> None:
        """Records whether this manager leads. A change cancels all work, and discards what it knew about the groups."""
        if leads == self._leads:
            return
        self._leads = leads
        log.info("this manager leads" if leads else "this manager does not lead", leader=reason)
        self._cancel_work()
        self._settled.clear()
        self._failures.clear()
        self._gone.clear()  # another leader may have finished, and created a new group with that name
        self._refused.clear()

    def _cancel_work(self) -> None:
        for task in [self._reconcile_task, *self._settling.values()]:
            if task is not None:
                task.cancel()
        self._reconcile_task = None

    # --- Polling

    async def _reconcile(self) -> None:
        """Compares the backend with the store once, as the leader or as a follower.

        Failures are logged when they change: the next poll tries again.
        """
        failure = ""
        try:
            if self._leads:
                await self._lead()
            else:
                await self._follow()
        except SkepError as error:
            failure = str(error)
            if failure != self._reconcile_failure:
                log.warning("reconcile failed", error=failure)
        except Exception:
            log.exception("reconcile failed with an unexpected error")
        self._reconcile_failure = failure

    async def _lead(self) -> None:
        """Starts a task for each group that the backend must commit, free or destroy to match the store.

        They differ if the backend restarted, another manager led between two polls, or a dead process's call arrived
        late.
        """
        document = await self._store.load()
        watched = {group.id: group.properties for group in await self._backend.inspect()}
        self._settled = {
            id: replace(accepted, shown=watched[id])
            for id, accepted in self._settled.items()
            if id in watched and accepted.is_shown(watched[id]) and accepted.is_stored(document.groups.get(id))
        }
        missing = document.groups.keys() - self._settled.keys()
        extra = watched.keys() - document.groups.keys()
        due = {group for group in document.destroying if self._is_destroy_due(group)}
        for group in ((missing | extra) - document.destroying.keys()) | due:
            self._settle_soon(group, WHO)

    def _is_destroy_due(self, group: str) -> bool:
        """Whether the back-off after the group's last rejected destroy has passed."""
        count, refused_s = self._refused.get(group, (0, 0.0))
        delay_s = min(DESTROY_RETRY_MAX_S, self._poll_interval_s * (2.0 ** min(count, 32) - 1) / 2)
        return self._clock.monotonic_s() - refused_s >= delay_s

    async def _follow(self) -> None:
        """Frees all groups concurrently, so that one hanging call does not delay the others."""
        watched = await self._backend.inspect()
        ended = await asyncio.gather(
            *(self._release(group.id, WHO, known=True) for group in watched), return_exceptions=True
        )
        for error in ended:
            if error is not None:
                raise error

    async def _release(self, group: str, who: str, *, known: bool) -> None:
        """Frees a group in the backend. "Not watched" is an error only if the group is not `known`."""
        try:
            await self._backend.free(group, who)
        except SkepError as error:
            if not known or not _is_unwatched(error):
                raise
        else:
            log.info("freed a group", group=group)

    # --- Reconciling one group

    @asynccontextmanager
    async def _lock(self, group: str) -> AsyncIterator[None]:
        """Serialises the operations on one group. Groups do not wait for each other (G7)."""
        lock = self._locks.setdefault(group, asyncio.Lock())
        async with lock:
            yield

    def _settle_soon(self, group: str, who: str) -> "asyncio.Task[SkepError | None]":
        """Starts or reuses the group's reconcile task. The task reads the store once it has the lock."""
        task = self._settling.get(group)
        if task is None or task.done():
            task = asyncio.create_task(self._settle(group, who), name=f"settle {group}")
            self._settling[group] = task
            task.add_done_callback(lambda task: self._forget_task(group, task))
        return task

    def _forget_task(self, group: str, task: "asyncio.Task[SkepError | None]") -> None:
        if self._settling.get(group) is task:
            del self._settling[group]

    def _stop_settling(self, group: str) -> None:
        if task := self._settling.get(group):
            task.cancel()

    async def _settle(self, group: str, who: str) -> SkepError | None:
        """Reconciles one group and returns the error, if any. A later poll retries."""
        try:
            async with self._lock(group):
                await self._settle_stored(await self._store.load(), group, who)
        except SkepError as error:
            self._record_failure(group, error)
            return error
        except Exception as error:
            log.exception("group reconcile failed with an unexpected error", group=group)
            return BugError(f"internal error ({type(error).__name__}); the log has the details")
        self._failures.pop(group, None)
        return None

    async def _settle_stored(self, document: GroupDocument, group: str, who: str) -> None:
        if group in document.destroying:
            await self._destroy_stored(document.destroying[group].group, who)
        elif group not in document.groups:
            await self._release(group, who, known=True)
        elif not self._is_settled(document.groups[group]):  # a concurrent commit may have done it
            details = await self._commit_stored(document.groups[group].group, who)
            log.info("committed a stored group", group=group, details=details)

    def _is_settled(self, stored: StoredGroup) -> bool:
        accepted = self._settled.get(stored.group.id)
        return accepted is not None and accepted.is_stored(stored)

    async def _commit_stored(self, group: CommittedGroup, who: str) -> str:
        details = await self._backend.commit(group, pretend=False, who=who)
        self._settled[group.id] = _AcceptedGroup(written(group.properties))
        self._failures.pop(group.id, None)
        return details

    async def _destroy_stored(self, group: CommittedGroup, who: str) -> None:
        """Destroys a group, and removes it from the store last, so that the next leader continues after a crash."""
        if group.id not in self._gone:
            await self._try_to_destroy(group, who)
            self._gone.add(group.id)
        await self._store.change(lambda document: document.without(group.id))
        self._forget(group.id)
        log.info("destroyed a group", group=group.id)

    async def _try_to_destroy(self, group: CommittedGroup, who: str) -> None:
        """Destroys a group, and counts a rejection for the back-off."""
        try:
            await self._destroy(group, who)
        except RejectedError:
            count, _ = self._refused.get(group.id, (0, 0.0))
            self._refused[group.id] = count + 1, self._clock.monotonic_s()
            raise

    async def _destroy(self, group: CommittedGroup, who: str) -> None:
        """Has the backend destroy a group.

        A backend destroys only watched groups, so after a restart the group is committed first (3.7).
        """
        try:
            await self._backend.destroy(group.id, who)
        except SkepError as error:
            if not _is_unwatched(error):
                raise
            await self._watch_again(group, who)
            await self._backend.destroy(group.id, who)

    async def _watch_again(self, group: CommittedGroup, who: str) -> None:
        """Commits size 0 if possible, so that destroyed machines are not briefly recreated."""
        if (empty := emptied(group)) is not None:
            with suppress(RejectedError, InvalidError):  # InfraKit's plugin rejects size 0
                await self._backend.commit(empty, pretend=False, who=who)
                return
        await self._backend.commit(group, pretend=False, who=who)

    def _forget(self, group: str) -> None:
        self._gone.discard(group)
        self._refused.pop(group, None)
        self._settled.pop(group, None)
        self._failures.pop(group, None)

    def _committed(self, document: GroupDocument, group: CommittedGroup) -> GroupDocument:
        _refuse_if_destroying(document, group.id)
        return document.committed(group, self._plugin)

    def _record_failure(self, group: str, error: SkepError) -> None:
        """Records a failure, and logs it if the reason changed."""
        if self._failures.get(group) != str(error):
            log.warning("group reconcile failed", group=group, error=str(error))
        self._failures[group] = str(error)


def _refuse_if_destroying(document: GroupDocument, group: str) -> None:
    if group in document.destroying:
        raise RefusedError(
            f"group '{group}' is being destroyed: commit it when it is gone, or free it first to keep its instances"
        )


def _is_unwatched(error: SkepError) -> bool:
    """Whether a local or remote group plugin reported an unknown group (3.8)."""
    return bool(NOT_WATCHED.find(str(error)))
