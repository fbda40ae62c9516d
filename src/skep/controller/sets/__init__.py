"""Backs up, restores and drills whole stacks."""
