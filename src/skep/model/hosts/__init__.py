"""Hosts, which are machines that people own, with their networks and firewalls. Start at `hosts.py`."""
