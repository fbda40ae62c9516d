"""Keeps the overview up to date. `monitor.py` connects the parts."""
