"""The part of Init, a machine's start-up script, that lets skep log in, and the reading of Init's output. No I/O.

skep gets a user of its own, because cloud images forbid root's login, or demand a new password for it.
"""

import hashlib
import json
import re
from collections.abc import Iterator

from skep.model.errors import shortened
from skep.model.json import Json, RawJson
from skep.specs.redaction import redacted

USER = "skep-ssh"

LOG = "/var/log/skep-init.log"
READ_OUTPUT = f"tail -c 8192 {LOG}"
LINES_SHOWN = 3

_SHELL = re.compile(r"#!\s*\S*(/|/env +)(ba|da|a|k|z)?sh\b.*\n?")
_OTHER_FORMAT = re.compile(r"\s*(#!|#cloud-|#include|## template:|Content-Type:|MIME-Version:|<|\{\s*\")")

# The group `docker` may not exist yet: Docker's packages use one that does. A password of `*` is not a locked account.
_PREAMBLE = f"""\
# Made by skep: lets skep log in, and keeps a copy of this script's output for `skep status`.
if (
    PATH=$PATH:/usr/sbin:/sbin
    groupadd -f -r docker || exit
    id {USER} > /dev/null 2>&1 || useradd -r -m -d /home/{USER} -s /bin/sh -p '*' -G docker {USER} || exit
    [ ! -S /var/run/docker.sock ] || chgrp docker /var/run/docker.sock
    umask 077
    mkdir -p /home/{USER}/.ssh
    echo 'restrict KEY' > /home/{USER}/.ssh/authorized_keys
    : > {LOG}
    chown -R {USER} /home/{USER} {LOG}
    restorecon -R /home/{USER} 2> /dev/null || true
    rm -f /run/skep-init
    mkfifo /run/skep-init
); then
    tee -a {LOG} < /run/skep-init &
    exec > /run/skep-init 2>&1
else
    echo 'skep: could not create the user {USER}' >&2
fi
"""


def key_id(public_key: str) -> str:
    """A short hash of the key. A machine carries it in `LOGIN_TAG`."""
    return hashlib.sha256(public_key.encode()).hexdigest()[:8]


def with_login(init: str, public_key: str) -> str | None:
    """Init with the login first, so that it works even if the rest fails. None if Init is not a shell script."""
    shebang = _SHELL.match(init)
    if shebang is None and _OTHER_FORMAT.match(init):
        return None
    first = shebang[0].rstrip() if shebang else "#!/bin/sh"
    rest = init[shebang.end() :] if shebang else init
    return f"{first}\n{_PREAMBLE.replace('KEY', public_key)}{rest}"


def last_output(output: str, flavor_properties: RawJson) -> str:
    """The last lines as one, without shell traces, join tokens, and the secrets of the flavor's own scripts."""
    lines = [line for line in output.replace("\r", "\n").splitlines() if line.strip() and not line.startswith("+")]
    text = redacted("\n".join(lines[-LINES_SHOWN:]), _scripts(json.loads(flavor_properties)))
    return shortened("".join(filter(str.isprintable, text.replace("\n", " | "))), 600)


def _scripts(value: Json) -> Iterator[str]:
    """All strings in a JSON value, since any of them may be a script."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _scripts(item)
