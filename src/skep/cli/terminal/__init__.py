"""Talks to the user: prints tables and errors, shows progress, asks, and parses typed values.

Start at `output.py`. `wrapping.py` fits messages to a terminal.
"""
