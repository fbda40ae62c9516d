"""The `infrakit` command line, which calls running plugins directly.

It reproduces InfraKit's Go program, including the texts and layouts of Go's libraries, because scripts depend on
them. Start with `main.py`.

- `command_table.py` declares the commands and flags. `parser.py` and `help_texts.py` imitate cobra.
- `commands.py` has one function for each command. It reads input files with `documents.py`, and calls a plugin
  with `client.py`.
- `json_text.py` imitates Go's encoding/json, and `log.py` logrus.
"""
