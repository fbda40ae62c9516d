"""`skep secret rotate-key`: its plan, its question, and the steps that are left to the user."""

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import INDENT, flush, plain, say, tell
from skep.cli.terminal.question import ask, can_ask
from skep.installation.certificates import has_ca
from skep.installation.folder import Folder, display_path
from skep.installation.key_rotation import RotationPlan, plan_rotation, rotate
from skep.installation.secrets import KEY_VARIABLE, Secrets, secret_names
from skep.installation.server_settings import has_source
from skep.model.errors import InvalidError
from skep.model.folder import ENV_SECRET, STORE_KEY
from skep.settings.load import read_document
from skep.settings.repositories import repositories_in

_HOW_TO_CHANGE = (
    "Store a single value with `skep secret set NAME --replace`.",
    "If a secret is an env_file, change each password in it with `skep env set STACK --file SECRET NAME`.",
)
_UNFINISHED = "The rotation has not finished. Keep the key file, and run `skep secret rotate-key` again."


def rotate_key(dry_run: bool, confirmed: bool) -> None:
    """Encrypt all secrets and certificates with a new key.

    The new key is added to your key file: save a copy of that file afterwards. No value changes, so no container
    restarts. The old key still opens git's history, so the command ends with a list of the values to change.
    If it is interrupted, every secret still opens: run it again.

    \b
    Examples:
      skep secret rotate-key --dry-run
      skep secret rotate-key
    """
    secrets = Secrets.unlock(Folder.open())
    folder = secrets.folder
    plan = plan_rotation(secrets, os.environ)
    changes = _numbered(_values_to_change(folder))
    say(*_plan_lines(folder, plan))
    if dry_run:
        return
    if not confirmed:
        if not can_ask("table"):
            raise CommandError("nothing was changed: there is no terminal to ask on. To go ahead, add --yes")
        ask()
    try:
        rotate(secrets, plan, os.environ, lambda: _announce_key(plan.key_file))
    except BaseException:
        tell(_UNFINISHED)
        raise
    say(f"Encrypted the files, and read them back. The public key is now {folder.marker.recipient}.")
    say("", "Next:", *_numbered(_next_steps(folder, plan.key_file)))
    if changes:
        heading = "The old key still opens git's history and older copies. Change these values, in this order:"
        say("", heading, *changes, *_HOW_TO_CHANGE)


def _plan_lines(folder: Folder, plan: RotationPlan) -> Iterator[str]:
    yield f"Add a new key for {folder.marker.name} to {plan.key_file}, and encrypt these files for it alone:"
    yield from (INDENT + plain(display_path(path)) for path in plan.values)
    for path in plan.damaged:
        yield f"Warning: {plain(display_path(path))} stays as it is, because no key opens it."
    for path in plan.foreign:
        yield f"Warning: {plain(display_path(path))} keeps the old key, because it is no secret or certificate of skep."
    yield "Pull first, since all encrypted files change. Afterwards, skep 0.5.0 and older cannot open the folder."


def _announce_key(key_file: Path) -> None:
    """Ask for a copy at once, since a killed rotation may already depend on the new key."""
    say("", f"Added the new key to {key_file}. Save a copy of that file.")
    flush()


def _numbered(lines: Iterable[str]) -> list[str]:
    return [f"{INDENT}{number}. {line}" for number, line in enumerate(lines, 1)]


def _next_steps(folder: Folder, key_file: Path) -> Iterator[str]:
    yield (
        f"Save {key_file} now, such as in a password manager. It has the ONLY copy of the new key. "
        "Without it, you lose the secrets, including the password of your backups."
    )
    if has_source(folder):
        yield "Run `skep install` before you push. It restarts skep's servers with the new key, and no container."
    yield "Commit all changed files together, and push."
    yield f"Give the key file to the colleagues who stay, and update {KEY_VARIABLE} in your pipelines."


def _values_to_change(folder: Folder) -> Iterator[str]:
    """The values that the old key reveals. The storage is first, because its credentials can delete all backups.

    Raises InvalidError if skep.toml cannot be read, since the list would lack the storage.
    """
    document, faults = read_document(folder.settings_path, named=False)
    if faults:
        raise InvalidError(faults)
    repositories = repositories_in(document, folder.settings_path, []).values()
    uses = [use for repository in repositories for use in repository.secrets.items()]
    passwords = {name for variable, name in uses if variable.startswith("RESTIC_PASSWORD")}
    credentials = {name for variable, name in uses if name not in passwords and not variable.endswith("_CACERT")}
    if credentials:
        yield (
            f"The credentials of the backups' storage: {_listed(credentials)}. Install new ones, and revoke the old. "
            "A new password alone locks nobody out, because restic keeps its master key."
        )
    if passwords:
        yield f"The backups' passwords: {_listed(passwords)}. Run `restic key add` first."
    if has_ca(folder):
        yield "The CA: run `skep certs ca --force`, `skep certs renew` and `skep install`, and re-export the clients."
    variables = {name for name in secret_names(folder) if name.endswith(ENV_SECRET)}
    for name in sorted(variables):
        yield (
            f"Each password in {name}, with `skep env set {name.removesuffix(ENV_SECRET)} NAME`. "
            "Change a database's password in the database first."
        )
    if others := set(secret_names(folder)) - variables - credentials - passwords - {STORE_KEY}:
        yield f"The secrets {_listed(others)}. Change a database's password in the database first."


def _listed(names: Iterable[str]) -> str:
    return plain(", ".join(sorted(names)))
