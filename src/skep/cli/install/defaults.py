"""Plans an installation's switch to the new defaults.

The folder's marker switches first, then the leader's record, and each stack with its next deploy. A plan compares all
three, so any later install completes an interrupted switch.
"""

from dataclasses import dataclass

from skep.cli.connection.client import Client
from skep.cli.install.servers import SERVERS_PATH
from skep.cli.install.stacks.plan import StacksPlan
from skep.cli.responses import ExpectedServers
from skep.cli.terminal.errors import CommandError
from skep.model.defaults import OLD_DEFAULTS, SWITCH_COMMAND, Defaults
from skep.model.folder import MARKER_FILE


@dataclass(frozen=True, slots=True)
class DefaultsSwitch:
    """The defaults of an install. `is_requested`: they come from --new-defaults, and the marker still lacks them."""

    defaults: Defaults = OLD_DEFAULTS
    is_requested: bool = False

    def is_due(self, installed: str | None) -> bool:
        """Whether the install switches the defaults. Raises CommandError if the folder has dropped the `installed`."""
        if installed and not self.defaults.name:
            raise CommandError(
                f"nothing was changed: the servers have the defaults of {installed}, and {MARKER_FILE} lacks them. "
                f"They cannot be dropped. Restore that file from version control, or run `{SWITCH_COMMAND}`"
            )
        return self.is_requested or installed not in (None, self.defaults.name)

    def plan(self, stacks: StacksPlan, *, has_source: bool) -> list[str]:
        """The lines for a switch that is due. Raises CommandError if the user would agree to unknown restarts."""
        if self.is_requested and stacks.obstacles:
            refusal = "nothing was changed: skep cannot tell which services the new defaults would restart"
            advice = "Run `skep install` without --new-defaults first."
            raise CommandError("\n".join([refusal, *stacks.obstacles, advice]))
        lines = [f"switch to the defaults of {self.defaults.name}. This cannot be undone"]
        if has_source:
            lines.append(f"Push {MARKER_FILE} after this install. Until then, the source blocks every commit.")
            lines.append("That push deploys the stacks as below, if this folder has the branch's newest commit.")
        return lines


def installed_defaults(client: Client) -> str | None:
    """The name of the defaults that the last install has recorded, or None if that is unknown.

    An upgrade asks the old server, which before 0.6 has no such field.
    """
    try:
        expected = client.get(SERVERS_PATH, returns=ExpectedServers)
    except CommandError:
        return None
    return expected.get("defaults", OLD_DEFAULTS.name) if expected["build"] else None
