"""The commands. Each is a function that a row of `command_table.py` names. Its docstring is the help text."""
