"""The flag `--user` of the commands that open a port to one user of this computer."""

import pwd

from skep.cli.terminal.errors import CommandError


def uid_of(user: str) -> int | None:
    """The ID of a user's name or number, or None for `any`. Raises CommandError."""
    if user == "any":
        return None
    if user.isascii() and user.isdigit():
        return int(user)
    try:
        return pwd.getpwnam(user).pw_uid
    except KeyError:
        raise CommandError(f"this host has no user {user!r}: pass a user name, a user ID or `any` to --user") from None
