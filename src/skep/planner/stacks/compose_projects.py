"""Finds the containers of Docker Compose that a stack's new services would run beside, or take the place of."""

from collections.abc import Iterator, Sequence

from skep.model.docker.engine import Container, Volume
from skep.model.errors import Fault
from skep.model.spec import WorkloadSpec
from skep.model.stacks.paths import mounted_paths
from skep.model.stacks.risks import Risk, RiskKind
from skep.model.state import Life
from skep.planner.render.anonymous_volumes import is_named_by_docker
from skep.planner.render.container_spec import life_of
from skep.planner.render.service_spec import WORKLOAD_LABEL
from skep.planner.render.stack_service import origin_of

PROJECT_LABEL = "com.docker.compose.project"
_SERVICE_LABEL = "com.docker.compose.service"
_CONFIG_LABEL = "com.docker.compose.config-hash"
"""Marks a container that Compose has created.

Compose writes the other two labels into the images that it builds, from which any container inherits them.
"""


def stop_advice(project: str) -> str:
    """Tell the user how to make room for the stack."""
    return f"Stop it first with `docker compose -p {project} down`; its named volumes are kept"


def faults(new: Sequence[WorkloadSpec], containers: Sequence[Container]) -> Iterator[Fault]:
    """A fault for each Compose project that still runs one of the `new` services."""
    twins = _twins(new, containers)
    for project in sorted(
        {container.labels[PROJECT_LABEL] for container in twins if life_of(container) is Life.RUNNING}
    ):
        own = [container for container in twins if container.labels[PROJECT_LABEL] == project]
        names = ", ".join(container.name for container in own if life_of(container) is Life.RUNNING)
        problem = f"the stack would run beside Compose project {project} ({names}), which skep cannot adopt"
        yield Fault(". ".join([problem, stop_advice(project), *_left_behind(new, own)]))


def notes(new: Sequence[WorkloadSpec], containers: Sequence[Container]) -> Iterator[str]:
    """Warn about stopped containers of Compose. One with a restart policy may start again with the engine."""
    twins = _twins(new, containers)
    for project in sorted({container.labels[PROJECT_LABEL] for container in twins}):
        own = [container for container in twins if container.labels[PROJECT_LABEL] == project]
        names = ", ".join(container.name for container in own)
        problem = f"Compose project {project} still has {names}, which must not start again"
        yield ". ".join([problem, f"Remove it with `docker compose -p {project} down`", *_left_behind(new, own)])


def empty_path_risks(
    new: Sequence[WorkloadSpec], containers: Sequence[Container], volumes: Sequence[Volume]
) -> Iterator[Risk]:
    """The risks of a new stack's `./paths`, whose files Compose has kept in folders. `volumes` are those of all nodes.

    After `docker compose down`, only its named volumes show that the project has run.
    """
    projects = {volume.labels.get(PROJECT_LABEL) for volume in volumes}
    if not (_twins(new, containers) or any(origin_of(spec).stack in projects for spec in new)):
        return
    existing = {volume.name for volume in volumes}
    empty = {
        mount.source: paths[mount.target]
        for spec in new
        if (paths := mounted_paths(spec))
        for mount in spec.mounts
        if mount.target in paths and mount.source not in (*existing, *origin_of(spec).options.disposable)
    }
    for volume, path in sorted(empty.items()):
        text = f"{path} would start empty, as the volume {volume}, without the files of the Compose project"
        remedy = 'Copy them into that volume first: see "Bring existing data" in docs/deploy.md'
        yield Risk(RiskKind.COMPOSE_PATH_LEFT, text, names=(volume,), remedy=remedy)


def _twins(new: Sequence[WorkloadSpec], containers: Sequence[Container]) -> list[Container]:
    """The containers of Compose that correspond to one of the `new` services, by name."""
    composed = (container for container in containers if {PROJECT_LABEL, _CONFIG_LABEL} <= container.labels.keys())
    found = (
        container
        for container in composed
        if WORKLOAD_LABEL not in container.labels and any(_is_twin(container, spec) for spec in new)
    )
    return sorted(found, key=lambda container: container.name)


def _is_twin(container: Container, spec: WorkloadSpec) -> bool:
    """Whether a container of Compose corresponds to a service.

    It is the same service of the same project, or one with the same name or image that has the same volume.
    """
    origin = origin_of(spec)
    labels = container.labels
    if (labels[PROJECT_LABEL], labels.get(_SERVICE_LABEL)) == (origin.stack, origin.service):
        return True
    written = {(mount.source, mount.target.rstrip("/")) for mount in spec.mounts if not mount.read_only}
    is_alike = labels.get(_SERVICE_LABEL) == origin.service or _repository(container.image) == _repository(spec.image)
    return is_alike and any((mount.name, mount.target) in written for mount in container.volumes)


def _repository(image: str) -> str:
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]


def _left_behind(new: Sequence[WorkloadSpec], containers: Sequence[Container]) -> Iterator[str]:
    """Warn of the containers' anonymous volumes that no new service mounts."""
    mounted = {mount.source for spec in new for mount in spec.mounts}
    volumes = [
        f"{volume.name} ({volume.target} of {container.name})"
        for container in containers
        for volume in container.volumes
        if is_named_by_docker(volume.name) and volume.name not in mounted
    ]
    if volumes:
        yield f"These anonymous volumes would be left behind: {', '.join(volumes)}"
        yield "To keep using one, mount it as a volume with `external: true` and that `name`"
