"""Looks up the tags of a stack's services for one request, and collects the lookups that failed."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field

from skep.controller.builds.builds import Builds
from skep.controller.loop.observations import Observations
from skep.controller.stacks.survey import StackSurvey
from skep.controller.workloads.swarm.stack_services import ClientLogins, RecentImages
from skep.model.docker.engine import PinnedImage
from skep.model.docker.images import is_of_tag, repository
from skep.model.docker.lookups import LookupFailure, Unresolved, resolve_fault
from skep.model.errors import Fault, SkepError
from skep.model.remarks import Remark
from skep.model.spec import Kind, WorkloadSpec
from skep.model.views.views import PLAIN, ApplyOptions
from skep.planner.render.service_spec import image_of
from skep.planner.render.stack_service import origin_of

RESOLVE_S = 45.0
"""Time allowed to find out whether a tag has moved. A registry counts as silent before that."""
CHECK_S = 10.0
"""Time allowed for a lookup that only serves a warning."""


@dataclass(frozen=True, slots=True)
class StackImages:
    """Asks the registries about a stack's images, for the plan and the checks of one request.

    `failed` holds the message of each failed lookup, by workload. Each request needs its own instance.
    """

    observations: Observations
    client_logins: ClientLogins
    recent: RecentImages
    builds: Builds
    options: ApplyOptions = PLAIN
    failed: dict[str, str] = field(default_factory=dict)

    async def choose(self, survey: StackSurvey, spec: WorkloadSpec, *, resolve: bool) -> PinnedImage:
        """The image that a deploy would pin. Empty if the cluster is unreachable."""
        if survey.manager:
            image = await self.recent.choose(
                survey.cluster.name,
                survey.manager,
                spec,
                survey.services.get(spec.name),
                resolve=resolve,
                login=self._login(survey, spec),
                reuse=self.options.cached_images,
            )
        elif survey.unreachable:
            image = PinnedImage("")
        else:
            record = await self.observations.reconciler(Kind.WORKLOAD).look_up(spec)
            image = PinnedImage(record.image, unresolved=record.unresolved)
        self._note(spec, image.unresolved)
        return image

    def _login(self, survey: StackSurvey, spec: WorkloadSpec) -> str | None:
        """Return the image's registry login: from this request if it has logins, otherwise from the last deploy."""
        sent: Mapping[str, str] | None = self.options.logins.get(survey.spec.name)
        return self.client_logins.of(spec) if sent is None else sent.get(image_of(origin_of(spec).body))

    def _note(self, spec: WorkloadSpec, unresolved: Unresolved | None) -> None:
        if unresolved:
            self.failed[spec.name] = unresolved.message

    async def check_new(self, survey: StackSurvey, spec: WorkloadSpec) -> None:
        """Look up a tag only to report a failure. The deploy looks it up again, and waits longer."""
        if origin_of(spec).resolve_image == "never" or await self.recent.is_copied(survey.cluster.name, spec):
            return
        try:
            async with asyncio.timeout(CHECK_S):
                await self.choose(survey, spec, resolve=False)
        except (SkepError, TimeoutError) as error:
            self.failed[spec.name] = f"could not look up {spec.image}: {str(error) or 'no response in time'}"

    async def moved_tags(self, survey: StackSurvey) -> tuple[str, ...]:
        """The reasons to deploy an unchanged stack again for its images."""
        generation = survey.before.generation if survey.before else 0
        owners = ((one, own.owner) for one in survey.workloads if (own := survey.own_workload(one.name)))
        deployed = [one for one, owner in owners if owner and owner.generation == generation]
        return tuple(filter(None, await asyncio.gather(*map(self._moved_tag, deployed))))

    async def _moved_tag(self, spec: WorkloadSpec) -> str:
        """Return the reason to deploy this service again for its image, or ""."""
        service = origin_of(spec).service
        before = await self.observations.record(spec.key)
        try:
            async with asyncio.timeout(RESOLVE_S):
                after = await self.observations.reconciler(Kind.WORKLOAD).look_up(spec)
        except (SkepError, TimeoutError):
            return f"service {service} may have a newer image"
        self._note(spec, after.unresolved)
        if before.image not in ("", after.image):
            return f"service {service} has a newer image"
        return f"the registry of service {service} responds again" if before.unresolved and not after.unresolved else ""

    def warnings(self, survey: StackSurvey) -> list[Remark]:
        """A note for each failed lookup."""
        failed = (one for one in survey.workloads if one.name in self.failed)
        return [Remark.warning(f"service {origin_of(one).service}: {self.failed[one.name]}") for one in failed]

    async def faults(self, survey: StackSurvey) -> list[Fault]:
        """The services that a deploy would break with a missing tag, or for which `--resolve` cannot be followed."""
        return await _faults(survey, self._fault)

    async def missing(self, survey: StackSurvey) -> list[Fault]:
        """The services whose new image only a registry can provide, and none does now, or whose build no node has."""
        return [*await _faults(survey, self._absence), *await self.builds.faults(survey.spec)]

    async def _absence(self, survey: StackSurvey, spec: WorkloadSpec) -> str:
        """Return the error of the image's lookup, unless a copy on the cluster can stand in for it."""
        found = (await self.choose(survey, spec, resolve=False)).unresolved
        return found.message if found and (found.needs_registry or not found.is_held) else ""

    async def _fault(self, survey: StackSurvey, spec: WorkloadSpec) -> str:
        """Return why the service's tag must not be deployed, or "". Only services that run a digest are checked."""
        live = survey.services.get(spec.name)
        running = image_of(live.spec) if live else (await self.observations.record(spec.key)).image
        if "@" not in running or repository(running) != repository(spec.image):
            return ""
        is_replaced = not is_of_tag(running, spec.image) and origin_of(spec).resolve_image != "never"
        if not (is_replaced or self.options.resolve):
            return ""
        found = (await self.choose(survey, spec, resolve=self.options.resolve)).unresolved
        if is_replaced and found and found.failure is LookupFailure.MISSING:
            if found.is_held and await _is_one_engine(survey):
                return ""
            return (
                f"{found.message}, so the deploy would replace running replicas with ones that cannot start. Push the "
                "image or correct the tag. If the nodes already have it, use `skep stack deploy --resolve-image never`"
            )
        return resolve_fault(found) if self.options.resolve else ""


async def _faults(survey: StackSurvey, check: Callable[[StackSurvey, WorkloadSpec], Awaitable[str]]) -> list[Fault]:
    messages = await asyncio.gather(*(check(survey, one) for one in survey.workloads))
    paths = (f"services.{origin_of(one).service}.image" for one in survey.workloads)
    return [Fault(message, path) for message, path in zip(messages, paths, strict=True) if message]


async def _is_one_engine(survey: StackSurvey) -> bool:
    return len(await survey.manager.nodes() if survey.manager else survey.cluster.engines) == 1
