"""Tells the receivers in the settings about problems, deploys and runs. Start with `alerts.py`."""
