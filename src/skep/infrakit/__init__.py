"""InfraKit's wire protocol, plugin programs and command line, as drop-in replacements.

InfraKit is Docker's toolkit for self-healing groups of machines. Its plugins are separate processes that
speak JSON-RPC over unix sockets in one plugin directory. An *instance plugin* creates machines, a *flavor*
configures them, and a *group plugin* keeps each group at its size. The *manager* stands in front of a group
plugin: it stores the groups, and forwards them only on the leader. To *commit* a group is to apply its spec.

Start with `rpc_server.py`, which lists every method. The parts:

- The wire format: `codec.py` has the objects and the JSON-RPC envelope, `rpc_messages.py` each method.
- Serving a plugin: `plugin_server.py` speaks HTTP, `rpc_server.py` dispatches, `rpc_info.py` describes.
- Calling a plugin: `remote_plugins.py` makes it look like a built-in one, on top of `rpc_client.py` and
  `plugin_connections.py`.
- Groups: `group_plugin.py` maps them onto skep's control plane. `manager.py` is the manager, and
  `manager_state.py` its storage. `ports.py` has their interfaces.
- `programs/` has the `infrakit-*` executables, and `cli/` the `infrakit` command.

Scripts and InfraKit's own programs depend on the exact texts, so odd wording and spacing are deliberate.
Comments cite docs/internals/infrakit-compat.md: `(2.6)` is a section of it, and `(G7)` is one of InfraKit's
defects, from its section 3.10.
"""
