"""Flavor plugins: they configure machines, check their health and drain them.

A flavor configures a machine by adding to its spec: tags, attachments such as disks, and *Init*, the script that
the machine runs once. `vanilla.py` adds them as written, and is the one to read first. `zookeeper.py` sets up an
ensemble, and `combo.py` chains several flavors.

The flavor `swarm` has four files:

- `swarm.py` is the plugin.
- `swarm_script.py` has its properties, and writes the Init that initialises or joins the Swarm.
- `swarm_nodes.py` matches nodes to machines by an *association ID*, which is both a tag of the machine and a
  label of its engine. It also finds *strays*, the nodes without a machine, and removes nodes.
- `swarm_host.py` reaches a Swarm through given endpoints, when no controller knows the cluster.
"""
