"""The node that has a volume, and the marks on its other copies. Start at `volumes.py`."""
