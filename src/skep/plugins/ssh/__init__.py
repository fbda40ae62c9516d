"""Instance plugin `ssh`: hosts that exist already, reached with OpenSSH's client.

`instances.py` is the plugin, and `scripts.py` has the shell scripts that it runs on a host.
"""
