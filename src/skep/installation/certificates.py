"""An installation's certificates: `certs/` in its folder, which holds all that a rebuild needs of them.

The directory has the layout of any CA's, but each private key is an age file. The servers share one certificate, which
has the installation's name. `revoked.txt` lists the revoked names, one on each line.
"""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from skep.certificates.ca import DAY_S, LEAF_DAYS, CertificateRequest, Pair, Use, covers, is_place, sign, wanted
from skep.certificates.folder import CA, CERT, SOON_S, CertificateFolder, ListedCertificate, certs_in, read_bytes
from skep.installation.folder import PUBLIC_MODE, Folder, display_path, writing
from skep.installation.secrets import Secrets
from skep.model.errors import InvalidError, RefusedError
from skep.model.folder import SUFFIX
from skep.model.installation.installed import names_in
from skep.model.state import Role
from skep.model.user_text import decode
from skep.settings.installed import REVOKED_FILE
from skep.settings.load import TLS_FILES, read_document
from skep.system.files import lock_folder, read_limited, unreadable, write_atomically

CERTS: Final = "certs"
CA_KEY: Final = f"ca-key{SUFFIX}"

_GIT_FILES: Final = {
    ".gitattributes": f"# git must not convert line ends in encrypted files.\n*{SUFFIX} binary\n",
    ".gitignore": f"# These files are public, and a rebuild needs them.\n!{CA}\n!{CERT}\n",
}


def has_ca(folder: Folder) -> bool:
    """Whether the installation has a CA of its own. Needs no key."""
    return (folder.path / CERTS / CA_KEY).is_file()


def brings_tls_files(folder: Folder) -> bool:
    """Whether skep.toml names the servers' TLS files, which then come from a CA outside the folder."""
    document, _ = read_document(folder.settings_path, named=True)
    return any(name in document for name in TLS_FILES)


def tls_listen(folder: Folder) -> str:
    """The setting `tls_listen`. Empty if the servers have no TLS port."""
    document, _ = read_document(folder.settings_path, named=True)
    return str(document.get("tls_listen", ""))


# --- Revoked names


def revoked_path(folder: Folder) -> Path:
    """The file of the revoked names, which may be missing."""
    return folder.path / CERTS / REVOKED_FILE


def revoked_names(folder: Folder) -> frozenset[str]:
    """The names that the folder lists as revoked. Needs no key. Raises RefusedError for an unreadable list."""
    path = revoked_path(folder)
    try:
        return names_in(decode(read_limited(path)))
    except (FileNotFoundError, NotADirectoryError):
        return frozenset()
    except OSError as error:
        raise RefusedError(unreadable("file", display_path(path), error)) from error
    except UnicodeDecodeError as error:
        raise RefusedError(f"{display_path(path)} is not UTF-8 text: restore it from version control") from error


def record_revocation(folder: Folder, name: str, *, is_revoked: bool) -> bool:
    """Add a name to the folder's list, or take it off. Returns whether the list has changed."""
    path = revoked_path(folder)
    with writing(path), lock_folder(folder.path):
        before = revoked_names(folder)
        if (name in before) == is_revoked:
            return False
        path.parent.mkdir(exist_ok=True)
        write_atomically(path, revoked_text(before ^ {name}), sync=True, mode=PUBLIC_MODE)
    return True


def revoked_text(names: frozenset[str]) -> bytes:
    """The content of a list of names."""
    return "".join(f"{name}\n" for name in sorted(names)).encode()


# --- The CA


class InstalledCertificates(CertificateFolder):
    """The directory `certs/` of an installation, whose key encrypts the private keys."""

    ca_key_file = CA_KEY
    key_file = f"key{SUFFIX}"

    def __init__(self, secrets: Secrets) -> None:
        super().__init__(secrets.folder.path / CERTS)
        self.installation = secrets.folder
        self._key = secrets.key

    def _encode_key(self, pem: bytes) -> bytes:
        self.installation.require_same_key()
        return self._key.encrypt(pem)

    def _decode_key(self, content: bytes) -> bytes:
        try:
            return self._key.decrypt(content, "the file")
        except RefusedError as error:
            raise ValueError(str(error)) from error

    def make_ca(self, now_s: float, days: int, *, force: bool = False) -> ListedCertificate:
        made = super().make_ca(now_s, days, force=force)
        self._write_git_files()
        return made

    def make(
        self, name: str, wanted: CertificateRequest, now_s: float, days: int, *, force: bool = False
    ) -> ListedCertificate:
        """Also raises RefusedError for a name that no client of this installation can have."""
        if Use.CLIENT in wanted.uses and name.lower() in (self.installation.marker.name.lower(), REVOKED_FILE):
            raise RefusedError(f"the name {name} is reserved for the installation's servers: choose another one")
        if Use.CLIENT in wanted.uses:
            self._refuse_revoked(name)
        made = super().make(name, wanted, now_s, days, force=force)
        self._write_git_files()
        return made

    def renew(self, names: Sequence[str], now_s: float, days: int = 0) -> list[ListedCertificate]:
        """Revoked names are left out, and refused if they are among `names`."""
        for name in names:
            self._refuse_revoked(name)
        revoked = revoked_names(self.installation)
        chosen = names or [name for name in self.names() if name not in revoked]
        return super().renew(chosen, now_s, days) if chosen else []

    def export(self, name: str, path: Path, password: str, now_s: float, *, force: bool = False) -> None:
        """Also raises RefusedError for a file inside the installation's folder."""
        self._refuse_export(name, path, f"~/{name}.p12")
        super().export(name, path, password, now_s, force=force)

    def export_pem(self, name: str, path: Path, now_s: float, *, force: bool = False) -> None:
        """Also raises RefusedError for a directory inside the installation's folder."""
        self._refuse_export(name, path, f"~/{name} --pem")
        super().export_pem(name, path, now_s, force=force)

    def _refuse_export(self, name: str, path: Path, example: str) -> None:
        """Raise RefusedError for a revoked name, and for a path that git would take."""
        self._refuse_revoked(name)
        if path.resolve().is_relative_to(self.installation.path):
            raise RefusedError(
                f"the key of {name} would be committed with the folder: name a place outside it, "
                f"as in `skep certs export {name} {example}`"
            )

    def _refuse_revoked(self, name: str) -> None:
        if name in revoked_names(self.installation):
            raise RefusedError(
                f"the certificates of {name} are revoked: create one with another name, "
                f"or run `skep certs revoke {name} --undo`"
            )

    def _write_git_files(self) -> None:
        """Keep git from converting the keys, and from dropping the certificates for a usual rule such as `*.pem`."""
        for name, text in _GIT_FILES.items():
            if not (path := self.path / name).exists():
                with writing(path):
                    write_atomically(path, text.encode(), sync=True, mode=PUBLIC_MODE)

    # --- The servers' certificate

    def server_pair(self, now_s: float) -> tuple[Pair, bool]:
        """The servers' certificate, and whether it is new. `save_server_pair` stores a new one.

        The stored one serves while it names every manager, and has more than `SOON_S` left or ends with the CA.
        A new one keeps the addresses of the stored one. Raises a SkepError if the CA cannot sign.
        """
        name = self.installation.marker.name
        ca = self._authority().pair
        ca_days = int((ca.cert.not_valid_after_utc.timestamp() - now_s) // DAY_S)
        stored = self._listed(name, now_s, self._trusted())
        places = dict.fromkeys((*stored.places, *self._manager_addresses()))
        request = wanted(name, (Use.SERVER,), addresses=tuple(places))
        if stored.state == "valid":
            cert = certs_in(self.path / name / CERT)[0]
            lasts = stored.ends_s - now_s > SOON_S or ca_days * DAY_S <= SOON_S
            if lasts and covers(cert, request):
                return Pair(cert, self._key_in(self.path / name / self.key_file)), False
        return sign(ca, request, now_s, max(1, min(LEAF_DAYS, ca_days))), True

    def save_server_pair(self, pair: Pair) -> None:
        """Store the servers' certificate."""
        self._store(self.installation.marker.name, pair)
        self._write_git_files()

    def trusted_pem(self) -> bytes:
        """The CAs that the servers trust. git may have converted the file's line ends, which must restart no server."""
        return read_bytes(self.path / CA).replace(b"\r\n", b"\n")

    def _manager_addresses(self) -> list[str]:
        """The managers' addresses in the Swarm, and the hosts of their logins, which may be their public names."""
        with suppress(InvalidError):  # machines.yaml reports its own faults
            managers = [host for host in self.installation.hosts() if host.role is Role.MANAGER]
            return [text for host in managers for text in (host.address, host.target.host) if is_place(text)]
        return []
