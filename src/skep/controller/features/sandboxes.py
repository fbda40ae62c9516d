"""Builds the parts that create and remove sandboxes."""

from skep.controller.features.core import Core
from skep.controller.features.drains import DrainFeature
from skep.controller.features.objects import Objects
from skep.controller.features.stack_backups import SetFeature
from skep.controller.sandboxes.removal import SandboxRemoval
from skep.controller.sandboxes.rescues import Rescues


class Sandboxes:
    """The requests for rescues, and their steps in the stacks' reconciler. They have no background work."""

    def __init__(self, core: Core, sets: SetFeature, drains: DrainFeature, objects: Objects) -> None:
        self.rescues = Rescues(
            core.catalog, objects.commands, sets.plans, sets.transfers, core.client_logins, core.clock
        )
        self.removal = SandboxRemoval(core.world.clusters, sets.transfers, drains.volumes, core.pins)
