"""The adapter that sends alerts: `senders.py` chooses between a webhook and Apprise."""
