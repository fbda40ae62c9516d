"""Gives a stack the backups that its files do not mention.

With exactly one repository, a stack with data gets an *implied policy*, which equals `backup: NAME`. A written policy
gets the usual `schedule` and `drill` if it lacks them. Admission stores the result. The request stays as it is, so an
unchanged file keeps its mark, and an upgrade deploys nothing.

Nobody has agreed to what is implied, so it must do no harm:

- It is never a reason to refuse a deploy. A stack that cannot have such a policy gets none.
- An implied schedule stops no service.
- An implied policy has no `keep` if the stack has backups already. `covered_by` in
  `planner/volume_backups/retention.py` keeps an implied schedule from pushing other backups out of a written `keep`.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeVar

from skep.model import suggest
from skep.model.app_jobs import SCRATCH_PREFIX
from skep.model.backup_policy import AUTO, USUAL_KEEP, BackupPolicy, StackPolicy, usual_drill, usual_schedule
from skep.model.restic.restic import Repository
from skep.model.spec import Kind, StackSpec, WorkloadSpec
from skep.model.stack import StackContents, StackService
from skep.model.suggest import SiteKind
from skep.model.views.overview import Attention, ProblemView
from skep.model.volumes.volumes import Pin
from skep.planner.explain.object_problems import listing
from skep.planner.stack_backups.serving import serves
from skep.planner.volume_backups.members import members_of

_Policy = TypeVar("_Policy", bound=BackupPolicy)


@dataclass(frozen=True, slots=True)
class Surroundings:
    """The cluster of a stack. `stacks` and `workloads` include the stack's own.

    addresses: the addresses and host names of its nodes, as far as they are known.
    has_sets: it is a Swarm that can back up whole stacks.
    """

    repositories: Mapping[str, Repository]
    stacks: Sequence[StackSpec]
    workloads: Sequence[WorkloadSpec]
    pins: Mapping[str, Pin] = field(default_factory=dict)
    addresses: Collection[str] = ()
    has_sets: bool = True

    def may_save(self, stack: StackSpec, repository: str) -> bool:
        """Whether skep may choose to back the stack up to this repository, which must not be in the stack itself."""
        found = self.repositories.get(repository)
        return found is None or not serves(stack, found, self.stacks, self.addresses)


def implied_policy(stack: str, repository: str, now_s: float, *, has_backups: bool = False) -> StackPolicy:
    """The usual policy, for a stack whose files have none."""
    return StackPolicy(
        repository,
        usual_schedule(stack),
        keep=None if has_backups else USUAL_KEEP,
        while_="frozen",
        implied_since_s=now_s,
        before_release=AUTO,
        drill=usual_drill(stack),
        implied=True,
    )


def uncovered_volumes(stack: StackSpec, around: Surroundings) -> list[str]:
    """The volumes that an implied policy would cover. Empty if the files have decided, or if it could not work."""
    written = stack.contents.backup
    if stack.contents.backup_off or (written and not written.implied) or not around.has_sets:
        return []
    members = members_of(stack.name, StackPolicy("", implied=True), around.workloads, around.pins).members
    volumes = [member.volume for member in members]
    return [] if any(volume.startswith(SCRATCH_PREFIX) for volume in volumes) else volumes


def possible_repositories(stack: StackSpec, around: Surroundings) -> list[str]:
    """The repositories to which an implied policy could go. Empty if the stack needs none."""
    if not uncovered_volumes(stack, around):
        return []
    return [name for name in around.repositories if around.may_save(stack, name)]


def usual_repository(stack: StackSpec, around: Surroundings) -> str:
    """The repository of the stack's first implied policy, or "" if it gets none."""
    return next(iter(possible_repositories(stack, around)), "") if len(around.repositories) == 1 else ""


def with_policy(stack: StackSpec, policy: StackPolicy | None) -> StackSpec:
    """The stack with another policy, or without any."""
    return replace(stack, contents=replace(stack.contents, backup=policy))


def with_usual_times(stack: StackSpec, around: Surroundings, earlier: StackContents, now_s: float) -> StackSpec:
    """Give the written policies the schedules that they lack. One that is implied in `earlier` keeps its start."""
    starts_s = {path: policy.implied_since_s for path, policy in earlier.policies.items()}

    def scheduled(policy: _Policy, name: str, path: str) -> _Policy:
        if policy.schedule or policy.no_schedule or not around.may_save(stack, policy.to):
            return policy
        return replace(policy, schedule=usual_schedule(name), implied_since_s=starts_s.get(path) or now_s)

    def with_schedules(service: StackService) -> StackService:
        own = service.options.backups
        backups = tuple((name, scheduled(policy, name, f"volumes.{name}.x-skep.backup")) for name, policy in own)
        return replace(service, options=replace(service.options, backups=backups))

    policy = stack.contents.backup and scheduled(stack.contents.backup, stack.name, "x-skep.backup")
    if policy and not (policy.drill or policy.no_drill):
        policy = replace(policy, drill=usual_drill(stack.name))
    services = tuple(map(with_schedules, stack.contents.services))
    return replace(stack, contents=replace(stack.contents, services=services, backup=policy))


def on_new_swarm(stack: StackSpec, around: Surroundings, now_s: float) -> StackSpec:
    """The stack as admission would store it if no repository has its backups."""
    if repository := usual_repository(stack, around):
        stack = with_policy(stack, implied_policy(stack.name, repository, now_s))
    return with_usual_times(stack, around, StackContents(), now_s)


# --- Stacks that were deployed without these defaults, or with another repository


def waiting_volumes(stack: StackSpec, around: Surroundings) -> list[str]:
    """The volumes of a stored stack that get scheduled backups only with its next deploy."""
    contents = stack.contents
    own = {name: policy for service in contents.services for name, policy in service.options.backups}
    if contents.backup:
        members = members_of(stack.name, contents.backup, around.workloads, around.pins).members
        own |= dict.fromkeys((member.volume for member in members), contents.backup)
    unscheduled = {name: policy for name, policy in own.items() if not (policy.schedule or policy.no_schedule)}
    volumes = [name for name, policy in unscheduled.items() if around.may_save(stack, policy.to)]
    policy = contents.backup
    lacks_policy = policy is None or (policy.implied and policy.to not in around.repositories)
    if lacks_policy and usual_repository(stack, around):
        volumes += uncovered_volumes(stack, around)
    return sorted(volumes)


def waiting_problem(stack: StackSpec, cluster: str, volumes: Sequence[str], site: SiteKind) -> ProblemView:
    """The problem of a stack with `waiting_volumes`."""
    is_pushed = site in (SiteKind.GIT, SiteKind.BEFORE_GIT)
    deploy = "Push any change of the stack" if is_pushed else "Deploy the stack, even if it is unchanged"
    off = "`schedule: false` in its policy" if stack.contents.policies else "`x-skep: {backup: false}` in its file"
    return ProblemView(
        id=f"{Kind.STACK}/{stack.name}/Policy",
        attention=Attention.NEEDS_YOU,
        kind=Kind.STACK.value,
        subject=stack.name,
        name=stack.name,
        reason="BackupsNotScheduled",
        cause=f"no backup is scheduled for {listing(list(volumes))}",
        cluster=cluster,
        advice=f"{deploy}. It then gets nightly backups. To do without them, first write {off}.",
        command="" if is_pushed else suggest.deploy(site, stack.name),
    )
