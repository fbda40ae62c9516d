"""The database servers that skep can dump. Start at `databases.py`. `servers/` has the shell scripts of each one."""
