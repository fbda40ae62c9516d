"""The work of `skep install` on one host.

`host.py` has the interface: read it first. `ssh_host.py` implements it by running the shell scripts of `scripts.py`
over SSH, and `facts.py` parses their output. `server_access.py` writes the files with which the servers log in to
the hosts, and `passphrases.py` unlocks the user's own SSH keys. `firewall.py` has the firewall's scripts.

A *build* is one version of skep's files and libraries. A *setup* is a build together with its settings. A new setup is
written and checked beside the running one, and replacing one link switches to it. The last setup that came up is kept
until the next one has, so a failed upgrade can go back.
"""
