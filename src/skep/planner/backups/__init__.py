"""Decides about backups, restores and moves of volumes."""
