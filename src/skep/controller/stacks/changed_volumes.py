"""Finds the volumes that keep other settings than a stack's file has. The plan and the status both ask here."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from skep.controller.state.stack_history import stack_of
from skep.model.docker.engine import Service
from skep.model.spec import Pairs
from skep.model.stack import StackContents
from skep.model.state import Revision
from skep.model.views.views import ObjectPlanView
from skep.planner.volumes.settings import VolumeSettings, declared_volumes, volume_change
from skep.ports import ObjectDriver, Secrets
from skep.store.documents import readable


@dataclass(frozen=True, slots=True)
class ChangedVolumes:
    """The existing volumes whose driver or options differ from the stack file. Docker never changes those.

    `originals` has a keyed hash of each one's earlier settings. It is stored, since nodes may be out of reach.
    """

    plans: tuple[ObjectPlanView, ...] = ()
    originals: Pairs = ()


def earlier_settings(history: Sequence[Revision], running: Iterable[Service]) -> dict[str, VolumeSettings]:
    """The settings that volumes had before a deploy: in the running services, and since the last successful deploy."""
    found = declared_volumes(service.spec for service in running)
    for revision in readable(tuple(history)):
        found |= declared_volumes(service.body for service in stack_of(revision.spec).contents.services)
        if revision.deploy and revision.deploy.succeeded:
            break
    return found


async def changed_volumes(
    driver: ObjectDriver,
    secrets: Secrets,
    contents: StackContents,
    earlier: dict[str, VolumeSettings],
    originals: Pairs,
) -> ChangedVolumes:
    """Compare the volumes in a stack's `contents` with those on the nodes.

    All nodes are asked only if a volume's settings have changed. A stack of ordinary volumes causes no call.
    """

    def digest(settings: VolumeSettings) -> str:
        return secrets.keyed_hash(repr((settings.driver, settings.options)))

    wanted = declared_volumes(service.body for service in contents.services)
    first = {name: digest(one) for name, one in earlier.items() if one != wanted.get(name, one)} | dict(originals)
    suspects = {name: first[name] for name in wanted.keys() & first.keys() if first[name] != digest(wanted[name])}
    names = sorted(name for name, one in wanted.items() if name in suspects or one != VolumeSettings())
    if not names:
        return ChangedVolumes()
    by_node, is_complete = await driver.volumes(all_nodes=bool(suspects))
    plans: list[ObjectPlanView] = []
    for name in names:
        copies = {node: one for node, volumes in by_node.items() for one in volumes if one.name == name}
        unsure = name in suspects and (not is_complete or "{{" in name)
        plans += filter(None, [volume_change(name, wanted[name], copies, unsure=unsure)])
    return ChangedVolumes(tuple(plans), tuple((one.name, suspects[one.name]) for one in plans if one.name in suspects))
