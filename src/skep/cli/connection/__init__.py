"""Reaches a server, and keeps a request going through restarts and changes of leader.

`find_server.py` chooses a `Client` (`client.py`) for a unix socket, for TLS (`tls_client.py`) or for ssh
(`ssh_client.py`, `relay.py`). `server_list.py` fails over between several servers, and `polling.py` repeats a read.
"""
