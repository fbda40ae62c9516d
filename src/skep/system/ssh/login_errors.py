"""Explains a failed SSH login, from the log of `ssh -v`."""

import os
import pwd
import re
import shlex
from enum import StrEnum

from skep.model.errors import UnavailableError, shortened
from skep.specs.endpoints import SshTarget

_NOISE = ("debug", "OpenSSH_", "Authenticated to ", "Transferred: ", "Bytes per second", "Warning: Permanently added")
_NO_KEY_YET = "Init has not added skep's key yet, or the machine's sshd does not admit this user"
_SSHD_RULES = "AllowUsers, AllowGroups, DenyUsers and PermitRootLogin in its sshd_config"


class SshCause(StrEnum):
    """Why ssh failed."""

    UNKNOWN_HOST_KEY = "UnknownHostKey"
    CHANGED_HOST_KEY = "ChangedHostKey"
    LOGIN_DENIED = "LoginDenied"
    UNREACHABLE = "Unreachable"
    TIMEOUT = "Timeout"
    NO_CLIENT = "NoClient"


class SshError(UnavailableError):
    """A failure of ssh itself, as opposed to the remote command. The message is one line.

    `locked_key` is the file of a key that may open the host, and that ssh could not use without a prompt.
    """

    def __init__(self, cause: SshCause, message: str, locked_key: str = "") -> None:
        super().__init__(message)
        self.cause = cause
        self.locked_key = locked_key


def one_line(log: str) -> str:
    """The messages in the stderr of ssh, without its debug output."""
    lines = (line.strip() for line in log.splitlines() if not line.startswith(_NOISE))
    return shortened("; ".join(line for line in lines if line), 1000) or "no output"


def was_dropped(log: str) -> bool:
    """Whether an sshd hung up before its greeting, as it does with too many logins at once."""
    is_direct = "Executing proxy command" not in log
    return "Exceeded MaxStartups" in log or (is_direct and "kex_exchange_identification:" in log)


def login_error(target: SshTarget, log: str) -> SshError:
    """The error of a login that ended with this log. The host at fault may be a jump host."""
    log = log.replace("\r", "")
    hops = re.findall(r"Authenticating to (\S+):(\d+) as '(.*)'", log)
    uses_jump_hosts = "Setting implicit ProxyCommand" in log
    if hops and uses_jump_hosts and log.count("Executing proxy command") >= len(hops):  # a jump host has failed
        host, port, user = hops[-1]
        target = SshTarget(host, user, int(port))
    if "Host key verification failed" in log:
        return _host_key_error(target, log)
    if denied := _last(r"^(\S+: Permission denied \(.*\))|(Too many authentication failures)", log):
        why = (
            _NO_KEY_YET if target.machine else f"Check the user's name. skep runs as {_own_user()}, {_keys_tried(log)}"
        )
        return SshError(SshCause.LOGIN_DENIED, f"{target.host} denied the login ({denied}). {why}", _locked_key(log))
    return SshError(SshCause.UNREACHABLE, f"cannot log in to {target.host}: {one_line(log)}")


def installed_login_error(target: SshTarget, log: str) -> SshError:
    """Like `login_error`, for a server whose key and known hosts come from `skep install`."""
    error = login_error(target, log)
    if target.machine or error.cause is SshCause.UNREACHABLE:
        return error
    texts = {
        SshCause.LOGIN_DENIED: "refuses the key of this server, as a rebuilt host does. Run",
        SshCause.UNKNOWN_HOST_KEY: "has a host key that the servers do not know. List it in machines.yaml, and run",
        SshCause.CHANGED_HOST_KEY: "has a new host key. If it was rebuilt, let your own ssh trust that key, and run",
    }
    rules = f". If it was not rebuilt, check {_SSHD_RULES}" if error.cause is SshCause.LOGIN_DENIED else ""
    return SshError(error.cause, f"{target.host} {texts[error.cause]} `skep install`{rules}")


def _host_key_error(target: SshTarget, log: str) -> SshError:
    offered = _last(r"Server host (?:key|certificate): (\S+ [^\s,]+)", log) or "a key"
    if target.machine:
        return SshError(
            SshCause.CHANGED_HOST_KEY,
            f"the host key of {target.host} has changed since skep first logged in to this machine: it offers "
            f"{offered}. Restore the machine's key, replace the machine, or set node_endpoint for its cluster",
        )
    login = f"{target.user}@{target.host}" if target.user else target.host
    port = ["-p", str(target.port)] if target.port else []
    accept = shlex.join(["ssh", "-o", "StrictHostKeyChecking=ask", *port, login, "true"])
    if "HOST IDENTIFICATION HAS CHANGED" not in log:
        return SshError(
            SshCause.UNKNOWN_HOST_KEY,
            f"the host key of {target.host} is unknown: it offers {offered}. "
            f"If that is right, run `{accept}` as {_own_user()} on skep's host, and answer yes",
        )
    name = _last(r"[Hh]ost key for (\S+) has changed", log) or target.host
    file = _last(r"Offending \S+ key in (.+):\d+$", log)
    forget = shlex.join(["ssh-keygen", *(("-f", file) if file else ()), "-R", name])
    return SshError(
        SshCause.CHANGED_HOST_KEY,
        f"the host key of {target.host} has changed: it offers {offered}. If the host was rebuilt and that is right, "
        f"run `{forget}` and `{accept}` as {_own_user()} on skep's host, and answer yes",
    )


def _locked_key(log: str) -> str:
    """The file of a key that may open the host, and that ssh could not use without a prompt. Empty if there is none."""
    last = log.rpartition("Authenticating to ")[2]
    keys = [*re.findall(r"Server accepts key: (.+?) \S+ SHA256:", last), *re.findall(r"Trying private key: (.+)", last)]
    if "partial success" in last:  # a key has worked, and the host wants a second factor
        return ""
    if _refused_after_signing(last):
        return ""
    return next((key for key in keys if os.access(key, os.R_OK)), "")


def _refused_after_signing(login: str) -> bool:
    """Whether the host has accepted a key, and then refused the login with it. PermitRootLogin acts that late."""
    return bool(re.search(r"Server accepts key: .*\n.*Authentications that can continue", login))


def _keys_tried(log: str) -> str:
    """Names the keys of the last login in the log."""
    last = log.rpartition("Authenticating to ")[2]
    offered = re.findall(r"Offering public key: (.+?) \S+ SHA256:", last)
    absent = re.findall(r"Trying private key: (.+)", last)
    agent = "with" if os.environ.get("SSH_AUTH_SOCK") else "without"
    if not offered:
        return (
            f"{agent} an SSH agent, and found no usable key in {', '.join(absent) or 'its ~/.ssh'}: create one "
            "without a passphrase, or set IdentityFile in that user's ~/.ssh/config"
        )
    if accepted := _last(r"Server accepts key: (.+?) \S+ SHA256:", last):
        if _refused_after_signing(last):
            return f"{agent} an SSH agent. The host knows {accepted}, but does not admit the user: check {_SSHD_RULES}"
        is_missing = os.access(f"{accepted}.pub", os.F_OK) and not os.access(accepted, os.F_OK)
        why = "only its .pub file exists" if is_missing else "that key needs a passphrase or a second factor"
        return f"{agent} an SSH agent. The host accepts {accepted}, but {why}"
    return (
        f"{agent} an SSH agent, and offered {', '.join(offered)}: add one of these keys to authorized_keys on the "
        f"host, or set IdentityFile in that user's ~/.ssh/config. If the host has the key, check {_SSHD_RULES}"
    )


def _own_user() -> str:
    try:
        return f"the user {pwd.getpwuid(os.geteuid()).pw_name}"
    except KeyError:
        return f"the user with ID {os.geteuid()}"


def _last(pattern: str, log: str) -> str:
    """The text that the groups of the last match capture; empty without a match."""
    found = re.findall(pattern, log, re.MULTILINE)
    return "".join(found[-1]) if found else ""
