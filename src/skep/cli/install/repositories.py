"""The part of `skep install` that delivers the secrets of restic repositories, such as their passwords.

The installation's folder declares the repositories. The leader, the skep server in charge, opens each one with its new
secrets before any backup uses them. If that fails, the previous secrets stay in effect.
"""

from base64 import b64encode

from skep.cli.connection.client import Client, is_outage
from skep.cli.connection.polling import poll
from skep.cli.responses import RepositoryDelivery
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import plain, say
from skep.installation.server_settings import FolderSettings
from skep.model.installation.installed import RepositoryChange
from skep.model.restic.restic import Repository

PATH = "/v1/installation/repositories"

DELIVERY_S = 600.0
"""The timeout for each repository. The leader may open it, create it, and wait twice for the transfers that use it."""

_PLANNED = {
    RepositoryChange.ADD: "open it with its secrets, or create it",
    RepositoryChange.UPDATE: "use its new secrets and variables, if they open it",
    RepositoryChange.MOVE: "open or create it at its new address; earlier backups stay at the old one",
    RepositoryChange.REMOVE: "remove its secrets from the Swarm; its backups stay",
}
_ONLY_OPENED = dict.fromkeys((RepositoryChange.ADD, RepositoryChange.MOVE), "open it, and write nothing to it")
_DONE = {
    RepositoryChange.OPENED: "opened; its secrets are in effect",
    RepositoryChange.CREATED: "created, because its address had no repository",
    RepositoryChange.REMOVE: "no longer in use",
}


def plan_repositories(client: Client | None, settings: FolderSettings, *, may_create: bool = True) -> list[str]:
    """The plan's line for each repository that would change. Without the leader's answer, all are listed as new.

    `may_create` is false for `skep install --restore`, which only opens repositories.
    """
    changes = dict.fromkeys(sorted(settings.repositories), RepositoryChange.ADD)
    warnings = []
    if client:
        try:
            changes = _changes(client, settings)
        except CommandError as error:
            # A refusal needs no warning: it is expected from a server that `skep install` has yet to take over.
            if is_outage(error):
                warnings.append(f"The repositories could not be compared with the server's: {plain(str(error))}")
    texts = _PLANNED if may_create else _PLANNED | _ONLY_OPENED
    return [f"repository {name}: {texts[change]}" for name, change in changes.items()] + warnings


def pending_repositories(client: Client, settings: FolderSettings) -> list[Repository]:
    """The folder's repositories whose settings or secrets are not in effect."""
    return [settings.repositories[name] for name in _changes(client, settings) if name in settings.repositories]


def _changes(client: Client, settings: FolderSettings) -> dict[str, RepositoryChange]:
    plans = client.post(f"{PATH}/plan", _body(settings), returns=list[RepositoryDelivery])
    return {planned["name"]: RepositoryChange(planned["change"]) for planned in plans}


def deliver_repositories(client: Client, settings: FolderSettings, *, may_create: bool = True) -> dict[str, str]:
    """Send the secrets, print the changes, and return the failures by repository.

    The leader must have these settings already. The request is repeated while no leader responds.
    """
    timeout_s = DELIVERY_S * max(1, len(settings.repositories))
    failures = {}
    body = {**_body(settings), "mayCreate": may_create}
    try:
        results = next(poll(client, lambda: client.post(PATH, body, timeout_s, returns=list[RepositoryDelivery]), say))
    except CommandError as error:
        return dict.fromkeys(settings.repositories or [""], f"cannot deliver the secrets of the repositories: {error}")
    for result in results:
        subject = f"repository {result['name']}"
        errors = [plain(text) for text in result["errors"]]
        if result["change"] == "failed":
            failure = f"{subject}: its new secrets and settings are not in effect: {'; '.join(errors)}"
            failures[result["name"]] = _with_secret_advice(failure, settings.repositories[result["name"]])
            continue
        say(f"{subject}: {_DONE[RepositoryChange(result['change'])]}")
        for text in errors:
            say(f"{subject}: warning: {text}")
    return failures


def _with_secret_advice(failure: str, repository: Repository) -> str:
    """Add the names of the repository's secrets to its failure, and the command that corrects one."""
    names = " or ".join(sorted({*repository.secrets.values()}))
    if not names:
        return failure
    advice = f"If the secret {names} is wrong, run `skep secret set NAME --replace`, and install again."
    return f"{failure.removesuffix('.')}. {advice}"


def _body(settings: FolderSettings) -> dict[str, object]:
    contents = {name: b64encode(content).decode() for name, content in settings.repository_secrets.items()}
    bodies = {
        repository.name: {
            "url": repository.url,
            "env": repository.env,
            "network": repository.network,
            "secrets": {variable: contents[name] for variable, name in repository.secrets.items()},
        }
        for repository in settings.repositories.values()
    }
    return {"repositories": bodies}
