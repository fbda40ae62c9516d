"""Expands a service's `x-skep.release` to a job that runs before each new version, such as a migration.

The job is an ordinary service of the project, which the others await. The server knows it only by its form: see
`planner/stacks/release_commands.py`.
"""

from collections.abc import Sequence

from skep.model.docker.images import normal
from skep.model.stack import RELEASE_SHELL, RELEASE_SUFFIX
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.report import Place, Report
from skep.specs.compose.shapes import EXTENSION, Context, Section, Shape, either, list_of, text
from skep.specs.compose.yaml_tree import Node

KEY = "release"

_SHARED = (
    *("image", "entrypoint", "environment", "secrets", "configs", "volumes", "depends_on"),
    *("user", "group_add", "working_dir", "init", "read_only", "tmpfs", "shm_size", "ulimits", "sysctls", "logging"),
    *("cap_add", "cap_drop", "security_opt", "network_mode", "extra_hosts", "dns", "dns_search", "dns_opt"),
)
"""The keys that the job takes from its service. None of them gives it a port, a name or a route."""


def _shell_command(node: Node, place: Place, context: Context) -> list[str]:
    line = text(node, place, context)
    return [*RELEASE_SHELL, line] if line.strip() else []


KEYS: dict[str, Shape] = {KEY: either(_shell_command, list_of(text))}


def add_release_jobs(project: Section, builds: Sequence[ServiceBuild], report: Report) -> None:
    """Add each job to the project in place, and let the services with its image wait for it.

    That includes the later jobs, so two migrations from one image never run at once.
    """
    services = project.section("services")
    owners = [name for name, service in services.items() if _has_release(name, service, services, report)]
    for owner in owners:
        place = services[owner][EXTENSION].at(KEY)
        services.put(_job_name(owner), _job(services[owner], place), place)
    for owner in owners:
        job = _job_name(owner)
        earlier = _needed_by(job, services)
        for name in _with_same_image(owner, services, builds):
            if name != job and name not in earlier:
                _let_wait(services[name], job, services.at(job))


def release_job_names(project: Section) -> list[str]:
    """The services that `add_release_jobs` has added."""
    return [_job_name(name) for name, one in project.section("services").items() if KEY in one.section(EXTENSION)]


def _job_name(service: str) -> str:
    return service + RELEASE_SUFFIX


def _has_release(name: str, service: Section, services: Section, report: Report) -> bool:
    """Whether the service has a command, and its job can be made. Reports the reason if it cannot."""
    own = service.section(EXTENSION)
    if KEY not in own:
        return False
    if not any(own[KEY]):
        report.error(own.at(KEY), "needs a command, such as `python manage.py migrate`")
    elif _job_name(name) in services.places:
        report.error(own.at(KEY), f"its job is called {_job_name(name)}; rename the service of that name")
    else:
        return "image" in service
    return False


def _job(service: Section, place: Place) -> Section:
    """The job of a service. `place` is that of its command."""
    job = _only(service, _SHARED, place)
    command = service[EXTENSION][KEY]
    if _ignores_command(service.get("entrypoint", ())):
        job["entrypoint"] = command[:1]
        command = command[1:]
    job.put("command", command, place)
    job.put("healthcheck", Section(place, disable=True), place)
    job.put(EXTENSION, _only(service[EXTENSION], ("unsaved", "outside"), place), place)
    job.put("deploy", _only(service.section("deploy"), ("endpoint_mode", "placement"), place), place)
    job["deploy"].put("restart_policy", Section(place, condition="none"), place)
    if "networks" in service:
        networks = service["networks"].without()
        networks.update({name: entry.without("aliases") for name, entry in networks.items()})
        job.put("networks", networks, service.at("networks"))
    return job


def _only(section: Section, keys: Sequence[str], place: Place) -> Section:
    copy = Section(place)
    for key in filter(section.__contains__, keys):
        copy.put(key, section[key], section.at(key))
    return copy


def _ignores_command(entrypoint: Sequence[str]) -> bool:
    """Whether the entry point is a shell that would not run the job's words, and might exit with 0 all the same."""
    is_shell = len(entrypoint) > 1 and entrypoint[0].endswith("sh") and entrypoint[1].startswith("-")
    return is_shell and "c" in entrypoint[1] and "$@" not in " ".join(entrypoint)


def _with_same_image(owner: str, services: Section, builds: Sequence[ServiceBuild]) -> list[str]:
    """The services that run the owner's image, or a build of their own from the same keys."""
    keys = {build.image: build.keys for build in builds}
    image = services[owner]["image"]
    images = {normal(image), *(normal(other) for other in keys if image in keys and keys[other] == keys[image])}
    return [name for name, service in services.items() if "image" in service and normal(service["image"]) in images]


def _needed_by(name: str, services: Section) -> set[str]:
    """The services that start before this one, also through others. They cannot wait for it."""
    needed: set[str] = set()
    unvisited = [name]
    while unvisited:
        new = services.section(unvisited.pop(), "depends_on").keys() - needed
        needed |= new
        unvisited += new
    return needed


def _let_wait(service: Section, job: str, place: Place) -> None:
    needs = service.section("depends_on").without()  # the original may also belong to a service that extends this
    needs.put(job, Section(place, condition="service_completed_successfully"), place)
    service["depends_on"] = needs
