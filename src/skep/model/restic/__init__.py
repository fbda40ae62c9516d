"""Backup repositories, and the snapshots and sets in them. Start at `restic.py`."""
