"""Adapts the reconcile loop to groups: sets of machines that are created from one spec.

An *instance plugin* creates and destroys the machines. A *flavor* writes their Init script, checks their health
and drains them. A *host* is a machine that people own: skep joins it to a Swarm, and never creates or destroys it.

Three backends are stacked. `data_guard.py` is outermost, `hosts/` takes the groups of hosts, and `backend.py` takes
all others. Read `backend.py` first.

Two guards protect what a plugin's listing cannot show. `data_guard.py` checks before each step of a removal that
no volume is pinned to the machine, and `move_advice.py` names the moves that would let it go. `homes.py` keeps a
server away from machines that live on another server's host, which it would take for missing.

`machine_reach.py` and `machine_login.py` reach machines whose plugin knows only their addresses.

Codes such as N9 name rules in `docs/internals/semantics.md`.
"""
