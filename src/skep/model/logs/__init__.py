"""The output of containers, as Docker streams it and as an installation's hosts keep it. Start at `logs.py`."""
