"""Decides the steps of `skep install`, and when it must refuse. It does no I/O; `skep/installation/` does that.

An *installation* is a folder with machines, settings, secrets and stacks, and the servers that run for it on the
managers of a Swarm. The servers' *store* is in SQLite on one host, or in the Swarm. Each host has a *stamp* with the
serial number of the last install, by which an older copy of the folder is noticed.

Read the first three in this order:

- `survey.py` sets the folder beside the states of the hosts, and draws the conclusions about the Swarm and the store.
- `refusals.py` has the reasons to change nothing: above all a second Swarm, a second or empty store, or an old folder.
- `steps.py` orders the steps, and `text.py` words them for the user.
- `stamps.py` decides whether a folder has the hosts' last change.
- `firewall.py` decides the table that closes the cluster's ports, and when each host gets it.
- `obstacles.py` refuses a host whose ports are taken, or whose Docker has a setting that a Swarm refuses.
- `closed_ports.py` refuses a host whose own firewall shuts out the others. `input_rules.py` reads that firewall.
- `rebuild.py` chooses each volume's backup and node for `skep install --restore`. `rebuild_stacks.py` chooses the
  images, and `rebuild_text.py` words the plan.
- `deploy.py` has the refusals and warnings of `skep deploy`.
- `recovery.py` decides whether `skep recover` may revive a Swarm from one manager.

An install keeps no journal. Its plan follows from the hosts' states alone, so the next run continues a killed one.
"""
