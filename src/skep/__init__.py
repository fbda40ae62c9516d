"""skep turns your own hosts and Compose files into a self-healing Docker Swarm, with HTTPS, backups and alerts."""

import sys

if sys.platform == "win32":  # every program passes here first, before an import of fcntl, pwd or termios fails
    sys.exit("skep runs on Linux, not on Windows: install it in WSL 2, or run it on the server through ssh")

__version__ = "0.10.0.dev0"
