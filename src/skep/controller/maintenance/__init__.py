"""Patches and reboots the hosts of a Swarm, one at a time."""
