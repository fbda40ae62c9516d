"""Finds the risks of a stack's deploy. Every road comes here, and `planner/stacks/risks.py` has their rules."""

import asyncio
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from functools import partial

from skep.controller.admission.data_risks import DataRisks
from skep.controller.admission.database_versions import DatabaseChange
from skep.controller.stacks.failed_images import failed_image_risks
from skep.controller.stacks.preview import ServicePreview
from skep.controller.stacks.survey import StackSurvey
from skep.controller.state.stack_history import current_deploy, good_releases, stack_of
from skep.controller.state.stack_workloads import workloads_of
from skep.controller.unsaved.finds import Searching
from skep.controller.unsaved.guard import Release
from skep.controller.workloads.backend import CONTAINER_CLUSTERS
from skep.model.errors import Fault
from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.stacks.paths import path_volumes
from skep.model.stacks.risks import FolderVolumes, Risk, Road
from skep.model.views.views import PLAIN, ApplyOptions
from skep.model.volumes.volumes import kept_volumes
from skep.planner.render.service_spec import UID_LABEL
from skep.planner.render.stack_service import origin_of, replicas_of
from skep.planner.sandboxes.guards import opening_risks
from skep.planner.stacks import brokers
from skep.planner.stacks.compose_projects import empty_path_risks
from skep.planner.stacks.compose_rules import rules_risk
from skep.planner.stacks.risks import Acceptance, Judgement, judge_risks
from skep.planner.unsaved.fills import dropped_database_risks
from skep.planner.unsaved.settlements import Verdict
from skep.planner.volume_backups.database_files import live_images
from skep.planner.volumes.database_logins import LoginChange, login_note
from skep.planner.volumes.sharing import second_writer_risks
from skep.planner.volumes.swaps import folder_volumes, moves_into, possible_move_risk, swap_risk
from skep.planner.volumes.unmounts import Unmount, dropped_volumes, lost_by_renaming, lost_mounts
from skep.specs.canonical import to_json


@dataclass(frozen=True, slots=True)
class StackRisks:
    """Judges the deploy that a survey describes. It changes nothing."""

    data: DataRisks
    services: ServicePreview

    async def judge(self, survey: StackSurvey, options: ApplyOptions) -> Judgement:
        """Judge all risks of an admitted stack."""
        of_specs, verdict = await asyncio.gather(self._of_specs(survey, options), self._of_containers(survey, options))
        risks = [*of_specs, *verdict.risks]
        return judge_risks(survey.spec.name, risks, _acceptance(survey, options), verdict.settlement)

    async def repeat_faults(self, survey: StackSurvey) -> list[Fault]:
        """The data that a retry or a resume would delete. Its deploy was judged before that existed."""
        risks = (await self._of_containers(replace(survey, is_repeat=True), PLAIN)).risks
        return [Fault(f"{risk.text}. {risk.remedy}") for risk in risks if risk.deletes_data]

    async def judge_rollback(self, survey: StackSurvey, accepted: Collection[str] = ()) -> Judgement:
        """Judge the data that a rollback would delete, leave without its volume, or let out of a sandbox.

        Nothing else blocks a rollback.
        """
        verdict = await self._of_containers(survey, PLAIN)
        dropped = dropped_database_risks(survey.deployed(), survey.workloads)
        risks = [*verdict.risks, *dropped, *await self._of_ways_out(survey)]
        return judge_risks(survey.spec.name, risks, Acceptance(Road.BY_HAND, accepted), verdict.settlement)

    async def judge_specs(self, survey: StackSurvey, options: ApplyOptions) -> Judgement:
        """Judge the risks that need no look into containers. This suits a stack with errors."""
        return judge_risks(survey.spec.name, await self._of_specs(survey, options), _acceptance(survey, options))

    async def judge_restored_specs(self, survey: StackSurvey) -> tuple[Judgement, str]:
        """Like `judge_specs`, for an urgent rollback. Also returns its `login_note`."""
        risks = await self._of_specs(survey, PLAIN)
        return judge_risks(survey.spec.name, risks, _acceptance(survey, PLAIN)), login_note(risks)

    async def _of_specs(self, survey: StackSurvey, options: ApplyOptions) -> list[Risk]:
        live = live_images(survey.services.values())
        choose = partial(self._next_image, survey, options)
        databases = DatabaseChange(survey.cluster.name, survey.workloads, live, survey.unmanaged(), choose)
        outdated = options.sender.outdated_builds if options.sender else ()
        risks = [
            *await self._of_volumes(survey, options),
            *await self._of_compose_project(survey),
            *await self.data.versions.risks(databases),
            *(change.risk for change in await self._refused_logins(survey)),
            *_second_writers(survey),
            *await _renamed_brokers(survey),
            *failed_image_risks(survey.spec, survey.before, outdated, survey.site),
        ]
        if survey.rollback is None:
            risks += await self._of_ways_out(survey)
        if survey.rollback is None and survey.changes_rules():
            risks.append(rules_risk(survey.spec, options.road))
        return risks

    async def _of_ways_out(self, survey: StackSurvey) -> list[Risk]:
        return [*opening_risks(survey.spec, survey.deployed(), await self.data.pins.stored(survey.cluster.name))]

    async def _refused_logins(self, survey: StackSurvey) -> list[LoginChange]:
        """The changes of first-start variables that their databases do not accept."""
        files = (*survey.spec.contents.secrets, *survey.spec.contents.configs)
        contents = {data.deployed_as or data.name: data.content for data in files if data.content is not None}
        return await self.data.logins.refused(survey.workloads, [*survey.deployed(), *survey.unmanaged()], contents)

    async def _next_image(self, survey: StackSurvey, options: ApplyOptions, spec: WorkloadSpec) -> str:
        """The reference that the deploy would give a service, or "" if its pin stays. A rollback asks no registry."""
        if survey.rollback:
            restored = survey.restored_image(spec.name)
            return restored.image if restored else ""
        resolve = options.resolve or survey.spec.resolve_image == "always"
        if not (survey.manager or resolve):
            return ""
        images = replace(self.services.images, options=options, failed={})
        return (await images.choose(survey, spec, resolve=resolve)).reference

    async def _of_volumes(self, survey: StackSurvey, options: ApplyOptions) -> list[Risk]:
        """The risks of changed mounts, and of new volumes that may be meant to have another stack's data."""
        cluster = survey.cluster.name
        folder = _folder(survey, options)
        unmounts = _unmounts(survey, folder)
        risks = await self.data.confirmed(cluster, unmounts, _untried_volumes(survey) if unmounts else ())
        if survey.rollback:
            return [replace(risk, text=f"{risk.text}. A rollback moves no data", remedy="") for risk in risks]
        if survey.cluster.kind in CONTAINER_CLUSTERS:
            return risks
        if (swap := moves_into(await self.data.swap(cluster, folder), survey.spec.name)).added:
            lacking = {stack.name for stack in survey.other_stacks} - {*folder.stacks}
            return [*risks, swap_risk(swap, lacking)]
        unused = await self.data.unused_namesakes(cluster, folder, survey.spec.name)
        return [*risks, *unused, *await self._of_invalid_stacks(survey, folder)]

    async def _of_compose_project(self, survey: StackSurvey) -> list[Risk]:
        """The risks of a stack's first deploy, if it takes the place of a Compose project."""
        new = survey.new_workloads()
        if survey.before or not any(map(path_volumes, new)):
            return []
        return [*empty_path_risks(new, survey.containers, await self.data.volumes(survey.cluster.name))]

    async def _of_invalid_stacks(self, survey: StackSurvey, folder: FolderVolumes) -> list[Risk]:
        """The risk that this stack has if the stacks with errors have given up all of their volumes."""
        if not folder.invalid:
            return []
        worst = replace(folder, unread=tuple(name for name in folder.unread if name not in folder.invalid))
        moves = moves_into(await self.data.swap(survey.cluster.name, worst), survey.spec.name)
        return [possible_move_risk(moves)] if moves.added else []

    async def _of_containers(self, survey: StackSurvey, options: ApplyOptions) -> Verdict:
        """The risks of the data in the containers that the deploy ends, and the fills of its new volumes."""
        if survey.cluster.kind in CONTAINER_CLUSTERS:
            return Verdict()
        may_move = options.road is Road.PUSH or options.resolve or survey.spec.resolve_image == "always"
        is_repeat = survey.rollback is not None or survey.is_repeat
        candidates = {*_changed_services(survey)} - {*_grown_services(survey)}
        if may_move or is_repeat:  # the tags are looked up first only if that may save the search
            candidates = (
                {spec.name for spec in survey.workloads} if candidates else await self._replaced(survey, options)
            )
        is_rebuild = options.road is Road.RECOVERY
        release = Release(
            survey.cluster.name,
            survey.workloads,
            [name for name in sorted(candidates) if name in survey.services or survey.own_workload(name)],
            partial(self._replaced, survey, options),
            survey.pruned(),
            live=None if is_repeat or is_rebuild or survey.manager is None else survey.services,
            choices=options.fills,
            searching=Searching.NEVER if is_rebuild else _searching(options),
            is_rollback=survey.rollback is not None,
            unreachable=survey.unreachable,
        )
        return await self.data.unsaved.of_release(release)

    async def _replaced(self, survey: StackSurvey, options: ApplyOptions) -> set[str]:
        """The services that lose a container in the deploy. Without a manager, any changed one may."""
        if survey.manager is None or not survey.services:
            return {*_changed_services(survey)}
        preview = replace(self.services, images=replace(self.services.images, options=options, failed={}))
        resolve = not survey.rollback and (options.resolve or survey.spec.resolve_image == "always")
        plans = await preview.plan(survey, resolve=resolve)
        counts = {spec.name: spec.count for spec in survey.workloads if spec.mode == "replicated"}
        return {plan.name for plan in plans if plan.restarts or counts.get(plan.name, plan.replicas) < plan.replicas}


def _searching(options: ApplyOptions) -> Searching:
    """Only the commands of a folder plan their deploy ahead."""
    if options.deploy_follows:
        return Searching.EARLY
    return Searching.UNLESS_EARLY if options.road is Road.INSTALL else Searching.NOW


def _acceptance(survey: StackSurvey, options: ApplyOptions) -> Acceptance:
    road = Road.RECOVERY if survey.rollback else options.road
    acceptance = Acceptance(road, options.accepted_losses, adopts=bool(survey.unmanaged()), pulls=options.resolve)
    return replace(acceptance, prunes=bool(survey.pruned()))


def _unmounts(survey: StackSurvey, folder: FolderVolumes) -> list[Unmount]:
    """The mounts that the deploy takes from its services, and the other volumes that it leaves without any."""
    running = {spec.name: spec for spec in (*survey.deployed(), *survey.unmanaged())}
    wanted = {spec.name for spec in survey.workloads}
    declared = {f"{survey.spec.name}_{service.name}" for service in survey.earlier_contents().services}
    left = [spec for name, spec in running.items() if name in declared - wanted or not survey.own_workload(name)]
    mounted = {*folder.mounted, *(mount.source for spec in survey.workloads for mount in spec.mounts)}
    lost: list[Unmount] = []
    for new in survey.workloads:
        if old := running.get(new.name):
            lost += lost_mounts(old, new)
        else:
            lost += lost_by_renaming([spec for spec in left if spec.name not in wanted], new, mounted)
    ending = {*wanted, *survey.pruned()}
    ended = (spec for name, spec in running.items() if name in ending)
    dropped = [*dropped_volumes(ended, survey.workloads, mounted | {unmount.volume for unmount in lost})]
    others = (*survey.stored_workloads(), *running.values()) if dropped else ()
    kept = {mount.source for spec in others if spec.name not in ending for mount in spec.mounts}
    return [*lost, *(unmount for unmount in dropped if unmount.volume not in kept)]


def _untried_volumes(survey: StackSurvey) -> set[str]:
    """The volumes that the stack has got since its last good release. Users take a failed one back in their files."""
    if survey.before is None or current_deploy(survey.before).succeeded:
        return set()
    good = good_releases(survey.before)[:1]
    proven = (spec for revision in good for spec in workloads_of(stack_of(revision.spec), survey.cluster.name))
    mounted = {volume for spec in survey.deployed() for volume in kept_volumes(spec)}
    return mounted.difference(*map(kept_volumes, proven))


def _second_writers(survey: StackSurvey) -> Iterator[Risk]:
    """The risks of the databases that the deploy creates or changes."""
    before = {spec.name: spec for spec in survey.deployed()}
    changed = {*_changed_services(survey)}
    for spec in survey.workloads:
        if spec.name in changed or spec.name not in before:
            yield from second_writer_risks(spec, before.get(spec.name), survey.workloads)


async def _renamed_brokers(survey: StackSurvey) -> list[Risk]:
    before = {spec.name: spec for spec in (*survey.deployed(), *survey.unmanaged())}
    risks: list[Risk] = []
    for spec in survey.workloads:
        if spec.name not in before or not brokers.is_broker(spec):
            continue
        hostname = before[spec.name].hostname
        if survey.manager and (live := survey.services.get(spec.name)):
            hostname = brokers.hostname_of_data(live, await survey.manager.tasks({"service": [live.id]}))
        risks += brokers.rename_risks(before[spec.name], spec, hostname)
    return risks


def _folder(survey: StackSurvey, options: ApplyOptions) -> FolderVolumes:
    """The sender's folder, with the stacks of the request. Without a folder, all other stacks stay as they are."""
    folder = options.sender.folder if options.sender and not survey.spec.contents.sandbox else None
    if folder and survey.spec.name in folder.stacks:
        return folder
    beside = {spec.name: workloads_of(spec, "") for spec in survey.neighbours if isinstance(spec, StackSpec)}
    others = [*folder.stacks, *folder.unread] if folder else [stack.name for stack in survey.other_stacks]
    return folder_volumes({**beside, survey.spec.name: survey.workloads}, unread=others)


def _grown_services(survey: StackSurvey) -> Iterator[str]:
    """The services that only get more replicas, which ends no container."""
    before = {spec.name: spec for spec in survey.deployed()}
    for spec in survey.workloads:
        live = survey.services.get(spec.name)
        old = before.get(spec.name)
        own = survey.own_workload(spec.name)
        if not (live and old and own and live.labels.get(UID_LABEL) == own.uid):
            continue
        origin = origin_of(old)
        grown = replace(origin, body={**origin.body, "Mode": {"Replicated": {"Replicas": spec.count}}})
        if grown == origin_of(spec) and max(old.count, replicas_of(live.spec)) < spec.count:
            yield spec.name


def _changed_services(survey: StackSurvey) -> Iterator[str]:
    """The existing services that get another spec, or that another tool has deployed."""
    for spec in survey.workloads:
        own = survey.own_workload(spec.name)
        live = survey.services.get(spec.name)
        is_foreign = live and (own is None or live.labels.get(UID_LABEL) != own.uid)
        if is_foreign or (own and own.spec != to_json(spec)):
            yield spec.name
