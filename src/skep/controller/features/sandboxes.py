"""Builds the parts that create and remove sandboxes."""

from skep.controller.features.core import Core, Feature
from skep.controller.features.drains import DrainFeature
from skep.controller.features.objects import Objects
from skep.controller.features.stack_backups import SetFeature
from skep.controller.loop.supervisor import Supervisor
from skep.controller.sandboxes.priorities import PRIORITIES, SandboxPriorities
from skep.controller.sandboxes.removal import SandboxRemoval
from skep.controller.sandboxes.rescues import Rescues


class Sandboxes(Feature):
    """The requests for rescues, the steps of sandboxes in the stacks' reconciler, and their CPU weights."""

    def __init__(self, core: Core, sets: SetFeature, drains: DrainFeature, objects: Objects) -> None:
        self.rescues = Rescues(
            core.catalog, objects.commands, sets.plans, sets.transfers, core.client_logins, core.clock
        )
        self.removal = SandboxRemoval(core.world.clusters, sets.transfers, drains.volumes, core.pins)
        engine_of = core.node_engines.if_known
        self.priorities = SandboxPriorities(core.observations, core.world.clusters, engine_of, core.clock)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.repeat(PRIORITIES, self.priorities.step, self.priorities.alarm)
