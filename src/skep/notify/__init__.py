"""Sends alerts and heartbeats to the URLs of receivers. `controller/alerts/` calls it, and does the retrying.

Read `senders.py` first. It implements `ports.Senders`, and chooses the way. `webhook.py` posts JSON to an HTTP URL,
and sends heartbeats. Any other URL, such as one for mail or a chat, goes to the library Apprise:
`apprise_process.py` runs `apprise_program.py` as a child process for each message.

A URL often holds a token. So it is never on a command line, and its parts are removed from every answer before a
user or a log sees that.
"""
