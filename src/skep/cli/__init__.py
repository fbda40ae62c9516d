"""The `skep` command line, a client of the server's API.

Read `grammar/command_table.py` first: it has a row for each command, with its options and the function in `commands/`
that runs it. `main.py` has the arguments read by that table, calls the function, and sets the exit code. A command's
module is imported only when it is needed, so an ordinary command loads no server code.

A command collects its files and answers with `inputs/`, reaches a server through `connection/`, and follows its change
with `waits/`. `views/` turns responses into tables, `reports/` puts those together, and `terminal/` prints them.

A *view* is the parsed JSON of one object in a response, and `responses.pyi` has its type.
A *key* is an object's kind and name, such as `workload/web`.
A response is *stale* if it comes from old data, because no leader was available. `form` is the format chosen with `-o`.
Texts from the server may come from containers, so they pass `terminal.output.plain` before they reach a terminal.

`install/` has the API calls of `skep install`, `forward/` the parts of `skep forward`, and `top/` the screen of
`skep top`.
"""
