"""Lets one of several servers that share a store act at a time.

The *lease* is the right to lead. It lives in the store, changes only by compare-and-set, and expires unless it is
renewed. A *term* is one server's time as the leader, and its number grows with each change. The *heir* is a server
that has asked to lead next.

Read `election.py` first: it wins, renews and frees the lease. `term.py` then keeps a former leader from acting.
The leader ends its term by its own clock, before any other server may take the lease. Adapters check the term
right before they change anything, and the store rejects a write that carries an old term's number.
"""
