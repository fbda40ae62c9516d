"""Reads the table `[installation]`, which `skep install` writes into the settings of its servers."""

import hmac
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from skep.model.errors import Fault
from skep.model.installation.installed import Installed, names_in

CONFIG_FILE: Final = "skep.toml"
KEY_FILE: Final = "store.key"
"""The key that encrypts the store."""
AGE_KEY_FILE: Final = "age.key"
"""The installation's key. Only a server with a source has it."""
LOGINS_FILE: Final = "config.json"
"""Logins to registries, as the Docker CLI writes them."""
REVOKED_FILE: Final = "revoked.txt"
"""The names whose certificates the folder has revoked. The file exists only if there are any."""


def digest_of(files: Mapping[str, bytes]) -> str:
    """A hash of a server's files. It is keyed with the store's key, so it allows no guessing of their secrets."""
    parts = (b"%b %d %b" % (name.encode(), len(content), content) for name, content in sorted(files.items()))
    return hmac.new(files[KEY_FILE], b"settings " + b"".join(parts), "sha256").hexdigest()[:16]


def read_installed(table: object, config: Path, faults: list[Fault]) -> Installed | None:
    """Read the table, and hash the server's files. Returns None after an error, which goes to `faults`.

    The table has a `name`, an `address`, the names of the other `files` beside `config`, and the folder's switches.
    """
    match table:
        case {"name": str(name), "address": str(address), "files": list(names), **switches} if KEY_FILE in names:
            try:
                files = {str(file): (config.parent / str(file)).read_bytes() for file in names}
                files[CONFIG_FILE] = config.read_bytes()
                revoked = names_in(files.get(REVOKED_FILE, b"").decode())
                own = Installed(name, address, digest_of(files), LOGINS_FILE in files, revoked=revoked)
                encrypt = bool(switches["encrypt"]) if "encrypt" in switches else None
                own = replace(own, is_rehearsal=switches.get("rehearsal") is True)
                return replace(own, wants_alerts=switches.get("alerts") is not False, encrypt=encrypt)
            except (OSError, ValueError) as error:
                message = f"a file of this server cannot be read: {error}. Run `skep install`"
        case _:
            message = "only `skep install` writes this table"
    faults.append(Fault(message, "installation", str(config)))
    return None
