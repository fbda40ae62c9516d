"""The certificate authority (CA) behind `skep certs`.

Read `ca.py` first. It creates, signs and inspects certificates in memory. `folder.py` keeps a CA and its
certificates in a directory, with private keys that only their owner can read.
"""
