"""Constructs the parts of the controller, and starts their background work. The parts themselves live in other folders.

A *feature* is a class that builds the parts of one subject, such as backups or alerts, from the `Core`, which has the
parts that all of them share. Every server builds all features, so that it can answer queries. Only the leader calls
`begin`, which loads their state, and then `start`.

`dependencies.py` has the settings and adapters that come from outside. Read `wiring.py` first: it lists the features,
and every callback from an earlier part to a later one.
"""
