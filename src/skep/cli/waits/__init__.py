"""Follows a change to its end. `wait.py` does so for rollouts, and `transfer_wait.py` for backups and restores."""
