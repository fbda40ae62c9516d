"""The `env` commands, which list and change the variables of an installation's stacks. They call no server."""

import shlex
from collections.abc import Sequence

from skep.cli.commands.secrets import announce_format, history_advice, untracked_warning
from skep.cli.errors import CommandError
from skep.cli.output import emit, plain, say, tell
from skep.cli.secret_input import read_value
from skep.installation.env_encryption import env_path
from skep.installation.folder import Folder, display_path
from skep.installation.secrets import Secrets
from skep.installation.server_settings import has_source
from skep.installation.stack_env import Values, change_variables, variable_names
from skep.model.folder import ENV_SECRET
from skep.specs.compose.env_edits import NAME


def ls(stack: str, form: str) -> None:
    """List the names in a stack's .env. The word `ls` may be left out.

    `skep secret get STACK@env` prints the values.

    \b
    Examples:
      skep env shop
      skep env ls shop -o json
    """
    names = variable_names(Folder.open(), stack)
    emit([{"name": name} for name in names], form, lambda: names)
    if not names and form == "table":
        tell(f"Stack {stack} has no variables. To add one, run `skep env set {stack} NAME=VALUE`.")


def set_variables(stack: str, words: tuple[str, ...]) -> None:
    """Set variables in a stack's .env, and store it encrypted.

    A single NAME takes its value from standard input or a prompt. Use that for passwords, since other users can read
    arguments. A value reaches the services literally with the next deploy, or is refused.

    \b
    Examples:
      skep env set shop LOG_LEVEL=debug WORKERS=4
      skep env set shop SMTP_PASSWORD
    """
    if "=" in stack:
        raise CommandError("name the stack first: `skep env set STACK NAME=VALUE`")
    pairs = [word.partition("=") for word in words]
    is_asked = not all(equals for _, equals, _ in pairs)
    if is_asked and len(words) > 1:
        raise CommandError("pass NAME=VALUE for each variable, in quotes if it has spaces, or a single NAME")
    _check_names([name for name, _, _ in pairs])
    secrets = Secrets.unlock(Folder.open())
    values = {name: value for name, _, value in pairs}
    if is_asked:
        variable_names(secrets.folder, stack)  # fail before the prompt
        value = read_value(words[0], command=f"skep env set {stack} {words[0]}")
        values[words[0]] = value.decode(errors="surrogateescape")
    _change(secrets, stack, values, "Set")


def unset(stack: str, names: tuple[str, ...]) -> None:
    """Remove variables from a stack's .env, unless the stack needs them.

    \b
    Example:
      skep env unset shop LOG_LEVEL
    """
    _check_names(names)
    _change(Secrets.unlock(Folder.open()), stack, dict.fromkeys(names), "Unset")


def _check_names(names: Sequence[str]) -> None:
    """Raise CommandError for invalid or repeated names. An invalid one may be a value, so it is not shown."""
    if wrong := [str(number) for number, name in enumerate(names, start=1) if not NAME.fullmatch(name)]:
        raise CommandError(
            f"variable {', '.join(wrong)}: a name has letters, digits and _ . - and starts with a letter or _"
        )
    if repeated := sorted({name for name in names if names.count(name) > 1}):
        raise CommandError(f"name each variable once: {', '.join(repeated)}")


def _change(secrets: Secrets, stack: str, values: Values, verb: str) -> None:
    folder = secrets.folder
    old_format = folder.marker.format
    change = change_variables(secrets, stack, values)
    file = display_path(secrets.path(stack + ENV_SECRET))
    names = ", ".join(values)
    say(f"{verb} {names} in {file}. Commit that file." if change.is_written else f"Unchanged: {names} in {file}.")
    if change.was_plain:
        path = env_path(folder, stack)
        say(f"It replaces {display_path(path)}, which is removed.", history_advice(path))
        if warning := untracked_warning(folder, path):
            say(warning)
    announce_format(folder, old_format)
    for name in change.unused:
        _warn(f"no service of {stack} uses {name}. Add `{name}:` without a value to a service's `environment`")
    for error in change.errors:
        _warn(f"{stack} cannot be deployed yet: {plain(str(error))}")
    say(_next_step(folder, change.stacks))


def _next_step(folder: Folder, stacks: list[str]) -> str:
    is_installed = bool(folder.marker.swarm_id)
    if is_installed and has_source(folder):
        return "To deploy it, commit and push."
    command = ["deploy", *stacks] if is_installed else ["install"]
    return f"To deploy it, run: {shlex.join(['skep', *command])}"


def _warn(text: str) -> None:
    tell(f"skep: warning: {text}")
