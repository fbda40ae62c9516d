"""Decides what a receiver of alerts is told, when, and in which words. `controller/alerts/` stores and sends.

receiver: a destination of alerts from the settings.
outbox: the stored state of one receiver: the problems that it watches, queued events, and at most one message
    that the receiver has yet to accept.
alert: one problem in a message. It is new, still open, or resolved.

Read `outbox.py` first. It follows the problems that need a user, and composes a message when one is due.
`text.py` words a message for people. `lost_store.py` reuses the outbox for the one alert that a server must
send without a leader or a store.
"""
