"""Manages groups of hosts: machines that people own, and that skep reaches over SSH.

skep installs Docker on a host, and takes it into and out of a Swarm. It never creates or destroys one, and a host
that leaves keeps its Docker, images and volumes. A host is named by the address that the spec lists.

Read `backend.py` first, then `actuator.py`, which hands each action to `joining.py` or `leaving.py`. The decisions
are made in `planner/hosts.py`.

- `checks.py` logs in to the hosts of a request before anything is stored. `network_notes.py` adds to its plan.
- `roster.py` stores a *record* of each host's group and node before anything changes on the host, so that every
  step can be repeated after a crash.
- `logins.py` keeps the *facts* that the last login to each host has found.
- `group.py` holds the types that these share, and `export.py` describes a running Swarm as such groups.
"""
