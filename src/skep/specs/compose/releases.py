"""Completes the settings for releases: the `rollback` of jobs and workers, and a built image's health check."""

from collections.abc import Sequence
from dataclasses import replace

from skep.model.defaults import OLD_DEFAULTS
from skep.model.docker.engine import is_job
from skep.model.json import list_at, value_at
from skep.model.stack import IMAGE_LABEL, StackContents, StackService
from skep.model.stacks.service_roles import is_one_shot, may_complete
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.domains import start_first
from skep.specs.compose.report import Place, Report
from skep.specs.compose.shapes import EXTENSION, Section


def with_release_defaults(
    contents: StackContents, project: Section, builds: Sequence[ServiceBuild], report: Report
) -> StackContents:
    """The stack with the settings that its files leave open.

    A service that was never built counts as checked, so that its first plan does not miss a check that it may have.

    The server keeps the jobs of every stack. Some stacks also say so, and must go on to: their text is part of their
    delivery's mark.
    """
    says_keep = contents.defaults != OLD_DEFAULTS and _has_extension(project)
    checked = {build.image for build in builds if build.record is None or build.record.healthcheck}
    awaited = contents.awaited

    def completed(service: StackService) -> StackService:
        own = project.section("services", service.name, EXTENSION)
        if own.get("rollback") == "restore":
            service = _with_restore(service, service.name in awaited, own.at("rollback"), report)
        elif says_keep and not own.get("rollback") and _is_job(service, service.name in awaited):
            return replace(service, options=replace(service.options, rollback="keep"))
        if contents.defaults.counts_image_checks and value_at(service.body, "Labels", IMAGE_LABEL) in checked:
            return _with_image_check(service)
        return service

    return replace(contents, services=tuple(map(completed, contents.services)))


def _is_job(service: StackService, is_awaited: bool) -> bool:
    return is_awaited or is_one_shot(service.body, service.options)


def _with_restore(service: StackService, is_awaited: bool, place: Place, report: Report) -> StackService:
    """Apply `rollback: restore`, which tells a worker that may exit from a job. Any other service has that anyway."""
    if _is_job(service, is_awaited) and (is_awaited or is_job(service.body)):
        report.warn(place, "ignored: no rollback runs a job. To run it afterwards, use `skep job run`")
    elif may_complete(service.body):
        return replace(service, options=replace(service.options, rollback="restore"))
    return service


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
