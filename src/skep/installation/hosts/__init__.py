"""The work of `skep install` on one host. `host.py` has the interface, and `ssh_host.py` implements it."""
