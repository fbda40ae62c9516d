"""Backs up, restores and moves volumes with restic jobs."""
