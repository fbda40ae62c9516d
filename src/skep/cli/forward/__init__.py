"""The parts of `skep forward`, which leads from a port of this computer to a port of a replica.

Read `forwarder.py` first. It takes connections on the local port, and hands each to `container_port.py`, which
reaches the container over SSH. `session.py` gets that container, the *target*, from the server.
"""
