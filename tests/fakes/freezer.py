"""The freezes of backups on simulated hosts."""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from skep.model.volume_backups.freezes import (
    FreezeAction,
    FreezeOrder,
    FreezeReport,
    FreezeState,
    LongFreeze,
    staged_name,
    staging_max_s,
)
from tests.fakes.host import Host
from tests.fakes.host_control import FakeLogins, System, boot_id
from tests.fakes.restic import Content, FakeRestic, writers

DONE = FreezeReport(FreezeState.DONE)
FROZEN_S = 0.5
COPIED_BYTES_PER_S = 100_000 * 1024


@dataclass
class _Backup:
    """`watch_ends_s` goes by attempt. `vouched` has the parent's content of each volume whose parent holds."""

    boot_id: str = ""
    watch_ends_s: dict[int, float] = field(default_factory=dict)
    vouched: dict[str, Content] = field(default_factory=dict)
    busy: tuple[str, ...] = ()
    watched: dict[str, Content | None] = field(default_factory=dict)
    reports: dict[tuple[int, FreezeAction], FreezeReport] = field(default_factory=dict)


def _long_freeze(watched: Mapping[str, Content | None], now: Mapping[str, Content | None]) -> LongFreeze | None:
    """A volume's growth since the watch counts as one busy file, which is named after the first new row."""
    for volume, content in now.items():
        before = watched[volume] or Content()
        size = (content or before).size_bytes - before.size_bytes
        if (seconds := size / COPIED_BYTES_PER_S) > staging_max_s(is_frequent=True):
            return LongFreeze(seconds, volume, str(content.rows[len(before.rows)]), size, len(content.rows), size)
    return None


@dataclass(frozen=True)
class _Record:
    repository: str
    boot_id: str
    content: Content


def _changed_bytes(before: Content, now: Content) -> int:
    """Each row stands for a file."""
    return max(0, now.size_bytes - before.size_bytes)


class FakeFreezer(FakeLogins):
    """Implements ports.Freezer. `System.freeze_faults` has the faults. A test that tears a staged copy writes to it."""

    def __init__(self, restic: FakeRestic, host_named, systems: Mapping[str, System]) -> None:
        super().__init__(restic.kernel, host_named, systems)
        self._restic = restic

    async def obstacle(self, endpoint: str) -> str:
        _, system = await self._log_in(endpoint)
        return "" if system.has_systemd else "it has no systemd"

    async def run(self, endpoint: str, order: FreezeOrder) -> FreezeReport:
        host, system = await self._log_in(endpoint)
        self._may_break(self._kernel.faults.refuse)
        report = self._once(host, system, order)
        self._may_break(self._kernel.faults.lose)
        return report

    def _once(self, host: Host, system: System, order: FreezeOrder) -> FreezeReport:
        if order.action is FreezeAction.CLEAN:
            for volume in system.freezes.pop(order.owner, _Backup()).watched:
                host.volumes.pop(staged_name(order.owner, volume), None)
                self._restic.watched.discard((host.name, volume))
            return DONE
        if order.action is FreezeAction.WATCH:
            system.freezes.setdefault(order.owner, _Backup())
        if (backup := system.freezes.get(order.owner)) is None:
            return FreezeReport(FreezeState.DISTURBED, "its files are gone")
        key = (order.attempt, order.action)
        if key in backup.reports:
            return backup.reports[key]
        if order.action is FreezeAction.WATCH and self._is_watching(host, system, backup, order):
            return FreezeReport(FreezeState.RUNNING)
        if order.action is not FreezeAction.WATCH and backup.boot_id != boot_id(host):
            backup.reports[key] = FreezeReport(FreezeState.DISTURBED, "the host rebooted, or its clock was set")
        else:
            backup.reports[key] = getattr(self, f"_{order.action}")(host, system, backup, order)
        return FreezeReport(FreezeState.RUNNING)

    def _is_watching(self, host: Host, system: System, backup: _Backup, order: FreezeOrder) -> bool:
        """Begin the attempt's watch if this is its first call. Returns whether it still lasts."""
        now_s = asyncio.get_running_loop().time()
        if order.attempt not in backup.watch_ends_s:
            backup.watch_ends_s[order.attempt] = now_s + system.watch_s
            self._begin_watch(host, system, backup, order)
        return now_s < backup.watch_ends_s[order.attempt]

    def _begin_watch(self, host: Host, system: System, backup: _Backup, order: FreezeOrder) -> None:
        backup.boot_id = boot_id(host)
        for volume in order.volumes:
            for owner in system.freezes:
                host.volumes.pop(staged_name(owner, volume), None)
            backup.watched[volume] = self._restic.content(host, volume)
            self._restic.watched.add((host.name, volume))

    def _watch(self, host: Host, system: System, backup: _Backup, order: FreezeOrder) -> FreezeReport:
        """End a watch. A volume is busy if its parent holds, and it has changed since the watch began."""
        parents = {volume: self._vouch(host, system, order, volume) for volume in order.volumes}
        backup.vouched = {volume: parent for volume, parent in parents.items() if parent is not None}
        now = {volume: self._restic.content(host, volume) for volume in backup.vouched}
        backup.busy = tuple(volume for volume in now if now[volume] != backup.watched[volume])
        changes = {volume: _changed_bytes(backup.vouched[volume], now[volume] or Content()) for volume in now}
        return replace(DONE, changed_bytes=changes, busy=backup.busy)

    def _vouch(self, host: Host, system: System, order: FreezeOrder, volume: str) -> Content | None:
        """The content of the parent, or None if the volume needs a full read."""
        parent = order.parents.get(volume)
        records = system.records.get(volume, {}).items()
        kept = {owner: one for owner, one in records if owner == parent or one.repository != order.repository}
        system.records[volume] = kept
        now = self._record(host, system, order, volume)
        if parent not in kept or kept[parent].boot_id != boot_id(host):
            return None
        before = kept[parent].content
        return None if before.stamp == now.stamp and before != now else before

    def _record(self, host: Host, system: System, order: FreezeOrder, volume: str) -> Content:
        content = self._restic.content(host, volume) or Content()
        system.records.setdefault(volume, {})[order.owner] = _Record(order.repository, boot_id(host), content)
        return content

    def _settle(self, host: Host, system: System, backup: _Backup, order: FreezeOrder) -> FreezeReport:
        changes = {}
        for volume in order.volumes:
            self._restic.watched.discard((host.name, volume))
            if (now := self._restic.content(host, volume)) != backup.watched[volume]:
                self._restic.put(host, volume, replace(now, stamp=next(self._restic.numbers)))
            changes[volume] = _changed_bytes(backup.watched[volume], self._record(host, system, order, volume))
        return replace(DONE, changed_bytes=changes)

    def _freeze(self, host: Host, system: System, backup: _Backup, order: FreezeOrder) -> FreezeReport:
        now = {volume: self._restic.content(host, volume) for volume in order.volumes}
        changed = {volume for volume in now if volume in backup.busy or now[volume] != backup.watched[volume]}
        staged = tuple(volume for volume in now if order.stages_all or volume in changed)
        if staged and system.freeze_faults:
            return system.freeze_faults.pop(0)
        long_freeze = _long_freeze(backup.watched, now)
        if long_freeze and long_freeze.seconds > staging_max_s(is_frequent=order.is_frequent):
            return FreezeReport(FreezeState.FAILED, "staging would take too long", long_freeze=long_freeze)
        for volume in staged:
            copy = replace(now[volume], stamp=next(self._restic.numbers))
            self._restic.put(host, staged_name(order.owner, volume), copy)
            backup.watched[volume] = copy
            self._record(host, system, order, volume)
        vouched = (volume for volume in staged if volume in backup.vouched)
        changes = {volume: _changed_bytes(backup.vouched[volume], now[volume]) for volume in vouched}
        report = replace(DONE, staged=staged, changed_bytes=changes, long_freeze=long_freeze)
        if not any(writers(host, volume) for volume in staged):
            return report
        self._note("freeze", host)
        return replace(report, frozen_s=FROZEN_S)

    def _compare(self, host: Host, system: System, backup: _Backup, order: FreezeOrder) -> FreezeReport:
        for volume in backup.reports[order.attempt, FreezeAction.FREEZE].staged:
            if self._restic.content(host, staged_name(order.owner, volume)) != backup.watched[volume]:
                why = f"idle files of volume {volume} were written while their copy was saved"
                return FreezeReport(FreezeState.DISTURBED, why)
        return DONE
