"""Judges the commands that end containers, and stores what follows once such a command goes ahead."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.controller.unsaved.finds import Finds, Searching
from skep.controller.unsaved.sources import FillSources
from skep.model.docker.engine import Service
from skep.model.errors import SkepError, StaleTermError
from skep.model.spec import WorkloadSpec
from skep.model.stacks.risks import Risk, RiskKind
from skep.model.unsaved import NO_FILL, Fill, FillState, Find, FindState, Settlement, UnsavedRecord
from skep.planner.explain.object_problems import listing
from skep.planner.unsaved import fills
from skep.planner.unsaved.reports import MountReport, ending_risks, is_taken, release_risks, removal_risks
from skep.planner.unsaved.settlements import Verdict, settled
from skep.ports import Clock

SURVEY_S = 40.0
"""The time limit for a request's look at the sources of a fill. A client waits for two minutes."""


@dataclass(frozen=True, slots=True)
class Release:
    """A change of workloads on one cluster.

    specs: the workloads after it, and `removed` the names of those that it deletes.
    candidates: the services that may lose a container. `replaced` finds those that do, which may take a while.
    live: the Swarm's services by name. A change without them begins no fill.
    choices: the user's `--fill`, by volume.
    searching: a release with a new volume searches at once in any case.
    unreachable: why the Swarm is known to be down, if it is.
    """

    cluster: str
    specs: Sequence[WorkloadSpec]
    candidates: Collection[str]
    replaced: Callable[[], Awaitable[Collection[str]]]
    removed: Collection[str] = ()
    live: Mapping[str, Service] | None = None
    choices: Mapping[str, str] = field(default_factory=dict)
    searching: Searching = Searching.NOW
    is_rollback: bool = False
    unreachable: str = ""


@dataclass(slots=True)
class _FillPlans:
    """The fills of a request. `obstacles` say by service why a new volume of it is not filled."""

    fills: list[Fill] = field(default_factory=list)
    risks: list[Risk] = field(default_factory=list)
    obstacles: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class UnsavedGuard:
    """Finds the risks to data outside volumes. Only `commit` changes anything that a later command depends on."""

    finds: Finds
    sources: FillSources
    clock: Clock

    async def of_ending(self, cluster: str, services: Collection[str], action: str) -> Verdict:
        """Judge a command that ends all containers of these services. `action` names it, such as `stopping`."""
        if not (cluster and services):
            return Verdict()
        report = await self.finds.for_request(cluster, services)
        copies = fills.interruption_risks((await self.finds.records.of(cluster)).fills, services, action)
        return Verdict.of([*ending_risks(report, action), *copies], report, Settlement(cluster))

    async def of_removal(self, cluster: str, services: Collection[str]) -> Verdict:
        report = await self.finds.for_request(cluster, services)
        risks = _removal_risks(report, await self.finds.records.of(cluster), services)
        return Verdict.of(risks, report, Settlement(cluster, removed=frozenset(services)))

    async def of_release(self, release: Release) -> Verdict:
        cluster = release.cluster
        specs = {spec.name: spec for spec in release.specs}
        has_new_volume = bool(fills.new_fills(release.specs, release.live or {}, ()))
        names = {*release.candidates, *release.removed}
        if release.unreachable:
            report = (await self.finds.unlisted(cluster, release.unreachable, is_excused=True)).of(names)
        else:
            searching = Searching.NOW if has_new_volume else release.searching
            report = await self.finds.for_request(cluster, names, searching=searching)
        record = await self.finds.records.of(cluster)
        finds = [*record.finds, *(find for find in report.finds if find not in record.finds)]
        plans = await self._plan_fills(release, record, finds)
        at_risk = report.of(specs)
        at_risk = at_risk.of(await release.replaced()) if at_risk.services else at_risk
        dropped = [*fills.dropped_fill_risks(record.fills, release.specs, is_rollback=release.is_rollback)]
        risks = [
            *plans.risks,
            *dropped,
            *release_risks(at_risk, specs, [fill for fill in plans.fills if not fill.is_cancelled], plans.obstacles),
            *_removal_risks(report, record, release.removed),
        ]
        settlement = Settlement(cluster, tuple(release.specs), tuple(plans.fills), frozenset(release.removed))
        return Verdict.of(risks, report, settlement)

    async def commit(self, settlement: Settlement | None) -> None:
        """Store the fills and the consent of a command that nothing blocks, before it stores its own change."""
        if settlement:
            await self.finds.records.change(settlement.cluster, lambda record: settled(record, settlement))

    # --- Fills

    async def _plan_fills(self, release: Release, record: UnsavedRecord, finds: Sequence[Find]) -> _FillPlans:
        """The fills that the release goes on with, and those that it begins."""
        plans = _FillPlans()
        stored = [fill for fill in record.fills if any(fills.is_mounted(fill, spec) for spec in release.specs)]
        if release.live is None:
            plans.fills += (fill for fill in stored if fill.state is not FillState.MOUNTED)
            return plans
        begun = {fill.volume: fill for fill in stored if fill.is_open}
        new = [fill for fill in fills.new_fills(release.specs, release.live, finds) if fill.volume not in begun]
        earlier = {fill.volume: fill.chosen for fill in stored if fill.state is FillState.DUE}
        for fill in (*begun.values(), *new):
            choice = release.choices.get(fill.volume, "")
            if fill.has_files:
                plans.fills.append(fill)
            elif choice == NO_FILL:
                plans.fills += [replace(fill, is_cancelled=True)] if fill.is_open else []
            else:
                chosen = replace(fill, chosen=choice, source_ids=()) if choice else fill
                await self._plan_fill(
                    release.cluster, replace(chosen, chosen=chosen.chosen or earlier.get(fill.volume, "")), finds, plans
                )
        return plans

    async def _plan_fill(self, cluster: str, fill: Fill, finds: Sequence[Find], plans: _FillPlans) -> None:
        """Add one fill to the plans, unless it has no source or cannot work. One that has begun stays in any case."""
        needed = {find.container for find in finds if find.state is not FindState.LOST and _is_copied(find, fill)}
        try:
            async with asyncio.timeout(SURVEY_S):
                obstacle = await self._survey(cluster, fill, finds, needed, plans)
        except StaleTermError:
            raise
        except (SkepError, TimeoutError) as error:
            why = str(error) or "the nodes have not responded in time"
            text = f"skep cannot fill volume {fill.volume} with the files of {listing(sorted(fill.services))}: {why}"
            remedy = f"For an empty volume, pass `--fill {fill.volume}={NO_FILL}`"
            plans.risks.append(Risk(RiskKind.FILL_UNDECIDED, text, remedy=remedy))
            plans.fills.append(fill)
            return
        if obstacle and fill.is_open:
            plans.fills.append(fill)
        elif obstacle:
            plans.obstacles |= dict.fromkeys(fill.services, obstacle)

    async def _survey(
        self, cluster: str, fill: Fill, finds: Sequence[Find], needed: Collection[str], plans: _FillPlans
    ) -> str:
        """Add a fill that can go on to the plans. Otherwise return the sentences that say why not."""
        volume = fill.volume
        survey = await self.sources.survey(cluster, fill, finds)
        if not (survey.sources or survey.unread or fill.chosen or fill.is_open):
            return ""
        if not fill.is_open and (node := await self.sources.used_on(cluster, volume)):
            text = f"skep does not fill volume {volume}, because that has files on node {node.name}"
            plans.risks += [Risk(RiskKind.FILL_INCOMPLETE, text)] if survey.sources and not needed else []
            return f"{text}. If they are no copy of this data, mount a new volume, or run `skep volume rm {volume}`"
        for why in dict.fromkeys(survey.unread.values()):
            ids = listing([id[:12] for id, other in survey.unread.items() if other == why])
            plans.risks.append(
                Risk(RiskKind.FILL_INCOMPLETE, f"volume {volume} gets no files of container {ids}: {why}")
            )
        if missing := [why for id, why in survey.unread.items() if id in needed and not fill.chosen]:
            ways = [f". To go on without those files, pass `--fill {volume}={one.id}`" for one in survey.sources[:1]]
            return "".join((f"skep cannot fill volume {volume}: {missing[0]}", *ways))
        if fault := fills.choice_fault(fill, survey.sources, self.clock.wall_s()):
            plans.risks.append(Risk(RiskKind.FILL_UNDECIDED, fault))
        elif survey.sources:
            await self.sources.require_history(cluster)
            plans.risks.append(fills.fill_note(fill, survey.sources))
        elif not fill.is_open:
            return ""
        plans.fills.append(replace(fill, unread_ids=tuple(survey.unread)))
        return ""


def _removal_risks(report: MountReport, record: UnsavedRecord, services: Collection[str]) -> list[Risk]:
    stored = [find for find in record.finds if find.service in services]
    return [*removal_risks(report.of(services), stored), *fills.interruption_risks(record.fills, services, "removing")]


def _is_copied(find: Find, fill: Fill) -> bool:
    return any(is_taken(find, folder, [fill]) for folder in find.folders)
