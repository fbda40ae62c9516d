"""The certificate authority behind `skep certs`."""
