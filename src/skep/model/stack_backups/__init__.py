"""The backups, restores, drills and downloads of whole stacks. Start at `stack_transfers.py`."""
