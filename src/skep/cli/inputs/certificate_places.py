"""Chooses the directory of the `certs` commands: --dir, the installation's, or the one in the state directory."""

import os
from contextlib import suppress

from skep.certificates.folder import CertificateFolder
from skep.cli.connection.client import Client
from skep.cli.terminal.output import flush, tell
from skep.installation.certificates import CERTS, InstalledCertificates, brings_tls_files, has_ca
from skep.installation.folder import Folder
from skep.installation.secrets import Secrets
from skep.model.errors import SkepError
from skep.system.folders import absolute, state_dir


def open_certificates(named: str | None, *, for_new_ca: bool = False) -> CertificateFolder:
    """The directory for the option --dir. An installation's needs its key, and raises RefusedError without it."""
    if installation := ca_installation(named, for_new_ca=for_new_ca):
        return InstalledCertificates(Secrets.unlock(installation))
    place = plain_certificates(named)
    if not named and (around := _installation_here()):
        note(f"This is the CA in {place.path}. The folder of {around.marker.name} does not have it.")
    return place


def plain_certificates(named: str | None) -> CertificateFolder:
    """The directory outside any installation."""
    return CertificateFolder(absolute(named or state_dir(os.environ, os.getuid()) / CERTS))


def ca_installation(named: str | None, *, for_new_ca: bool = False) -> Folder | None:
    """The installation whose certs/ the command means, or None.

    An installation without a CA may rely on the one in the state directory. That one is meant if skep.toml names TLS
    files, or if it exists and the command creates no CA. With --dir, a first CA in certs/ is the installation's.
    """
    if named:
        with suppress(SkepError):
            path = absolute(named)
            is_first = for_new_ca and not CertificateFolder(path).has_ca()
            if path.name == CERTS and (has_ca(owner := Folder.at(path.parent)) or is_first):
                return owner
        return None
    around = _installation_here()
    if around is None or has_ca(around):
        return around
    relies_on_other = brings_tls_files(around) or (plain_certificates(None).has_ca() and not for_new_ca)
    return None if relies_on_other else around


def installation_of(client: Client) -> Folder | None:
    """The installation that has chosen the client's servers, or None."""
    return Folder.selected() if client.installation else None


def _installation_here() -> Folder | None:
    """The selected installation, unless a variable names the state directory."""
    return None if os.environ.get("SKEP_STATE_DIR") else Folder.selected()


def note(*lines: str) -> None:
    """Print advice after the output so far, and apart from it."""
    flush()
    tell(*lines)
