"""The names in an installation's folder, and its format."""

MARKER_FILE = "installation.json"
MACHINES_FILE = "machines.yaml"
STACKS = "stacks"
SECRETS = "secrets"

SUFFIX = ".age"
"""The suffix of a secret's file."""

STORE_KEY = "skep-store-key"
"""The secret that encrypts the servers' store. Only `skep init` makes it."""

KIND = "skep-installation"
"""Tells the marker from another program's file of that name."""

FORMAT = 1
"""The format version of the folder. Raise it if an older skep would misread it, or drop a new field of the marker."""
