"""Names the build that a replica runs: the digest of its image, or else the image's ID."""

from collections.abc import Iterator

from skep.controller.loop.reconciler import LastReconcile
from skep.controller.workloads.containers.actuator import ContainerActuator
from skep.controller.workloads.swarm.actuator import ServiceActuator
from skep.model.docker.engine import Container, Task
from skep.model.docker.images import build_of, is_of_tag, same_image
from skep.model.state import Record
from skep.model.views.views import KeyView


def container_build(container: Container) -> str:
    """The digest that the container was created from, or else the ID of its image."""
    return build_of(container.image) or build_of(container.image_id)


def task_build(task: Task, record: Record) -> str:
    """The digest that the task runs, or else the ID of its image.

    A Swarm does not report the ID behind a bare tag, so this takes the ID that the tag had when skep pinned it.
    """
    pins = ((record.image, record.image_id), (record.settled_image, record.settled_image_id))
    return build_of(task.image) or next((build_of(id) for image, id in pins if same_image(image, task.image)), "")


def running_builds(view: KeyView, seen: LastReconcile, record: Record) -> tuple[str, str]:
    """The newest running build of the workload's image, and the newest other one. Empty if there is none."""
    running = sorted(_running(seen, record), reverse=True)
    own = (
        build
        for _, image, build in running
        if not view.outdated or is_of_tag(image, view.image) or (image == record.image and _is_pin_of(view, record))
    )
    newest = next(own, "")
    return newest, next((build for _, _, build in running if build not in ("", newest)), "")


def _is_pin_of(view: KeyView, record: Record) -> bool:
    return same_image(record.image_spec, view.image)


def _running(seen: LastReconcile, record: Record) -> Iterator[tuple[float, str, str]]:
    """The newest creation time of each running image, with its reference and build."""
    if isinstance(seen.actuator, ServiceActuator):
        tasks = sorted((task for task in seen.actuator.tasks if task.runs), key=lambda task: task.created_s)
        for task in {task.image: task for task in tasks}.values():
            yield task.created_s, task.image, task_build(task, record)
    elif isinstance(seen.actuator, ContainerActuator):
        containers = (found.container for found in seen.actuator.found if found.container.state == "running")
        in_order = sorted(containers, key=lambda container: container.created_s)
        newest = {(container.image, container.image_id): container for container in in_order}
        for container in newest.values():
            yield container.created_s, container.image, container_build(container)
