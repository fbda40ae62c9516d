"""Gives git its login in private files, and explains a failed call from its stderr."""

import base64
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from skep.model.errors import shortened
from skep.model.source.commit import Remote
from skep.model.user_text import decode, plain
from skep.system.files import write_atomically
from skep.system.ssh.login_errors import one_line

_SSH = (
    "ssh -v -F /dev/null -oBatchMode=yes -oPreferredAuthentications=publickey"
    " -oIdentityFile=./key -oIdentitiesOnly=yes -oIdentityAgent=none"
    " -oStrictHostKeyChecking=yes -oHostKeyAlias=source -oUserKnownHostsFile=./known_hosts"
    " -oGlobalKnownHostsFile=/dev/null -oCheckHostIP=no -oUpdateHostKeys=no"
)
"""The ssh command for git, which uses only the source's key and host keys.

The paths are relative, since ssh would split or expand some absolute ones. `-v` shows the server's key.
"""

_CAUSES = {
    r"(?s)Server host \w+: (\S+ [^\s,]+).*Host key verification failed": (
        r"the server's host key is not among those in [source]: it offers \1. "
        "If that is right, put the new key there, and run `skep install`"
    ),
    r'Load key "\./key"': "the SSH key must be a private key in OpenSSH's format or PEM, without a passphrase",
    r"Permission denied \(": "the server refused the SSH key. Add it as a deploy key; it must have no passphrase",
    r"protocol error: bad line length character: (.*)": (
        r"the server's answer begins with '\1', which is not git's. If the login prints a text, as from ~/.bashrc, "
        "make it print only in a terminal"
    ),
    r"could not read (Username|Password)|Authentication failed": (
        "the server refused the credentials (HTTP 401). Check the URL, the username, and whether the token has expired"
    ),
    r"returned error: (30\d)": r"the server redirects (HTTP \1). Use the final URL, which usually ends in .git",
}
"""Patterns in git's stderr, each with its explanation for users."""
_SERVER_LINE = re.compile(r"^remote: +(\S.*?)\s*$", re.MULTILINE)
_GENERAL_ADVICE = re.compile(r"fatal: Could not read from remote repository\..*?repository exists\.", re.DOTALL)


@contextmanager
def logged_in(remote: Remote, home: Path) -> Iterator[None]:
    """Write the login into the folder `home`, and remove that after the block.

    git must have the folder as its home and its working directory.
    """
    files = {
        ".gitconfig": _config(remote),
        "key": pem_text(remote.ssh_key),
        "known_hosts": "".join(f"source {plain(key)}\n" for key in remote.host_keys),
        "ca.pem": pem_text(remote.ca),
    }
    home.mkdir(mode=0o700, exist_ok=True)
    try:
        for name, text in files.items():
            write_atomically(home / name, text.encode())
        yield
    finally:
        shutil.rmtree(home, ignore_errors=True)


def pem_text(content: bytes) -> str:
    """A key or certificates without the traces of editors and forms. ssh refuses CRLF, and needs the last newline."""
    _, begin, rest = decode(content, "replace").partition("-----BEGIN")
    return "".join(f"{line}\n" for line in map(plain, (begin + rest).splitlines()) if line)


def _config(remote: Remote) -> str:
    """The text of .gitconfig. It forbids redirects, which would take the header with the login to another server."""
    lines = ["[core]", f"sshCommand = {_SSH}", "[ssh]", "variant = ssh", "[http]", "followRedirects = false"]
    if remote.password:
        lines.append(f"extraHeader = Authorization: Basic {_basic(remote)}")
    if remote.ca:
        lines += ["sslCAInfo = ca.pem", "sslCAPath = ."]
    return "".join(f"{line}\n" for line in lines)


def _password(remote: Remote) -> str:
    return decode(remote.password, "replace").strip()


def _basic(remote: Remote) -> str:
    """The credentials for HTTP Basic authentication. Most servers accept any user's name with a token."""
    username = remote.username or "git"
    return base64.b64encode(f"{username}:{_password(remote)}".encode()).decode()


def explain(remote: Remote, log: str) -> str:
    """The cause in git's stderr, as one printable line. It hides the password, which a server may repeat there."""
    if password := _password(remote):
        for form in (_basic(remote), password.encode().decode("latin-1"), password):  # git reads a page as Latin-1
            log = log.replace(form, "***")
    for pattern, cause in _CAUSES.items():
        if found := re.search(pattern, log):
            said = " ".join(_SERVER_LINE.findall(log))
            return shortened(plain(found.expand(cause) + (f". The server said: {said}" if said else "")))
    return plain(one_line(_GENERAL_ADVICE.sub("", log)))
