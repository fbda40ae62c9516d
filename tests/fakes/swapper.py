"""The swaps of restores on simulated hosts."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from skep.model.volume_backups.swaps import INCOMING_PREFIX, SwapAction, SwappedVolume, SwapReport, SwapState
from tests.fakes.host import Host
from tests.fakes.host_control import FakeLogins, System
from tests.fakes.restic import Content, FakeRestic, writers

DONE = SwapReport(SwapState.DONE)
NO_FOLDER = Content(torn=True)
"""Stands for a volume between its two renames."""


@dataclass
class _Aside:
    new: Content | None = None
    is_ready: bool = False
    has_old_data: bool = False
    is_closed: bool = False


class FakeSwapper(FakeLogins):
    """Implements ports.Swapper. `System.swap_obstacle` fails the checks, and `System.after_rename` can break it off."""

    def __init__(self, restic: FakeRestic, host_named, systems: Mapping[str, System]) -> None:
        super().__init__(restic.kernel, host_named, systems)
        self._restic = restic

    async def run(self, endpoint: str, action: SwapAction, volumes: Sequence[SwappedVolume]) -> SwapReport:
        host, system = await self._log_in(endpoint)
        self._may_break(self._kernel.faults.refuse)
        for name in set(system.asides).difference(host.volumes):  # a user has removed it
            del system.asides[name]
        report = getattr(self, f"_{action.name.lower()}")(host, system, volumes)
        self._may_break(self._kernel.faults.lose)
        return report

    def _check(self, host: Host, system: System, volumes) -> SwapReport:
        return SwapReport(SwapState.FAILED, system.swap_obstacle) if system.swap_obstacle else DONE

    def _prepare(self, host: Host, system: System, volumes) -> SwapReport:
        if gone := [one.name for one in volumes if one.source not in host.volumes]:
            return SwapReport(SwapState.FAILED, f"the restored copy of volume {gone[0]} is gone")
        for one in volumes:
            if one.aside not in system.asides and not system.swap_obstacle:
                system.asides[one.aside] = _Aside()
                self._restic.put(host, one.aside, Content())
        return self._check(host, system, volumes)

    def _move(self, host: Host, system: System, volume: str, content: Content) -> None:
        self._restic.put(host, volume, content)
        system.after_rename()

    def _in_use(self, host: Host, volumes) -> SwapReport | None:
        users = [name for one in volumes for volume in (one.name, one.source) for name in writers(host, volume)]
        return SwapReport(SwapState.FAILED, f"the volumes are in use by {users[0]}") if users else None

    def _swap(self, host: Host, system: System, volumes) -> SwapReport:
        if refusal := self._in_use(host, volumes):
            return refusal
        for one in volumes:
            aside = system.asides.get(one.aside)
            if aside is None or aside.is_closed:
                return SwapReport(SwapState.FAILED, f"the swap of volume {one.name} was called off")
            if not aside.is_ready:
                aside.new, aside.is_ready = self._restic.content(host, one.source), True
                self._move(host, system, one.source, Content())
        for one in volumes:
            aside = system.asides[one.aside]
            if not aside.has_old_data:
                aside.has_old_data = True
                self._restic.put(host, one.aside, self._restic.content(host, one.name))
                self._move(host, system, one.name, NO_FOLDER)
            if aside.new is not None:
                new, aside.new = aside.new, None
                self._move(host, system, one.name, new)
        return DONE

    def _swap_back(self, host: Host, system: System, volumes) -> SwapReport:
        asides = {one: system.asides[one.aside] for one in volumes}
        for aside in asides.values():
            aside.is_closed = True
        swapped = [one for one, aside in asides.items() if aside.has_old_data]
        if swapped and (refusal := self._in_use(host, volumes)):
            return refusal
        for one in swapped:
            if asides[one].new is None:
                asides[one].new = self._restic.content(host, one.name)
                self._move(host, system, one.name, NO_FOLDER)
            asides[one].has_old_data = False
            self._move(host, system, one.name, self._restic.content(host, one.aside))
        return DONE

    def _clean(self, host: Host, system: System, volumes) -> SwapReport:
        kept = []
        for one in volumes:
            if one.source.startswith(INCOMING_PREFIX):
                host.volumes.pop(one.source, None)
            aside = system.asides.get(one.aside, _Aside())
            aside.is_closed = True
            if aside.has_old_data and aside.new is not None:
                aside.has_old_data = False
                self._restic.put(host, one.name, self._restic.content(host, one.aside))
            if aside.has_old_data and not one.may_discard:
                kept.append(one.name)
            else:
                host.volumes.pop(one.aside, None)
        return SwapReport(SwapState.DONE, kept=tuple(kept))
