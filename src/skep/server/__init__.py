"""The programs that serve: they open a store, build a control plane from the settings, and listen.

`daemon.py` runs `skep serve`. `stores.py` opens the store for it, and `assembly.py` builds the *control plane*:
the controller with all its adapters. `state_manager.py` starts the same daemon with the flags of
`swarm-cluster-state-manager`.

A server with a SQLite store runs alone, with one control plane. Servers that share a store (etcd or a Swarm)
elect a *leader*, which holds a *lease* in the store. Only the leader acts. Its time as the leader is a *term*.
`shared_server.py` builds a new control plane for each term, and that plane can neither write to the store nor
change anything outside once its term has ended. While no server leads, `store_alerts.py` sends the alert.
It first asks the other servers (`peers.py`), since only this one may have lost the store.

`store_commands.py` copies, backs up and restores stores without a server. Before a command writes, it takes the
state directory's lock or the lease, so that no server acts meanwhile.

Read `daemon.py` first.
"""
