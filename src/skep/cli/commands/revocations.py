"""The commands `certs revoke` and `certs revoked`.

A revocation goes into the servers' store, where it counts at once. In an installation it also goes into the folder,
which outlives the store.
"""

import os
from collections.abc import Mapping
from contextlib import closing, suppress

from skep.certificates.ca import NAME_MAX
from skep.cli.connection.api_requests import quoted
from skep.cli.connection.client import Client
from skep.cli.connection.find_server import find_client
from skep.cli.inputs.certificate_places import ca_installation, installation_of, note, plain_certificates
from skep.cli.install.servers import REVOCATIONS
from skep.cli.responses import Revocation, Session
from skep.cli.terminal.errors import CommandError, NoServerError, ServerRefusalError, StaleAnswerError
from skep.cli.terminal.output import Table, emit, moment, plain, show
from skep.installation.certificates import CERTS, record_revocation, revoked_names, revoked_path
from skep.installation.folder import Folder, display_path
from skep.model.errors import SkepError


def revoke(client: Client, name: str, undo: bool, folder: str | None, form: str) -> None:
    """End the access of a client on all servers.

    The servers refuse every certificate with this name, also renewed ones, and close its streams and terminals within
    seconds. Give a replacement another name. Docker Engines that trust the same CA still accept the certificates.

    In an installation's folder, the name also goes into certs/revoked.txt, so that a rebuilt site refuses it too.

    \b
    Examples:
      skep certs revoke ann
      skep certs revoke ann --undo
    """
    owner = None
    with suppress(SkepError):  # a damaged folder must not delay a revocation with --server
        owner = ca_installation(folder)
    directory = owner.path / CERTS if owner else plain_certificates(folder).path
    is_known = os.path.isdir(directory / name)  # noqa: PTH112 - Path.is_dir raises if the folder is closed
    installation = installation_of(client) or (owner if is_known else None)
    if undo:
        _undo(client, name, installation, form)
        return
    if not (name.isprintable() and name == name.strip() and 0 < len(name) <= NAME_MAX):
        raise CommandError(f"no certificate has the name {name!r}: see `skep certs ls`")
    made = _post(client, name, installation)
    emit(made, form, lambda: [f"revoked all certificates of {plain(name)}"])
    lacks_folder = installation is None and _is_installed(client)
    if installation:
        note(f"Commit {display_path(revoked_path(installation))}, so that a rebuilt site refuses them too.")
    if lacks_folder:
        note("A rebuilt site would accept them again. To prevent that, repeat this in the installation's folder.")
    elif not is_known:
        note(f"{directory} has no certificate of this name. Check the spelling: it must match exactly.")


def _post(client: Client, name: str, installation: Folder | None) -> Revocation:
    """Revoke the name on the servers and in the folder. The folder comes first, because the site may be lost."""
    try:
        is_new = installation is not None and record_revocation(installation, name, is_revoked=True)
    except SkepError as error:
        _post(client, name, None)
        raise CommandError(f"the servers refuse {name} now, but a rebuilt site would not: {error}") from error
    try:
        return client.post(REVOCATIONS, {"name": name}, returns=Revocation)
    except CommandError as error:
        status = error.status if isinstance(error, ServerRefusalError) else None
        if installation and (status is None or status >= 500):
            raise CommandError(
                f"the servers may still accept {name}: {error}\nRepeat this command once they answer. "
                f"{display_path(revoked_path(installation))} lists the name already, for the next install or rebuild."
            ) from error
        if installation and is_new:
            record_revocation(installation, name, is_revoked=False)
        raise


def _undo(client: Client, name: str, installation: Folder | None, form: str) -> None:
    """Take the name out of the store and the folder. Servers that got it from the folder keep it until an install."""
    is_listed = installation is not None and name in revoked_names(installation)
    try:
        ended = client.delete(f"{REVOCATIONS}?name={quoted(name)}", returns=Revocation)
    except ServerRefusalError as error:
        if not (error.status == 404 and is_listed):
            raise
        ended = {"name": name, "who": "", "whenSeconds": 0}
    if installation and record_revocation(installation, name, is_revoked=False):
        note(f"Commit {display_path(revoked_path(installation))}, which no longer lists the name.")
    if name not in _names(client):
        emit(ended, form, lambda: [f"the certificates of {plain(name)} are accepted again"])
    elif installation:
        emit(ended, form, lambda: [f"the servers refuse {plain(name)} until you run `skep install`"])
    else:
        raise CommandError(
            f"{name} is still revoked, because the installation's folder lists the name: "
            "repeat this command in the folder, and run `skep install`"
        )


def revoked(client: Client, form: str) -> None:
    """List the names whose certificates the servers refuse.

    \b
    Examples:
      skep certs revoked
    """
    found = client.get(REVOCATIONS, returns=list[Revocation])
    rows = tuple(
        (plain(one["name"]), moment(one["whenSeconds"]) if one["whenSeconds"] else "", plain(one["who"]))
        for one in found
    )
    emit(found, form, lambda: show(Table(("NAME", "REVOKED", "BY"), rows), "No certificates are revoked."))
    if installation := installation_of(client):
        on_servers = {one["name"] for one in found}
        in_folder = revoked_names(installation)
        for name in sorted(on_servers ^ in_folder):
            who = "The servers still accept" if name in in_folder else "A rebuilt site would accept"
            note(f"{who} {plain(name)}. To prevent that, run `skep certs revoke` for this name here.")


def ask_servers(connection: Mapping[str, str | None]) -> tuple[frozenset[str] | None, Folder | None]:
    """The revoked names, and the installation that has chosen the servers, if any.

    The names are None without a current answer. The cause is printed, unless it is that this host runs no server.
    """

    def refuse_stale(description: str) -> None:
        raise StaleAnswerError(description)

    client = None
    names = None
    try:
        with closing(find_client(connection)) as client:
            client.on_stale = refuse_stale
            names = _names(client)
    except CommandError as error:
        if not (client and client.is_local and isinstance(error, NoServerError)):
            CommandError(f"warning: the revoked names are unknown: {error}").show()
    return names, installation_of(client) if client else None


def _names(client: Client) -> frozenset[str]:
    return frozenset(revocation["name"] for revocation in client.get(REVOCATIONS, returns=list[Revocation]))


def _is_installed(client: Client) -> bool:
    """Whether `skep install` has set up the server."""
    return bool(client.get("/v1/session", returns=Session).get("installation"))
