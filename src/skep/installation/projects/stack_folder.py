"""Finds the place of a project's stack in an installation's folder, and writes the stack there."""

from pathlib import Path
from tempfile import TemporaryDirectory

from skep.installation.folder import PUBLIC_MODE, Folder, display_path, writing
from skep.installation.projects.addition import Destination
from skep.installation.projects.draft import Draft
from skep.installation.secrets import Secrets
from skep.model.errors import InvalidError, RefusedError
from skep.model.folder import ENV_SECRET
from skep.settings.load import read_document
from skep.specs.short_forms import name_fault
from skep.system.files import lock_folder, write_atomically


def find_destination(folder: Folder, name: str) -> Destination:
    """The place of a new stack. Raises RefusedError if its name is invalid or taken, and InvalidError."""
    if fault := name_fault(name):
        raise RefusedError(f"the stack's name {fault}")
    _require_free(folder, name)
    settings, faults = read_document(folder.settings_path, named=True)
    if faults:
        raise InvalidError(faults)
    repositories = settings.get("repositories")
    names = list(repositories) if isinstance(repositories, dict) else []
    return Destination(name, str(folder.stacks_path / name), folder.marker.defaults, names)


def _require_free(folder: Folder, name: str) -> None:
    for path in folder.stacks_path.glob("*"):
        if path.name.lower() == name.lower():
            raise RefusedError(f"{display_path(path)} exists: edit that stack, or choose another name")


def write_draft(draft: Draft, secrets: Secrets) -> None:
    """Write the secrets, and then the stack in one step, so that it never lacks its variables. Raises a SkepError."""
    stacks = secrets.folder.stacks_path
    with writing(stacks / draft.name):
        stacks.mkdir(exist_ok=True)
        with lock_folder(stacks), TemporaryDirectory(prefix=".add-", dir=stacks) as hidden:
            _require_free(secrets.folder, draft.name)
            missing = _missing_secrets(draft, secrets)
            staged = Path(hidden, draft.name)
            for path, content in draft.files().items():
                (staged / path).parent.mkdir(parents=True, exist_ok=True)
                write_atomically(staged / path, content, sync=True, mode=PUBLIC_MODE)
            for name in missing:
                secrets.put(name, draft.secrets[name])
            staged.rename(stacks / draft.name)


def _missing_secrets(draft: Draft, secrets: Secrets) -> list[str]:
    """The secrets to write. An interrupted run leaves equal ones. Raises RefusedError if one has another value."""
    existing = set(secrets.names())
    for name in sorted(existing & {*draft.secrets, draft.name + ENV_SECRET}):
        if secrets.get(name) != draft.secrets.get(name):
            advice = f"choose another name for the stack, or run `skep secret rm {name}` if nothing needs it"
            raise RefusedError(f"the secret {name} exists, and differs from the project's files: {advice}")
    missing = [name for name in draft.secrets if name not in existing]
    for name in missing:
        secrets.check_name(name, replace=False)
    return missing
