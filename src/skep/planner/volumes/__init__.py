"""Decides where volumes live, and what a change would do to their data."""
