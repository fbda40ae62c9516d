"""Builds the images that a rebuild cannot load from a repository. Each stack succeeds or fails on its own."""

from collections.abc import Callable, Collection, Mapping, Sequence

from skep.installation.builds.builder import FolderBuilder, Freshness
from skep.installation.hosts.host import Host
from skep.installation.surroundings import BuildPlan, Console
from skep.model.errors import RefusedError, SkepError
from skep.model.installation.installation import HostState
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.folder import FolderStack

MakeBuilder = Callable[[Sequence[ServiceBuild], Callable[[str], bool]], FolderBuilder]
"""Makes the builder for some builds. The function tells by an image whether it needs no source."""


class RebuildBuilder:
    """Implements `Builder` with one `FolderBuilder` for each stack.

    The repositories can be read only once the Swarm runs. So the first plan expects them to have the builds of all
    stacks with a backup policy, and `build_lacking` makes up for the rest. `block` is given each stack that fails, and
    the reason. `stacks` gives them with their current records, which may come from a repository.
    """

    def __init__(
        self,
        stacks: Callable[[], Sequence[FolderStack]],
        make: MakeBuilder,
        console: Console,
        block: Callable[[str, str], None],
    ) -> None:
        self._stacks = stacks
        self._make = make
        self._console = console
        self._block = block
        self._states: Sequence[HostState] = ()
        self._hosts: Mapping[str, Host] = {}
        self._due: dict[str, tuple[FolderBuilder, Host]] = {}
        self.staying: dict[str, Freshness] = {}

    async def plan(self, states: Sequence[HostState], hosts: Mapping[str, Host], *, needs_all: bool) -> BuildPlan:
        self._states = states
        self._hosts = hosts
        unsaved = {
            build.image
            for stack in self._stacks()
            for build in stack.stack.builds
            if not stack.as_admitted.contents.backup
        }
        return await self._plan(self._stacks(), unsaved)

    async def _plan(self, stacks: Sequence[FolderStack], unsaved: Collection[str]) -> BuildPlan:
        """Plan these stacks. The plan names one builder, and one without Docker if there is any: that builds last."""
        lines: list[str] = []
        self._due = {}
        for stack in stacks:
            builder = self._make(stack.stack.builds, lambda image: image not in unsaved)
            try:
                plan = await builder.plan(self._states, self._hosts, needs_all=True)
            except RefusedError as error:
                self._block(stack.spec.name, str(error))
                lines += (f"Warning: {stack.spec.key} cannot start: {line}" for line in str(error).splitlines())
                continue
            lines += plan.lines
            self.staying |= builder.staying
            if plan.builder:
                self._due[stack.spec.name] = builder, self._hosts[plan.builder]
        has_engine = {state.address: state.has_engine for state in self._states}
        addresses = (host.address for _, host in self._due.values())
        return BuildPlan([*dict.fromkeys(lines)], min(addresses, key=lambda address: has_engine[address], default=""))

    async def build(self, host: Host) -> bool:
        has_changes = False
        for stack, (builder, own_host) in self._due.items():
            try:
                has_changes |= await builder.build(own_host)
            except SkepError as error:
                self._block(stack, str(error))
        return has_changes

    async def build_lacking(self, images: Collection[str]) -> None:
        """Plan these images, ask, and build them."""
        stacks = [stack for stack in self._stacks() if any(build.image in images for build in stack.stack.builds)]
        plan = await self._plan(stacks, images)
        self._console.show({"Builds that no repository has": plan.lines}, ())
        if plan.builder:
            self._console.confirm("the Swarm runs, but nothing was built")
            await self.build(self._hosts[plan.builder])
