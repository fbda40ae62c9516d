"""Instance plugin `docker`: a machine is a container that runs its own Docker Engine.

A machine has three parts on the host:

- A *volume* with its engine's data. The volume's labels hold the machine's *record*: everything needed to
  create the container again.
- A *container* of the same name, with a fixed address in a bridge network.
- A private *folder* in the state directory, which is mounted into the container. Through it the host passes Init,
  the script that the machine runs once, reads the result, and reaches the engine's socket.

The volume is created first and removed last. A machine therefore exists exactly as long as its volume, and an
interrupted create or destroy can be repeated. Labels name the controller, which lists only its own machines.

Start with `instances.py`, the plugin. `machine.py` has the record, the folder and the properties,
`containers.py` the container and its entrypoint, and `networks.py` the subnets and addresses.
"""
