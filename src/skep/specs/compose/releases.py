"""Applies the new defaults for releases: a rollback keeps one-shot jobs, and a built image's health check counts."""

from collections.abc import Sequence
from dataclasses import replace

from skep.model.json import list_at, value_at
from skep.model.service_roles import is_one_shot
from skep.model.stack import IMAGE_LABEL, StackContents, StackService
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.domains import start_first
from skep.specs.compose.shapes import EXTENSION, Section


def with_release_defaults(contents: StackContents, project: Section, builds: Sequence[ServiceBuild]) -> StackContents:
    """The stack with the settings that its files leave open.

    A service that was never built counts as checked, so that its first plan does not miss a check that it may have.
    """
    keeps_jobs = contents.defaults.keeps_jobs and _has_extension(project)
    checked = {build.image for build in builds if build.record is None or build.record.healthcheck}
    awaited = contents.awaited

    def completed(service: StackService) -> StackService:
        is_open = not project.section("services", service.name, EXTENSION).get("rollback")
        if keeps_jobs and is_open and (service.name in awaited or is_one_shot(service.body, service.options)):
            return replace(service, options=replace(service.options, rollback="keep"))
        if contents.defaults.counts_image_checks and value_at(service.body, "Labels", IMAGE_LABEL) in checked:
            return _with_image_check(service)
        return service

    return replace(contents, services=tuple(map(completed, contents.services)))


def _has_extension(project: Section) -> bool:
    """Whether the files have `x-skep` anywhere."""
    kinds = ("services", "volumes", "configs", "secrets")
    parts = (project.section(kind, name) for kind in kinds for name in project.section(kind))
    return any(EXTENSION in part for part in (project, *parts))


def _with_image_check(service: StackService) -> StackService:
    """Let a service with a domain start first, unless its file replaces or disables the image's check."""
    body = service.body
    if not service.options.domains or list_at(body, "TaskTemplate", "ContainerSpec", "Healthcheck", "Test"):
        return service
    return replace(service, body={**body, **start_first(body)}, options=replace(service.options, image_check=True))
