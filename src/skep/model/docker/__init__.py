"""Docker's own objects, names and labels. Start at `engine.py`, which mirrors the Engine API."""
