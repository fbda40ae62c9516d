"""Decides what a receiver of alerts is told and when (`outbox.py`), and in which words (`text.py`)."""
