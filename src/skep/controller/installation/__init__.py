"""The leader's part of `skep install`.

An *installation* is a folder with machines, settings, secrets and stacks, and the servers that run for it. The command
runs on the user's computer (`skep/installation/`), and asks the leader for all that needs the Swarm or the store.

- `repositories.py` turns the secrets of backup repositories into secrets of the Swarm. Jobs use them only after they
  have opened the repository, so a wrong password does not replace a working one.
- `rebuild.py` prepares a *rebuild*, `skep install --restore`, which brings the data back to a new Swarm. It chooses and
  stores a backup and a node for each volume. It refuses if a volume lacks either.
- `rebuild_gate.py` holds each stack's deploy until its data is back, and starts those restores. So no service starts on
  an empty volume.
- `servers.py` reports a manager whose server is missing, or differs from the installed one.
- `firewalls.py` reports a host whose firewall is not loaded, or does not admit a node.

The subjects are independent. For rebuilds, read `rebuild.py` first; `planner/installation/rebuild.py` decides.
"""
