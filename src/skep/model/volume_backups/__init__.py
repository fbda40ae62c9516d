"""The backups, restores and moves of volumes. Start at `transfers.py`."""
