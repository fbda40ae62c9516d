"""Decisions about the backups, restores and drills of whole stacks."""
