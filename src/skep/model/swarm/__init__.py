"""The changes that skep makes to a Swarm's nodes and services, as rewrites of their specs.

Start at `service_update.py`, whose rules keep an update from restarting tasks.
"""
