"""ShellCheck for the scripts that Python strings in src hold. scripts/check runs it, through `test_shell.py`.

- `rendered.py` lists the scripts as their shells get them. Add a new script there.
- `search.py` finds the strings that look like shell code, so that no script is missing from that list.
- `findings.py` runs ShellCheck, and `accepted.py` has all exceptions, with their reasons.

The scripts have no ShellCheck directives. Some are part of a spec or a hash, which even a comment would change.
"""
