"""Finds the running images that their registry has lost. A new node could not pull them."""

from collections import defaultdict
from collections.abc import Collection, Mapping

from skep.model.docker.engine import WANTED_STATES
from skep.model.docker.images import build_of
from skep.model.docker.lookups import LookupFailure, RegistryError
from skep.model.stack_backups.gaps import Gap, GapKind
from skep.planner.render.service_spec import image_of
from skep.planner.volumes.sites import SwarmData


def pinned_images(data: SwarmData, services: Collection[str]) -> Mapping[str, Collection[str]]:
    """The images with a digest that these services run or would start, each with its services."""
    users: defaultdict[str, set[str]] = defaultdict(set)
    for service in (service for service in data.services if service.name in services):
        running = (task.image for task in data.tasks_of(service) if task.desired_state in WANTED_STATES)
        for image in (image_of(service.spec), *running):
            users[image].add(service.name)
    return {image: users[image] for image in sorted(users) if "@" in image}


def loss_of(image: str, services: Collection[str], answer: str | RegistryError) -> Gap | None:
    """The gap of an image, given the lookup of its digest. An unresponsive or failing registry has lost nothing.

    Registries answer alike for a deleted repository and for a private one, so a refusal is listed with both causes.
    """
    digest = f"the running digest {build_of(image)}"
    advice = "deploy an image that a registry has"
    if answer == "":
        detail = f"its registry no longer has {digest}"
    elif isinstance(answer, RegistryError) and answer.failure is LookupFailure.REFUSED:
        detail = f"its registry has lost {digest}, or denies the server access to it"
        advice = f"check the registry's credentials, or {advice}"
    else:
        return None
    return Gap(GapKind.IMAGE, image.partition("@")[0], detail, advice, tuple(sorted(services)))
