"""Lets the other builds of a source wait for the job of its `release`, such as a worker with another `target`.

These waits are no part of a stack's mark, so they take effect when the stack next changes.
"""

import posixpath
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from skep.model.json import list_at, value_at
from skep.model.stack import IMAGE_LABEL, Dependency, StackContents, StackService
from skep.specs.compose.builds import ServiceBuild

Needs = Mapping[str, tuple[Dependency, ...]]
"""The `depends_on` of each service."""


def needs_of(contents: StackContents) -> Needs:
    """The dependencies of the stack's services."""
    return {service.name: service.depends_on for service in contents.services}


def with_needs(contents: StackContents, needs: Needs) -> StackContents:
    """The stack in which the services of `needs` have those dependencies."""
    services = (replace(one, depends_on=needs.get(one.name, one.depends_on)) for one in contents.services)
    return replace(contents, services=tuple(services))


def longer_needs(contents: StackContents, jobs: Iterable[str], builds: Sequence[ServiceBuild]) -> Needs:
    """The dependencies of the services that must wait for more of these release `jobs`."""
    contexts = {build.image: posixpath.normpath(build.context) for build in builds}
    built = {one.name: one for one in contents.services if _image(one) in contexts}
    before = needs_of(contents)
    needs = dict(before)
    for job in (built[name] for name in jobs if name in built):
        earlier = _needed_by(job.name, needs)
        for service in built.values():
            has_same_source = contexts[_image(service)] == contexts[_image(job)]
            if has_same_source and service.name not in earlier and not _may_serve(service, job):
                needs[service.name] = _with_wait(needs[service.name], job.name)
    return {name: entries for name, entries in needs.items() if entries != before[name]}


def _image(service: StackService) -> str:
    return str(value_at(service.body, "Labels", IMAGE_LABEL))


def _needed_by(name: str, needs: Needs) -> set[str]:
    """The service, and those that start before it."""
    needed = {name}
    while new := {need.service for one in needed for need in needs[one]} - needed:
        needed |= new
    return needed


def _may_serve(service: StackService, job: StackService) -> bool:
    """Whether the service keeps data of its own. The job may need it, even without a `depends_on`."""
    return bool(service.options.database or _volumes(service, written=True) - _volumes(job, written=False))


def _volumes(service: StackService, *, written: bool) -> set[str]:
    """The names of the service's volumes, or only of those that it may write."""
    mounts = list_at(service.body, "TaskTemplate", "ContainerSpec", "Mounts")
    named = (mount for mount in mounts if value_at(mount, "Type") == "volume" and value_at(mount, "Source"))
    return {str(value_at(mount, "Source")) for mount in named if not (written and value_at(mount, "ReadOnly"))}


def _with_wait(needs: Sequence[Dependency], job: str) -> tuple[Dependency, ...]:
    by_name = {need.service: need for need in (*needs, Dependency(job, "completed"))}
    return tuple(by_name[name] for name in sorted(by_name))
