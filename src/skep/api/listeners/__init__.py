"""The sockets on which requests arrive. Each listener identifies its clients in its own way.

- The Unix socket (`server.py`, `unix_sockets.py`) has mode 0600. Every client is an admin, and is named after
  its user.
- The HTTPS port (`tls.py`) requires a client certificate, which gives the name and the role.
- The web page's port on loopback (`web_server.py`) requires the signed key from a link (`web_keys.py`).
  `web_files.py` serves the page itself, there and over HTTPS.
- The plain HTTP port on loopback (`loopback.py`) is for `--insecure-http`. Every local user is an admin there,
  and requests from web pages are rejected.

A listener is a server class with a *protocol*: asyncio's object for one connection. The protocol puts the
client's identity into the ASGI scope's state, where the guards and routes read it. All protocols extend
`LimitedProtocol`, which adds timeouts and size limits to uvicorn's, and hands upgrades to `websocket.py`.

Read `server.py` first.
"""
