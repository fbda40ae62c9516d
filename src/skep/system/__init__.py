"""The host that skep runs on: files, folders, the clock, the log, HTTP and SSH.

These modules are independent tools for the adapters, the server and the command line.

- Files: `files.py` writes atomically and locks. `folders.py` knows the default folders, `server_socket.py` finds
  a server's socket, and `discovery.py` finds plugins. `unit_file.py` has the systemd unit.
- `logs.py` has the `log` that all code writes to, and `clock.py` the real clocks.
- `local_users.py` says who has logged in, and who connects to a port on loopback.
- HTTP: `http_client.py` has TLS trust and size limits for aiohttp, and `url_probes.py` checks the URLs of
  services. `blocking_http.py` is the client of the command lines, which needs no event loop.
- `ssh/` runs commands on other hosts.
"""
