"""The commands. Each is a function that a row of `cli/grammar/command_table.py` names.

The function's docstring is the command's `--help` text, and its first line appears in the list of commands. Its
parameters are the row's options and arguments, after a `Client` unless the row says `client=False`. It returns an exit
code or None, and raises `CommandError` for a failure that the user should read.

`objects.py` has the commands that groups, workloads and stacks share, and is a good file to read first.
`volume_backups.py` backs up single volumes, `stack_backups.py` whole stacks, and `store_backup.py` skep's own state.
"""
