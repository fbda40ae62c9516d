"""`skep top`. Only `command`, `session`, `feed` and `terminal` do I/O. The rest turns data and keys into lines."""
