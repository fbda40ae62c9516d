"""Domains: their routers in the proxy, their probes, their history and their requests. Start at `domains.py`."""
