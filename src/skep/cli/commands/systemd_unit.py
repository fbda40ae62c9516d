"""The command `systemd-unit`."""

import os
import sys
from pathlib import Path

from skep.cli.grammar.settings_flags import Flag, check_store, given_flags, settings_of
from skep.cli.terminal.output import print_data
from skep.settings import SETTINGS
from skep.system.folders import expanded
from skep.system.server_socket import SYSTEM_STATE_DIR
from skep.system.unit_file import UNIT

INSTALL_FOR_SYSTEM = """\
# Save this file as /etc/systemd/system/skep.service, then run:
#   systemctl daemon-reload && systemctl enable --now skep"""

INSTALL_FOR_USER = """\
# Save this file as ~/.config/systemd/user/skep.service, then run:
#   systemctl --user daemon-reload && systemctl --user enable --now skep
# A user's unit runs only while the user is logged in. To start it at boot and keep it running, also run:
#   loginctl enable-linger"""

ENGINE_VARIABLES = ("DOCKER_HOST", "DOCKER_CONTEXT")
"""Docker's variables that select an engine. --engine overrides both."""

FLAGLESS_VARIABLES = ("DOCKER_CONFIG", "DOCKER_TLS_VERIFY", "DOCKER_TLS", "DOCKER_CERT_PATH", "INFRAKIT_PLUGINS_DIR")
"""Docker and InfraKit variables that `serve` reads but has no flags for."""


def systemd_unit(**flags: Flag) -> None:
    """Print a systemd unit that runs `skep serve` at boot.

    The flags that you pass are validated and written into the unit. Environment variables are not copied: the command
    prints a warning for each one that affects the server.

    \b
    Examples:
      skep systemd-unit > /etc/systemd/system/skep.service
      systemctl daemon-reload && systemctl enable --now skep
      skep systemd-unit --cluster edge=ssh://root@edge-1,ssh://root@edge-2
    """
    settings = settings_of(flags)
    check_store(settings)
    words = [str(Path(sys.argv[0]).absolute()), "serve"]
    values = given_flags(flags)
    for setting in SETTINGS:
        value = values.get(setting.name, ())
        items = value if isinstance(value, tuple) else (value,)
        for item in items:
            is_resolved = setting.name in ("store", "store_tls")
            words += [
                setting.flag,
                str(getattr(settings, setting.name)) if is_resolved else _absolute(item, setting.unit),
            ]
    own = {row.env: row.flag for row in SETTINGS if row.name not in values}
    instead = own | ({} if settings.engine else dict.fromkeys(ENGINE_VARIABLES, "--engine"))
    instead |= {name: f"the line Environment={name}=…" for name in FLAGLESS_VARIABLES}
    instead["DOCKER_AUTH_CONFIG"] = "it to an EnvironmentFile that other users cannot read"
    for name, remedy in instead.items():
        if os.environ.get(name):
            sys.stderr.write(f"skep: {name} is set here but is not copied to the unit; add {remedy}\n")
    is_for_user = os.geteuid() != 0 and settings.state_dir != Path(SYSTEM_STATE_DIR)
    if is_for_user:
        sys.stderr.write("skep: this is a user's unit; to start it at boot, also run `loginctl enable-linger`\n")
    install = INSTALL_FOR_USER if is_for_user else INSTALL_FOR_SYSTEM
    target = "default.target" if is_for_user else "multi-user.target"
    head = f"# Written by `skep systemd-unit`.\n{install}"
    print_data(*UNIT.format(head=head, command=" ".join(map(quoted, words)), target=target).splitlines())


def _absolute(word: str, unit: str) -> str:
    """Make paths absolute: systemd uses another working directory and does not expand `~`."""
    before, _, path = ("", "", word) if unit == "path" else word.partition("=")
    if not path or unit not in {"path", "NAME=DIRECTORY"}:
        return word
    whole = expanded(path).absolute()
    return f"{before}={whole}" if before else str(whole)


def quoted(word: str) -> str:
    """A word of a systemd command line (systemd.service(5)): specifiers and variables doubled, quoted where needed."""
    plain = word.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%").replace("$", "$$")
    needs_quotes = plain != word or not word or any(char.isspace() or char == "'" for char in word)
    return f'"{plain}"' if needs_quotes else plain
