"""Instance plugins, which create machines, and flavors, which configure them.

A group names one of each. The flavor's `prepare` adds tags and *Init*, the script that a machine runs once, to
an instance spec. The instance plugin's `provision` then creates a machine from that spec. A *logical ID* is a
fixed name or address that a replacement inherits. Both protocols are in `skep/ports.py`.

- Instance plugins: `file.py` (the simplest, read it first), `simulator.py`, `docker/`, `ssh/`, `cloud/`,
  `terraform/` and `vagrant/`.
- Flavors are in `flavors/`. They build Init with `init_scripts.py` and `templates.py`.
- `builtin.py` lists the plugins that run inside the server, and `registry.py` finds them by name. The others
  run as programs, from `skep/infrakit/programs/`.

Two rules keep machines and secrets safe. A machine's name is derived from its request tag (`skep.request`), so
a `provision` that is repeated after a crash finds the same machine. Init may contain a Swarm's join token, so
files that hold it are private, and errors that could quote it are redacted.

Comments cite infrakit-compat.md for InfraKit's behaviour, and semantics.md for Docker's.
"""
