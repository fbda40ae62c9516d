"""Reads what is really there on the nodes of a Swarm, with jobs that need no login. Begin at `facts.py`."""
