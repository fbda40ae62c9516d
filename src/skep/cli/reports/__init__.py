"""Prints the result of a whole command, such as a plan, a list of backups, or the files of `skep add`."""
