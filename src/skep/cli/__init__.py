"""The `skep` command line. Server code is imported only inside the commands that run it."""
