"""Keeps an install from deploying a build again that has failed, and whose source has changed since.

The change is probably its repair. With an unchanged source, the failure may have had another cause, so the
plan only warns.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from skep.cli.tables import View
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.folder import FolderStack


def deploy_command(stack: FolderStack) -> str:
    """The command that deploys a stack of the folder by hand."""
    return f"skep stack deploy -c {stack.file} {stack.spec.name} --resolve-image changed"


@dataclass(frozen=True, slots=True)
class FailedBuilds:
    """Reads the server's plan of a stack for the builds that it brings back.

    is_outdated: whether a build's source has changed since.
    builds_again: the install has --build.
    """

    is_outdated: Callable[[ServiceBuild], bool] = lambda _: False
    builds_again: bool = False

    def may_refuse(self, stack: FolderStack) -> bool:
        """Whether `refusals` could find anything. This needs no plan."""
        return not self.builds_again and any(map(self.is_outdated, stack.stack.builds))

    def refusals(self, stack: FolderStack, plan: View) -> list[str]:
        """The reasons not to deploy the stack."""
        return [
            f"the last release of build {build.name} failed in generation {generation}, and its source has changed "
            f"since. Run `skep install --build`. To deploy the old build anyway: `{deploy_command(stack)}`"
            for build, generation in _returning(stack, plan)
            if not self.builds_again and self.is_outdated(build)
        ]

    def plan_lines(self, stack: FolderStack, plan: View) -> list[str]:
        """The lines that follow the server's plan, which knows only the builds from before the install."""
        if self.builds_again:
            names = (build.name for build, _ in _returning(stack, plan))
            return [
                f"Note: {name} is built first, so the failed build returns only if it is unchanged" for name in names
            ]
        return [f"This stack will not be deployed: {refusal}" for refusal in self.refusals(stack, plan)]


NO_BUILDS = FailedBuilds()


def _returning(stack: FolderStack, plan: View) -> Iterator[tuple[ServiceBuild, int]]:
    """Each failed build that the plan brings back, with the generation of its failure. Older servers name none."""
    failed = {service["name"]: service.get("failedIn") for service in plan["stack"]["services"]}
    for build in stack.stack.builds:
        if generation := failed.get(f"{build.stack}_{build.service}"):
            yield build, generation
