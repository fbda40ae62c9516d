"""The `certs` commands. They work on a folder. Only revocations need a server."""

import os
import secrets
import sys
import time
from collections.abc import Iterable, Sequence

from skep.certificates.ca import Use, wanted
from skep.certificates.folder import CertificateFolder, ListedCertificate
from skep.cli.api_requests import quoted
from skep.cli.client import Client
from skep.cli.errors import CommandError, ServerRefusalError
from skep.cli.output import Table, emit, flush, moment, plain, show
from skep.cli.tables import View
from skep.system.folders import absolute, state_dir

DAY_S = 86400

REVOCATIONS = "/v1/revocations"


def ca(folder: str | None, days: int, force: bool, form: str) -> None:
    """Create a certificate authority (CA).

    Writes ca.pem and ca-key.pem. Keep the key on this host: anyone who has it can issue certificates. Only its owner
    can read it. You can also use a CA from openssl or docker-machine under the same file names.

    \b
    Examples:
      skep certs ca
      skep certs ca --dir /srv/certs --days 1825
    """
    place = _open_folder(folder)
    made = place.make_ca(time.time(), days, force=force)
    _report([made], form, "made the CA")


def server(
    name: str,
    addresses: tuple[str, ...],
    also_client: bool,
    folder: str | None,
    days: int,
    force: bool,
    form: str,
) -> None:
    """Create a server certificate for an engine or for skep.

    The certificate is valid for each --address, and for NAME if that is a host name or an IP address. The files are
    written to the subdirectory NAME. Pass --also-client for swarm-cluster-state-manager, which uses one certificate as
    both server and client.

    \b
    Examples:
      skep certs server node-1 --address 10.0.0.1
      skep certs server manager --address localhost --address 127.0.0.1 --also-client
    """
    uses = ("server", "client") if also_client else ("server",)
    _make(name, uses, "", addresses, folder, days, force, form)


def client(name: str, role: str, folder: str | None, days: int, force: bool, form: str) -> None:
    """Create a client certificate.

    The files are written to the subdirectory NAME, which you can use as DOCKER_CERT_PATH. In skep, an admin has full
    access and a viewer has read-only access. Docker Engines ignore the role and give every client full access.

    \b
    Examples:
      skep certs client ann
      skep certs client dashboard --role viewer --days 90
    """
    _make(name, ("client",), role, (), folder, days, force, form)


def _make(
    name: str,
    uses: tuple[str, ...],
    role: str,
    addresses: tuple[str, ...],
    folder: str | None,
    days: int,
    force: bool,
    form: str,
) -> None:
    place = _open_folder(folder)
    asked = wanted(name, tuple(Use(use) for use in uses), role, addresses)
    made = place.make(name, asked, time.time(), days, force=force)
    _report([made], form, "made")


def renew(names: tuple[str, ...], folder: str | None, days: int | None, form: str) -> None:
    """Renew certificates with new keys.

    Without NAME, renews all certificates except the CA. Each keeps its addresses and role, and its validity period
    starts again. If any certificate cannot be renewed, nothing is changed.

    \b
    Examples:
      skep certs renew
      skep certs renew ann node-1
    """
    place = _open_folder(folder)
    made = place.renew(names, time.time(), days or 0)
    _report(made, form, "renewed", f"There are no certificates in {place.path}.")


def export(name: str, file: str | None, folder: str | None, force: bool, form: str) -> None:
    """Export a client certificate for a browser.

    Writes the certificate and its key to a PKCS #12 file, NAME.p12 by default, and prints the file's random password.
    Import the file into a browser to use the web page over TLS.

    \b
    Examples:
      skep certs export ann
      skep certs export dashboard /srv/share/dashboard.p12
    """
    path = absolute(file or f"{name}.p12")
    password = "-".join(secrets.token_hex(2) for _ in range(6))
    _open_folder(folder).export(name, path, password, time.time(), force=force)
    view = {"name": name, "path": str(path), "password": password}
    emit(view, form, lambda: [f"exported {name} to {path}", f"password: {password}"])


def revoke(client: Client, name: str, undo: bool, folder: str | None, form: str) -> None:
    """End the access of a client on all servers.

    The servers refuse every certificate with this name, also renewed ones, and close its streams and terminals within
    seconds. Give a replacement another name. Docker Engines that trust the same CA still accept the certificates.

    \b
    Examples:
      skep certs revoke ann
      skep certs revoke ann --undo
    """
    if undo:
        ended = client.delete(f"{REVOCATIONS}?name={quoted(name)}")
        emit(ended, form, lambda: [f"the certificates of {plain(name)} are accepted again"])
        return
    place = _open_folder(folder)
    try:
        made = client.post(REVOCATIONS, {"name": name})
    except ServerRefusalError as error:
        if error.status == 404:
            raise CommandError("nothing was revoked, because the server is too old: upgrade all servers") from error
        raise
    emit(made, form, lambda: [f"revoked all certificates of {plain(name)}"])
    flush()
    if not os.path.isdir(place.path / name):  # noqa: PTH112 - Path.is_dir raises if the folder is closed
        sys.stderr.write(f"{place.path} has no certificate of this name. Check the spelling: it must match exactly.\n")


def revoked(client: Client, form: str) -> None:
    """List the names whose certificates are revoked.

    \b
    Examples:
      skep certs revoked
    """
    found = client.get(REVOCATIONS)
    rows = tuple(
        (plain(revocation["name"]), moment(revocation["whenSeconds"]), plain(revocation["who"])) for revocation in found
    )
    emit(found, form, lambda: show(Table(("NAME", "REVOKED", "BY"), rows), "No certificates are revoked."))


def ls(folder: str | None, within_days: int | None, form: str) -> None:
    """List certificates with their roles and expiry dates.

    With --check, exits 1 if a certificate is unusable or expires within DAYS.

    \b
    Examples:
      skep certs ls
      skep certs ls --check 30
    """
    place = _open_folder(folder)
    now_s = time.time()
    found = [_view(listed, now_s) for listed in place.listed(now_s)]
    emit(found, form, lambda: show(certificates(found), f"There are no certificates in {place.path}."))
    if within_days is not None:
        _check(found, within_days)


def certificates(found: Iterable[View]) -> Table:
    """A line for each certificate."""
    rows = tuple(
        (
            certificate["name"],
            ",".join(certificate["use"]),
            certificate["role"],
            ",".join(certificate["addresses"]),
            _day(certificate["expiresSeconds"]),
            str(certificate["daysLeft"]) if certificate["expiresSeconds"] else "",
            certificate["state"],
            certificate["detail"],
        )
        for certificate in found
    )
    return Table(("NAME", "USE", "ROLE", "ADDRESSES", "EXPIRES", "DAYS", "STATE", "DETAIL"), rows)


def _check(found: Sequence[View], within_days: int) -> None:
    """Raise CommandError if any certificate is broken, expired or about to expire."""
    flush()
    faults = [
        f"{certificate['name']} can't be used: {certificate['detail']}"
        for certificate in found
        if certificate["state"] == "broken"
    ]
    for certificate in found:
        left = certificate["daysLeft"]
        if certificate["state"] == "expired":
            faults.append(f"{certificate['name']} expired on {_day(certificate['expiresSeconds'])}")
        elif certificate["state"] != "broken" and left < within_days:
            faults.append(f"{certificate['name']} expires on {_day(certificate['expiresSeconds'])}, in {left} days")
    if faults:
        raise CommandError("\n".join(faults))


def _view(listed: ListedCertificate, now_s: float) -> View:
    """The JSON form of a certificate. `daysLeft` counts whole days."""
    return {
        "name": listed.name,
        "path": listed.path,
        "use": listed.use.split(",") if listed.use else [],
        "role": listed.role,
        "addresses": list(listed.places),
        "serial": listed.serial,
        "beginsSeconds": int(listed.begins_s),
        "expiresSeconds": int(listed.ends_s),
        "daysLeft": int((listed.ends_s - now_s) // DAY_S) if listed.ends_s else 0,
        "state": listed.state,
        "detail": listed.fault,
    }


def _report(made: Sequence[ListedCertificate], form: str, done: str, nothing: str = "") -> None:
    now_s = time.time()
    emit(
        [_view(listed, now_s) for listed in made],
        form,
        lambda: [f"{done} {_summary(listed)}" for listed in made] or [nothing],
    )


def _summary(listed: ListedCertificate) -> str:
    if listed.use == "ca":
        return f"in {listed.path}"
    role = f" ({listed.role})" if listed.role else ""
    at = f", valid at {', '.join(listed.places)}" if listed.places else ""
    return f"{listed.name}{role} in {listed.path}{at}"


def _day(seconds: float) -> str:
    """The date in UTC, as in certificates."""
    return time.strftime("%Y-%m-%d", time.gmtime(seconds)) if seconds else ""


def _open_folder(folder: str | None) -> CertificateFolder:
    return CertificateFolder(absolute(folder or state_dir(os.environ, os.getuid()) / "certs"))
