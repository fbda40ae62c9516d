"""The connections between servers that share a store. `api/gateway.py` decides which requests go to the leader.

`forwarding.py` sends one request to another server, whose `listener.py` runs it in the name of the original
client. The receiver can believe that name, because both sides prove with mutual TLS that they know a secret
from the store (`keys.py`). `leader_watch.py` tells waiting requests when the leader changes, and whether
further waiting can help.

Read `forwarding.py` first.
"""
