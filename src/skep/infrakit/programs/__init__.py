"""InfraKit's executables. Each serves one plugin on its own socket.

Each `instance_*.py` and `flavor_*.py` wraps a plugin of `skep.plugins`. `group_default.py` runs skep's control
plane as a group plugin, and `manager.py` is the proxy in front of it. `flavor_zookeeper.py` is the shortest.

A program's `main` declares its flags, and passes a `serve` function to `run` of `program.py`. `run` claims the
socket, calls `serve` to build the application, and answers until a signal arrives. Plugins that take
`lenient=True` get it here, so that they ignore unknown properties, as InfraKit's do.

Help texts come from the decorators' arguments, never from docstrings.
"""
