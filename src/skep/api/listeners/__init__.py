"""The sockets on which requests arrive: Unix, TLS, and the web page's port on loopback."""
