"""Access to other hosts through OpenSSH's client, so that the user's own ssh config, keys and agent apply.

`connections.py` logs in, and runs commands over connections that engines and plugins share. `login_errors.py`
explains a failed login. `keys.py` holds the keys for the machines that skep creates. `host_control.py` runs the
commands and reboots of maintenance, in a way that survives a lost connection and never runs a command twice.
`freezer.py` does the same for the freezes of backups, and `swapper.py` swaps the volumes of restores. `streams.py`
joins a local connection to a command.

Read `connections.py` first.
"""
