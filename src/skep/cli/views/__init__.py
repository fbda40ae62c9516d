"""Turns the API's views into tables and lines. Start at `tables.py`, which has the one-word states."""
