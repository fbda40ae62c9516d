"""Reads the command line. Start at `command_table.py`, which has a row for each command.

`parser.py` reads the arguments by that table. `hints.py` answers the commands of other tools, and `service_names.py`
reads `STACK SERVICE`.
"""
